//! `strongroom audit explain`: finds a refused request in the audit log, and explains why it was
//! refused and what to do.

use serde_json::json;
use strongroom_admin_workflows::{denials, events, names::Aliases};
use strongroom_client::proto::{EventFilter, ListEventsRequest};
use strongroom_operations::Reason;

use crate::{
    connect::CommandSession, event_pages, output::CellTone, progress::with_spinner,
    times::time_text,
};

/// Runs `strongroom audit explain`: finds the refused request in the audit log, and prints its
/// cause and remedy.
pub(super) async fn run(
    request_id: Option<String>,
    user: Option<String>,
    key_id: Option<String>,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let output = session.output;
    let (request_id, principal) = (request_id.unwrap_or_default(), user.unwrap_or_default());
    anyhow::ensure!(
        request_id.parse::<u64>().is_err(),
        "give the request id from the error, or from `audit list --json`, not the number of an event. \
         `audit explain --user NAME` finds the latest denial of a user"
    );
    let kind = if request_id.is_empty() { "denial" } else { "" }.to_owned();
    let filter = EventFilter {
        kind,
        outcome: "refused".to_owned(),
        request_id,
        principal,
        key_id: key_id.unwrap_or_default(),
        ..<_>::default()
    };
    let mut page_token = String::new();
    let event = loop {
        let request = ListEventsRequest {
            filter: Some(filter.clone()),
            limit: 1,
            page_token,
            ascending: false,
        };
        let mut page =
            with_spinner(output, "reading events", event_pages::fetch_page(session, request))
                .await?;
        // Counts of refusals have no cause, but some calls of each flood get their own event.
        if let Some(event) = page.events.pop().filter(|event| !events::is_refusal_counts(event)) {
            break denials::with_first_refused_item(event);
        }
        page_token = page.next_page_token;
        anyhow::ensure!(
            !page_token.is_empty() || filter.key_id.is_empty(),
            "the audit log has no such refusal for this key: give the key of the refused request \
             with --key-id. Requests with invalid credentials or malformed arguments are not recorded"
        );
        anyhow::ensure!(
            !page_token.is_empty(),
            "the audit log has no such refusal: the request may have been allowed. Requests with \
             invalid credentials or malformed arguments are not recorded, and those that got \
             DENIAL_LIMIT are only counted: try `audit explain --user NAME`"
        );
    };
    let denial = denials::explain(session, &event).await.unwrap_or_else(|| denials::DenialExplanation {
        cause: event.reason.clone(),
        remedy: match Reason::of(&event.reason) {
            Reason::InvalidCiphertext => {
                "No policy denied it. Compare the encryption context with that of the encryption. \
                 If they are equal, docs/applications/troubleshooting.md has the other causes."
            }
            _ => "No policy denied it. docs/reference/errors.md explains this reason.",
        },
        grant: None,
    });
    let fix = denial.grant.as_ref().map(denials::NarrowGrant::command);
    if output.is_json() {
        let event = strongroom_audit_export::JsonEvent::from(&event);
        return output.json(
            &json!({ "event": event, "cause": denial.cause, "remedy": denial.remedy, "fix": fix }),
        );
    }
    let context: Vec<_> =
        event.encryption_context.iter().map(|(key, value)| format!("{key}={value}")).collect();
    // In a sign-in event the principal is the role, if any, so show the person separately.
    let person =
        event.parameters.get("caller_provider").zip(event.parameters.get("caller_subject"));
    let person = person.map(|(provider, subject)| format!("{provider}#{subject}"));
    let facts = [
        ("time", time_text(event.committed_ms)),
        ("who", super::principal_text(&event).to_owned()),
        ("from", event.source_address.clone()),
        ("operation", event.operation.clone()),
        ("key", Aliases::of(session, [event.key_id.clone()].into()).await.label(&event.key_id)),
        ("context", context.join(" ")),
        ("why", denial.cause),
        ("what to do", denial.remedy.to_owned()),
        ("to allow it", fix.unwrap_or_default()),
        ("person", person.unwrap_or_default()),
    ];
    let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
    output.show(
        &output.key_value_table(
            facts.map(|(name, value)| (name, output.cell(value, CellTone::Plain))),
        ),
    )
}
