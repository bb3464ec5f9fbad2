//! An index of the principals and providers that grants, key policies and trust policies still
//! refer to after an apply file's changes.

use std::collections::BTreeMap;

use strongroom_admin_workflows::names;
use strongroom_policy::{PolicyDocument, PolicyKind};

/// A grant or policy document that refers to a principal or provider.
#[derive(Clone)]
pub(super) struct ReferenceSource {
    /// Names the grant or policy in a note about why something is not pruned, such as
    /// `the trust policy of role/ci`.
    pub(super) description: String,
    /// Where the referring grant or policy is declared.
    pub(super) origin: ReferenceOrigin,
}

/// Where a reference comes from. A later variant protects its principal more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ReferenceOrigin {
    /// A key policy or trust policy in the cluster that the apply file does not declare.
    Outside,
    /// A grant that another apply file has made.
    OtherOwner,
    /// The apply file itself.
    ThisFile,
}

impl ReferenceSource {
    /// Describes a grant or policy that the apply file declares.
    pub(super) fn in_file(description: String) -> Self {
        Self { description, origin: ReferenceOrigin::ThisFile }
    }

    /// Describes a policy that exists in the cluster, but is not in the apply file.
    pub(super) fn outside_file(description: String) -> Self {
        Self { description, origin: ReferenceOrigin::Outside }
    }
}

/// The users, roles and providers that are still referred to, and must therefore not be pruned.
#[derive(Default)]
pub(super) struct PrincipalReferences {
    /// For each `NAME`, `role/NAME` or ARN, one source that refers to it. It is the one that
    /// protects most.
    by_name: BTreeMap<String, ReferenceSource>,
    /// The trust policies, which are the only documents that can refer to a provider other than by
    /// its ARN.
    trust_policies: Vec<(ReferenceSource, PolicyDocument)>,
    /// The cluster's account id. ARNs of other accounts are ignored.
    account: String,
}

impl PrincipalReferences {
    /// Creates an empty index for the account in the caller's ARN.
    pub(super) fn new(caller_arn: &str) -> Self {
        Self {
            account: account_of_arn(caller_arn).unwrap_or_default().to_owned(),
            ..Self::default()
        }
    }

    /// Records that `source` refers to `name`: a user, a role or a role's session, in any form that
    /// requests accept.
    pub(super) fn add(&mut self, name: &str, source: &ReferenceSource) {
        if account_of_arn(name).is_some_and(|account| account != self.account && account != "*") {
            return;
        }
        let name =
            match name.split_once(":assumed-role/").and_then(|(_, names)| names.split_once('/')) {
                Some((role, _)) => format!("role/{role}"),
                None => names::principal(name.trim_start_matches("user/")),
            };
        if self.by_name.get(&name).is_none_or(|known| known.origin < source.origin) {
            self.by_name.insert(name, source.clone());
        }
    }

    /// Records every user, role and provider that a key policy or trust policy names, so that
    /// `--prune` keeps them.
    pub(super) fn add_document(
        &mut self,
        kind: PolicyKind,
        text: &str,
        source: &ReferenceSource,
    ) -> anyhow::Result<()> {
        let document = PolicyDocument::parse(kind, text.as_bytes())?;
        // A `Deny` from outside the file loses nothing if the principal that it names is deleted.
        let document = if source.origin == ReferenceOrigin::ThisFile {
            document
        } else {
            document.without_denials()
        };
        let compared = document.compared_names();
        for name in document.principal_arns().chain(compared.iter().map(String::as_str)) {
            self.add(name, source);
        }
        if kind == PolicyKind::Trust {
            self.trust_policies.push((source.clone(), document));
        }
        Ok(())
    }

    /// Returns a grant or policy that names this user or role, which prevents its pruning.
    pub(super) fn find_reference_to_principal(
        &self,
        name: &str,
        id: &str,
    ) -> Option<&ReferenceSource> {
        [id, name].into_iter().filter_map(|it| self.by_name.get(it)).max_by_key(|it| it.origin)
    }

    /// Returns a policy that names this identity provider, which prevents its pruning.
    pub(super) fn find_reference_to_provider(&self, arn: &str) -> Option<&ReferenceSource> {
        let (_, name) = arn.split_once(":oidc-provider/")?;
        let trusting = self.trust_policies.iter().find(|(_, trust)| trust.names_provider(name));
        trusting.map(|(source, _)| source).or(self.by_name.get(arn))
    }
}

fn account_of_arn(arn: &str) -> Option<&str> {
    arn.split(':').nth(4)
}
