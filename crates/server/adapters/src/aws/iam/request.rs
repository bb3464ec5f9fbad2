//! A signed IAM request. Handlers take its parameters out one by one, and any parameter that is
//! left over is refused.

use std::sync::Arc;

use prost::Message as _;
use strongroom_aws::{
    AwsError, QueryForm,
    iam::{IamXmlBuilder, VERSION},
};
use strongroom_base::UnixMillis;
use strongroom_model::IamCall;
use strongroom_node::commit::{caller::RequestCredentials, errors};
use strongroom_server_common::aws;
use strongroom_wire::{Rpc, v1};
use tonic::Status;

use super::{IAM_SIGNING_NAME, shapes};
use crate::aws::AwsRequest;

/// Maximum number of characters of an action or parameter name that an error message quotes.
const NAME_CHARS_SHOWN: usize = 64;

/// Whether an IAM action concerns a user, a role or a group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IamEntityKind {
    User,
    Role,
    Group,
}

impl IamEntityKind {
    /// Returns the kind as it appears in the names of IAM's actions and parameters.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::User => "User",
            Self::Role => "Role",
            Self::Group => "Group",
        }
    }
}

/// An authenticated IAM request, with the parameters that its handler has not taken yet.
pub(super) struct IamRequest<'a> {
    /// The underlying HTTP request, with the node and the channel for gRPC calls.
    aws_request: &'a AwsRequest,
    /// The credentials of the caller who signed the request, which accompany each gRPC call.
    signer: Arc<RequestCredentials>,
    /// The value of the `Action` parameter, such as `CreateUser`.
    pub(super) action: String,
    /// The parameters from the query and body that the handler has not taken yet.
    pub(super) form: QueryForm,
    /// The user to whom the request's access key must belong.
    pub(super) access_key_owner: Option<String>,
}

/// Returns AWS IAM's `ValidationError`, for a missing or malformed parameter.
pub(super) fn validation_error(message: impl Into<String>) -> Status {
    aws::protocol_error_status(&AwsError::new("ValidationError", message))
}

/// Returns AWS IAM's `NoSuchEntity` error with the given message.
pub(super) fn no_such_entity(message: &str) -> Status {
    aws::protocol_error_status(&AwsError::new("NoSuchEntity", message))
}

impl<'a> IamRequest<'a> {
    /// Returns the time by the node's wall clock.
    pub(super) fn now(&self) -> UnixMillis {
        self.aws_request.core.clock.now()
    }

    pub(super) async fn authenticate_and_parse(
        aws_request: &'a AwsRequest,
    ) -> Result<Self, Status> {
        // Authenticate first, so that the form is parsed only for a valid signer.
        let signer = aws_request.authenticate(IAM_SIGNING_NAME).await?;
        let query = aws_request.signed_request_line.uri.query().unwrap_or_default();
        let form =
            QueryForm::parse(&format!("{query}&{}", String::from_utf8_lossy(&aws_request.body)));
        let mut form = form.map_err(|fault| aws::protocol_error_status(&fault.into()))?;
        if form.take_or_empty("Version") != VERSION {
            return Err(validation_error(format!("Version must be {VERSION}")));
        }
        let action = form.take_or_empty("Action").chars().take(NAME_CHARS_SHOWN).collect();
        Ok(Self { aws_request, signer, action, form, access_key_owner: None })
    }

    /// Makes the gRPC call that represents this IAM request. Fails if a parameter has not been
    /// taken.
    pub(super) async fn call<R: Rpc>(&self, message: R) -> Result<R::Response, Status> {
        if let Some(name) = self.form.first_unread() {
            return Err(validation_error(format!(
                "this cluster does not support the parameter {name:.NAME_CHARS_SHOWN$} of {}",
                self.action
            )));
        }
        self.send(message).await
    }

    /// Makes the gRPC call that represents this IAM request, for an action whose response is empty.
    pub(super) async fn call_without_result<R: Rpc>(
        &self,
        message: R,
    ) -> Result<IamXmlBuilder, Status> {
        self.call(message).await.map(|_| IamXmlBuilder::default())
    }

    /// Checks that the caller may perform a report's IAM action, with a minimal call that
    /// represents the request.
    pub(super) async fn authorise_report(&self) -> Result<(), Status> {
        self.call(v1::ListUsersRequest { limit: 1, ..Default::default() }).await.map(drop)
    }

    /// Reads a part of a report with an ordinary gRPC call, for which the caller needs that call's
    /// own rights.
    pub(super) async fn read_report_part<R: Rpc>(&self, message: R) -> Result<R::Response, Status> {
        let call = self.aws_request.grpc_request(R::PATH, &message.encode_to_vec(), &self.signer);
        R::Response::decode(self.aws_request.calls.unary(call).await?)
            .map_err(|error| errors::internal(&error))
    }

    /// Makes a gRPC call as the request's IAM action, without checking that all parameters have
    /// been taken.
    async fn send<R: Rpc>(&self, message: R) -> Result<R::Response, Status> {
        let response = self.send_bytes(R::PATH, message.encode_to_vec()).await?;
        R::Response::decode(response).map_err(|error| errors::internal(&error))
    }

    /// Sends an encoded gRPC message as the signer, marked with the IAM action that it represents.
    async fn send_bytes(&self, path: &str, message: Vec<u8>) -> Result<bytes::Bytes, Status> {
        let mut call = self.aws_request.grpc_request(path, &message, &self.signer);
        let iam_call = IamCall::new(&self.action, self.access_key_owner.clone());
        let iam_call =
            iam_call.ok_or_else(|| errors::fault("an operation of IAM has no action"))?;
        call.extensions_mut().insert(Arc::new(iam_call));
        self.aws_request.calls.unary(call).await
    }

    /// Returns whether the action concerns a user, a role or a group, judging by its name.
    pub(super) fn entity_kind(&self) -> IamEntityKind {
        [IamEntityKind::User, IamEntityKind::Role]
            .into_iter()
            .find(|kind| self.action.contains(kind.name()))
            .unwrap_or(IamEntityKind::Group)
    }

    /// Takes a parameter out of the form. Fails if it is missing or empty.
    pub(super) fn take_required(&mut self, name: &str) -> Result<String, Status> {
        self.form
            .take(name)
            .filter(|value| !value.is_empty())
            .ok_or_else(|| validation_error(format!("{name} is required")))
    }

    /// Takes an optional parameter out of the form, and parses it as `T`.
    pub(super) fn take_parsed<T: std::str::FromStr>(
        &mut self,
        name: &str,
    ) -> Result<Option<T>, Status> {
        self.form
            .take(name)
            .map(|text| text.parse().map_err(|_| validation_error(format!("{name} is not valid"))))
            .transpose()
    }

    /// Takes a parameter that must have one of `values`. Returns an empty string if it is missing.
    pub(super) fn take_one_of(&mut self, name: &str, values: &[&str]) -> Result<String, Status> {
        let value = self.form.take_or_empty(name);
        if value.is_empty() || values.contains(&value.as_str()) {
            Ok(value)
        } else {
            Err(validation_error(format!("{name} must be one of {}", values.join(", "))))
        }
    }

    /// Takes the name of the action's user, role or group, as `user/NAME`, `role/NAME` or
    /// `group/NAME`.
    pub(super) fn take_holder(&mut self) -> Result<String, Status> {
        let kind = self.entity_kind().name();
        Ok(format!("{}/{}", kind.to_lowercase(), self.take_required(&format!("{kind}Name"))?))
    }

    /// Takes the parameter `UserName`, or returns the caller's own name if it is missing.
    pub(super) async fn user_or_caller(&mut self) -> Result<String, Status> {
        if let Some(name) = self.form.take("UserName") {
            return Ok(name);
        }
        let caller = self.send(v1::WhoAmIRequest {}).await?;
        if caller.session_name.is_empty() {
            Ok(caller.principal_name)
        } else {
            Err(validation_error("UserName is required in the session of a role"))
        }
    }

    /// Takes the parameter `Path`, which defaults to `/`. It must never be empty, because that
    /// would mean the path of the caller's team.
    pub(super) fn take_path(&mut self) -> String {
        self.take_required("Path").unwrap_or_else(|_| "/".to_owned())
    }

    /// Takes a required parameter that names a managed policy. Refuses the ARNs of AWS's own
    /// policies, which don't exist here.
    pub(super) fn take_policy_arn(&mut self, name: &str) -> Result<String, Status> {
        let arn = self.take_required(name)?;
        if arn.contains(":iam::aws:policy/") {
            let own = self.arn("policy/strongroom/");
            return Err(no_such_entity(&format!(
                "this cluster has no policies of AWS; its own begin with {own}"
            )));
        }
        Ok(arn)
    }

    /// Returns the IAM ARN of a resource in this cluster.
    pub(super) fn arn(&self, resource: &str) -> String {
        let cluster = &self.aws_request.core.config.cluster;
        format!("arn:{}:iam::{}:{resource}", cluster.partition.as_str(), cluster.account)
    }

    pub(super) fn take_tags(&mut self) -> Vec<v1::Tag> {
        self.form
            .take_pairs("Tags")
            .into_iter()
            .map(|(tag_key, tag_value)| v1::Tag { tag_key, tag_value })
            .collect()
    }

    /// Takes the parameters `MaxItems` (1 to 1000, default 100) and `Marker`.
    pub(super) fn take_page_request(&mut self) -> Result<IamPageRequest, Status> {
        let limit = self.take_parsed("MaxItems")?.unwrap_or(100);
        if !(1..=1000).contains(&limit) {
            return Err(validation_error("MaxItems must be from 1 to 1000"));
        }
        Ok(IamPageRequest { limit, marker: self.form.take_or_empty("Marker") })
    }
}

/// The `MaxItems` and `Marker` parameters, which select a page of an IAM list.
pub(super) struct IamPageRequest {
    pub(super) limit: u32,
    /// The position after which the page starts. Empty for the first page.
    pub(super) marker: String,
}

impl IamPageRequest {
    /// Reduces a complete list to the requested page, sorted by `key`. Returns the response members
    /// `IsTruncated` and `Marker`.
    pub(super) fn take_page<T>(
        &self,
        items: &mut Vec<T>,
        key: impl Fn(&T) -> String,
    ) -> IamXmlBuilder {
        items.retain(|item| key(item) > self.marker);
        items.sort_by_cached_key(&key);
        let has_more = items.len() > self.limit as usize;
        items.truncate(self.limit as usize);
        shapes::pagination(&items.last().filter(|_| has_more).map(key).unwrap_or_default())
    }

    /// Returns the requested page of `tags`, sorted by key, as IAM response XML.
    pub(super) fn page_of_tags(&self, mut tags: Vec<v1::Tag>) -> IamXmlBuilder {
        self.take_page(&mut tags, |tag| tag.tag_key.clone())
            .list("Tags", tags.iter().map(shapes::tag_xml))
    }
}
