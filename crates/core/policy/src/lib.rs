//! The policy engine: parses AWS-style IAM and key policies and grants, and decides whether a
//! request is allowed.
//!
//! This crate uses no I/O, clock or randomness. A [`PolicyDocument`] is parsed once, and [`decide`]
//! evaluates it for each request. The calling code selects the documents and grants that apply to
//! the principal and the resource, and provides the values of condition keys through
//! [`ConditionValues`].
//!
//! A value that can't be compared never helps a caller: an `Allow` does not apply, and a `Deny`
//! does. Names are compared byte by byte. ASCII case is ignored only in the names of actions and
//! condition keys, in the names in grant constraints, and by operators that say so.
//!
//! ```
//! use std::ops::ControlFlow;
//!
//! use strongroom_policy::{
//!         Action, ApplicablePolicies, ConditionValue, ConditionValues, Key, NamedPolicy, PolicyCaller,
//!     PolicyDocument, PolicyKind, PolicyRequest, decide, default_key_policy,
//! };
//!
//! /// What a node knows about a request. It computes a value only if a document names its key.
//! struct Call<'a> {
//!     caller: PolicyCaller<'a>,
//!     context: &'a [(String, String)],
//! }
//!
//! impl ConditionValues for Call<'_> {
//!     fn each_value(
//!         &self,
//!         key: Key,
//!         name: &str,
//!         see: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
//!     ) {
//!         let mut pairs = self.context.iter();
//!         let _done = match key {
//!             Key::SecureTransport => see(&ConditionValue::Bool(true)),
//!             Key::EncryptionContext => pairs
//!                 .filter(|pair| pair.0.eq_ignore_ascii_case(name))
//!                 .try_for_each(|pair| see(&pair.1.as_str().into())),
//!             Key::EncryptionContextKeys => {
//!                 pairs.try_for_each(|pair| see(&pair.0.as_str().into()))
//!             }
//!             _ => self.caller.condition_value(key).iter().try_for_each(see),
//!         };
//!     }
//!
//!     fn context_len(&self) -> usize {
//!         self.context.len()
//!     }
//! }
//!
//! // Parse once, when a document is set.
//! let policy = br#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
//!     "Action": "kms:GenerateDataKey", "Resource": "*",
//!     "Condition": {"StringEquals": {"kms:EncryptionContext:tenant": "a"}}}}"#;
//! let policy = PolicyDocument::parse(PolicyKind::Managed, policy)?;
//! let key_policy = default_key_policy("aws", "111122223333");
//! let key_policy = PolicyDocument::parse(PolicyKind::Key, key_policy.as_bytes())?;
//!
//! // For each request.
//! let caller = PolicyCaller::User { arn: "arn:aws:iam::111122223333:user/alice" };
//! let context = [("tenant".to_owned(), "a".to_owned())];
//! let request = PolicyRequest {
//!     caller,
//!     action: Action::GenerateDataKey,
//!     resource: "arn:aws:kms:local:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab",
//!     values: &Call { caller, context: &context },
//! };
//! let policies = ApplicablePolicies {
//!     identity: &[NamedPolicy { name: "TenantA", document: &policy }],
//!     resource: Some(NamedPolicy { name: "the key policy", document: &key_policy }),
//!     ..ApplicablePolicies::default()
//! };
//! assert!(decide(&request, &policies).is_allowed());
//!
//! let request = PolicyRequest { values: &Call { caller, context: &[] }, ..request };
//! let denial = decide(&request, &policies).denial().expect("the context is missing");
//! assert!(denial.message(&request).to_string().ends_with(
//!     "because no identity-based policy allows the kms:GenerateDataKey action"
//! ));
//! # Ok::<(), strongroom_policy::PolicyParseError>(())
//! ```

mod access_paths;
mod actions;
mod claims;
mod compact;
mod condition;
mod decide;
mod document;
mod error;
mod explain;
#[cfg(test)]
mod fuzz;
mod glob;
mod grant;
mod json;
mod keys;
pub mod limits;
mod lint;
mod lockout;
mod managed;
mod migration;
mod narrow;
mod number;
mod operator;
mod parse;
mod principal;
mod providers;
mod public;
mod reused_names;
mod team;
mod text;
mod trace;
mod values;
mod waiver;

pub use access_paths::{
    AccessFact, CandidateSearch, ChangeableValues, PathOrigin, PolicyAccessPath, ResourceFeature,
    ResourceSelection, TracedAccessPath, find_access_paths, trace_access_paths,
};
pub use actions::{AccessLevel, Action, ActionResourceType, ActionSet, required_actions};
pub use claims::{find_decisive_omitted_claims, null_condition};
pub use compact::compact_json;
pub use decide::{ApplicablePolicies, NamedPolicy, PolicyRequest, decide};
pub use document::{Effect, PolicyDocument, PolicyKind};
pub use error::{PolicyParseError, PolicyProblem, nearest_name};
pub use explain::{AllowedBy, PolicyDecision, PolicyDenial, PolicyLayer, StatementRef};
pub use grant::{ConstraintPairs, Grant, GrantContextConstraint, GrantError};
pub use json::policy_json;
pub use keys::{ConditionValueType, Key};
pub use lint::{
    ArnScope, DenyFlaw, InventoryItem, InventoryKind, InventoryProbe, LintConcern, LintWarning,
    MISSING_ALIAS_SID_PART, NeverAppliesReason, PolicySite, PolicyValueChecks, RefusalRules,
    RestrictionGap, check_values, find_refusal_reason, lint, lint_at, lint_conditions_on_name,
};
pub use lockout::{KeyPolicyLockout, check_key_policy_lockout};
pub use managed::{BuiltInPolicy, MANAGED, default_key_policy};
pub use migration::{
    AccessGain, NEW_CONDITION_KEYS, gains_from_condition_keys, gains_from_extended_names,
    gains_from_iam_permissions, gains_from_waiver, losses_from_omitted_claims,
};
pub use narrow::{NarrowedStatement, SourceStatement};
pub use principal::PolicyCaller;
pub use providers::IneffectiveProviderName;
pub use reused_names::with_principal_ids;
pub use team::{SharedKeyActions, Team, TeamBoundary, TeamPolicyEditError};
pub use trace::{StatementMatch, StatementTrace, explain_denial, trace_statements};
pub use values::{ConditionValue, ConditionValues};
pub use waiver::{WAIVER_ACTION, find_waiving_statement};
