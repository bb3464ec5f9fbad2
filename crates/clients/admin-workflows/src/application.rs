//! The workflow that allows one application to use one key.
//!
//! The permission is a grant: it applies whatever policy the key has, is listed with the key, and
//! is removed by one revocation.

use strongroom_operations::Operation;
use strongroom_policy::Team;

use crate::{
    Calls,
    names::{find_principal, find_principal_unless_deleted},
    plans::Plan,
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

/// The name of the grants that commands create for an application.
pub(crate) const GRANT_NAME: &str = "application";

/// The result of [`allow_application`]: the new grant, and the access key of a new user.
pub struct ApplicationAccess {
    /// The id of the grant that lets the application use the key.
    pub grant_id: String,
    /// Whether the grant is enough to use the key.
    pub effect: GrantEffect,
    /// The access key, if the user was newly created.
    pub access_key: Option<CreateAccessKeyResponse>,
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
) -> Result<ApplicationAccess, C::Error> {
    let refuse = |why: &str| Err(C::refusal(why.to_owned()));
    if key.key_usage() == KeyUsage::SignSshCertificates {
        return refuse(
            "only a policy can allow certificates of SSH, and says for which principals: see docs/integrations/ssh.md",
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
    let existing = find_principal_unless_deleted(calls, name, reuses_name).await?;
    if existing.is_none() && name.starts_with("role/") {
        return refuse(&format!("there is no {name}"));
    }
    if let Some((team, user)) = team.zip(existing.as_ref())
        && Team::from_arn(&user.arn).as_ref() != Some(team)
    {
        return refuse(&format!("{name} exists outside the team {}", team.name()));
    }
    let new_user = existing.is_none().then(|| CreateUserRequest {
        principal_name: name.to_owned(),
        path: team.map(Team::path).unwrap_or_default(),
        permissions_boundary: team.map(Team::policy_name).unwrap_or_default(),
        tags: Vec::new(),
    });
    let grant = CreateGrantRequest {
        key_id: key.key_id.clone(),
        // A new user's ARN is not known yet, because the cluster may choose its path.
        grantee_principal: existing.as_ref().map_or(name, |user| &user.arn).to_owned(),
        operations,
        name: GRANT_NAME.to_owned(),
        constraints,
        ..<_>::default()
    };
    let new_access_key =
        existing.is_none().then(|| CreateAccessKeyRequest { principal: format!("user/{name}") });

    let mut plan = Plan::default();
    plan.add(&new_user);
    plan.add([&grant]);
    plan.add(&new_access_key);
    // A refused grant or access key must not leave a user behind.
    let mut run = plan.start_after_rehearsal(calls).await?;
    if let Some(request) = new_user {
        run.send(calls, request).await?;
    }
    let grant_id = run.send(calls, grant.clone()).await?.grant_id;
    let access_key = match new_access_key {
        Some(request) => Some(run.send(calls, request).await?),
        None => None,
    };
    // No failure from here on may lose the access key.
    let user = match existing {
        Some(user) => Some(user),
        None => find_principal(calls, name).await.ok().flatten(),
    };
    let effect = match user {
        Some(user) => grant_effect(calls, &user, &grant).await,
        None => GrantEffect::Unknown,
    };
    Ok(ApplicationAccess { grant_id, access_key, effect })
}
