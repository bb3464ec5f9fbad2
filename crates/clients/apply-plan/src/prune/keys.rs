//! The part of `apply --prune` that scans every key: it revokes obsolete grants, and collects the
//! principals that the remaining grants and key policies refer to.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use strongroom_admin_workflows::{
    optional::look_up,
    pages::{list_all, look_up_all},
    v1::*,
};
use strongroom_policy::PolicyKind;

use super::references::{PrincipalReferences, ReferenceOrigin, ReferenceSource};
use crate::{ApplyHost, ApplyPlan, reads::read_in_groups};

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Plans the revocation of grants that were removed from the file, and returns the references
    /// of the remaining grants and key policies.
    ///
    /// A key that was removed from the file is not deleted, but its grants are revoked. The
    /// policies of keys in the cluster are read only if `reads_policies` is set.
    pub(super) async fn prune_grants(
        &mut self,
        reads_policies: bool,
    ) -> anyhow::Result<PrincipalReferences> {
        let host = self.host;
        let mut references = PrincipalReferences::new(&self.caller.arn);
        let mut wanted_grants = BTreeMap::<_, BTreeSet<_>>::new();
        let mut with_new_policy = BTreeSet::new();
        for (name, key) in &self.file.keys {
            // The alias is not looked up again: it may be missing, or have moved meanwhile.
            let key_id = self.existing_key_ids.get(name.as_str()).cloned().unwrap_or_default();
            if let Some(policy) = &key.policy {
                let source = ReferenceSource::in_file(format!("the policy of the key {name}"));
                references.add_document(PolicyKind::Key, &policy.0, &source)?;
                with_new_policy.insert(key_id.clone());
            }
            let source = ReferenceSource::in_file(format!("a grant on the key {name}"));
            key.grants.values().for_each(|grant| references.add(&grant.user, &source));
            wanted_grants.entry(key_id).or_default().extend(key.grants.keys().map(String::as_str));
        }

        let keys = list_all(host, ListKeysRequest::default()).await?;
        let with_new_policy = &with_new_policy;
        let mut keys = read_in_groups(keys, |KeyListEntry { key_id, .. }| async move {
            let policy = match reads_policies && !with_new_policy.contains(&key_id) {
                true => Some(look_up(host, GetKeyPolicyRequest { key_id: key_id.clone() }).await),
                false => None,
            };
            let request = ListGrantsRequest { key_id: key_id.clone(), ..<_>::default() };
            (policy, look_up_all(host, request).await, key_id)
        });
        while let Some((policy, grants, key_id)) = keys.next().await {
            self.subject = format!("key {key_id}");
            if let Some(policy) = policy {
                match policy? {
                    Some(stored) => references.add_document(
                        PolicyKind::Key,
                        &stored.policy,
                        &ReferenceSource::outside_file(format!("the policy of the key {key_id}")),
                    )?,
                    None => host.note(&format!("you may not read the policy of the key {key_id}")),
                }
            }
            let Some(present) = grants? else {
                host.note(&format!("you may not list the grants of the key {key_id}"));
                continue;
            };
            let wanted = wanted_grants.remove(&key_id).unwrap_or_default();
            self.prune_grants_of_key(&key_id, present, &wanted, &mut references).await?;
        }
        Ok(references)
    }

    /// Plans revoking this owner's grants on one key that are not `wanted`, and records the
    /// grantees of other files' grants in `references`.
    async fn prune_grants_of_key(
        &mut self,
        key_id: &str,
        present: Vec<GrantListEntry>,
        wanted: &BTreeSet<&str>,
        references: &mut PrincipalReferences,
    ) -> anyhow::Result<()> {
        for GrantListEntry { name, grant_id, grantee_principal, .. } in present {
            // A grant that no apply file created does not protect its grantee from pruning.
            let Some((owner, short_name)) =
                name.strip_prefix("apply:").and_then(|rest| rest.split_once(':'))
            else {
                continue;
            };
            let is_own = Some(owner) == self.file.owner.as_deref();
            if wanted.contains(short_name) && (is_own || owner.is_empty()) {
                continue;
            }
            if is_own && self.is_team_key(key_id).await? {
                let request =
                    RevokeGrantRequest { key_id: key_id.to_owned(), grant_id, dry_run: false };
                self.add_change(format!("revoke the grant {short_name}"), request);
            } else {
                let description = format!("the grant {name} on the key {key_id}");
                let source = ReferenceSource { description, origin: ReferenceOrigin::OtherOwner };
                references.add(&grantee_principal, &source);
            }
        }
        Ok(())
    }
}
