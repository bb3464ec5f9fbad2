//! Locks out people by name or credential. It uses the audit log for what the cluster can't
//! resolve: the id of a session, or the name of somebody from an identity provider.

use std::collections::BTreeSet;

use strongroom_operations::{JournalProperty, Operation, Reason};

use crate::{
    Calls, events,
    history::read_journal,
    optional::Optional,
    search::{AuditLogSearch, value},
    shell::{ShellCommand, shell_quote},
    units::time_text,
    v1::*,
};

/// The maximum length of a provider's subject or a session name. A longer text is not searched for.
const NAME_BYTES_MAX: usize = 255;
/// The maximum duration of a session of any kind.
pub(crate) const SESSION_MS_MAX: u64 = 36 * 3_600_000;

/// The warning for a [`warn_of_surviving_access`] that has failed, or was given up.
pub const SEARCH_INCOMPLETE: &str = "not all that they have created could be searched";

/// A name or credential that identifies somebody to lock out.
pub struct LockOutTarget {
    /// The name or credential. It can be a secret.
    pub text: zeroize::Zeroizing<String>,
    /// How messages refer to this suspect, in place of `text`.
    pub label: String,
    /// The index of the argument that it came from. One argument can be a file, which may also
    /// contain credentials of other systems.
    pub argument: usize,
}

/// Locks out the people behind these names and credentials, in one commit. A suspect that
/// identifies nobody is only a warning if its argument has other suspects.
///
/// # Errors
///
/// Fails if a call does, if an argument identifies nobody, or if a name is ambiguous.
pub async fn lock_out<C: Calls>(
    calls: &C,
    mut suspects: Vec<LockOutTarget>,
    now_ms: u64,
    warnings: &mut Vec<String>,
) -> Result<Vec<LockedPerson>, C::Error> {
    let mut replaced = BTreeSet::new();
    loop {
        let texts = suspects.iter().map(|suspect| suspect.text.to_string()).collect();
        let error = match calls.call(LockOutRequest { suspects: texts }).await {
            Ok(response) => return Ok(response.persons),
            Err(error) => error,
        };
        let position =
            C::metadata(&error, "suspect").and_then(|number| number.parse::<usize>().ok());
        let Some(position) = position.filter(|position| *position < suspects.len()) else {
            return Err(error);
        };
        let LockOutTarget { text, label, argument } = suspects.remove(position);
        // The audit log can't help with these: the cluster would have recognised any that exists.
        let is_final =
            text.starts_with("AKIA") || text.contains('#') || text.len() > NAME_BYTES_MAX;
        let persons = if is_final {
            Ok(Vec::new())
        } else {
            find_people_signed_in_as(&Optional(calls), &text, now_ms).await
        };
        let problem = match persons {
            Ok(mut persons) if persons.len() == 1 && replaced.insert((argument, text.to_string())) => {
                suspects.push(LockOutTarget { text: persons.remove(0).into(), label, argument });
                continue;
            }
            Ok(persons) if persons.is_empty() => "is no user, credential, file, or sign-in of the last 36 hours. For a secret access key, give its id".to_owned(),
            Ok(persons) => {
                let names = Vec::from_iter(persons.iter().map(|name| shell_quote(name)));
                format!("can mean several persons. Choose from {}", names.join(" "))
            }
            Err(error) if C::reason(&error) ==  Reason::AccessDenied => "is no user or credential of one, and you may not search the sign-ins".to_owned(),
            Err(error) => return Err(error),
        };
        if suspects.iter().all(|other| other.argument != argument) {
            return Err(C::refusal(format!("nobody was locked out: {label} {problem}")));
        }
        warnings.push(format!("skipped: {label} {problem}"));
    }
}

/// Returns the sentence that tells the operator whether a person was locked out, and if not, why.
#[must_use]
pub fn describe_result(
    LockedPerson { name, since_ms, spared, unchanged, ended_others }: &LockedPerson,
) -> String {
    if *ended_others {
        format!(
            "{name} is NOT locked out, because that is you. All other credentials and the sessions have ended"
        )
    } else if *spared {
        format!(
            "{name} is NOT locked out, because that is you or the last administrator. Only the named \
             credentials and the sessions have ended"
        )
    } else if *unchanged {
        format!("{name} is locked out since {}: nothing changed", time_text(*since_ms))
    } else {
        format!("{name} is locked out: all credentials and sessions have ended")
    }
}

/// Adds warnings about what a lockout leaves valid: credentials that the person created, and others
/// who signed in as that user.
pub async fn warn_of_surviving_access<C: Calls>(
    calls: &C,
    persons: &[LockedPerson],
    now_ms: u64,
    warnings: &mut Vec<String>,
) -> Result<(), C::Error> {
    for LockedPerson { name, spared, .. } in persons {
        if *spared {
            continue;
        }
        warnings.extend(describe_surviving_credentials(calls, name).await?);
        let signed_in = find_people_signed_in_as(&Optional(calls), name, now_ms).await?;
        // The cluster accepts any subject of a provider, so a typo would go unnoticed.
        if name.contains('#') && signed_in.is_empty() {
            warnings.push(format!("{name} has not signed in for 36 hours: check the spelling"));
        }
        for other in
            signed_in.iter().filter(|other| persons.iter().all(|person| person.name != **other))
        {
            warnings.push(format!(
                "{} has signed in as {name}, too, and was not locked out",
                shell_quote(other)
            ));
        }
    }
    Ok(())
}

/// Returns the audit filter for the sign-ins whose sessions can still be valid at `time_ms` or
/// later.
pub(crate) fn sign_in_filter(time_ms: u64) -> EventFilter {
    let operations =
        [Operation::AssumeRole, Operation::AssumeRoleWithWebIdentity, Operation::GetSessionToken];
    EventFilter {
        operations: operations.map(|operation| operation.to_string()).into(),
        outcome: "success".to_owned(),
        from_ms: time_ms.saturating_sub(SESSION_MS_MAX),
        ..<_>::default()
    }
}

/// Returns who began the session in a sign-in event: a user id, or `PROVIDER#SUBJECT`. Older events
/// of chained sessions don't record it.
pub(crate) fn person_of(event: &Event) -> Option<String> {
    if events::has_operation(event, Operation::AssumeRoleWithWebIdentity) {
        return Some(format!(
            "{}#{}",
            value(event, "caller_provider"),
            value(event, "caller_subject")
        ));
    }
    let is_by_user = value(event, "caller_session_name").is_empty();
    event.parameters.get("person").or(is_by_user.then_some(&event.principal_id)).cloned()
}

/// Finds the people behind recent sessions whose id, name, subject or `PROVIDER#SUBJECT` is `name`.
pub async fn find_people_signed_in_as<C: Calls>(
    calls: &C,
    name: &str,
    now_ms: u64,
) -> Result<Vec<String>, C::Error> {
    let mut persons = BTreeSet::new();
    let visit = |event: &Event| {
        let Some(person) = person_of(event) else { return };
        // Anybody can choose a session's name, so it counts only for people from an identity
        // provider, who have no user name.
        let is_named = person.split_once('#').is_some_and(|(_, subject)| {
            [&person, subject, value(event, "session_name"), value(event, "source_identity")]
                .contains(&name)
        });
        let names =
            (value(event, "target").trim_start_matches("role/"), value(event, "session_name"));
        let is_session = strongroom_base::fields::split_role_and_session(name) == Some(names);
        if is_named || is_session || value(event, "access_key_id") == name {
            persons.insert(person);
        }
    };
    AuditLogSearch::begin(calls).await?.for_each_event(sign_in_filter(now_ms), visit).await?;
    Ok(Vec::from_iter(persons))
}

/// Describes the credentials and node invitations that a person created and that are still valid. A
/// lock-out does not revoke them.
pub async fn describe_surviving_credentials<C: Calls>(
    calls: &C,
    person: &str,
) -> Result<Vec<String>, C::Error> {
    let request = ListChangesRequest { principal: person.to_owned(), ..<_>::default() };
    let changes = read_journal(calls, request, usize::MAX).await?.unwrap_or_default().changes;
    let mut users = BTreeSet::new();
    let mut lines = BTreeSet::new();
    for difference in changes.iter().flat_map(|change| &change.differences) {
        if difference.present.is_none() || difference.present != difference.after {
            continue;
        }
        match JournalProperty::from_name(&difference.property) {
            Some(
                JournalProperty::Token
                | JournalProperty::AccessKey
                | JournalProperty::CertificateLogin,
            ) if difference.present() != "inactive" => {
                users.insert(difference.object.as_str());
            }
            Some(JournalProperty::Invitation) => {
                let command = ShellCommand::new(
                    "cluster remove",
                    &[difference.object.trim_start_matches("node/")],
                );
                lines.insert(format!(
                    "{person} has invited a node that can still join. `{command}` ends that"
                ));
            }
            _ => {}
        }
    }
    if !users.is_empty() {
        let command = ShellCommand::new("lock-out", &Vec::from_iter(users));
        lines.insert(format!("{person} has created credentials for others. `{command}` ends those, and stops their applications"));
    }
    Ok(Vec::from_iter(lines))
}

/// Lists everybody whose access an administrator has revoked with `lock-out`, sorted by name.
pub async fn locked<C: Calls>(calls: &C) -> Result<Vec<LockedPerson>, C::Error> {
    let mut persons = crate::pages::list_all(calls, ListLockOutsRequest::default()).await?;
    persons.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(persons)
}
