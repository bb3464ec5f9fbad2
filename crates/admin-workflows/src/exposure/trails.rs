//! Which events are the intruder's: those of the suspected credentials, and of all that these created.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_operations::{Operation as Op, Trace};

use super::{Suspicion, is_change, remedies, request, value};
use crate::{
    events,
    v1::{Event, EventFilter},
};

/// Stands for every login by a certificate alone.
const CERTIFICATE_LOGIN: &str = "certificate";

/// One search.
pub(super) struct Trail {
    /// Name or id; empty: anybody.
    pub(super) principal: String,
    /// Empty: all of the principal.
    credentials: BTreeSet<String>,
    from_ms: u64,
}

impl Trail {
    pub(super) fn filter(&self) -> EventFilter {
        let credential = self.credentials.first().filter(|_| self.principal.is_empty());
        EventFilter {
            principal: self.principal.clone(),
            credential: credential.cloned().unwrap_or_default(),
            from_ms: self.from_ms,
            ..<_>::default()
        }
    }

    pub(super) fn leads_to(&self, event: &Event) -> bool {
        let mut used = events::credentials(event).chain([value(event, "caller_login")]);
        self.credentials.is_empty() || used.any(|id| self.credentials.contains(id))
    }
}

/// The searches that are left, and what the earlier ones have found.
#[derive(Default)]
pub(super) struct Trails {
    waiting: Vec<Trail>,
    /// For each credential that was used, the id of its principal.
    pub(super) owners: BTreeMap<String, String>,
    /// By sequence number: the changes that may have given somebody access.
    pub(super) footholds: BTreeMap<u64, Event>,
    /// Keys and principals whose access was changed, and since when. Each pair has one of both ids.
    pub(super) opened: BTreeMap<(String, String), u64>,
    /// For each access key and token that was used, whether it is followed.
    is_followed: BTreeMap<String, bool>,
    pub(super) gaps: BTreeSet<String>,
}

impl Trails {
    pub(super) fn of(suspicion: &Suspicion) -> Self {
        let mut trails = Self::default();
        for principal in &suspicion.principals {
            trails.add(principal, None, suspicion.since_ms);
        }
        for id in suspicion.credentials() {
            trails.add("", Some(id), suspicion.since_ms);
        }
        trails
    }

    pub(super) fn next_trail(&mut self) -> Option<Trail> {
        self.waiting.pop()
    }

    /// A thousand sessions of one role take one search.
    fn add(&mut self, principal: &str, credential: Option<&str>, from_ms: u64) {
        let is_alike = |trail: &&mut Trail| {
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
            None => self.waiting.push(Trail {
                principal: principal.to_owned(),
                credentials: credentials.collect(),
                from_ms,
            }),
        }
    }

    /// Takes each event that a search has found.
    pub(super) fn note_credentials(&mut self, trail: &Trail, event: &Event) {
        for id in events::credentials(event).filter(|_| trail.leads_to(event)) {
            self.owners.entry(id.to_owned()).or_insert_with(|| event.principal_id.clone());
            if id != event.certificate_id {
                *self.is_followed.entry(id.to_owned()).or_default() |=
                    trail.credentials.is_empty() || trail.credentials.contains(id);
            }
        }
    }

    /// What no command of the report ends, and a person must decide.
    pub(super) fn loose_ends(&self) -> impl Iterator<Item = String> {
        let others =
            self.is_followed.iter().filter(|(_, is_followed)| !**is_followed).map(|(id, _)| {
                let flag = if id.contains('-') { "--token-id" } else { "--access-key" };
                format!("a certificate was used with other credentials: add {flag} {id}")
            });
        // By operation: how many events, and the first one.
        let mut unhandled = BTreeMap::<&str, (u64, u64)>::new();
        let mut changes = Vec::new();
        for event in self.footholds.values().filter(|event| event.reason.is_empty()) {
            if let Some(advice) = advice(event) {
                changes.push(advice);
            } else if needs_attention(event) && !remedies::undoes(event) {
                unhandled.entry(&event.operation).or_insert((0, event.sequence)).0 += 1;
            }
        }
        changes.extend(unhandled.into_iter().map(|(operation, (count, first))| {
            let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            format!("no command of this report undoes {operation}: check event {first}{more} among the changes")
        }));
        others.chain(changes)
    }

    fn open(&mut self, event: &Event) {
        let subject = (event.key_id.clone(), value(event, "principal").to_owned());
        if subject != <_>::default() {
            let since = self.opened.entry(subject).or_insert(u64::MAX);
            *since = event.committed_ms.min(*since);
        }
    }

    /// Takes an event of the intruder, once.
    pub(super) fn follow(&mut self, event: &Event) {
        let has_effect = matches!(&*event.reason, "" | "APPROVAL_REQUIRED")
            && value(event, "unchanged").is_empty();
        if !has_effect || !is_change(event) {
            return;
        }
        self.footholds.insert(event.sequence, event.clone());
        let credential = match events::operation(event) {
            _ if !event.reason.is_empty() => return,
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
            other if Trace::of(other).contains(&Trace::Change) => return self.open(event),
            _ => return,
        };
        // Older events have neither their token nor the id of a new session.
        let is_old = event.request.is_empty() && event.token_id.is_empty();
        let is_lost = is_old && credential.is_some() && !events::is(event, Op::CreateAccessKey);
        if is_lost {
            self.gaps.insert("tokens or sessions from before cluster version 16 can't be told apart: all calls of their users and roles are included".to_owned());
        }
        if let Some(principal) = event.detail.get("principal") {
            self.add(principal, credential.filter(|_| !is_lost), event.committed_ms);
        }
    }
}

/// Whether an event has left something that may harm. A new key does not, and neither does housekeeping.
fn needs_attention(event: &Event) -> bool {
    let may_harm = |trace: &Trace| !matches!(trace, Trace::NewMaterial | Trace::Upkeep);
    Trace::of(events::operation(event)).iter().any(may_harm)
}

/// What a person should do about a change, if there is more to say than its name.
fn advice(event: &Event) -> Option<String> {
    let named = |name| value(event, name);
    Some(match events::operation(event)? {
        Op::SignSshCertificate => format!(
            "SSH certificate {} of key {} works until it expires: see `strongroom ssh revoke --help`",
            named("ssh_serial"),
            event.key_id
        ),
        Op::UpdateAuditFeed | Op::CreateAuditFeed => format!(
            "the feed {} was set to {}: check where it goes now",
            named("name"),
            named("destination")
        ),
        Op::PutIdentityProvider | Op::CreateIdentityProvider | Op::UpdateIdentityProvider => {
            format!(
                "the provider {} was set: restore or delete it, and search the roles that trust it",
                named("provider")
            )
        }
        Op::PutPolicy | Op::CreatePolicyVersion | Op::SetDefaultPolicyVersion
            if named("is_new") != "true" =>
        {
            format!(
                "the policy {} was changed: restore it, and search those who have it",
                named("policy")
            )
        }
        Op::AttachPolicy | Op::PutInlinePolicy if named("principal").is_empty() => {
            format!("the group {} got a policy: search its members", named("group"))
        }
        Op::UpdateRole => format!(
            "{} was changed: restore its trust policy before you revoke its sessions",
            named("target")
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(operation: &str, kind: &str, parameters: &[(&str, &str)]) -> Vec<String> {
        let parameters = parameters.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let mut trails = Trails::default();
        trails.follow(&Event {
            sequence: 7,
            operation: operation.to_owned(),
            kind: kind.to_owned(),
            parameters: parameters.collect(),
            ..Event::default()
        });
        trails.loose_ends().collect()
    }

    #[test]
    fn a_change_without_a_remedy_is_reported_also_if_its_operation_is_unknown() {
        let bucket = [("action", "s3:PutBucketPolicy"), ("resource", "arn:aws:s3:::b")];
        for (operation, kind, parameters) in [
            ("InviteNode", "administration", &[][..]),
            ("OfALaterRelease", "administration", &[]),
            ("OfALaterRelease", "use", &[]),
            ("AccessObject", "use", &bucket),
        ] {
            let wanted = format!(
                "no command of this report undoes {operation}: check event 7 among the changes"
            );
            assert_eq!(warnings(operation, kind, parameters), [wanted]);
        }
        let object = [("action", "s3:PutObject"), ("resource", "arn:aws:s3:::b/a")];
        assert_eq!(warnings("AccessObject", "use", &object), [""; 0]);
        assert_eq!(warnings("Decrypt", "use", &[]), [""; 0]);
        assert_eq!(warnings("CreateToken", "administration", &[]), [""; 0]);
    }
}
