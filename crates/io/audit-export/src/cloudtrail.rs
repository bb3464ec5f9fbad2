//! Converts audit events to the CloudTrail records of KMS, IAM and STS. Fields without a CloudTrail
//! equivalent go into `additionalEventData`.

mod call;
mod identities;

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use strongroom_aws::{AwsKmsOperation, RefusalDetails};
use strongroom_operations::Reason;
use strongroom_wire::{events::SingleOperation, v1::Event};

use self::call::AwsCall;
use crate::{ExportSource, commit_time, is_read_only, non_empty, record_id};

/// An audit event, or one item of a batch call, in the JSON format of AWS CloudTrail.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CloudTrailRecord<'a> {
    /// The version of CloudTrail's record format.
    event_version: &'static str,
    /// The user, role session or service that made the audited request.
    user_identity: CloudTrailIdentity<'a>,
    /// When the audit event was committed, in UTC and to the second.
    event_time: String,
    /// The AWS service that the call is attributed to, such as `kms.amazonaws.com`.
    event_source: &'static str,
    /// The name of the audited API operation, such as `Decrypt`.
    event_name: String,
    aws_region: &'a str,
    /// The caller's IP address, or `AWS Internal` if the event has none.
    #[serde(rename = "sourceIPAddress")]
    source_address: &'a str,
    /// Always `strongroom`, rather than the client's own user agent.
    user_agent: &'static str,
    /// The error code and message, if the audited request was refused.
    #[serde(flatten)]
    error: Option<CloudTrailError<'a>>,
    request_parameters: Value,
    /// The main results of the audited call, such as a new key's ARN. Null for a refusal.
    response_elements: Value,
    /// The audit event's fields that have no equivalent in CloudTrail.
    additional_event_data: AdditionalEventData<'a>,
    /// The id of the audited request, or of its attempt if the event has no request id.
    #[serde(rename = "requestID")]
    request: &'a str,
    /// The record's unique id, which is the same on every delivery.
    #[serde(rename = "eventID")]
    id: String,
    /// Whether the audited operation changes nothing.
    read_only: bool,
    /// The KMS keys that the audited operation concerns.
    resources: Vec<CloudTrailResource<'a>>,
    /// `AwsServiceEvent` if the cluster acted automatically, and otherwise `AwsApiCall`.
    event_type: &'static str,
    /// Always true: every exported event counts as a CloudTrail management event.
    management_event: bool,
    /// The account id in the cluster's ARNs.
    recipient_account_id: &'a str,
    /// Always `Management`, as opposed to CloudTrail's data events.
    event_category: &'static str,
}

/// The `userIdentity` of an exported CloudTrail record: who made the audited request.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct CloudTrailIdentity<'a> {
    /// The kind of caller: `IAMUser`, `AssumedRole`, `AWSService` or `Unknown`.
    r#type: &'static str,
    /// The id of the calling user, or of the role followed by a colon and the session name.
    #[serde(skip_serializing_if = "String::is_empty")]
    principal_id: String,
    /// The ARN of the calling user, or of the assumed role's session.
    #[serde(skip_serializing_if = "String::is_empty")]
    arn: String,
    account_id: &'a str,
    /// The access key with which the caller signed the request, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    access_key_id: Option<&'a String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_name: Option<&'a str>,
    /// The role that issued the session, if the caller assumed one.
    #[serde(skip_serializing_if = "Option::is_none")]
    session_context: Option<Value>,
    /// `kms.amazonaws.com` if the cluster acted automatically, without a caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    invoked_by: Option<&'static str>,
}

/// The fields that an exported CloudTrail record has if the audited request was refused.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CloudTrailError<'a> {
    /// The name of the error that an AWS client receives, such as `AccessDenied`.
    error_code: &'static str,
    /// Strongroom's own reason for the refusal.
    error_message: &'a str,
}

/// The part of an exported CloudTrail record with the audit event's fields that CloudTrail has no
/// equivalent for.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AdditionalEventData<'a> {
    /// The event's position in the audit log.
    sequence: u64,
    /// The position of the item in its batch call, if the CloudTrail record describes only that
    /// item.
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<usize>,
    /// Strongroom's own name for the audited operation, which may differ from CloudTrail's event
    /// name.
    operation: &'a str,
    /// The id of the token with which the caller authenticated, if any.
    #[serde(skip_serializing_if = "str::is_empty")]
    token_id: &'a str,
    /// The id of the caller's client certificate, if any.
    #[serde(skip_serializing_if = "str::is_empty")]
    certificate_id: &'a str,
    /// The hash of the event's leaf in the audit log's Merkle tree.
    leaf_hash: &'a str,
    /// The id of the node that recorded the audit event.
    node_id: u64,
    /// The name in the caller's client certificate, if any.
    #[serde(skip_serializing_if = "str::is_empty")]
    certificate_name: &'a str,
    /// The key version that the audited operation used, or 0 if none was.
    key_version: u32,
    /// Other names in the audited request, such as an alias or tags.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parameters: &'a BTreeMap<String, String>,
    /// Public details of an audited ceremony or administrative change, such as a share's index.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    detail: &'a BTreeMap<String, String>,
    /// The key, key version and refusal reason of each item of an audited batch call.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    items: Vec<Value>,
    /// The digest of the signed message, if the key records digests in the audit log.
    #[serde(skip_serializing_if = "str::is_empty")]
    message_digest: &'a str,
}

/// A KMS key in the `resources` list of an exported CloudTrail record.
#[derive(Serialize)]
struct CloudTrailResource<'a> {
    /// The account id in the key's ARN.
    #[serde(rename = "accountId")]
    account: &'a str,
    /// Always `AWS::KMS::Key`.
    r#type: &'static str,
    #[serde(rename = "ARN")]
    arn: String,
}

/// Converts an audit event, or one item of a batch call, to a CloudTrail record.
pub(crate) fn to_cloudtrail_record<'a>(
    source: &'a ExportSource,
    event: &'a Event,
    single: SingleOperation<'a>,
    request_json: &Value,
) -> CloudTrailRecord<'a> {
    let call = AwsCall::from_event(source, event, single, request_json);
    let (account, identity) = (&*source.account, user_identity(source, event));
    let item = |item: &strongroom_wire::v1::EventItem| {
        let json =
            json!({ "keyId": item.key_id, "keyVersion": item.key_version, "reason": item.reason });
        crate::with_refusal_count(json, item)
    };
    let resource = |arn| CloudTrailResource { account, r#type: "AWS::KMS::Key", arn };
    CloudTrailRecord {
        event_version: "1.11",
        event_type: if identity.invoked_by.is_some() { "AwsServiceEvent" } else { "AwsApiCall" },
        user_identity: identity,
        event_time: commit_time(event).strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        event_source: call.service.event_source(),
        event_name: call.name,
        aws_region: &source.region,
        source_address: non_empty(&event.source_address).unwrap_or("AWS Internal"),
        user_agent: "strongroom",
        error: non_empty(single.reason).map(|reason| CloudTrailError {
            error_code: error_code(event, single),
            error_message: reason,
        }),
        request_parameters: call.request,
        response_elements: call.response,
        additional_event_data: AdditionalEventData {
            sequence: event.sequence,
            item: single.item,
            operation: &event.operation,
            token_id: &event.token_id,
            certificate_id: &event.certificate_id,
            leaf_hash: &event.leaf_hash,
            node_id: event.node_id,
            certificate_name: &event.certificate_name,
            key_version: single.key_version,
            parameters: &event.parameters,
            detail: &event.detail,
            message_digest: single.message_digest,
            items: event.items.iter().filter(|_| single.item.is_none()).map(item).collect(),
        },
        request: non_empty(&event.request_id).unwrap_or(&event.attempt_id),
        id: record_id(event, single),
        read_only: is_read_only(event),
        resources: source.key_arns(event, single).into_iter().map(resource).collect(),
        management_event: true,
        recipient_account_id: account,
        event_category: "Management",
    }
}

/// Describes an audit event's caller for a CloudTrail record: as a user, a role's session, the
/// service itself, or unknown.
fn user_identity<'a>(source: &'a ExportSource, event: &'a Event) -> CloudTrailIdentity<'a> {
    let (
        ExportSource { partition, account, .. },
        Event { principal_id: id, principal_name: name, .. },
    ) = (source, event);
    let access_key_id = event.parameters.get("caller_access_key_id");
    let common =
        CloudTrailIdentity { account_id: account, access_key_id, ..CloudTrailIdentity::default() };
    match event.parameters.get("caller_session_name") {
        _ if id.is_empty() && event.kind == "administration" => CloudTrailIdentity {
            r#type: "AWSService",
            invoked_by: Some("kms.amazonaws.com"),
            ..common
        },
        _ if id.is_empty() => CloudTrailIdentity { r#type: "Unknown", ..common },
        Some(session) => CloudTrailIdentity {
            r#type: "AssumedRole",
            principal_id: format!("{id}:{session}"),
            arn: format!("arn:{partition}:sts::{account}:assumed-role/{name}/{session}"),
            session_context: Some(json!({ "sessionIssuer": { "type": "Role", "principalId": id,
                "arn": format!("arn:{partition}:iam::{account}:role/{name}"), "accountId": account, "userName": name } })),
            ..common
        },
        None => CloudTrailIdentity {
            r#type: "IAMUser",
            principal_id: id.clone(),
            arn: format!("arn:{partition}:iam::{account}:user/{name}"),
            user_name: Some(name),
            ..common
        },
    }
}

/// Returns the name of the error that an AWS client receives. A denial is `AccessDenied`, without
/// `Exception`, because detection rules look for that.
fn error_code(event: &Event, single: SingleOperation<'_>) -> &'static str {
    if single.is_denied() {
        return "AccessDenied";
    }
    let operation = AwsKmsOperation::from_name(crate::operation_name(event, single))
        .or_else(|_| AwsKmsOperation::from_name("Decrypt"));
    let details = RefusalDetails { reason: Reason::of(single.reason), ..RefusalDetails::default() };
    operation.map_or_else(|fault| fault, |operation| operation.to_aws_error(details)).name
}
