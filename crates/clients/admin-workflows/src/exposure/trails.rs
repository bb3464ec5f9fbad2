//! Tracks which audit events are the intruder's: those of the suspected credentials, and of all
//! credentials created from them.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_operations::{JournalProperty, Operation as Op, Reason, SideEffect};

use super::{SuspectedCompromise, is_change, remedies, request, value};
use crate::{
    events,
    history::{plan, short_change_id},
    v1::{Change, Difference, Event, EventFilter},
};

/// The pseudo credential id that stands for any login with a certificate alone.
const CERTIFICATE_LOGIN: &str = "certificate";

/// One search of the audit log for the events of a principal or of some credentials.
pub(super) struct CredentialTrail {
    /// The principal's name or id. Empty means anybody.
    pub(super) principal: String,
    /// The credential ids to follow. Empty means all credentials of the principal.
    credentials: BTreeSet<String>,
    /// The time from which the audit log is searched, in Unix milliseconds.
    from_ms: u64,
}

impl CredentialTrail {
    /// Returns the audit log filter for this trail's principal or credential. It can match more
    /// events than `matches_event` does.
    pub(super) fn event_filter(&self) -> EventFilter {
        let credential = self.credentials.first().filter(|_| self.principal.is_empty());
        EventFilter {
            principal: crate::names::with_user_prefix(&self.principal),
            credential: credential.cloned().unwrap_or_default(),
            from_ms: self.from_ms,
            ..<_>::default()
        }
    }

    /// Returns `true` if the audit event used one of the followed credentials, or if all of the
    /// principal's credentials are followed.
    pub(super) fn matches_event(&self, event: &Event) -> bool {
        let mut used = events::credential_ids(event).chain([value(event, "caller_login")]);
        self.credentials.is_empty() || used.any(|id| self.credentials.contains(id))
    }
}

/// The audit log searches that an investigation still has to do, and what the earlier ones found.
#[derive(Default)]
pub(super) struct CredentialTrails {
    /// The audit log searches for suspected credentials that have not run yet.
    waiting: Vec<CredentialTrail>,
    /// For each credential that was used, the id of its principal.
    pub(super) owners: BTreeMap<String, String>,
    /// The intruder's changes that may have given somebody access, by sequence number.
    pub(super) footholds: BTreeMap<u64, Event>,
    /// The keys and principals whose access was changed without a journal entry, and since when.
    /// Each pair has either a key id or a principal id.
    pub(super) changed_access: BTreeMap<(String, String), u64>,
    /// For each access key and token that was used, whether a trail follows it.
    is_followed: BTreeMap<String, bool>,
    /// Warnings that explain why the investigation of the stolen credentials is incomplete.
    pub(super) gaps: BTreeSet<String>,
    /// For each key or KMIP object, the first key operation that revealed its material.
    pub(super) material_disclosures: BTreeMap<String, Event>,
    /// The attempt ids that have a complete entry in the journal.
    pub(super) journaled_attempt_ids: BTreeSet<String>,
    /// The credentials and principals that trails follow.
    followed: BTreeSet<String>,
    /// The short ids of the changes that a person has reviewed and accepted as legitimate.
    accepted: BTreeSet<String>,
    /// The earliest time of the credential theft, in Unix milliseconds. No search goes back
    /// further.
    since_ms: u64,
}

impl CredentialTrails {
    /// Starts with one pending audit log search for each suspected user, role and credential.
    pub(super) fn of(suspicion: &SuspectedCompromise) -> Self {
        let mut trails = Self {
            accepted: suspicion.accepted.clone(),
            since_ms: suspicion.since_ms,
            ..Self::default()
        };
        trails.followed.extend(
            suspicion
                .principals
                .iter()
                .map(|name| crate::names::principal(name.trim_start_matches("user/"))),
        );
        for principal in suspicion.principals.iter().filter(|name| !name.contains('#')) {
            trails.add(principal, None, suspicion.since_ms);
        }
        for id in suspicion.credential_ids() {
            trails.add("", Some(id), suspicion.since_ms);
        }
        trails
    }

    /// Removes and returns the next audit log search for a suspected credential or principal.
    pub(super) fn next_trail(&mut self) -> Option<CredentialTrail> {
        self.waiting.pop()
    }

    /// Returns `true` if no audit log search for a suspected credential or principal is pending.
    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns `true` if the intruder's events include the sign-in that began the role session with
    /// this access key id.
    pub(super) fn has_sign_in_of(&self, session: &str) -> bool {
        self.footholds.values().any(|event| {
            remedies::is_assume_role_event(event) && value(event, "access_key_id") == session
        })
    }

    /// Returns the intruder's entries in the journal, and follows the credentials that they
    /// created. This continues a trail even where audit events were pruned.
    pub(super) fn follow_journal<'a>(&mut self, journal: &'a [Change]) -> Vec<&'a Change> {
        let with_event =
            BTreeSet::from_iter(self.footholds.values().map(|event| event.attempt_id.clone()));
        let mut changes = Vec::new();
        for change in journal {
            if with_event.contains(&change.attempt_id) {
                changes.push(change);
                continue;
            }
            let role = change.caller.rsplit_once('/').map_or("", |(role, _)| role);
            let is_by_person = [&change.person, &change.principal_id, role]
                .iter()
                .any(|name| self.followed.contains(*name));
            let is_by_credential = self.followed.contains(&change.credential);
            // An entry that only counts changes names just the first of the person's credentials,
            // so it may hide the stolen one.
            let may_hide = change.counted > 0
                && self.owners.values().any(|owner| *owner == change.principal_id);
            if !(is_by_person
                || is_by_credential
                || may_hide
                || self.followed.contains(&change.certificate_id))
            {
                continue;
            }
            changes.push(change);
            if is_by_person && !is_by_credential && !change.credential.is_empty() {
                self.add(&change.principal_id, Some(&change.credential), 0);
            }
            if !self.accepted.contains(&short_change_id(&change.attempt_id)) {
                change.differences.iter().for_each(|difference| self.follow_difference(difference));
            }
        }
        changes
    }

    /// Adds an audit log search for the token, access key, user or role that an intruder's
    /// journalled change created or activated.
    fn follow_difference(&mut self, difference: &Difference) {
        let credential = match plan::changed_property(difference) {
            _ if difference.principal_id.is_empty()
                || matches!(difference.after(), "" | "inactive") =>
            {
                return;
            }
            Some(JournalProperty::Token | JournalProperty::AccessKey) => {
                Some(difference.item.as_str())
            }
            Some(JournalProperty::Exists) => None,
            _ => return,
        };
        if !self.followed.contains(credential.unwrap_or(&difference.principal_id)) {
            self.add(&difference.principal_id, credential, 0);
        }
    }

    /// Adds a trail to follow, merging it with a pending one for the same principal. So a thousand
    /// sessions of one role take one search.
    fn add(&mut self, principal: &str, credential: Option<&str>, from_ms: u64) {
        let from_ms = from_ms.max(self.since_ms);
        let name = credential.unwrap_or(principal);
        if !name.is_empty() && name != CERTIFICATE_LOGIN {
            self.followed.insert(name.to_owned());
        }
        let is_alike = |trail: &&mut CredentialTrail| {
            !principal.is_empty()
                && trail.principal == principal
                && trail.credentials.is_empty() == credential.is_none()
        };
        let credentials = credential.map(str::to_owned).into_iter();
        match self.waiting.iter_mut().find(is_alike) {
            Some(trail) => {
                trail.credentials.extend(credentials);
                trail.from_ms = trail.from_ms.min(from_ms);
            }
            None => self.waiting.push(CredentialTrail {
                principal: principal.to_owned(),
                credentials: credentials.collect(),
                from_ms,
            }),
        }
    }

    /// Records the owner of each credential in an event that a trail's search found, and whether it
    /// is followed.
    pub(super) fn note_credentials(&mut self, trail: &CredentialTrail, event: &Event) {
        for id in events::credential_ids(event).filter(|_| trail.matches_event(event)) {
            self.owners.entry(id.to_owned()).or_insert_with(|| event.principal_id.clone());
            if id != event.certificate_id {
                *self.is_followed.entry(id.to_owned()).or_default() |=
                    trail.credentials.is_empty() || trail.credentials.contains(id);
            }
        }
    }

    /// Returns a warning for each credential that was used together with a suspected certificate,
    /// but is not followed.
    pub(super) fn unfollowed_warnings(&self) -> impl Iterator<Item = String> {
        self.is_followed.iter().filter(|(_, is_followed)| !**is_followed).map(|(id, _)| {
            let flag = if id.contains('-') { "--token-id" } else { "--access-key" };
            format!("a certificate was used with other credentials: add {flag} {id}")
        })
    }

    /// Returns the intruder's changes that have no complete journal entry, and that nobody has
    /// accepted.
    pub(super) fn unjournaled_changes(&self) -> impl Iterator<Item = &Event> {
        self.footholds.values().filter(|event| {
            !self.journaled_attempt_ids.contains(&event.attempt_id)
                && !self.accepted.contains(&short_change_id(&event.attempt_id))
        })
    }

    /// Returns advice about the SSH certificates that the intruder obtained, which only the SSH
    /// servers can refuse.
    pub(super) fn advice(&self) -> impl Iterator<Item = String> {
        self.unjournaled_changes().filter(|event| events::has_operation(event, Op::SignSshCertificate)).map(|event| {
        format!("SSH certificate {} of key {} works until it expires: see `strongroom ssh revoke --help`", value(event, "ssh_serial"), event.key_id)
    })
    }

    /// Records that an event without a journal entry changed access to its key or principal.
    fn open(&mut self, event: &Event) {
        let subject = (event.key_id.clone(), value(event, "principal").to_owned());
        if subject != <_>::default() && !self.journaled_attempt_ids.contains(&event.attempt_id) {
            let since = self.changed_access.entry(subject).or_insert(u64::MAX);
            *since = event.committed_ms.min(*since);
        }
    }

    /// Processes an intruder's event, and adds trails for any credentials that it created. Call it
    /// once for each event.
    pub(super) fn follow(&mut self, event: &Event) {
        let has_effect = (event.reason.is_empty()
            || event.reason == Reason::ApprovalRequired.text())
            && value(event, "unchanged").is_empty();
        if !has_effect {
            return;
        }
        if !is_change(event) {
            if SideEffect::of_operation(events::operation(event))
                .contains(&SideEffect::KnownMaterial)
            {
                self.material_disclosures
                    .entry(event.key_id.clone())
                    .or_insert_with(|| event.clone());
            }
            return;
        }
        self.footholds.insert(event.sequence, event.clone());
        let credential = match events::operation(event) {
            _ if !event.reason.is_empty() => return,
            // A person has accepted this change as their own work.
            _ if self.accepted.contains(&short_change_id(&event.attempt_id))
                && self.journaled_attempt_ids.contains(&event.attempt_id) =>
            {
                return;
            }
            Some(Op::CreateUser | Op::CreateRole) => None,
            Some(Op::CreateToken | Op::RenewToken) => Some(value(event, "token")),
            Some(Op::CreateAccessKey | Op::AssumeRole | Op::AssumeRoleWithWebIdentity) => {
                Some(value(event, "access_key_id"))
            }
            Some(Op::UpdateAccessKey) if request(event)["active"] == true => {
                Some(value(event, "access_key_id"))
            }
            Some(Op::SetCertificateLogin) if request(event)["allowed"] == true => {
                Some(CERTIFICATE_LOGIN)
            }
            Some(Op::ReinstateCertificate) => {
                return self.add("", Some(value(event, "certificate_id")), event.committed_ms);
            }
            // Any other change may have given somebody access to its key or principal.
            other if other.is_none_or(|operation| operation.access_effect().is_some()) => {
                return self.open(event);
            }
            _ => return,
        };
        // Older events record neither their token nor the id of a new session.
        let is_old = event.request.is_empty() && event.token_id.is_empty();
        let is_lost =
            is_old && credential.is_some() && !events::has_operation(event, Op::CreateAccessKey);
        if is_lost {
            self.gaps.insert("tokens or sessions from before cluster version 16 can't be told apart: all calls of their users and roles are included".to_owned());
        }
        if let Some(principal) = event.detail.get("principal") {
            self.add(principal, credential.filter(|_| !is_lost), event.committed_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needs_verdict(operation: &str, kind: &str, parameters: &[(&str, &str)]) -> bool {
        let parameters = parameters.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let mut trails = CredentialTrails::default();
        trails.follow(&Event {
            sequence: 7,
            operation: operation.to_owned(),
            kind: kind.to_owned(),
            parameters: parameters.collect(),
            ..Event::default()
        });
        trails.footholds.contains_key(&7)
    }

    #[test]
    fn a_change_needs_a_verdict_also_if_its_operation_is_unknown() {
        let bucket = [("action", "s3:PutBucketPolicy"), ("resource", "arn:aws:s3:::b")];
        for (operation, kind, parameters) in [
            ("InviteNode", "administration", &[][..]),
            ("OfALaterRelease", "administration", &[]),
            ("OfALaterRelease", "use", &[]),
            ("AccessObject", "use", &bucket),
        ] {
            assert!(needs_verdict(operation, kind, parameters), "{operation}");
        }
        let object = [("action", "s3:PutObject"), ("resource", "arn:aws:s3:::b/a")];
        assert!(!needs_verdict("AccessObject", "use", &object));
        assert!(!needs_verdict("Decrypt", "use", &[]));
    }
}
