//! Completes an approved change by sending its request again, rebuilt from the parts that the
//! cluster stored.
//!
//! An approval applies only to a request with the same parts. So a mistake here can't do anything
//! that nobody approved: the request would become a new pending change.

mod requests;

use std::any::Any;

use strongroom_operations::{Operation, stored_text::change_part, with_approved_requests};

use self::requests::PendingChangeParts;
use super::part;
use crate::{Calls, names, v1::*};

/// The result of completing an approved change, with any credential that it created.
pub enum CompletedChange {
    /// The change has no result to show.
    Done,
    /// The change created this token.
    Token(CreateTokenResponse),
    /// The change created this access key.
    AccessKey(CreateAccessKeyResponse),
}

/// Returns `true` if the change's request can be rebuilt from its stored parts. That is impossible
/// if it contained more than the cluster stores, such as a secret or key material.
#[must_use]
pub fn can_be_completed(change: &PendingChange) -> bool {
    let is_unclear = |it: &ChangePart| {
        it.name.starts_with("context_") && change_part::parse_context_pair(&it.value).is_none()
    };
    let approval = Operation::from_name(&change.operation).and_then(Operation::approval);
    approval.is_some_and(|approval| approval.can_be_completed)
        && !sets_removed_setting(change)
        && !change.parts.iter().any(|it| it.name == "secret_access_key" || is_unclear(it))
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

/// Carries out an approved change by sending its request again. `caller` is the ARN of the calling
/// user.
///
/// # Errors
///
/// Fails if the call does, or if the change is not the caller's, is not approved, or is refused by
/// [`can_be_completed`].
pub async fn complete<C: Calls>(
    calls: &C,
    change: &PendingChange,
    caller: &str,
) -> Result<CompletedChange, C::Error> {
    let refused = |message: &str| Err(C::refusal(message.to_owned()));
    if sets_removed_setting(change) {
        return refused("the setting of this change no longer exists, so you can only reject it");
    }
    // A KMIP client, such as a database, does not send its request again, so somebody else may
    // complete it.
    if change.requested_by != caller && change.operation != Operation::KmipDestroy.name() {
        return refused(&format!(
            "only {} can complete this change",
            names::principal(&change.requested_by)
        ));
    } else if change.approved_by.is_empty() {
        return refused("nobody has approved this change yet");
    }
    let operation = Operation::from_name(&change.operation).filter(|_| can_be_completed(change));
    let Some(operation) = operation else {
        return refused(
            "the cluster does not keep all of this change: send the same command or form again",
        );
    };
    // The change stores the tags that remain, but these two requests name the ones to remove.
    let present_tags = match operation {
        Operation::UntagResource => {
            let key_id = part(change, "key").to_owned();
            calls.call(ListResourceTagsRequest { key_id, ..<_>::default() }).await?.tags
        }
        Operation::UntagUser => {
            let name = names::principal(part(change, "principal"));
            names::find_principal(calls, &name).await?.unwrap_or_default().tags
        }
        _ => Vec::new(),
    };
    let parts = PendingChangeParts { change, present_tags: &present_tags };
    let response = send_again(calls, operation, parts).await?;
    Ok(match response.downcast::<CreateTokenResponse>() {
        Ok(token) => CompletedChange::Token(*token),
        Err(response) => match response.downcast::<CreateAccessKeyResponse>() {
            Ok(access_key) => CompletedChange::AccessKey(*access_key),
            Err(_) => CompletedChange::Done,
        },
    })
}

/// Builds a request from the parts that its row in the table of operations names. If the row names
/// none, the module `requests` must have a conversion.
macro_rules! request_from_parts {
    ($parts:ident, $request:ident) => {
        $request::from($parts)
    };
    ($parts:ident, $request:ident { $($field:ident: $part:literal),* }) => {
        $request { $($field: $parts.value($part)),* }
    };
}

macro_rules! define_send_again {
    ($($operation:ident: $request:ident $({ $($fields:tt)* })?;)*) => {
        /// Sends the request of an approved change, and returns the response. The scenario
        /// `rights::extended::completion` requires a round trip of each of these operations.
        async fn send_again<C: Calls>(
            calls: &C,
            operation: Operation,
            parts: PendingChangeParts<'_>,
        ) -> Result<Box<dyn Any + Send>, C::Error> {
            match operation {
                $(Operation::$operation => {
                    let request = request_from_parts!(parts, $request $({ $($fields)* })?);
                    Ok(Box::new(calls.call(request).await?))
                })*
                // The row of every other operation says that it can't be completed.
                other => Err(C::refusal(format!("this program can't complete {other}"))),
            }
        }
    };
}

with_approved_requests!(define_send_again);
