//! Maps an audit event to the AWS API call that it corresponds to: service, name, parameters and
//! results.

use serde_json::{Value, json};
use strongroom_operations::{AwsService, Operation as Op};
use strongroom_wire::{events::SingleOperation, v1::Event};

use super::identities;
use crate::{ExportSource, non_empty};

/// An audit event expressed as an AWS API call, which is what detection rules for CloudTrail look
/// at.
pub(super) struct AwsCall {
    /// The AWS service, such as KMS or IAM, that CloudTrail attributes the audited call to.
    pub(super) service: AwsService,
    /// The operation's name, which becomes CloudTrail's `eventName`.
    pub(super) name: String,
    /// The JSON that becomes CloudTrail's `requestParameters`.
    pub(super) request: Value,
    /// The JSON that becomes CloudTrail's `responseElements`.
    pub(super) response: Value,
}

/// Request fields that have another name in AWS KMS, as pairs of our name and AWS's.
const RENAMED_FIELDS: [(&str, &str); 2] =
    [("valid_to_ms", "validTo"), ("ttl_seconds", "durationSeconds")];
/// The prefixes to strip from our enum values to get AWS's.
const ENUM_PREFIXES: [&str; 13] = [
    "DATA_KEY_PAIR_SPEC_",
    "DATA_KEY_SPEC_",
    "ENCAPSULATION_ALGORITHM_",
    "ENCRYPTION_ALGORITHM_",
    "EXPIRATION_MODEL_",
    "IMPORT_TYPE_",
    "KEY_AGREEMENT_ALGORITHM_",
    "KEY_SPEC_",
    "KEY_USAGE_",
    "MAC_ALGORITHM_",
    "MESSAGE_TYPE_",
    "SIGNING_ALGORITHM_",
    "WRAPPING_ALGORITHM_",
];

impl AwsCall {
    /// Maps a whole event, or one item of a batch call, to an AWS call. `request_json` is its
    /// request.
    pub(super) fn from_event(
        source: &ExportSource,
        event: &Event,
        single: SingleOperation<'_>,
        request_json: &Value,
    ) -> Self {
        let mut call = identities::identity_call(source, event, request_json)
            .unwrap_or_else(|| kms_call(source, event, single, request_json));
        if !single.reason.is_empty() {
            call.response = Value::Null;
        }
        remove_nulls(&mut call.request);
        remove_nulls(&mut call.response);
        call
    }
}

/// Maps an audit event to the name, parameters and results that CloudTrail would record for AWS
/// KMS.
fn kms_call(
    source: &ExportSource,
    event: &Event,
    single: SingleOperation<'_>,
    request_json: &Value,
) -> AwsCall {
    let operation = Op::from_name(&event.operation);
    let arn = non_empty(single.key_id).map(|id| source.key_arn(id));
    let mut request = to_aws_style(request_json);
    request["items"] = Value::Null;
    if arn.is_some() {
        request["keyId"] = json!(arn);
    }
    if !single.context.is_empty() {
        request["encryptionContext"] = json!(single.context);
    }
    // The record of a whole batch is followed by one for each of its re-encryptions.
    let pair = match operation {
        Some(Op::ReEncrypt) => Some(0),
        Some(Op::ReEncryptBatch) => single.item.map(|item| item / 2),
        _ => None,
    };
    if let Some([from, to]) = pair.and_then(|pair| event.items.chunks(2).nth(pair)) {
        request["sourceKeyId"] = json!(non_empty(&from.key_id).map(|id| source.key_arn(id)));
        request["sourceEncryptionContext"] = json!(from.encryption_context);
        request["destinationKeyId"] = json!(arn);
        request["destinationEncryptionContext"] = json!(to.encryption_context);
    }
    let response = match operation {
        Some(Op::CreateKey) => {
            json!({ "keyMetadata": { "aWSAccountId": source.account, "keyId": event.key_id, "arn": arn } })
        }
        Some(Op::CreateGrant) => json!({ "keyId": arn, "grantId": event.parameters.get("grant") }),
        Some(Op::ScheduleKeyDeletion) => {
            json!({ "keyId": arn, "deletionDate": cloudtrail_date(event, "due_ms") })
        }
        _ if event.kind == "administration" && arn.is_some() => json!({ "keyId": arn }),
        _ => Value::Null,
    };
    AwsCall {
        service: AwsService::Kms,
        name: crate::operation_name(event, single).to_owned(),
        request,
        response,
    }
}

/// Formats a timestamp from an event's details as CloudTrail does.
pub(super) fn cloudtrail_date(event: &Event, detail_name: &str) -> Option<String> {
    let time =
        jiff::Timestamp::from_millisecond(event.detail.get(detail_name)?.parse().ok()?).ok()?;
    Some(time.strftime("%b %-d, %Y, %-I:%M:%S %p").to_string())
}

/// Converts a request to AWS's style: field names in camel case, and AWS's names for enum values.
pub(super) fn to_aws_style(value: &Value) -> Value {
    let field = |(name, value): (&String, &Value)| {
        let is_enum = ["_algorithm", "_spec", "_usage", "_type", "_model"]
            .iter()
            .any(|end| name.ends_with(end));
        let value = match value.as_str() {
            Some(text) if is_enum => ENUM_PREFIXES
                .iter()
                .find_map(|prefix| text.strip_prefix(prefix))
                .unwrap_or(text)
                .into(),
            // The keys of an encryption context are chosen by callers, so leave them unchanged.
            _ if name.starts_with("encryption_context") => value.clone(),
            _ => to_aws_style(value),
        };
        (camel_case(name), value)
    };
    match value {
        Value::Object(fields) => fields.iter().map(field).collect(),
        Value::Array(values) => values.iter().map(to_aws_style).collect(),
        other => other.clone(),
    }
}

/// Converts the snake-case name of a request's field to AWS's name for it in CloudTrail.
fn camel_case(name: &str) -> String {
    if let Some((_, renamed)) = RENAMED_FIELDS.iter().find(|(ours, _)| *ours == name) {
        return (*renamed).to_owned();
    }
    let mut words = name.split('_').map(str::chars);
    let mut camel: String = words.next().into_iter().flatten().collect();
    for mut word in words {
        camel.extend(word.next().map(|first| first.to_ascii_uppercase()));
        camel.extend(word);
    }
    camel
}

/// Removes null fields from a JSON object and the objects nested in it, because CloudTrail records
/// omit them.
fn remove_nulls(value: &mut Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
        fields.values_mut().for_each(remove_nulls);
    }
}
