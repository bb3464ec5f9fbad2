//! The operations `SignSshMessage` and `SignSshCertificate` (ADR 0063).

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::{Entropy, MessageLength, MessageType, SigningAlgorithm};
use strongroom_policy::Key as Of;
use strongroom_ssh::{
    self as ssh, InvalidCertificateField, SshSignaturePurpose, UnsignedSshCertificate,
};

use super::{
    UsableKey, find_usable_key, key_operation_request, require_enum_value, validate_length,
};
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, CheckedResource, RequestDetail},
    },
    algorithms::KeyAlgorithm,
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    references::KeyReference,
    rows::read::ReadError,
};

/// An SSH certificate's validity is backdated by this much, because servers' clocks differ.
const CLOCK_SKEW_SECONDS: u64 = 60;
/// A decision to issue an SSH certificate must be admitted within this time of the certificate's
/// issue time, or it is made again.
const ADMISSION_WINDOW_MS: u64 = 10_000;

/// A validated request to sign a message for an SSH agent.
pub struct SshSignRequest {
    /// The key that holds the SSH private key, as the caller named it.
    key: KeyReference,
    algorithm: SigningAlgorithm,
    /// The bytes that an SSH client asked its agent to sign.
    message: Vec<u8>,
    /// Names and values that describe the signature's purpose in the audit event.
    audit_parameters: Vec<(&'static str, String)>,
}

impl SshSignRequest {
    /// Validates the request. `algorithm` is a value of `strongroom.v1.SigningAlgorithm`.
    /// `host_key` and `is_forwarded` are what the SSH client reported to its agent, and go into the
    /// audit event.
    pub fn new(
        key: KeyReference,
        algorithm: u32,
        message: Vec<u8>,
        (host_key, is_forwarded): (&[u8], bool),
    ) -> Result<Self, Refusal> {
        validate_length("message", &message, limits::SSH_MESSAGE_BYTES_MAX)?;
        let parsed = SigningAlgorithm::from_number(algorithm)
            .filter(|it| matches!(it.message_length(MessageType::Raw), MessageLength::Any));
        let algorithm = require_enum_value("signing_algorithm", algorithm, parsed)?;
        let mut audit_parameters =
            SshSignaturePurpose::from_message(&message).audit_parameters(host_key);
        audit_parameters.extend(is_forwarded.then(|| ("ssh_forwarded", "true".to_owned())));
        Ok(Self { key, algorithm, message, audit_parameters })
    }
}

fn draft_ssh_audit_event(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    (operation, key): (Operation, &KeyReference),
    parameters: &[(&str, String)],
) -> EventDraft {
    let event = EventDraft::by_caller(caller, operation).key(key.local_key_id(ctx.cluster));
    parameters.iter().fold(event, |event, (name, value)| event.parameter(*name, value))
}

/// Signs a message for an SSH agent as `Sign` would, and records the signature's purpose in the
/// audit event.
pub fn sign_ssh_message(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &SshSignRequest,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<Vec<u8>>, ReadError> {
    const OPERATION: Operation = Operation::SignSshMessage;
    let SshSignRequest { key, algorithm, message, audit_parameters } = request;
    let (event, mut reader) = (
        draft_ssh_audit_event(ctx, caller, (OPERATION, key), audit_parameters),
        DecisionReader::for_caller(ctx, caller),
    );
    let details = &[RequestDetail::new(Of::MessageType, MessageType::Raw.name())];
    let access_request = AccessRequest {
        details,
        ..key_operation_request(OPERATION, KeyAlgorithm::Signing(*algorithm))
    };
    Ok(match find_usable_key(&mut reader, caller, access_request, key)? {
        Ok((key, proof)) => {
            let signature =
                key.private_key(ctx).sign(*algorithm, MessageType::Raw, message, &mut entropy);
            reader.allow(
                proof,
                event.version(key.version),
                signature.expect("the key has the algorithm, which takes any message"),
            )
        }
        Err(refusal) => reader.refuse(event, refusal),
    })
}

/// A validated request to issue an SSH user or host certificate.
pub struct SshCertificateRequest {
    /// The key of the certificate authority that signs the certificate.
    ca_key: KeyReference,
    /// The public key, principals and options to certify.
    certificate: UnsignedSshCertificate,
    lifetime_seconds: u32,
}

impl SshCertificateRequest {
    /// Validates the request. The certificate is valid for `seconds`, or for an hour if that is 0.
    pub fn new(
        ca_key: KeyReference,
        (public_key, is_host, principals): (&str, bool, Vec<String>),
        (extensions, force_command, source_addresses): (Vec<String>, String, &[String]),
        seconds: u32,
    ) -> Result<Self, Refusal> {
        let certificate = UnsignedSshCertificate::new(public_key, is_host, principals)
            .and_then(|it| it.with_user_options(extensions, force_command, source_addresses));
        let certificate = certificate.map_err(|InvalidCertificateField(field, form)| {
            Refusal::invalid(field, FieldProblem::Malformed(form))
        })?;
        if seconds > limits::SSH_CERTIFICATE_SECONDS_MAX {
            return Err(Refusal::invalid(
                "ttl_seconds",
                FieldProblem::Malformed("at most 366 days"),
            ));
        }
        Ok(Self {
            ca_key,
            certificate,
            lifetime_seconds: if seconds == 0 { 3600 } else { seconds },
        })
    }

    /// Finds the CA key, and checks that policies allow each of the certificate's SSH principals.
    /// They are checked one at a time, because a condition on a list would hold as soon as any one
    /// of them matched.
    fn find_ca_key(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> CheckedResource<UsableKey> {
        let mut details = vec![
            RequestDetail::new(Of::SshCertificateType, self.certificate.kind()),
            RequestDetail::number(Of::SshLifetimeSeconds, self.lifetime_seconds),
        ];
        details.extend(
            self.certificate
                .extensions()
                .iter()
                .map(|it| RequestDetail::new(Of::SshExtensions, it.as_str())),
        );
        let mut found = Err(Refusal::invalid("principals", FieldProblem::Missing));
        for principal in self.certificate.principals() {
            let details =
                &[&details[..], &[RequestDetail::new(Of::SshPrincipal, principal.as_str())]]
                    .concat();
            let access_request = AccessRequest {
                details,
                ..key_operation_request(Operation::SignSshCertificate, KeyAlgorithm::SshCertificate)
            };
            found = find_usable_key(reader, caller, access_request, &self.ca_key)?;
            if let Err(Refusal::NotAuthorised { message, cause, .. }) = &mut found {
                let about = format!(
                    " (for the principal {principal} and {} seconds)",
                    self.lifetime_seconds
                );
                (*message, *cause) =
                    (format!("{message}{about}").into(), format!("{cause}{about}").into());
            }
            if found.is_err() {
                break;
            }
        }
        Ok(found)
    }
}

/// An SSH certificate that was just issued.
#[derive(Debug)]
pub struct SshCertificate {
    /// The certificate, as a line in OpenSSH's text format.
    pub line: String,
    /// The certificate's random serial number, by which a revocation list can name it. Never 0.
    pub serial: u64,
    /// When the certificate expires.
    pub expires: UnixMillis,
}

/// Builds and signs an SSH certificate. Its key id is the caller's ARN.
pub fn sign_ssh_certificate(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &SshCertificateRequest,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<SshCertificate>, ReadError> {
    let event = draft_ssh_audit_event(
        ctx,
        caller,
        (Operation::SignSshCertificate, &request.ca_key),
        &request.certificate.audit_parameters(),
    );
    let event = event.parameter("ttl_seconds", &request.lifetime_seconds.to_string());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (ca, proof) = or_refuse!(reader, event, request.find_ca_key(&mut reader, caller)?);
    let start = or_refuse!(reader, event, ctx.period_start());
    reader.valid_until(start.plus_ms(ADMISSION_WINDOW_MS));
    // SSH servers compare the validity with their own clocks.
    let now = ctx.clocks.time_on_clocks(start, start).0 / 1000;
    let valid = now.saturating_sub(CLOCK_SKEW_SECONDS)..now + u64::from(request.lifetime_seconds);
    // The serial number is never 0, because revocation lists can't name that.
    let (serial, nonce) = (
        (u64::from_be_bytes(Entropy::random_array(&mut entropy)) >> 11) + 1,
        Entropy::random_array(&mut entropy),
    );
    let public = ca
        .material
        .public_key()
        .and_then(ssh::SshPublicKey::from_der)
        .expect("SSH has keys of each spec with this usage");
    let expires = UnixMillis(valid.end * 1000);
    let line = request.certificate.sign(
        (&caller.arn(ctx.cluster), serial, nonce),
        valid,
        &public,
        |scheme, message| {
            ca.private_key(ctx)
                .sign(
                    SigningAlgorithm::from_name(scheme.kms_name)?,
                    MessageType::Raw,
                    message,
                    &mut entropy,
                )
                .ok()
        },
    );
    let line = line.expect("the request was checked, and the algorithm follows from the key");
    let event = event.version(ca.version).parameter("ssh_serial", &serial.to_string());
    Ok(reader.allow(proof, event, SshCertificate { line, serial, expires }))
}
