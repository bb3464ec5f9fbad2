//! The workflow that allows one application to use one key.
//!
//! The permission is a grant: it applies whatever policy the key has, is listed with the key, and
//! is removed by one revocation.

use strongroom_operations::{Operation, Reason};
use strongroom_policy::Team;

use crate::{
    Calls,
    names::{find_principal, find_principal_unless_deleted},
    results::{GrantEffect, grant_effect},
    v1::*,
};

/// Expands to the name that an operation has in a grant.
macro_rules! name {
    ($operation:ident) => {
        const { Operation::$operation.name() }
    };
}

/// Returns the operations that this key supports, by their names in grants. A name with a colon
/// can't be used in a grant.
#[must_use]
pub fn operations(key: &KeyMetadata) -> &'static [&'static str] {
    match key.key_usage() {
        KeyUsage::SignVerify => {
            &[name!(Sign), name!(Verify), name!(GetPublicKey), name!(DescribeKey)]
        }
        KeyUsage::SignSshCertificates => &["ssh:SignCertificate"],
        KeyUsage::GenerateVerifyMac => &[name!(GenerateMac), name!(VerifyMac), name!(DescribeKey)],
        KeyUsage::KeyAgreement => {
            &[name!(DeriveSharedSecret), name!(GetPublicKey), name!(DescribeKey)]
        }
        KeyUsage::EncapsulateDecapsulate => {
            &[name!(Encapsulate), name!(Decapsulate), name!(GetPublicKey), name!(DescribeKey)]
        }
        _ if key.key_spec() == KeySpec::SymmetricDefault => &[
            name!(Encrypt),
            name!(Decrypt),
            name!(GenerateDataKey),
            name!(GenerateDataKeyWithoutPlaintext),
            name!(GenerateDataKeyPair),
            name!(GenerateDataKeyPairWithoutPlaintext),
            "ReEncryptFrom",
            "ReEncryptTo",
            name!(DescribeKey),
        ],
        _ => &[
            name!(Encrypt),
            name!(Decrypt),
            "ReEncryptFrom",
            "ReEncryptTo",
            name!(GetPublicKey),
            name!(DescribeKey),
        ],
    }
}

/// Describes in words the encryption contexts to which a grant applies.
#[must_use]
pub fn constraint(grant: &GrantListEntry) -> String {
    let constraints = grant.constraints.clone().unwrap_or_default();
    let (how, pairs) = match constraints.encryption_context_equals.is_empty() {
        true => ("at least", constraints.encryption_context_subset),
        false => ("exactly", constraints.encryption_context_equals),
    };
    let pairs: Vec<_> = pairs.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if pairs.is_empty() { "any".to_owned() } else { format!("{how} {}", pairs.join(", ")) }
}

/// The result of [`allow_application`]: the new grant, and the access key of a new user.
pub struct ApplicationAccess {
    /// The id of the grant that lets the application use the key.
    pub grant_id: String,
    /// Whether the grant is enough to use the key.
    pub effect: GrantEffect,
    /// The access key, if the user was newly created.
    pub access_key: Option<CreateAccessKeyResponse>,
}

/// Why [`allow_application`] did not finish, and which of its changes are waiting for approval.
pub struct ApplicationAccessError<E> {
    /// The first error.
    pub cause: E,
    /// If the user was created: the ids of the pending changes for its grant and its access key,
    /// which need approval.
    pub waiting: Vec<String>,
}

impl<E> From<E> for ApplicationAccessError<E> {
    fn from(cause: E) -> Self {
        Self { cause, waiting: Vec::new() }
    }
}

/// Grants a user or role these `operations` on `key`.
///
/// If `name` is new, it creates a user with an access key, as a member of `team`. An existing user
/// gets no credentials, because they would carry all its other permissions. The name of a deleted
/// user needs `reuses_name`.
pub async fn allow_application<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    name: &str,
    operations: &[String],
    constraints: Option<GrantConstraints>,
    reuses_name: bool,
    team: Option<&Team>,
) -> Result<ApplicationAccess, ApplicationAccessError<C::Error>> {
    let refuse = |why: &str| Err(C::refusal(why.to_owned()).into());
    if key.key_usage() == KeyUsage::SignSshCertificates {
        return refuse(
            "only a policy can allow certificates of SSH, and says for which principals: see docs/ssh.md",
        );
    }
    // Validate everything first, so that a mistake does not leave a user behind.
    let supported_operations = self::operations(key);
    let canonical_name = |requested: &String| {
        supported_operations
            .iter()
            .find(|it| it.eq_ignore_ascii_case(requested))
            .map(ToString::to_string)
    };
    let operations = operations.iter().map(canonical_name).collect::<Option<Vec<_>>>();
    let Some(operations) = operations.filter(|it| !it.is_empty()) else {
        return refuse(&format!(
            "choose operations of this key: {}",
            supported_operations.join(", ")
        ));
    };
    if constraints.is_some() && key.key_spec() != KeySpec::SymmetricDefault {
        return refuse("only a symmetric encryption key has an encryption context");
    }
    if key.key_manager == "AWS" {
        return refuse("this key is managed by a service, and can't be given to others");
    }
    let mut user = find_principal_unless_deleted(calls, name, reuses_name).await?;
    let is_new = user.is_none() && !name.starts_with("role/");
    if is_new {
        refuse_unless_user_can_be_set_up(calls, key, name, &operations).await?;
        let request = CreateUserRequest {
            principal_name: name.to_owned(),
            path: team.map(Team::path).unwrap_or_default(),
            permissions_boundary: team.map(Team::policy_name).unwrap_or_default(),
            tags: Vec::new(),
        };
        calls.call(request).await?;
        user = find_principal(calls, name).await?;
    }
    let user = user.ok_or_else(|| C::refusal(format!("there is no {name}")))?;
    if let Some(team) = team.filter(|team| Team::from_arn(&user.arn).as_ref() != Some(team)) {
        return refuse(&format!("{name} exists outside the team {}", team.name()));
    }
    let grant = CreateGrantRequest {
        key_id: key.key_id.clone(),
        grantee_principal: user.arn.clone(),
        operations,
        name: "application".to_owned(),
        constraints,
        ..<_>::default()
    };
    let granted = calls.call(grant.clone()).await;
    // If the grant needs approval, request the access key too, so that the approver sees both
    // changes at once.
    let should_continue =
        granted.as_ref().err().is_none_or(|it| C::reason(it) == Reason::ApprovalRequired);
    let request = CreateAccessKeyRequest { principal: user.principal_id.clone() };
    let access_key = if is_new && should_continue { Some(calls.call(request).await) } else { None };
    let errors = [granted.as_ref().err(), access_key.as_ref().and_then(|it| it.as_ref().err())];
    let changes = errors.into_iter().flatten().filter_map(|it| C::metadata(it, "change_id"));
    let pending_change_ids: Vec<_> = changes.filter(|_| is_new).map(str::to_owned).collect();
    let to_access_error =
        |cause| ApplicationAccessError { cause, waiting: pending_change_ids.clone() };
    let grant_id = granted.map_err(to_access_error)?.grant_id;
    let access_key = access_key.transpose().map_err(to_access_error)?;
    Ok(ApplicationAccess { grant_id, access_key, effect: grant_effect(calls, &user, &grant).await })
}

/// Fails before a user is created if its grant or its access key is certain to be refused.
async fn refuse_unless_user_can_be_set_up<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    name: &str,
    operations: &[String],
) -> Result<(), C::Error> {
    let question = |operation: Operation, key_id: &str| LookUp {
        operation: operation.to_string(),
        key_id: key_id.to_owned(),
        ..<_>::default()
    };
    let look_ups = vec![
        question(Operation::CreateGrant, &key.key_id),
        question(Operation::CreateAccessKey, ""),
    ];
    // A node of the previous release can't tell.
    let denied = calls.call(CheckOwnRightsRequest { look_ups }).await.unwrap_or_default().denied;
    // The calls below can only fail. They give the caller, and the audit log, the real refusal.
    if !key.enabled || denied.first() == Some(&true) {
        let grant = CreateGrantRequest {
            key_id: key.key_id.clone(),
            grantee_principal: name.to_owned(),
            operations: operations.to_vec(),
            dry_run: true,
            ..<_>::default()
        };
        calls.call(grant).await?;
    }
    if denied.get(1) == Some(&true) {
        calls.call(CreateAccessKeyRequest { principal: name.to_owned() }).await?;
    }
    Ok(())
}
