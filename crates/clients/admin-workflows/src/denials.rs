//! Explains from its audit event why a request was denied, and suggests a remedy.

use std::collections::BTreeMap;

use strongroom_base::text::is_unsafe_to_show;
use strongroom_operations::{DenialKind, Operation as Op, Reason, SHORTENED_MARKER, stored_text};

use crate::{Calls, application::GRANT_NAME, events, names, shell::shell_quote, v1::*};

/// The maximum number of encryption context pairs in a grant's constraint.
const CONSTRAINT_PAIRS_MAX: usize = 8;
/// The maximum length of an encryption context value in a grant's constraint.
const CONSTRAINT_VALUE_CHARS_MAX: usize = 384;
/// A recorded denial cause that is longer than this may have been truncated.
const WHOLE_CAUSE_BYTES_MAX: usize = 990;

/// The pair of a signed message of the AWS Encryption SDK that has its public key. Each message has
/// its own.
pub const PUBLIC_KEY_PAIR: &str = "aws-crypto-public-key";

/// A readable explanation of why a request was denied, with a suggested remedy.
pub struct DenialExplanation {
    /// The policy statement that denied the request, or those that nearly allowed it.
    pub cause: String,
    /// Advice on how to get the request allowed.
    pub remedy: &'static str,
    /// A grant that would allow the request without bypassing a policy condition, if there is one.
    pub grant: Option<NarrowGrant>,
}

/// The narrowest grant that would allow one denied request.
pub struct NarrowGrant {
    /// The key on which the suggested grant would be created.
    pub key_id: String,
    /// The name of a user, or `role/NAME`.
    pub grantee: String,
    /// The operation to allow, such as `Decrypt`.
    pub operation: String,
    /// The pairs that the encryption context of a request must have.
    pub context: BTreeMap<String, String>,
    /// Whether a request must have no other pairs. That is never so if `context` is empty.
    pub is_exact: bool,
}

impl NarrowGrant {
    /// Returns the `strongroom` command that creates this grant.
    #[must_use]
    pub fn command(&self) -> String {
        let Self { key_id, grantee, operation, context, is_exact } = self;
        let (verb, flag) = match is_exact {
            true => ("grant create", "--context-equals"),
            false => ("key allow", "--context-subset"),
        };
        let mut command =
            format!("strongroom {verb} {key_id} --user {grantee} --operation {operation}");
        for (name, value) in context {
            command += &format!(" {flag}={}", shell_quote(&format!("{name}={value}")));
        }
        if *is_exact {
            // With a name, a second run finds the grant of the first.
            command += &format!(" --name {GRANT_NAME}");
        }
        command
    }

    /// Returns the request that creates this grant.
    #[must_use]
    pub fn request(self) -> CreateGrantRequest {
        let constraints = match self.is_exact {
            true => GrantConstraints { encryption_context_equals: self.context, ..<_>::default() },
            false => GrantConstraints { encryption_context_subset: self.context, ..<_>::default() },
        };
        CreateGrantRequest {
            key_id: self.key_id,
            grantee_principal: self.grantee,
            operations: vec![self.operation],
            name: GRANT_NAME.to_owned(),
            constraints: Some(constraints),
            ..<_>::default()
        }
    }
}

/// For a batch, copies the key, context and reason of its first denied item (or else its first
/// failed one) into the event. Other events are unchanged.
#[must_use]
pub fn with_first_refused_item(mut event: Event) -> Event {
    // A refused item with a version is the source of a re-encryption whose destination is at fault.
    let refused =
        event.items.iter().filter(|item| !item.reason.is_empty() && item.key_version == 0);
    let first = refused.min_by_key(|item| item.reason != Reason::AccessDenied.text()).cloned();
    if let Some(item) = first.filter(|_| events::is_batch(&event)) {
        event.key_id = item.key_id;
        event.reason = item.reason;
        event.encryption_context = item.encryption_context;
        if item.context_omitted {
            // Otherwise it would look as if the item had no context, and needed a grant for all data.
            event.encryption_context.insert(SHORTENED_MARKER.to_owned(), "omitted".to_owned());
        }
    }
    event
}

/// Explains why the request of an audit event was denied. Returns `None` if the event records no
/// denial cause.
pub async fn explain<C: Calls>(calls: &C, event: &Event) -> Option<DenialExplanation> {
    let event = &with_first_refused_item(event.clone());
    let cause = event.parameters.get("denial_cause")?.clone();
    if let Some(remedy) = remedy_without_grant(event, denial_kind_of(event, &cause)) {
        return Some(DenialExplanation { cause, remedy, grant: None });
    }
    if event.encryption_context.contains_key(SHORTENED_MARKER) {
        let remedy = "If the caller should be able to do this, change its policy, or give it a grant. The \
         event has only a part of the encryption context, so ask the caller for the whole.";
        return Some(DenialExplanation { cause, remedy, grant: None });
    }
    let grant =
        suggest_narrow_grant(calls, event).await.filter(|_| cause.len() <= WHOLE_CAUSE_BYTES_MAX);
    let remedy = match &grant {
        None => {
            "Attach a policy that allows the action. If the key has its own policy, that must allow it, too."
        }
        Some(grant) if grant.context.is_empty() => {
            "If the caller should be able to do this, give it a grant on the key, or change its policy. \
             The request has no encryption context of its own, so the grant is for all data under this key."
        }
        Some(_) => {
            "If the caller should be able to do this, give it a grant for this encryption context, \
             or change its policy."
        }
    };
    Some(DenialExplanation { cause, remedy, grant })
}

/// Returns advice for a denial where a grant would not help, or would undo a restriction that
/// somebody set.
fn remedy_without_grant(event: &Event, kind: DenialKind) -> Option<&'static str> {
    let is_sign_in = events::has_operation(event, Op::AssumeRoleWithWebIdentity);
    let must_be_named =
        |operation: Op| operation.is_kmip_operation() || operation == Op::SignSshCertificate;
    Some(match kind {
        DenialKind::MissingKey => {
            "The request names no key that exists. Check the alias or id for a typing error before you change any right."
        }
        DenialKind::BeyondTeam => {
            "The request goes beyond the caller's team. Check that a new key has the tag `team`, and that \
         names begin with the team's name. Otherwise somebody outside the team has to send it, or an \
         administrator shares the key by `strongroom team share`."
        }
        DenialKind::LockedOut => {
            "If the person may sign in again, lift the lock-out with `strongroom user unlock PROVIDER#SUBJECT`."
        }
        DenialKind::MissingClaim => {
            "Have the person sign in with the scope that adds the claim. If the provider omits an empty \
         claim, add the `Null` condition to that statement."
        }
        _ if is_sign_in => {
            "Compare the role and its trust policy with the claims that `strongroom login --explain` shows to the person."
        }
        DenialKind::ExplicitDeny => {
            "A Deny wins over every Allow. Change or remove that statement, or send a request that it does not match."
        }
        DenialKind::FixedRole => {
            "No policy adds to a fixed role. Use a token with another role, or an access key."
        }
        DenialKind::OtherContexts => {
            "The caller is limited to other encryption contexts. Allow this action with the same limit, \
         and send a context that meets it."
        }
        DenialKind::FalseCondition => {
            "Send a request that meets the condition. If the condition is wrong, change that statement."
        }
        DenialKind::Boundary => "Allow the action in the permissions boundary, too.",
        DenialKind::SessionPolicy => "Begin a session whose policy allows the action.",
        DenialKind::GrantContext => {
            "Send the encryption context that the grant is for. `strongroom grant list KEY` shows it."
        }
        DenialKind::TrustPolicy => "Name the caller in the trust policy of the role.",
        DenialKind::NoAllow if events::operation(event).is_some_and(must_be_named) => {
            "Attach a policy that names the action or its service, such as kmip:* or ssh:*. The action * does not allow it."
        }
        DenialKind::NoAllow => return None,
    })
}

/// Returns the kind of access denial that an audit event records, or infers it from the text
/// `cause` if the event records none.
fn denial_kind_of(event: &Event, cause: &str) -> DenialKind {
    let recorded =
        event.parameters.get(DenialKind::FIELD).and_then(|name| DenialKind::from_name(name));
    recorded.unwrap_or_else(|| {
        let is_key_operation = events::operation(event).is_some_and(can_be_granted);
        stored_text::infer_denial_kind(cause, is_key_operation && event.key_id.is_empty())
    })
}

/// Returns `true` if a single narrow grant can allow this operation. That excludes `ReEncrypt`,
/// which has two keys and two contexts.
fn can_be_granted(operation: Op) -> bool {
    matches!(
        operation,
        Op::Decapsulate
            | Op::Decrypt
            | Op::DeriveSharedSecret
            | Op::DescribeKey
            | Op::Encapsulate
            | Op::Encrypt
            | Op::GenerateDataKey
            | Op::GenerateDataKeyPair
            | Op::GenerateDataKeyPairWithoutPlaintext
            | Op::GenerateDataKeyWithoutPlaintext
            | Op::GenerateMac
            | Op::GetPublicKey
            | Op::Sign
            | Op::Verify
            | Op::VerifyMac
    )
}

/// Returns the narrowest grant that would allow the denied request of an audit event, or `None` if
/// a grant can't express it.
async fn suggest_narrow_grant<C: Calls>(calls: &C, event: &Event) -> Option<NarrowGrant> {
    let operation = events::operation(event)?.single_operation();
    if !can_be_granted(operation) {
        return None;
    }
    let mut context = event.encryption_context.clone();
    let is_exact = context.remove(PUBLIC_KEY_PAIR).is_none() && !context.is_empty();
    let can_be_written = |(name, value): (&String, &String)| {
        let has_controls = name.contains(is_unsafe_to_show) || value.contains(is_unsafe_to_show);
        !has_controls && !name.contains('=') && value.chars().count() <= CONSTRAINT_VALUE_CHARS_MAX
    };
    if event.key_id.is_empty()
        || context.len() > CONSTRAINT_PAIRS_MAX
        || !context.iter().all(can_be_written)
    {
        return None;
    }
    let principal = names::find_principal(&crate::optional::Optional(calls), &event.principal_id)
        .await
        .ok()??;
    Some(NarrowGrant {
        key_id: event.key_id.clone(),
        grantee: names::principal(&principal.arn),
        operation: operation.to_string(),
        context,
        is_exact,
    })
}
