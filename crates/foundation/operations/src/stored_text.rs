//! Parsers for text that the cluster has stored: in audit events and the journal.
//!
//! Stored text is never rewritten, so its wording is a format. No code parses the message of a
//! response; a node sends a structured field instead.

use crate::DenialKind;

/// Infers the kind of a denial from an audit event that a node up to 0.11 recorded. Such events
/// stay in archives permanently.
///
/// `lacks_key` is true if the event of a key operation names no key. Before 0.11, that was the only
/// sign of an unknown alias.
#[must_use]
pub fn infer_denial_kind(cause: &str, lacks_key: bool) -> DenialKind {
    let first = cause.split(';').next().unwrap_or_default();
    let lacks_key = lacks_key || cause.ends_with("; the key does not exist");
    let is_by_role = first.contains("denied: the role ");
    let is_explicit = first.contains("denied by statement");
    let kinds = [
        (lacks_key && !is_by_role, DenialKind::MissingKey),
        (is_explicit && first.contains(" of team."), DenialKind::BeyondTeam),
        (first.contains("is locked out"), DenialKind::LockedOut),
        (is_explicit, DenialKind::ExplicitDeny),
        (is_by_role, DenialKind::FixedRole),
        (cause.contains("it is about other actions, and"), DenialKind::OtherContexts),
        (cause.contains("` is false"), DenialKind::FalseCondition),
        (first.contains("no permissions boundary"), DenialKind::Boundary),
        (first.contains("no session policy"), DenialKind::SessionPolicy),
        (cause.contains("it is for another encryption context"), DenialKind::GrantContext),
        (first.contains("trust policy"), DenialKind::TrustPolicy),
    ];
    kinds.into_iter().find(|(applies, _)| *applies).map_or(DenialKind::NoAllow, |(_, kind)| kind)
}

/// Parsers for values in the journal of changes, which every release stores as human-readable text.
/// The writer uses the same constants, so their wording is a stored format.
pub mod journal {
    /// The prefix before the IAM path of an existing user, role, group or policy.
    pub const PATH_PREFIX: &str = "on the path ";
    /// The suffix of the description of a service-managed key.
    pub const SERVICE_MANAGED_SUFFIX: &str = "service-managed";
    /// The prefix of the value for imported key material that is present.
    pub const IMPORTED_PREFIX: &str = "imported";

    /// Returns the IAM path in a value of
    /// [`JournalProperty::Exists`](crate::JournalProperty::Exists), if there is one.
    #[must_use]
    pub fn path(value: &str) -> Option<&str> {
        value.strip_prefix(PATH_PREFIX)
    }

    /// Whether a journal value describes a service-managed key.
    #[must_use]
    pub fn is_service_managed(value: &str) -> bool {
        value.ends_with(SERVICE_MANAGED_SUFFIX)
    }

    /// Whether the journal value for imported material means that the material is present.
    #[must_use]
    pub fn is_imported(value: &str) -> bool {
        value.starts_with(IMPORTED_PREFIX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_in_the_words_of_0_11_have_their_kind() {
        let missing = "denied: no identity-based policy allows it";
        let causes = [
            (format!("{missing}; the key does not exist"), DenialKind::MissingKey),
            ("denied by statement 4 of team.shop".to_owned(), DenialKind::BeyondTeam),
            ("denied: the person is locked out".to_owned(), DenialKind::LockedOut),
            ("denied by statement 1 of orders".to_owned(), DenialKind::ExplicitDeny),
            ("denied: the role user does not allow CreateKey".to_owned(), DenialKind::FixedRole),
            (
                format!(
                    "{missing}; grant 1: it is about other actions, and another encryption context"
                ),
                DenialKind::OtherContexts,
            ),
            (
                format!("{missing}; statement 1 of a: its condition on `aws:SourceIp` is false"),
                DenialKind::FalseCondition,
            ),
            ("denied: no permissions boundary allows it".to_owned(), DenialKind::Boundary),
            ("denied: no session policy allows it".to_owned(), DenialKind::SessionPolicy),
            (
                format!("{missing}; grant 1: it is for another encryption context"),
                DenialKind::GrantContext,
            ),
            ("denied: no role trust policy allows it".to_owned(), DenialKind::TrustPolicy),
            (missing.to_owned(), DenialKind::NoAllow),
        ];
        for (cause, kind) in causes {
            assert_eq!(infer_denial_kind(&cause, false), kind, "{cause}");
        }
        assert_eq!(infer_denial_kind(missing, true), DenialKind::MissingKey);
    }
}
