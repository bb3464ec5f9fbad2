//! The routing table of a front: the methods of `strongroom.v1`, read from its protobuf
//! descriptors. Does no I/O.
//!
//! Calls that act on one node are not routed, because a front may pick a different node for each
//! call. Shares and the root key never pass through a front, because no call of `Seal` does.

use std::{collections::HashMap, sync::LazyLock};

use http::Uri;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use strongroom_aws::AwsKmsOperation;
use strongroom_client::balance::{Repeat, changes};
use strongroom_operations::{CallRouting, find_call};
use strongroom_server_common::aws::HttpRequestTarget;
use strongroom_transit::TransitOperation;
use strongroom_wire::{
    FILE_DESCRIPTOR_SET,
    v1::{CreateKeyRequest, RevokeTokenRequest},
};

use strongroom_wire::{rsa, v1};

use crate::message;

/// The protobuf package of the services that are routed.
const PACKAGE: &str = "strongroom.v1";
/// The name of `CreateKey`, whose message a front decodes to decide whether a retry is safe.
const CREATE_KEY_METHOD: &str = strongroom_operations::Operation::CreateKey.name();
/// The name of `RevokeToken`, whose message a front decodes to decide whether a retry is safe.
const REVOKE_TOKEN_METHOD: &str = strongroom_operations::Operation::RevokeToken.name();

/// Whether a method responds with one message or with a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseMode {
    Unary,
    Stream,
}

/// A method that the front forwards to nodes.
#[derive(Debug)]
pub(crate) struct RoutedMethod {
    /// The path to request from the node: `/strongroom.v1.Service/Method`, or `/` for AWS requests.
    pub(crate) uri: Uri,
    /// The method's name, for logs and metric labels.
    pub(crate) name: String,
    /// Whether the node responds with one message, which the front buffers, or with a stream, which
    /// it relays.
    pub(crate) response_mode: ResponseMode,
    /// Whether the method changes state, so that a lost response leaves its outcome unknown. Reads
    /// and key operations release nothing if their response is lost.
    pub(crate) changes: bool,
    /// Whether the front may retry the method after an unknown outcome, unless the request's
    /// message decides otherwise.
    retry_rule: Repeat,
}

/// How the front handles a request, as determined by its path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FrontRoute {
    /// Forward it to a node.
    Node(&'static RoutedMethod),
    /// Serve it with the front's own health service.
    Health,
    /// Serve it with the front's own reflection service.
    Reflection,
    /// Refuse it, because the call acts on one specific node.
    OneNodeOnly,
    /// Refuse it, because there is no such method.
    Unknown,
}

/// The methods for requests from AWS clients, by operation name. [`STS`] stands for all of AWS STS,
/// and [`XKS_HEALTH`] for the health check of an external key store.
static AWS_METHODS: LazyLock<HashMap<&str, RoutedMethod>> = LazyLock::new(build_aws_methods);
/// The method name under which a front routes, logs and counts all requests to AWS STS.
const STS: &str = "Sts";
/// The method name for all of AWS IAM. Only the body tells whether such a request changes
/// something.
const IAM: &str = "Iam";
/// The method name under which a front routes the health check of AWS's external key store (XKS)
/// protocol.
const XKS_HEALTH: &str = "Check";

/// The gRPC methods of this version, by path. `None` marks a method that acts on one node and is
/// not forwarded.
static ROUTES: LazyLock<HashMap<String, Option<RoutedMethod>>> = LazyLock::new(build_grpc_routes);

impl RoutedMethod {
    /// Returns whether the call may be retried when its outcome is unknown. Decodes `message` if
    /// the path alone does not decide it.
    pub(crate) fn retry_rule_for(&self, message: &[u8]) -> Repeat {
        let is_grpc = self.uri.path() != "/";
        let from_message = match (
            self.name.as_str(),
            message::uncompressed_payload(message).filter(|_| is_grpc),
        ) {
            (CREATE_KEY_METHOD, Some(message)) => {
                CreateKeyRequest::decode(message).ok().as_ref().map(Repeat::of_creation)
            }
            (REVOKE_TOKEN_METHOD, Some(message)) => {
                RevokeTokenRequest::decode(message).ok().as_ref().map(Repeat::of_revocation)
            }
            _ => None,
        };
        from_message.unwrap_or(self.retry_rule)
    }

    /// Whether this message asks a node to generate an RSA key.
    pub(crate) fn generates_rsa(&self, message: &[u8]) -> bool {
        /// Returns whether a gRPC message decodes as a request of type `R` that generates an RSA
        /// key.
        fn decodes_to_rsa_request<R: prost::Message + Default + 'static>(message: &[u8]) -> bool {
            let request =
                message::uncompressed_payload(message).and_then(|bytes| R::decode(bytes).ok());
            request.is_some_and(|request| rsa::generates_rsa(&request))
        }
        if !rsa::may_generate_rsa(&self.name) {
            return false;
        }
        match strongroom_operations::Operation::from_name(&self.name) {
            _ if self.uri.path() == "/" => message.windows(5).any(|text| text == b"\"RSA_"),
            Some(strongroom_operations::Operation::CreateKey) => {
                decodes_to_rsa_request::<CreateKeyRequest>(message)
            }
            Some(strongroom_operations::Operation::GetParametersForImport) => {
                decodes_to_rsa_request::<v1::GetParametersForImportRequest>(message)
            }
            // `GenerateDataKeyPairWithoutPlaintext` has the same request fields.
            _ => decodes_to_rsa_request::<v1::GenerateDataKeyPairRequest>(message),
        }
    }
}

impl FrontRoute {
    /// Returns the route for the path of a gRPC request.
    pub(crate) fn from_path(path: &str) -> Self {
        if path.starts_with("/grpc.health.v1.Health/") {
            return Self::Health;
        }
        if path.starts_with("/grpc.reflection.v1.ServerReflection/") {
            return Self::Reflection;
        }
        match ROUTES.get(path) {
            Some(Some(method)) => Self::Node(method),
            Some(None) => Self::OneNodeOnly,
            None => Self::Unknown,
        }
    }

    /// Returns the route for a request from a client of AWS or of the transit API.
    pub(crate) fn from_http_request(target: HttpRequestTarget) -> Self {
        let name = match target {
            HttpRequestTarget::Kms(operation) => operation.name(),
            HttpRequestTarget::Sts => STS,
            HttpRequestTarget::Iam => IAM,
            HttpRequestTarget::Xks(operation) => operation.grpc_method(),
            HttpRequestTarget::Transit(operation) => operation.method_name(),
        };
        AWS_METHODS.get(name).map_or(Self::Unknown, Self::Node)
    }

    /// Returns the method's name from a fixed list, so that a name invented by a caller never
    /// becomes a metric label or part of a log line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Node(method) => &method.name,
            Self::Health => "Health",
            Self::Reflection => "Reflection",
            Self::OneNodeOnly => "OneNodeOnly",
            Self::Unknown => "Unknown",
        }
    }
}

/// Builds a front's routing table for clients of AWS and of the transit API. Each operation takes
/// the retry rule of the gRPC method with the same name.
fn build_aws_methods() -> HashMap<&'static str, RoutedMethod> {
    let method = |name: &'static str| {
        let grpc_method = ROUTES.values().flatten().find(|method| method.name == name);
        let has_several_changes = [IAM, TransitOperation::KEY_CHANGE].contains(&name);
        let method = RoutedMethod {
            uri: Uri::from_static("/"),
            name: name.to_owned(),
            response_mode: ResponseMode::Unary,
            // Operations that only AWS has are refused by the nodes, and no node stores an STS
            // session, so neither changes anything.
            changes: has_several_changes
                || grpc_method.is_some_and(|grpc_method| grpc_method.changes),
            retry_rule: if has_several_changes {
                Repeat::Never
            } else {
                grpc_method.map_or(Repeat::Harmless, |grpc_method| grpc_method.retry_rule)
            },
        };
        (name, method)
    };
    AwsKmsOperation::all()
        .map(AwsKmsOperation::name)
        .chain([STS, IAM, XKS_HEALTH])
        .chain([TransitOperation::KEY_CHANGE, TransitOperation::LookUpToken.method_name()])
        .map(method)
        .collect()
}

/// Builds a front's routing table from the protobuf descriptors, by gRPC path. Methods that act on
/// one node map to `None`.
fn build_grpc_routes() -> HashMap<String, Option<RoutedMethod>> {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET)
        .expect("the descriptors were made by our own build");
    let package_files = set.file.into_iter().filter(|file| file.package() == PACKAGE);
    let mut routes = HashMap::new();
    for service in package_files.flat_map(|file| file.service) {
        for method in &service.method {
            // Only methods with a single request message are routed; any other kind would need its
            // own design.
            if method.client_streaming() {
                continue;
            }
            let path = format!("/{PACKAGE}.{}/{}", service.name(), method.name());
            let any_node =
                find_call(&path).is_some_and(|call| call.routing == CallRouting::AnyNode);
            let routed = any_node.then(|| RoutedMethod {
                retry_rule: Repeat::of_path(&path),
                changes: changes(&path),
                uri: path.parse().expect("names of services and methods are made of letters"),
                name: method.name().to_owned(),
                response_mode: if method.server_streaming() {
                    ResponseMode::Stream
                } else {
                    ResponseMode::Unary
                },
            });
            routes.insert(path, routed);
        }
    }
    routes
}

/// Returns the names of the routed services, for health reporting.
pub(crate) fn routed_service_names() -> Vec<&'static str> {
    let mut names: Vec<&str> = ROUTES
        .iter()
        .filter(|(_, method)| method.is_some())
        .filter_map(|(path, _)| path.trim_start_matches('/').split('/').next())
        .collect();
    names.sort_unstable();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use strongroom_operations::all_calls;
    use strongroom_wire::v1::revoke_token_request::Target;

    use super::*;

    fn method(path: &str) -> &'static RoutedMethod {
        match FrontRoute::from_path(path) {
            FrontRoute::Node(method) => method,
            other => panic!("{path}: {other:?}"),
        }
    }

    #[test]
    fn nothing_of_the_seal_and_nothing_for_one_node_is_routed() {
        for path in [
            "/strongroom.v1.Seal/Init",
            "/strongroom.v1.Seal/SubmitShare",
            "/strongroom.v1.Seal/ResetUnseal",
            "/strongroom.v1.Seal/SealNode",
            "/strongroom.v1.Seal/SealStatus",
            "/strongroom.v1.Seal/BeginEmergencyAccess",
            "/strongroom.v1.Seal/SubmitEmergencyShare",
            "/strongroom.v1.Seal/BeginRekey",
            "/strongroom.v1.Seal/SubmitRekeyShare",
            "/strongroom.v1.Seal/ConfirmInit",
            "/strongroom.v1.Seal/VerifyShare",
            "/strongroom.v1.Seal/BeginHandover",
            "/strongroom.v1.Seal/GetTerms",
            "/strongroom.v1.Seal/SubmitHandoverShare",
            "/strongroom.v1.Seal/TestUnsealers",
            "/strongroom.v1.Seal/RemoveUnsealer",
            "/strongroom.v1.Seal/CloseMaintenanceWindow",
            "/strongroom.v1.Seal/MarkClusterSealed",
            "/strongroom.v1.Seal/CancelCeremony",
            "/strongroom.v1.Cluster/NodeStatus",
            "/strongroom.v1.Cluster/Diagnose",
            "/strongroom.v1.Cluster/GetDebugFiles",
            "/strongroom.v1.Cluster/SetLogLevel",
            "/strongroom.v1.Cluster/TransferLeader",
            "/strongroom.v1.Cluster/TakeSnapshot",
            "/strongroom.v1.Cluster/EraseDeleted",
            "/strongroom.v1.Backup/CreateBackup",
            "/strongroom.v1.Backup/RestoreBackup",
            "/strongroom.v1.Backup/PrepareKeyRestore",
            "/strongroom.v1.Backup/BeginKeyRestore",
        ] {
            assert!(matches!(FrontRoute::from_path(path), FrontRoute::OneNodeOnly), "{path}");
        }
        assert!(!routed_service_names().contains(&"strongroom.v1.Seal"));
    }

    #[test]
    fn the_table_of_operations_has_each_call_once() {
        let mut described: Vec<_> = ROUTES.keys().map(String::as_str).collect();
        let mut table: Vec<_> =
            all_calls().map(|call| format!("/{PACKAGE}.{}", call.name)).collect();
        described.sort_unstable();
        table.sort_unstable();
        assert_eq!(table, described);
    }

    #[test]
    fn what_is_not_described_leads_nowhere() {
        for path in ["", "/", "/strongroom.v1.Crypto/Invented", "/strongroom.peer.v1.Node/Report"] {
            assert!(matches!(FrontRoute::from_path(path), FrontRoute::Unknown), "{path}");
        }
    }

    #[test]
    fn only_events_are_a_stream() {
        assert_eq!(method("/strongroom.v1.Audit/TailEvents").response_mode, ResponseMode::Stream);
        assert_eq!(method("/strongroom.v1.Crypto/Decrypt").response_mode, ResponseMode::Unary);
    }

    fn framed(message: &impl prost::Message, compressed: u8) -> Vec<u8> {
        let body = message.encode_to_vec();
        let mut message = vec![compressed];
        message.extend(u32::try_from(body.len()).unwrap().to_be_bytes());
        message.extend(body);
        message
    }

    #[test]
    fn a_token_is_revoked_again_and_those_of_a_role_are_not() {
        let revoke = method("/strongroom.v1.Access/RevokeToken");
        let request = |target| RevokeTokenRequest { target: Some(target) };
        let one = framed(&request(Target::TokenId("t".to_owned())), 0);
        assert_eq!(revoke.retry_rule_for(&one), Repeat::Harmless);
        let of_role = framed(&request(Target::Role(2)), 0);
        assert_eq!(revoke.retry_rule_for(&of_role), Repeat::Never);
        assert_eq!(revoke.retry_rule_for(&[]), Repeat::Never);
    }

    #[test]
    fn a_key_is_created_again_only_under_a_client_token() {
        let create = method("/strongroom.v1.Keys/CreateKey");
        let framed = |client_token: &str, compressed: u8| {
            let client_token = client_token.to_owned();
            framed(&CreateKeyRequest { client_token, ..Default::default() }, compressed)
        };
        assert_eq!(create.retry_rule_for(&framed("", 0)), Repeat::Never);
        assert_eq!(create.retry_rule_for(&framed("once", 0)), Repeat::Harmless);
        assert_eq!(create.retry_rule_for(&framed("once", 1)), Repeat::Never);
        let decrypt = method("/strongroom.v1.Crypto/Decrypt");
        assert_eq!(decrypt.retry_rule_for(&[]), Repeat::Harmless);
        let token = method("/strongroom.v1.Access/CreateToken");
        assert_eq!(token.retry_rule_for(&framed("once", 0)), Repeat::Never);
    }
}
