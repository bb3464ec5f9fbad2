//! `strongroom lock-out`: ends all credentials and sessions of a person at once, during an
//! incident.

mod suspects;

use anyhow::{Context as _, ensure};
use clap::{Args, builder::NonEmptyStringValueParser};
use serde_json::{Value, json};
use strongroom_admin_workflows::{Calls as _, lock_out, shell::shell_quote};
use strongroom_base::limits::SUSPECTS_MAX;
use strongroom_client::proto::{ListLockOutsRequest, LockedPerson};

use self::suspects::LockOutTargets;
use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::{CellTone, list::ListPrinter, printable},
    progress::with_spinner,
    removal::{self, EXIT_NOT_REACHED},
    times::{time_text, unix_ms},
    workflows::ListPages,
};

#[derive(Args)]
#[command(after_help = "\
The lock-out is in effect on every node when the command returns, and needs no approval. Only
`strongroom user unlock` lifts it. Anything that the person created for others stays valid: see
docs/security/incident-response.md. The exit code is 3 if you or the last administrator were spared, and
keep other credentials.

Examples:
  strongroom lock-out ann
  strongroom lock-out AKIAIOSFODNN7EXAMPLE leaked.env stolen.pem
  strongroom lock-out 'id.example.com#00u1abcd'")]
pub(crate) struct LockOutArgs {
    /// Who to lock out: a user; an identity provider's user, by session name or as
    /// PROVIDER#SUBJECT; a token, access key, session or certificate, or its id; or a file with
    /// such credentials; - is standard input
    #[arg(value_name = "WHO", required_unless_present = "list", value_parser = NonEmptyStringValueParser::new())]
    who: Vec<String>,
    /// Only list who is locked out
    #[arg(long, conflicts_with = "who")]
    list: bool,
}

/// Runs `strongroom lock-out`: revokes all credentials and sessions of the named people, and warns
/// of what remains valid.
pub(crate) async fn run(args: LockOutArgs, session: CommandSession) -> anyhow::Result<u8> {
    let output = session.output;
    if args.list {
        return list_locked_out_persons(&session).await.map(|()| EXIT_SUCCESS);
    }
    let targets = LockOutTargets::from_arguments(&args.who, &session).await?;
    ensure!(
        targets.names_and_credentials.len() <= SUSPECTS_MAX,
        "give at most {SUSPECTS_MAX} names and credentials at a time"
    );
    let mut persons = Vec::new();
    let mut warnings = Vec::new();
    if !targets.names_and_credentials.is_empty() {
        let call =
            lock_out::lock_out(&session, targets.names_and_credentials, unix_ms(), &mut warnings);
        persons = with_spinner(output, "locking out", call).await?;
    }
    persons
        .iter()
        .try_for_each(|person| output.print_text(printable(&lock_out::describe_result(person))))?;

    let mut certificates = Vec::new();
    for request in targets.certificates {
        let response = session
            .client
            .revoke_certificate(request)
            .await
            .context("a certificate was not revoked")?;
        let revoked = response.certificate.context("the server sent no certificate")?;
        output.print_text(printable(&format!(
            "the certificate {} of {} is revoked",
            revoked.certificate_id, revoked.holder
        )))?;
        certificates.push(revoked.certificate_id);
    }

    // The lock-out is done, and `audit exposure` does the full search, so this one has a time limit.
    let searched = tokio::time::timeout(
        session.settings.timeout,
        lock_out::warn_of_surviving_access(&session, &persons, unix_ms(), &mut warnings),
    )
    .await;
    if !matches!(searched, Ok(Ok(()))) {
        warnings.push(lock_out::SEARCH_INCOMPLETE.to_owned());
    }
    warnings.extend(removal::check(&session, None).await.warnings());
    let users = persons.iter().map(|person| format!(" --user={}", shell_quote(&person.name)));
    let options: String =
        users.chain(certificates.iter().map(|id| format!(" --certificate={id}"))).collect();
    let caller = session.call(strongroom_client::proto::WhoAmIRequest {}).await;
    let next = match caller.is_ok_and(|caller| !caller.team.is_empty()) {
        true => {
            "`strongroom audit list --key-id KEY` shows who used a key of the team. Ask an auditor to run"
        }
        false => "Next:",
    };
    warnings.push(format!(
        "this does not end SSH certificates, data keys, or what they have created or changed. \
         {next} `strongroom audit exposure{options} --since 7d`"
    ));
    if output.is_json() {
        output.json(&json!({ "persons": Value::from_iter(persons.iter().map(locked_person_json)), "revoked_certificates": certificates, "warnings": warnings }))?;
    } else {
        warnings.iter().for_each(|warning| eprintln!("warning: {}", printable(warning)));
    }
    Ok(if persons.iter().any(|person| person.spared && !person.ended_others) {
        EXIT_NOT_REACHED
    } else {
        EXIT_SUCCESS
    })
}

fn locked_person_json(person: &LockedPerson) -> Value {
    let LockedPerson { name, since_ms, spared, unchanged, ended_others } = person;
    json!({
        "name": name, "since_ms": since_ms, "spared": spared, "unchanged": unchanged,
        "ended_others": ended_others,
    })
}

async fn list_locked_out_persons(session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let mut list = ListPrinter::new(output, "persons", &["PERSON", "SINCE"]);
    let mut pages = ListPages::new(session, "asking", ListLockOutsRequest::default());
    while let Some(mut persons) = pages.next_part(|_| true).await? {
        persons.sort_by(|one, other| one.name.cmp(&other.name));
        list.print_page(&persons, locked_person_json, |person| {
            [person.name.clone(), time_text(person.since_ms)]
                .map(|text| output.cell(text, CellTone::Plain))
        })?;
    }
    list.finish()
}
