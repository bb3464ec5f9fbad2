//! The operation `GetParametersForImport`, which creates a wrapping key for one import.

use std::sync::OnceLock;

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::{Entropy, KeyMaterial, KeySpec, WrappingAlgorithm};

use super::{ImportChange, key_for_import, token::ImportToken};
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, RequestDetail},
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    fresh::fresh_id,
    references::KeyReference,
    rows::{
        ImportParameters, PendingImport,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// A validated request for a wrapping key with which to import key material.
pub struct GetParametersForImport {
    /// The KMS key that the material is to be imported into.
    key: KeyReference,
    /// The algorithm with which the caller will wrap the key material.
    algorithm: WrappingAlgorithm,
    /// The size of the RSA key pair to generate, under which the caller wraps the key material.
    wrapping_key_spec: KeySpec,
    /// The generated wrapping key. It is reused if the decision is made again, because generating
    /// it is slow.
    generated_key: OnceLock<KeyMaterial>,
}

impl GetParametersForImport {
    /// Validates the request. `algorithm` and `wrapping_key_spec` are values of the `strongroom.v1` enums
    /// `WrappingAlgorithm` and `KeySpec`. The spec must be an RSA one.
    pub fn new(key: KeyReference, algorithm: u32, wrapping_key_spec: u32) -> Result<Self, Refusal> {
        let problem =
            |number| if number == 0 { FieldProblem::Missing } else { FieldProblem::UnknownValue };
        let parsed = WrappingAlgorithm::from_number(algorithm);
        let algorithm = parsed.ok_or(Refusal::invalid("wrapping_algorithm", problem(algorithm)))?;
        let parsed = KeySpec::from_number(wrapping_key_spec).ok_or(problem(wrapping_key_spec));
        let wrapping_key_spec =
            parsed.map_err(|problem| Refusal::invalid("wrapping_key_spec", problem))?;
        if wrapping_key_spec.rsa_modulus_bytes().is_none() {
            let problem = FieldProblem::Malformed("RSA_2048, RSA_3072 or RSA_4096");
            return Err(Refusal::invalid("wrapping_key_spec", problem));
        }
        Ok(Self { key, algorithm, wrapping_key_spec, generated_key: OnceLock::new() })
    }

    /// Returns the key that the material is to be imported into.
    #[must_use]
    pub fn key(&self) -> &KeyReference {
        &self.key
    }

    /// Returns the spec of the wrapping key.
    #[must_use]
    pub fn spec(&self) -> KeySpec {
        self.wrapping_key_spec
    }

    /// Returns the request's values for the condition keys of `GetParametersForImport`.
    fn details(&self) -> [RequestDetail<'static>; 2] {
        [
            RequestDetail::new(strongroom_policy::Key::WrappingAlgorithm, self.algorithm.name()),
            RequestDetail::new(
                strongroom_policy::Key::WrappingKeySpec,
                self.wrapping_key_spec.name(),
            ),
        ]
    }

    /// Returns whether the caller would currently get a wrapping key, so that it is worth
    /// generating one in advance.
    pub fn would_create_key(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<bool, ReadError> {
        let mut reader = DecisionReader::for_caller(ctx, caller);
        let access_request =
            AccessRequest { details: &self.details(), ..Operation::GetParametersForImport.into() };
        let found = key_for_import(&mut reader, caller, access_request, &self.key)?;
        Ok(found
            .is_ok_and(|((key, _), _)| self.algorithm.can_wrap(key.spec, self.wrapping_key_spec)))
    }

    /// Uses a wrapping key that was generated in advance. It must not be given to any other caller.
    ///
    /// # Panics
    ///
    /// Panics if the wrapping key does not have the requested spec.
    #[must_use]
    pub fn with_wrapping_key(self, wrapping_key: KeyMaterial) -> Self {
        assert_eq!(
            wrapping_key.spec(),
            self.wrapping_key_spec,
            "a wrapping key is of the asked spec"
        );
        Self { generated_key: wrapping_key.into(), ..self }
    }

    /// Generates the wrapping key, which can take seconds, or returns what an earlier call
    /// generated.
    pub fn generate_wrapping_key(&self, entropy: &mut impl Entropy) -> &KeyMaterial {
        self.generated_key.get_or_init(|| KeyMaterial::generate(self.wrapping_key_spec, entropy))
    }
}

/// The response to `GetParametersForImport`: the public wrapping key and the token for one import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedImportParameters {
    /// The ARN of the KMS key that the material is to be imported into.
    pub arn: String,
    /// The import token, which must be sent with the wrapped material.
    pub token: Vec<u8>,
    /// The public half of the wrapping key, as a DER-encoded `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// The cluster time until which the token and the wrapping key can be used.
    pub valid_to: UnixMillis,
}

/// Creates a wrapping key for one import within the next 24 hours. If the key would have more than
/// [`limits::IMPORTS_OPEN_MAX`] of them, the oldest is deleted. `ctx.cluster_time` must be current.
pub fn get_parameters_for_import(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &GetParametersForImport,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<IssuedImportParameters>, ReadError> {
    const OPERATION: Operation = Operation::GetParametersForImport;
    let event = EventDraft::by_caller(caller, OPERATION).key(request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest { details: &request.details(), ..OPERATION.into() };
    let ((key, mut imports), proof) = match key_for_import(
        &mut reader,
        caller,
        access_request,
        &request.key,
    )? {
        Ok(((key, _), _)) if !request.algorithm.can_wrap(key.spec, request.wrapping_key_spec) => {
            const EXPECTED_WRAPPING_ALGORITHM: &str = "an algorithm that can wrap material of the key's spec under this \
                                wrapping key";
            let refusal = Refusal::invalid(
                "wrapping_algorithm",
                FieldProblem::Malformed(EXPECTED_WRAPPING_ALGORITHM),
            );
            return Ok(reader.refuse(event, refusal));
        }
        Ok(found) => found,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let mut evicted_rows = Vec::new();
    while imports.pending.len() >= limits::IMPORTS_OPEN_MAX {
        let oldest = imports.pending.remove(0).row;
        reader.must_find::<ImportParameters>(oldest)?;
        evicted_rows.push(oldest);
    }
    let id = fresh_id(entropy);
    let row = RowId::import(&id);
    let valid_to =
        or_refuse!(reader, event, ctx.period_start()).plus_ms(limits::IMPORT_PARAMETERS_MS);
    reader.expect_absent(RowTable::ImportParameters, row);
    imports.pending.push(PendingImport { row, valid_to });
    let change = ImportChange::prepare(&mut reader, &key, imports)?;

    // The request keeps its own copy until it completes, in case the decision is superseded.
    let wrapping_key = request.generate_wrapping_key(&mut entropy).duplicate();
    let token = ImportToken { row: id, key: key.id, valid_to };
    let new = IssuedImportParameters {
        arn: ctx.cluster.key_arn(key.id),
        token: token.encode(ctx.index),
        public_key: wrapping_key.public_key().unwrap_or_default().to_vec(),
        valid_to,
    };
    let algorithm = request.algorithm;
    let mut writer = reader.finish_reading(proof);
    evicted_rows.into_iter().for_each(|row| writer.delete(RowTable::ImportParameters, row));
    writer.put(row, ImportParameters { key: key.id, algorithm, valid_to, wrapping_key });
    change.write(&mut writer);
    Ok(writer.allow(event.fact(facts::due(valid_to)), new))
}
