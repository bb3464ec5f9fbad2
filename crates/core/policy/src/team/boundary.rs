//! Edits a team's policy, to share keys with the team and to add the actions of later releases (ADR
//! 0093).
//!
//! One statement denies everything on other teams' keys. Sharing a key removes its actions from
//! that statement, and denies them again for all keys except the shared ones. Other statements are
//! left unchanged.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::Team;

/// The keys that are shared with a team: the allowed actions, such as `kms:Sign`, by key id.
pub type SharedKeyActions = BTreeMap<String, BTreeSet<String>>;

/// The `Sid` of the statement in a team's policy that denies access to keys outside the team.
const OWN_KEYS_SID: &str = "OnlyTeamKeys";
/// The start of the `Sid`s of the statements in a team's policy that make exceptions for keys
/// shared with the team.
pub(super) const SHARED_KEYS_SID_PREFIX: &str = "OnlySharedKeys";
/// The actions that team policies created by earlier releases lack.
const LATER_ACTIONS: [&str; 1] = ["strongroom:ListChanges"];

/// Why a team's policy can't be edited.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TeamPolicyEditError {
    /// A statement was changed by hand, so the effect of an edit can't be predicted.
    #[error("its statement {sid} was changed by hand. Put it back first, as {expected}")]
    Edited {
        /// The `Sid` of the changed statement.
        sid: &'static str,
        /// The statement as it is in a new team's policy.
        expected: Value,
    },
    /// The edited policy would exceed the size limit.
    #[error(
        "it has no room for another share: end one, or share the same operations as for other keys"
    )]
    Full,
}

/// An editor for a team's policy, which is the permissions boundary of the team's members.
pub struct TeamBoundary {
    /// The team whose permissions boundary is being edited.
    team: Team,
    /// The prefix of the ARNs of keys and aliases.
    arn_prefix: String,
    /// The JSON of the policy that the team would get if it were new, from which standard
    /// statements are taken.
    template: Value,
    /// The JSON of the team's policy as it is stored, before the edit.
    document: Value,
}

/// Returns a policy's JSON element as a list, whether it is an array or a single value.
fn as_list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Whether a statement of a team's policy is one of those that deny keys outside the team, except
/// the shared ones.
fn is_about_others_keys(statement: &Value) -> bool {
    statement["Sid"]
        .as_str()
        .is_some_and(|sid| sid == OWN_KEYS_SID || sid.starts_with(SHARED_KEYS_SID_PREFIX))
}

impl TeamBoundary {
    /// Parses a team's stored policy from its ARN and JSON.
    #[must_use]
    pub fn new(team: &Team, arn: &str, document: &str) -> Self {
        let part = |index| arn.split(':').nth(index).unwrap_or_default();
        Self {
            team: team.clone(),
            arn_prefix: format!("arn:{}:kms:*:{}:", part(1), part(4)),
            template: crate::policy_json(&team.initial_policy(part(1), part(4))),
            document: crate::policy_json(document),
        }
    }

    /// Returns the keys outside the team that are shared with it, with their actions.
    ///
    /// # Errors
    ///
    /// [`TeamPolicyEditError::Edited`] if the policy was changed by hand, so that the team may be
    /// able to use more than that.
    pub fn shares(&self) -> Result<SharedKeyActions, TeamPolicyEditError> {
        let statements = as_list(&self.document["Statement"])
            .iter()
            .filter(|statement| is_about_others_keys(statement));
        let mut shares = SharedKeyActions::new();
        for statement in statements.clone() {
            let texts = |name| as_list(&statement[name]).iter().filter_map(Value::as_str);
            for (_, key) in texts("NotResource").filter_map(|arn| arn.split_once(":key/")) {
                shares
                    .entry(key.to_owned())
                    .or_default()
                    .extend(texts("Action").map(str::to_owned));
            }
        }
        let has_wildcard = shares.keys().any(|key| key.contains(['*', '?']));
        if statements.eq(&self.statements_for_shared_keys(&shares)) && !has_wildcard {
            Ok(shares)
        } else {
            Err(self.edited_error(OWN_KEYS_SID))
        }
    }

    /// Returns the policy's JSON with `shares` replacing the currently shared keys.
    pub fn with_shares(&self, shares: &SharedKeyActions) -> Result<String, TeamPolicyEditError> {
        self.shares()?;
        let mut statements = Vec::new();
        for statement in as_list(&self.document["Statement"]) {
            if statement["Sid"] == OWN_KEYS_SID {
                statements.extend(self.statements_for_shared_keys(shares));
            } else if !is_about_others_keys(statement) {
                statements.push(statement.clone());
            }
        }
        self.render_with_statements(statements)
    }

    /// Returns the policy's JSON with the actions that new teams get, or `None` if it already has
    /// them all.
    pub fn with_latest_actions(&self) -> Result<Option<String>, TeamPolicyEditError> {
        let present = as_list(&self.document["Statement"]);
        let mut statements = present.to_vec();
        for (sid, element) in [("TeamActions", "Action"), ("NoOtherActions", "NotAction")] {
            let statement = statements.iter_mut().find(|statement| statement["Sid"] == sid);
            let actions =
                statement.and_then(|statement| statement.get_mut(element)?.as_array_mut());
            let actions = actions.ok_or_else(|| self.edited_error(sid))?;
            for action in LATER_ACTIONS.map(Value::from) {
                if !actions.contains(&action) {
                    actions.push(action);
                    actions.sort_by_key(Value::to_string);
                }
            }
        }
        (statements != present).then(|| self.render_with_statements(statements)).transpose()
    }

    /// Builds the `Deny` statements that confine a team to its own keys, except for the given
    /// actions on keys shared with it.
    fn statements_for_shared_keys(&self, shares: &SharedKeyActions) -> Vec<Value> {
        let own = self.template_statement(OWN_KEYS_SID);
        let actions: BTreeSet<_> = shares.values().flatten().collect();
        if actions.is_empty() {
            return vec![own];
        }
        // Actions with the same keys share one statement, to save space.
        let mut groups = BTreeMap::<Vec<_>, Vec<_>>::new();
        for action in &actions {
            let keys = shares.iter().filter(|(_, shared)| shared.contains(*action));
            let mut arns: Vec<_> =
                keys.map(|(key, _)| format!("{}key/{key}", self.arn_prefix)).collect();
            // A request for a missing alias is decided on the alias's ARN, and must still fail with
            // "not found".
            arns.push(format!("{}{}*", self.arn_prefix, self.team.alias_prefix()));
            groups.entry(arns).or_default().push(action);
        }

        let condition = &own["Condition"];
        let mut statements = vec![json!({
            "Sid": OWN_KEYS_SID, "Effect": "Deny", "NotAction": actions,
            "Resource": own["Resource"], "Condition": condition,
        })];
        for (number, (arns, actions)) in (1..).zip(groups) {
            statements.push(json!({
                "Sid": format!("{SHARED_KEYS_SID_PREFIX}{number}"), "Effect": "Deny", "Action": actions,
                "NotResource": arns, "Condition": condition,
            }));
        }
        statements
    }

    /// Returns the statement with this `Sid` as it is in a new team's policy.
    fn template_statement(&self, sid: &str) -> Value {
        let found =
            as_list(&self.template["Statement"]).iter().find(|statement| statement["Sid"] == sid);
        found.cloned().expect("the template has the statement")
    }

    /// Builds the error for a standard statement of a team's policy that somebody changed by hand.
    fn edited_error(&self, sid: &'static str) -> TeamPolicyEditError {
        TeamPolicyEditError::Edited { sid, expected: self.template_statement(sid) }
    }

    /// Returns the JSON of the team's policy with its statements replaced, or fails if it exceeds
    /// the size limit of a managed policy.
    fn render_with_statements(
        &self,
        statements: Vec<Value>,
    ) -> Result<String, TeamPolicyEditError> {
        let mut document = self.document.clone();
        document["Statement"] = statements.into();
        if document.to_string().chars().count() > crate::limits::MANAGED_CHARS_MAX {
            return Err(TeamPolicyEditError::Full);
        }
        Ok(format!("{document:#}\n"))
    }
}
