//! Completes an approved change: has the cluster send each request that it has stored with it.

use strongroom_operations::Operation;

use super::part;
use crate::{Calls, names, plans::decode_response, v1::*};

/// The result of completing an approved change, with any credential that it created.
pub enum CompletedChange {
    /// The change has no result to show.
    Done,
    /// The change created this token.
    Token(CreateTokenResponse),
    /// The change created this access key.
    AccessKey(CreateAccessKeyResponse),
}

/// Why [`complete`] has failed, and how far it got.
pub struct CompletionError<E> {
    pub cause: E,
    /// How many steps of the plan are done, also by earlier attempts.
    pub steps_done: u32,
}

/// Returns the operation of the change's last request, which is the one whose result is shown.
#[must_use]
pub fn last_operation(change: &PendingChange) -> &str {
    change.steps.last().map_or(&change.operation, |step| &step.operation)
}

/// Whether an operation's response has a credential, which is lost unless it is shown.
#[must_use]
pub fn creates_credential(operation: &str) -> bool {
    [Operation::CreateToken.name(), Operation::CreateAccessKey.name()].contains(&operation)
}

/// Returns `true` if [`complete`] can do all of the change. Otherwise its author must repeat it.
#[must_use]
pub fn can_be_completed(change: &PendingChange) -> bool {
    let mut earlier_steps = change.steps.iter().rev().skip(1);
    let loses_credential = earlier_steps.any(|step| creates_credential(&step.operation));
    (change.has_requests && !loses_credential) || is_of_kmip_client(change)
}

/// Whether a KMIP client has requested the change. A database does not send its request again, so
/// an administrator completes the change by a request of its own.
fn is_of_kmip_client(change: &PendingChange) -> bool {
    change.operation == Operation::KmipDestroy.name()
}

/// Returns `true` if the change was stored by an earlier release, and sets something that no longer
/// exists. No request can have the same parts, so it can only be rejected.
#[must_use]
pub fn sets_removed_setting(change: &PendingChange) -> bool {
    match Operation::from_name(&change.operation) {
        Some(Operation::SetStrictPermissions | Operation::SetIamPermissions) => true,
        _ => !part(change, "extended_names").is_empty(),
    }
}

/// Returns why the user with the ARN `caller` can't complete the change.
fn obstacle(change: &PendingChange, caller: &str) -> Option<String> {
    if sets_removed_setting(change) {
        Some("the setting of this change no longer exists, so you can only reject it".to_owned())
    } else if change.requested_by != caller && !is_of_kmip_client(change) {
        Some(format!("only {} can complete this change", names::principal(&change.requested_by)))
    } else if change.approved_by.is_empty() {
        Some("this change waits for another administrator's approval".to_owned())
    } else if !can_be_completed(change) {
        let advice = "send the same command or form again";
        Some(format!("the cluster does not keep all of this change: {advice}"))
    } else {
        None
    }
}

/// Carries out all that is left of an approved change. `caller` is the ARN of the calling user.
///
/// # Errors
///
/// Fails at the first step that does, or if the change is not the caller's, is not approved, or is
/// refused by [`can_be_completed`].
pub async fn complete<C: Calls>(
    calls: &C,
    change: &PendingChange,
    caller: &str,
) -> Result<CompletedChange, CompletionError<C::Error>> {
    let mut steps_done = change.steps_done;
    let result = match obstacle(change, caller) {
        Some(message) => Err(C::refusal(message)),
        None => send_requests(calls, change, &mut steps_done).await,
    };
    result.map_err(|cause| CompletionError { cause, steps_done })
}

async fn send_requests<C: Calls>(
    calls: &C,
    change: &PendingChange,
    steps_done: &mut u32,
) -> Result<CompletedChange, C::Error> {
    if is_of_kmip_client(change) {
        let request = UpdateKmipObjectRequest {
            user: part(change, "user").to_owned(),
            object_id: part(change, "object").to_owned(),
            change: KmipChange::ScheduleDeletion.into(),
            name: String::new(),
        };
        return calls.call(request).await.map(|_| CompletedChange::Done);
    }
    let last = loop {
        let (change_id, step_number) = (change.change_id.clone(), *steps_done + 1);
        let request = CompleteChangeRequest { change_id, step_number, request: None };
        let response = calls.call(request).await?;
        *steps_done = step_number;
        if step_number as usize >= change.steps.len() {
            break response;
        }
    };
    Ok(match Operation::from_name(&last.operation) {
        Some(Operation::CreateToken) => {
            CompletedChange::Token(decode_response::<C, CreateTokenRequest>(&last)?)
        }
        Some(Operation::CreateAccessKey) => {
            CompletedChange::AccessKey(decode_response::<C, CreateAccessKeyRequest>(&last)?)
        }
        _ => CompletedChange::Done,
    })
}
