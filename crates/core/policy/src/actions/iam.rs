//! The mapping between the `strongroom` and `iam` names of the actions on users, roles, groups,
//! policies and providers (ADR 0074).
//!
//! A cluster checks the `iam` action on the resource's ARN. A statement that names the `strongroom`
//! action also covers the `iam` action, but not the other way round.

use std::sync::LazyLock;

use super::{Action, ActionSet};
use crate::keys::Key;

static IAM_ACTIONS: LazyLock<ActionSet> = LazyLock::new(|| ActionSet::matching("iam:*"));

impl Action {
    /// Returns the `strongroom` actions that together are equivalent to this `iam` action. Empty
    /// for any other action.
    #[must_use]
    pub fn counterparts(self) -> &'static [Self] {
        self.row().counterparts
    }

    /// Returns the `iam` actions that have this `strongroom` action among their counterparts.
    pub fn iam_actions(self) -> impl Iterator<Item = Self> {
        IAM_ACTIONS.iter().filter(move |action| action.counterparts().contains(&self))
    }

    /// Whether the action produces a report on the whole account. A caller then also needs the
    /// actions that read the report's parts, so that an `iam:Get*` that predates these reports
    /// reveals nothing new.
    #[must_use]
    pub const fn is_report(self) -> bool {
        matches!(
            self,
            Self::IamGenerateCredentialReport
                | Self::IamGetAuthorizationDetails
                | Self::IamGetCredentialReport
        )
    }

    /// Whether the action can be allowed on a single key, for a caller who lacks it on `*`. A
    /// `Deny` on a key has no effect on a caller who has the action on `*`.
    #[must_use]
    pub const fn can_be_allowed_on_key(self) -> bool {
        matches!(self, Self::ListChanges | Self::ListEvents | Self::ListKeyUsers | Self::TailEvents)
    }

    /// Whether the condition key has a value when this action is checked on a single KMS key.
    pub(crate) fn has_condition_key_on_single_key(self, key: Key) -> bool {
        self.can_be_allowed_on_key() && key.describes_kms_key()
    }
}

impl ActionSet {
    /// Adds the `iam` actions that this set's `strongroom` actions stand for. For a set of
    /// forbidden actions one counterpart is enough, and for a set of allowed actions all are
    /// needed.
    pub(crate) fn with_iam(self, is_forbidden: bool) -> Self {
        let is_named = |action: &Action| {
            let mut counterparts = action.counterparts().iter();
            if is_forbidden {
                counterparts.any(|own| self.contains(*own))
            } else {
                counterparts.all(|own| self.contains(*own))
            }
        };
        self.union(IAM_ACTIONS.iter().filter(is_named).collect())
    }

    /// Returns the set without its `iam` actions.
    #[must_use]
    pub fn without_iam(self) -> Self {
        self.without(*IAM_ACTIONS)
    }
}
