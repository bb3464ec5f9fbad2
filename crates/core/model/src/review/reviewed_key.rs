//! A key under review, with what is read once for all principals.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use strongroom_base::KeyId;
use strongroom_crypto::KeyUsage;
use strongroom_policy::{
    AccessLevel, Action, ActionResourceType, ActionSet, PolicyCaller, WAIVER_ACTION,
};

use crate::{
    algorithms::can_be_granted,
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{
        GranteeGrants, Key, KeyGrants, KeyManager, KeyPolicy,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The actions that use a key's material, in the order in which reports list them.
const USES: [Action; 16] = [
    Action::Encrypt,
    Action::Decrypt,
    Action::GenerateDataKey,
    Action::GenerateDataKeyWithoutPlaintext,
    Action::GenerateDataKeyPair,
    Action::GenerateDataKeyPairWithoutPlaintext,
    Action::ReEncryptFrom,
    Action::ReEncryptTo,
    Action::Sign,
    Action::Verify,
    Action::GenerateMac,
    Action::VerifyMac,
    Action::DeriveSharedSecret,
    Action::Encapsulate,
    Action::Decapsulate,
    Action::SignSshCertificate,
];

/// The actions that change a key, and the waiver of the second person.
///
/// Retiring a grant only ends access, and only another region synchronises a key, so those two are
/// left out.
static CHANGES: LazyLock<Vec<Action>> = LazyLock::new(|| {
    let is_change = |action: &Action| {
        action.resource() == ActionResourceType::Key
            && !matches!(action.access_level(), AccessLevel::List | AccessLevel::Read)
            && !matches!(action, Action::RetireGrant | Action::SynchronizeMultiRegionKey)
            && !USES.contains(action)
    };
    Action::ALL.iter().copied().filter(is_change).chain([WAIVER_ACTION]).collect()
});

pub(super) static USE_ACTIONS: LazyLock<ActionSet> = LazyLock::new(|| USES.into_iter().collect());
/// The actions that a review lists for some kind of key.
pub(super) static REVIEWED_ACTIONS: LazyLock<ActionSet> =
    LazyLock::new(|| USES.iter().chain(CHANGES.iter()).copied().collect());
/// The actions that change a key's aliases. A review lists them only as steps.
pub(super) static ALIAS_ACTIONS: LazyLock<ActionSet> = LazyLock::new(|| {
    [Action::CreateAlias, Action::UpdateAlias, Action::DeleteAlias].into_iter().collect()
});
/// Every action that a review evaluates on a key.
pub(super) static KEY_ACTIONS: LazyLock<ActionSet> =
    LazyLock::new(|| REVIEWED_ACTIONS.union(*ALIAS_ACTIONS));

/// Reads the grants on a key, by grantee.
pub(super) fn read_grantees(
    ctx: &DecisionContext<'_>,
    key: RowId,
) -> Result<Vec<FoundRow<GranteeGrants>>, ReadError> {
    let listed = DecisionReader::for_cluster(ctx).find::<KeyGrants>(key)?;
    // Each grantee gets its own reader, because a read set is searched from its start.
    let rows = listed.iter().flat_map(|all| &all.0);
    rows.map(|row| DecisionReader::for_cluster(ctx).must_find(*row)).collect()
}

/// A key, with the principals that its policy and grants name.
pub(super) struct ReviewedKey {
    pub(super) row: FoundRow<Key>,
    /// The key's own policy, or `None` for the default.
    policy: Option<FoundRow<KeyPolicy>>,
    /// The ARNs of all grantees.
    grantees: BTreeSet<String>,
    /// The name of each grant, by its id.
    pub(super) grant_names: BTreeMap<String, String>,
    /// The names of the sessions that the policy or a grant names, by the name of their role.
    pub(super) sessions: BTreeMap<String, BTreeSet<String>>,
    /// The actions that use this kind of key.
    pub(super) uses: Vec<Action>,
    /// The key's aliases that the reviewer may list.
    pub(super) visible_aliases: Vec<String>,
}

impl ReviewedKey {
    /// Reads a key with its policy and grants. Returns `None` if it does not exist.
    pub(super) fn read(ctx: &DecisionContext<'_>, id: KeyId) -> Result<Option<Self>, ReadError> {
        let mut reader = DecisionReader::for_cluster(ctx);
        let Some(row) = reader.find::<Key>(RowId::key(id))? else { return Ok(None) };
        let policy = reader.find::<KeyPolicy>(RowId::key(id))?;
        let (mut grantees, mut grant_names) = (BTreeSet::new(), BTreeMap::new());
        let granted = row.has_grants.then(|| read_grantees(ctx, RowId::key(id))).transpose()?;
        for found in granted.into_iter().flatten() {
            grantees.insert(found.grantee.clone());
            grant_names.extend(found.grants.iter().map(|it| (it.id.to_string(), it.name.clone())));
        }
        let mut sessions = BTreeMap::<_, BTreeSet<_>>::new();
        let named = policy.iter().flat_map(|policy| policy.document.principal_arns());
        for arn in named.chain(grantees.iter().map(String::as_str)) {
            let names = arn.split_once(":assumed-role/").and_then(|(_, it)| it.split_once('/'));
            if let Some((role, session)) = names {
                sessions.entry(role.to_owned()).or_default().insert(session.to_owned());
            }
        }
        let is_supported = |action: &Action| match action.name().strip_prefix("kms:") {
            _ if row.usage == KeyUsage::SignSshCertificates => {
                *action == Action::SignSshCertificate
            }
            name => name.is_some_and(|name| can_be_granted(name, row.spec, row.usage)),
        };
        let uses = USES.into_iter().filter(is_supported).collect();
        Ok(Some(Self {
            row,
            policy,
            grantees,
            grant_names,
            sessions,
            uses,
            visible_aliases: Vec::new(),
        }))
    }

    /// Whether callers can change the key's policy, grants, tags and aliases.
    pub(super) fn is_customer_managed(&self) -> bool {
        self.row.manager == KeyManager::Customer
    }

    /// Returns the actions that use or change the key, and the waiver of the second person.
    pub(super) fn reviewed_actions(&self) -> impl Iterator<Item = Action> {
        self.uses.iter().chain(CHANGES.iter()).copied()
    }

    /// Whether the key's policy or a grant could allow the action without a policy of the caller.
    pub(super) fn may_allow_alone(&self, action: Action, caller: PolicyCaller<'_>) -> bool {
        let is_grantee = |arn: &str| self.grantees.contains(arn);
        is_grantee(caller.arn())
            || matches!(caller, PolicyCaller::RoleSession { role, .. } if is_grantee(role))
            || self
                .policy
                .as_ref()
                .is_some_and(|it| it.document.can_allow_caller(action, caller, false))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_audit::{AuditEventKind, Operation};
    use strongroom_policy::required_actions;

    use super::*;

    #[test]
    fn the_uses_are_those_of_the_table_of_operations() {
        let uses =
            Operation::ALL.iter().filter(|operation| operation.kind() == AuditEventKind::Use);
        let actions = uses.flat_map(|operation| required_actions(*operation)).copied();
        let on_keys = actions.filter(|action| action.resource() == ActionResourceType::Key);
        assert_eq!(BTreeSet::from_iter(on_keys.map(Action::name)), USES.map(Action::name).into());
    }
}
