use strongroom_audit::Reason;
use strongroom_compat_check::{Item, hold};

use super::*;

fn all() -> Vec<Refusal> {
    let key = KeyId::from_bytes([1; 16]);
    let problem = FieldProblem::OutOfRange { min: 1, max: 2 };
    vec![
        Refusal::InvalidArgument { field: "count", problem },
        Refusal::Unauthenticated,
        Refusal::AccessDenied { role: Role::User, operation: Operation::CreateKey },
        Refusal::KeyNotFound,
        Refusal::KeyDisabled { key },
        Refusal::KeyStateInvalid { key, state: KeyState::PendingDeletion },
        Refusal::KeyUsageInvalid { key, usage: KeyUsage::SignVerify },
        Refusal::UnsupportedOperation { key, operation: Operation::RotateKeyOnDemand },
        Refusal::KeyOfService { key },
        Refusal::InvalidSignature,
        Refusal::InvalidMac,
        Refusal::DryRun,
        Refusal::InvalidCiphertext,
        Refusal::IncorrectKey,
        Refusal::IdempotencyMismatch,
        Refusal::PrincipalNotFound,
        Refusal::TokenNotFound,
        Refusal::RoleNotAttached { role: Role::User, detached: false },
        Refusal::LastAdministrator(LastAdministratorRisk::OwnRights),
        Refusal::AlreadyInitialised,
        Refusal::InitTokenMismatch,
        Refusal::EpochInUse { epoch: 1 },
        Refusal::EpochNotFound { epoch: 1 },
        Refusal::NoCertificateAuthority,
        Refusal::InvitationInvalid,
        Refusal::InvitationUsed { node: NodeId::new(1).unwrap() },
        Refusal::LimitExceeded(QuotaKind::Tags),
        Refusal::AliasNotFound,
        Refusal::AliasExists,
        Refusal::AliasTargetDiffers,
        Refusal::InvalidImportToken,
        Refusal::ExpiredImportToken,
        Refusal::IncorrectKeyMaterial,
        Refusal::MaterialNotFound { key },
        Refusal::MalformedPolicy("it has no statement".into()),
        Refusal::PolicyNotFound,
        Refusal::PolicyInUse { users: 2 },
        Refusal::BoundaryExists,
        Refusal::GroupNotFound,
        Refusal::GroupExists,
        Refusal::GroupInUse,
        Refusal::GrantNotFound,
        Refusal::PrincipalExists,
        Refusal::PrincipalInUse,
        Refusal::AccessKeyNotFound,
        Refusal::IdentityProviderNotFound,
        Refusal::ApprovalRequired { change: ChangeId::from_bytes([1; 16]) },
        Refusal::ChangeNotFound,
        Refusal::NotInPlan,
        Refusal::FeedNotFound,
        Refusal::FeedExists,
        Refusal::PolicyExists,
        Refusal::IdentityProviderExists,
        Refusal::OwnChange,
        Refusal::SharedCredentials,
        Refusal::ReplicaExists,
        Refusal::RotationInProgress { key },
        Refusal::MaterialHeld { key },
        Refusal::VersionRetired { key, version: strongroom_base::KeyVersion(1) },
    ]
}

#[test]
fn each_refusal_has_a_reason_of_its_own_but_for_limits() {
    let mut reasons: Vec<_> = all().iter().map(Refusal::reason).collect();
    reasons.retain(|reason| *reason != Reason::LimitExceeded);
    let others = reasons.len();
    reasons.sort_unstable();
    reasons.dedup();
    assert_eq!(reasons.len(), others);
}

#[test]
fn a_wrong_usage_and_a_wrong_algorithm_have_one_reason() {
    let key = KeyId::from_bytes([1; 16]);
    let algorithm = Refusal::AlgorithmInvalid { key, spec: KeySpec::Rsa2048 };
    let usage = Refusal::KeyUsageInvalid { key, usage: KeyUsage::SignVerify };
    assert_eq!(algorithm.reason(), usage.reason());
    assert_eq!(algorithm.class(), usage.class());
}

#[test]
fn an_invalid_ciphertext_is_told_without_detail() {
    assert!(Refusal::InvalidCiphertext.metadata().is_empty());
    assert!(Refusal::IncorrectKey.metadata().is_empty());
    assert_eq!(Refusal::InvalidCiphertext.class(), RefusalClass::InvalidArgument);
}

#[test]
fn messages_are_one_line_that_ends_without_a_stop() {
    for refusal in all() {
        let text = refusal.to_string();
        assert!(!text.is_empty() && !text.contains('\n') && !text.ends_with('.'), "{text}");
    }
    assert_eq!(all()[0].to_string(), "count must be from 1 to 2");
    let denied = "the role user does not allow CreateKey";
    assert_eq!(all()[2].to_string(), denied);
}
#[test]
fn reasons_and_classes_of_refusals_are_as_recorded() {
    let classes: std::collections::BTreeMap<_, _> =
        all().iter().map(|one| (one.reason().text(), one.class())).collect();
    let item = |(reason, class)| Item::new(reason).with(format!("{class:?}"));
    hold("reasons", "refusal", classes.into_iter().map(item));
}
