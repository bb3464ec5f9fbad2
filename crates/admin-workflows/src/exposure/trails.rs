//! Which events are the intruder's: those of the suspected credentials, and of all that these created.

use std::collections::{BTreeMap, BTreeSet};

use super::{Suspicion, request, value};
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
        let changes = self.footholds.values().filter(|event| event.reason.is_empty()).filter_map(|event| {
            let named = |name| value(event, name);
            Some(match &*event.operation {
                "SignSshCertificate" => format!("SSH certificate {} of key {} works until it expires: see `strongroom ssh revoke --help`", named("ssh_serial"), event.key_id),
                "UpdateAuditFeed" | "CreateAuditFeed" => format!("the feed {} was set to {}: check where it goes now", named("name"), named("destination")),
                "PutIdentityProvider" | "CreateIdentityProvider" | "UpdateIdentityProvider" => format!("the provider {} was set: restore or delete it, and search the roles that trust it", named("provider")),
                "PutPolicy" | "CreatePolicyVersion" | "SetDefaultPolicyVersion" if named("is_new") != "true" => format!("the policy {} was changed: restore it, and search those who have it", named("policy")),
                "AttachPolicy" | "PutInlinePolicy" if named("principal").is_empty() => format!("the group {} got a policy: search its members", named("group")),
                "UpdateRole" => format!("{} was changed: restore its trust policy before you revoke its sessions", named("target")),
                _ => return None,
            })
        });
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
        if !has_effect || (event.kind == "use" && event.operation != "SignSshCertificate") {
            return;
        }
        self.footholds.insert(event.sequence, event.clone());
        let credential = match &*event.operation {
            _ if !event.reason.is_empty() => return,
            "CreateUser" | "CreateRole" => None,
            "CreateToken" | "RenewToken" => Some(value(event, "token")),
            "CreateAccessKey" | "AssumeRole" | "AssumeRoleWithWebIdentity" => {
                Some(value(event, "access_key_id"))
            }
            "UpdateAccessKey" if request(event)["active"] == true => {
                Some(value(event, "access_key_id"))
            }
            "SetCertificateLogin" if request(event)["allowed"] == true => Some(CERTIFICATE_LOGIN),
            "ReinstateCertificate" => {
                return self.add("", Some(value(event, "certificate_id")), event.committed_ms);
            }
            "CreateGrant"
            | "PutKeyPolicy"
            | "TagResource"
            | "AttachPolicy"
            | "DetachPolicy"
            | "PutInlinePolicy"
            | "DeleteInlinePolicy"
            | "AddUserToGroup"
            | "AttachRole"
            | "TagUser"
            | "SetPermissionsBoundary"
            | "UpdateRole" => return self.open(event),
            _ => return,
        };
        // Older events have neither their token nor the id of a new session.
        let is_old = event.request.is_empty() && event.token_id.is_empty();
        let is_lost = is_old && credential.is_some() && event.operation != "CreateAccessKey";
        if is_lost {
            self.gaps.insert("tokens or sessions from before cluster version 16 can't be told apart: all calls of their users and roles are included".to_owned());
        }
        if let Some(principal) = event.detail.get("principal") {
            self.add(principal, credential.filter(|_| !is_lost), event.committed_ms);
        }
    }
}
