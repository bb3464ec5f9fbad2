//! Checks that find what the cluster would refuse in an apply file, before anything is changed.
//! They use the same validation code as the nodes.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow, bail, ensure};
use strongroom_admin_workflows::{
    found, names,
    optional::look_up,
    teams, unmatched,
    v1::{self, GetUserRequest, Role},
};
use strongroom_base::{
    fields::{self, FieldProblem},
    limits,
};
use strongroom_crypto::{KeySpec, KeyUsage};
use strongroom_policy::{
    Action, PolicyCaller, PolicyDocument, PolicyKind, PolicySite, RefusalRules, Team,
    find_refusal_reason,
};

use crate::{
    ApplyHost, ApplyPlan, OWNER_TAG,
    file::{self, File},
};

/// The id under which the policy of a new key is checked. It matches the patterns for any key.
const NEW_KEY_ID: &str = "<id>";
/// The maximum length of an apply file's `owner`, and of the name of a grant in it.
const OWNER_CHARS_MAX: usize = 64;

/// Runs the checks of an apply file's names, limits and providers that need no cluster.
pub(crate) fn check_file(file: &File) -> anyhow::Result<()> {
    if let Some(owner) = &file.owner {
        ensure!(
            is_valid_identifier(owner),
            "owner must be 1 to {OWNER_CHARS_MAX} of A-Z a-z 0-9 _ -"
        );
    }
    check_each("policy", &file.policies, |name, _| {
        ensure!(
            !name.contains('/'),
            "its name can't have a slash. The policies strongroom/... can't be changed"
        );
        with_field_name("its name", fields::check_policy_or_group_name(name))
    })?;
    check_each("group", &file.groups, |name, _| {
        with_field_name("its name", fields::check_policy_or_group_name(name))
    })?;
    check_each("user", &file.users, |name, user| {
        with_field_name("its name", fields::check_principal_name(name))?;
        let max = limits::GROUPS_OF_PRINCIPAL_MAX;
        ensure!(user.groups.iter().flatten().count() <= max, "it can be in at most {max} groups");
        check_tags(user.tags.as_ref(), file.owner.as_ref())
    })?;
    check_each("role", &file.roles, |name, role| {
        with_field_name("its name", fields::check_principal_name(name))?;
        PolicyDocument::parse(PolicyKind::Trust, role.trust.0.as_bytes())?;
        check_description(role.description.as_deref(), limits::ROLE_DESCRIPTION_CHARS_MAX)?;
        check_tags(role.tags.as_ref(), file.owner.as_ref())
    })?;
    check_each("key", &file.keys, |_, key| {
        check_description(key.description.as_deref(), limits::DESCRIPTION_CHARS_MAX)?;
        check_each("grant", &key.grants, |name, _| {
            ensure!(
                is_valid_identifier(name),
                "its name must be 1 to {OWNER_CHARS_MAX} of A-Z a-z 0-9 _ -"
            );
            Ok(())
        })?;
        check_tags(key.tags.as_ref(), None)
    })?;
    let mut providers = BTreeSet::new();
    check_each("provider", &file.providers, |url, provider| {
        let name = with_field_name("its URL", fields::provider_name(url))?;
        ensure!(providers.insert(name.to_owned()), "it is there twice");
        check_identity_provider(provider)
    })
}

/// Runs `check` on each entry of a section of an apply file, and adds the entry's kind and name to
/// the first error.
fn check_each<'a, T: 'a>(
    kind: &str,
    entries: impl IntoIterator<Item = (&'a String, &'a T)>,
    mut check: impl FnMut(&str, &T) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    entries
        .into_iter()
        .try_for_each(|(name, entry)| check(name, entry).with_context(|| format!("{kind} {name}")))
}

/// Adds the name of a field to the error from its validation.
fn with_field_name<T>(name: &str, checked: Result<T, FieldProblem>) -> anyhow::Result<T> {
    checked.map_err(|problem| anyhow!("{name} {problem}"))
}

/// Checks that the description of a key or role in an apply file is not too long.
fn check_description(description: Option<&str>, chars_max: usize) -> anyhow::Result<()> {
    description.map_or(Ok(()), |text| {
        with_field_name("description", fields::check_length(text, chars_max))
    })
}

/// Refuses a key usage that the key spec does not support. An unspecified spec or usage defaults to
/// that of a symmetric encryption key.
pub(crate) fn check_key_kind(spec: v1::KeySpec, usage: v1::KeyUsage) -> anyhow::Result<()> {
    let spec = KeySpec::from_number(spec as u32).unwrap_or(KeySpec::SymmetricDefault);
    let usage = KeyUsage::from_number(usage as u32).unwrap_or(KeyUsage::EncryptDecrypt);
    ensure!(
        !strongroom_crypto::supported_algorithms(spec, usage).is_empty(),
        "key_usage must be a value that the key_spec supports"
    );
    Ok(())
}

/// Returns `true` if the text is valid as an apply file's `owner` or as a grant's name: 1 to 64
/// letters, digits, `_` or `-`.
fn is_valid_identifier(text: &str) -> bool {
    (1..=OWNER_CHARS_MAX).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
}

/// Checks that the tags of a resource in an apply file are valid, together with the owner tag,
/// which they must not set themselves.
fn check_tags(tags: Option<&file::TagMap>, owner: Option<&String>) -> anyhow::Result<()> {
    let mut tags = tags.cloned().unwrap_or_default();
    ensure!(
        owner.is_none() || !tags.contains_key(OWNER_TAG),
        "the tag {OWNER_TAG} comes from `owner`"
    );
    tags.extend(owner.map(|owner| (OWNER_TAG.to_owned(), owner.clone())));
    with_field_name("tags", fields::validate_tags(tags)).map(drop)
}

/// Checks the audiences and public keys of an identity provider in an apply file.
fn check_identity_provider(provider: &file::Provider) -> anyhow::Result<()> {
    let count = limits::AUDIENCES_OF_PROVIDER_MAX;
    let bytes = limits::AUDIENCE_BYTES_MAX;
    ensure!(
        (1..=count).contains(&provider.audiences.len())
            && provider.audiences.iter().all(|audience| (1..=bytes).contains(&audience.len())),
        "it needs 1 to {count} audiences of 1 to {bytes} bytes"
    );
    if let Some(file::DocumentSource(keys)) = &provider.keys {
        ensure!(
            !strongroom_oidc::ProviderKeySet::has_secret(keys.as_bytes()),
            "keys has a private key"
        );
        strongroom_oidc::ProviderKeySet::parse(keys.as_bytes()).context("keys")?;
    }
    Ok(())
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Checks the policy document `wanted`, which will replace `present`, and remembers it for
    /// later notes. `present` is empty for a new document. `key_id` is given for an existing key.
    pub(crate) async fn check_document(
        &mut self,
        kind: PolicyKind,
        key_id: Option<&str>,
        present: &str,
        wanted: &str,
    ) -> anyhow::Result<()> {
        let parse = |text: &str| PolicyDocument::parse(kind, text.as_bytes());
        let document = parse(wanted)?;
        let present = parse(present).ok();
        // No document can name the id of a key that is yet to be created, so any id stands for it.
        let owner = (kind == PolicyKind::Key).then(|| key_id.unwrap_or(NEW_KEY_ID));
        let site = PolicySite { scope: unmatched::arn_scope(&self.caller), owner };
        let rules = RefusalRules::new(self.caller.emulator);
        if let Some(advice) = find_refusal_reason(&document, present.as_ref(), site, rules) {
            bail!("{advice}");
        }
        let ours = self.iam_arn("");
        for arn in document.principal_arns().filter(|arn| arn.starts_with(&ours)) {
            self.require_principal(arn).await?;
        }
        if kind == PolicyKind::Key {
            // An auditor only checks the file for somebody else, so need not keep control of the
            // key.
            let arn = &self.caller.arn;
            let keeps_control = if arn.contains(":user/") && self.caller.role() != Role::Auditor {
                document.can_allow_caller(Action::PutKeyPolicy, PolicyCaller::User { arn }, true)
            } else {
                document.can_allow(Action::PutKeyPolicy)
            };
            ensure!(
                keeps_control,
                "its policy would lock you out: let it allow kms:PutKeyPolicy to you or to the account"
            );
        }
        self.documents.push((format!("{}: ", self.subject), document));
        Ok(())
    }

    /// Checks that a user or role exists, or that the plan creates it. `name` is `NAME`,
    /// `role/NAME` or an ARN.
    pub(crate) async fn require_principal(&self, name: &str) -> anyhow::Result<()> {
        if self.new_principals.contains(&names::principal(name)) {
            return Ok(());
        }
        // A caller may refer to a user without permission to read that user.
        let user = look_up(self.host, GetUserRequest { principal: name.to_owned() }).await;
        require_exists(found::<H, _>(user)?.is_some(), "user or role", name)
    }

    /// Refuses to give a team's policy or group to somebody outside the team. `holder_arn` is empty
    /// for a user, role or group that does not exist yet, which will get the team of the file or of
    /// the caller.
    pub(crate) async fn require_same_team(
        &self,
        arn: &str,
        holder_arn: &str,
    ) -> anyhow::Result<()> {
        self.require_team_may_give(arn)?;
        let holder_team =
            if holder_arn.is_empty() { self.team_of_new() } else { Team::from_arn(holder_arn) };
        if let Some(team) = Team::from_arn(arn)
            && holder_team.as_ref() != Some(&team)
            && let Ok(Some(_)) = look_up(self.host, teams::policy_request(&team)).await
        {
            bail!("only the team {} can have {arn}", team.name());
        }
        Ok(())
    }

    /// Checks that a policy exists or is defined in the file, and that it may be attached to
    /// `holder_arn`.
    pub(crate) async fn require_policy(
        &mut self,
        name: &str,
        holder_arn: &str,
    ) -> anyhow::Result<()> {
        match self.policy_arn(name).await? {
            Some(arn) => self.require_same_team(&arn, holder_arn).await,
            None => require_exists(self.file.policies.contains_key(name), "policy", name),
        }
    }

    /// Returns the ARN of an IAM resource in the cluster's account.
    fn iam_arn(&self, resource: &str) -> String {
        let part = |index| self.caller.arn.split(':').nth(index).unwrap_or_default();
        format!("arn:{}:iam::{}:{resource}", part(1), part(4))
    }
}

/// Fails if something that an apply file refers to is neither in that file nor in the cluster.
pub(crate) fn require_exists(exists: bool, what: &str, name: &str) -> anyhow::Result<()> {
    ensure!(exists, "neither the file nor the cluster has the {what} {name}");
    Ok(())
}
