//! The names of the protocol's enum values, as AWS KMS and the documentation write them.

use clap::builder::{PossibleValuesParser, TypedValueParser};
pub(crate) use strongroom_admin_workflows::names::{fixed_role_name, key_state_name};
use strongroom_client::proto::{
    DataKeyPairSpec, EncapsulationAlgorithm, EncryptionAlgorithm, EpochKind, ExpirationModel,
    ImportState, KeyAgreementAlgorithm, KeyMaterialState, KeySpec, KeyState, KeyUsage,
    MacAlgorithm, MemberChange, MessageType, NodeState, Role, RotationType, SigningAlgorithm,
    WrappingAlgorithm,
};

use crate::output::CellTone;

/// The name for a value from a newer server that this program does not know.
const UNKNOWN: &str = "UNKNOWN";

/// Returns the colour in which tables show a key's state.
pub(crate) fn key_state_tone(value: i32) -> CellTone {
    match KeyState::try_from(value) {
        Ok(KeyState::Enabled) => CellTone::Good,
        Ok(KeyState::Disabled) => CellTone::Warning,
        _ => CellTone::Bad,
    }
}

/// Generates functions for enums with AWS KMS names: one that returns a value's name, and
/// optionally an argument parser.
macro_rules! kms_names {
    ($($type:ident, $prefix:literal: $name:ident $(, $parser:ident)?;)+) => {$(
        pub(crate) fn $name(value: i32) -> &'static str {
            let value = $type::try_from(value).ok().filter(|value| *value as i32 != 0);
            let name = value.map(|value| value.as_str_name());
            name.and_then(|name| name.strip_prefix($prefix)).unwrap_or(UNKNOWN)
        }

        $(
            pub(crate) fn $parser() -> impl TypedValueParser<Value = $type> {
                let names = (1..NUMBERS_MAX).map($name).filter(|name| *name != UNKNOWN);
                PossibleValuesParser::new(names).map(|name| {
                    let value = $type::from_str_name(&format!("{}{name}", $prefix));
                    value.expect("only names of values are let through")
                })
            }
        )?
    )+};
}

/// An upper limit on the numeric values of these enums.
const NUMBERS_MAX: i32 = 64;

kms_names! {
    KeySpec, "KEY_SPEC_": key_spec, key_spec_arg;
    KeyUsage, "KEY_USAGE_": key_usage, key_usage_arg;
    DataKeyPairSpec, "DATA_KEY_PAIR_SPEC_": data_key_pair_spec, data_key_pair_spec_arg;
    EncryptionAlgorithm, "ENCRYPTION_ALGORITHM_": encryption_algorithm, encryption_algorithm_arg;
    SigningAlgorithm, "SIGNING_ALGORITHM_": signing_algorithm, signing_algorithm_arg;
    MacAlgorithm, "MAC_ALGORITHM_": mac_algorithm, mac_algorithm_arg;
    KeyAgreementAlgorithm, "KEY_AGREEMENT_ALGORITHM_": key_agreement_algorithm;
    EncapsulationAlgorithm, "ENCAPSULATION_ALGORITHM_": encapsulation_algorithm;
    MessageType, "MESSAGE_TYPE_": message_type, message_type_arg;
    WrappingAlgorithm, "WRAPPING_ALGORITHM_": wrapping_algorithm, wrapping_algorithm_arg;
    ExpirationModel, "EXPIRATION_MODEL_": expiration_model;
    ImportState, "IMPORT_STATE_": import_state;
    KeyMaterialState, "KEY_MATERIAL_STATE_": key_material_state;
}

/// Returns whether a key rotation was `AUTOMATIC` or `ON_DEMAND`, as the command line prints it.
pub(crate) fn rotation_type_name(value: i32) -> &'static str {
    match RotationType::try_from(value) {
        Ok(RotationType::Unspecified) => "-",
        Ok(RotationType::Automatic) => "AUTOMATIC",
        Ok(RotationType::OnDemand) => "ON_DEMAND",
        Err(_) => UNKNOWN,
    }
}

/// Returns a node's seal state as the command line prints it, such as `sealed`.
pub(crate) fn node_state_name(value: i32) -> &'static str {
    match NodeState::try_from(value) {
        Ok(NodeState::Uninitialised) => "uninitialised",
        Ok(NodeState::Sealed) => "sealed",
        Ok(NodeState::Verifying) => "verifying",
        Ok(NodeState::Unsealed) => "unsealed",
        Ok(NodeState::Unspecified) | Err(_) => UNKNOWN,
    }
}

/// Returns the colour in which tables show a node's seal state.
pub(crate) fn node_state_tone(value: i32) -> CellTone {
    match NodeState::try_from(value) {
        Ok(NodeState::Unsealed) => CellTone::Good,
        Ok(NodeState::Verifying) => CellTone::Warning,
        _ => CellTone::Bad,
    }
}

/// Returns the name of a member's pending change, or an empty string if it has none.
pub(crate) fn member_change(change: MemberChange) -> &'static str {
    match change {
        MemberChange::Unspecified => "",
        MemberChange::Awaited => "AWAITED",
        MemberChange::Joining => "JOINING",
        MemberChange::Leaving => "LEAVING",
    }
}

/// Returns `barrier` or `audit` for the kind of a keyring epoch.
pub(crate) fn epoch_kind_name(value: i32) -> &'static str {
    match EpochKind::try_from(value) {
        Ok(EpochKind::Barrier) => "barrier",
        Ok(EpochKind::Audit) => "audit",
        Ok(EpochKind::Unspecified) | Err(_) => UNKNOWN,
    }
}

/// A role, as an argument.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum RoleArg {
    /// Manages keys, tokens, roles and the cluster, and reads the audit log; can't use keys
    Administrator,
    /// Uses keys
    User,
    /// Reads the audit log, key metadata and the state of the cluster
    Auditor,
    /// Can do what the principal's policies allow
    Policy,
}

impl From<RoleArg> for Role {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Administrator => Self::Administrator,
            RoleArg::User => Self::User,
            RoleArg::Auditor => Self::Auditor,
            RoleArg::Policy => Self::Policy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enumerations_are_called_as_aws_kms_calls_them() {
        assert_eq!(key_spec(KeySpec::EccSecgP256k1.into()), "ECC_SECG_P256K1");
        assert_eq!(signing_algorithm(4), "RSASSA_PKCS1_V1_5_SHA_256");
        assert_eq!((key_usage(0), key_usage(99)), (UNKNOWN, UNKNOWN));
        let parser = data_key_pair_spec_arg();
        assert_eq!(parser.possible_values().unwrap().count(), 14);
    }
}
