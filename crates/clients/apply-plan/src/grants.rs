//! Planning of the grants on an apply file's keys. A grant is identified by its name, which
//! includes the file's owner.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
};

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use serde::Deserialize;
use strongroom_admin_workflows::{application, names, v1::*};
use strongroom_operations::Operation;
use strongroom_policy::GrantContextConstraint;

use crate::{
    Action, ApplyHost, ApplyPlan,
    file::Key,
    keys::{ExistingKey, PlannedKey},
    reads::read_in_groups,
};

/// A grant on a key, as an apply file declares it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Grant {
    /// The grantee, as `NAME` or `role/NAME`.
    pub(crate) user: String,
    /// The operations that the grant in an apply file allows, such as `Decrypt`.
    operations: BTreeSet<String>,
    /// The exact encryption context that a request must have for the grant to apply.
    context_equals: Option<BTreeMap<String, String>>,
    /// The pairs that a request's encryption context must contain for the grant to apply.
    context_subset: Option<BTreeMap<String, String>>,
}

impl Grant {
    /// Returns the grantee as `NAME`, `role/NAME` or an ARN.
    fn grantee(&self) -> &str {
        self.user.trim_start_matches("user/")
    }

    /// Converts the grant's encryption context in the apply file to the constraints of a
    /// `CreateGrant` request.
    fn constraints(&self) -> GrantConstraints {
        GrantConstraints {
            encryption_context_equals: self.context_equals.clone().unwrap_or_default(),
            encryption_context_subset: self.context_subset.clone().unwrap_or_default(),
        }
    }

    /// Checks that the operations and encryption context of a grant in an apply file are valid for
    /// this key.
    fn check(&self, key: &KeyMetadata) -> anyhow::Result<()> {
        ensure!(
            self.context_equals.is_none() || self.context_subset.is_none(),
            "it can have only one of context_equals and context_subset"
        );
        let pairs = self.context_equals.as_ref().or(self.context_subset.as_ref());
        ensure!(
            pairs.is_none_or(|pairs| !pairs.is_empty()),
            "an empty context would allow every context: leave it out"
        );
        ensure!(
            pairs.is_none() || key.key_spec() == KeySpec::SymmetricDefault,
            "this key has no encryption context"
        );

        let supported_operations = [
            application::operations(key),
            &[Operation::CreateGrant.name(), Operation::RetireGrant.name()],
        ]
        .concat();
        for operation in &self.operations {
            ensure!(
                supported_operations.contains(&operation.as_str()),
                "{operation} is no operation of this key: {}",
                supported_operations.join(", ")
            );
        }
        let pairs = pairs.map(|pairs| {
            pairs
                .iter()
                .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
                .collect()
        });
        let any_grantee = "000000000000";
        strongroom_policy::Grant::new(
            "",
            any_grantee,
            None,
            self.operations.iter().map(String::as_str),
            pairs.map(GrantContextConstraint::Subset),
        )?;
        Ok(())
    }

    /// Returns `true` if a grant in the cluster has the grantee, operations and constraints that
    /// the apply file declares.
    fn matches_existing(&self, current: &GrantListEntry) -> bool {
        names::principal(&current.grantee_principal) == names::principal(self.grantee())
            && current.operations.iter().cloned().collect::<BTreeSet<_>>() == self.operations
            && current.constraints.clone().unwrap_or_default() == self.constraints()
    }
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Checks the grantees of the file at once, up to the first failure, because in an outage each
    /// check waits for its timeout. The rest are checked with their grants, which the error names.
    pub(crate) async fn check_grantees(&mut self) {
        let file = self.file;
        let grants = file.keys.values().flat_map(|key| key.grants.values());
        let plan = &*self;
        let checks =
            read_in_groups(BTreeSet::from_iter(grants.map(Grant::grantee)), |name| async move {
                plan.require_principal(name).await.ok().map(|()| name)
            });
        let passed = checks.take_while(|name| ready(name.is_some())).filter_map(ready);
        self.checked_grantees = passed.collect().await;
    }

    /// Plans creating or replacing each grant that the file declares on a key, unless the key has
    /// it already.
    pub(crate) async fn plan_grants(
        &mut self,
        key: &Key,
        planned: &PlannedKey,
        current: Option<&ExistingKey>,
    ) -> anyhow::Result<()> {
        if key.grants.is_empty() {
            return Ok(());
        }

        let (metadata, existing) = match current {
            Some(current) => (current.metadata.clone(), current.grants.as_slice()),
            None => {
                let (spec, usage) = key.spec_and_usage()?;
                let key_spec = spec.max(KeySpec::SymmetricDefault).into();
                (KeyMetadata { key_spec, key_usage: usage.into(), ..<_>::default() }, &[][..])
            }
        };
        let manual_grant_count =
            existing.iter().filter(|grant| !grant.name.starts_with("apply:")).count();
        if manual_grant_count > 0 {
            self.unmanaged_access_notes.push(format!(
                "{} also has grants that no file has made ({manual_grant_count}). They stay, and are no drift: \
                 see `strongroom grant list {}`",
                self.subject, metadata.key_id
            ));
        }
        for (short_name, grant) in &key.grants {
            let subject = || format!("grant {short_name}");
            grant.check(&metadata).with_context(subject)?;
            if !self.checked_grantees.contains(grant.grantee()) {
                self.require_principal(grant.grantee()).await.with_context(subject)?;
            }

            let name = self.file.grant_name(short_name);
            // A grant has the second name if it was created before the file had an owner.
            let named = existing
                .iter()
                .filter(|other| other.name == name || other.name == format!("apply::{short_name}"));
            let (same, stale): (Vec<_>, Vec<_>) = named
                .cloned()
                .partition(|other| other.name == name && grant.matches_existing(other));
            if !same.is_empty() && stale.is_empty() {
                continue;
            }
            let request = CreateGrantRequest {
                key_id: planned.id(),
                grantee_principal: grant.user.clone(),
                operations: grant.operations.iter().cloned().collect(),
                constraints: Some(grant.constraints()),
                name,
                ..<_>::default()
            };
            let verb = if stale.is_empty() { "create" } else { "replace" };
            let context = application::constraint(&GrantListEntry {
                constraints: request.constraints.clone(),
                ..<_>::default()
            });
            let change = format!(
                "{verb} the grant {short_name}: {} for {}, context {context}",
                request.operations.join(", "),
                grant.user
            );
            // Create and revoke in one change, so that the old grant stays while the new one waits
            // for approval.
            let mut actions = Vec::from_iter(same.is_empty().then(|| Action::from(request)));
            for GrantListEntry { grant_id, .. } in stale {
                let key_id = planned.id();
                actions.push(RevokeGrantRequest { key_id, grant_id, dry_run: false }.into());
            }
            self.add_key_change(planned, change, actions);
        }
        Ok(())
    }
}
