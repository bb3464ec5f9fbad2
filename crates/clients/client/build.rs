//! Generates a method of `Client` or `Node` for each unary call of `strongroom.v1`, documented by
//! the call's comment in its `.proto` file.

use std::{env, error::Error, fs, path::Path};

use heck::ToSnakeCase as _;
use protox::prost_reflect::MethodDescriptor;
use strongroom_operations::{CallEffect, CallRouting, CallSpec, find_call};

/// The calls whose methods are written by hand, because they have other parameters or results, or
/// because their retries depend on the request or the configuration.
const WRITTEN_BY_HAND: &[&str] = &[
    "Access/RevokeToken",
    "Backup/ConfirmBackup",
    "Cluster/NodeStatus",
    "Crypto/Decrypt",
    "Keys/CreateKey",
    "Seal/BeginEmergencyAccess",
    "Seal/ResetUnseal",
    "Seal/SealNode",
    "Seal/SealStatus",
    "Seal/SubmitEmergencyShare",
    "Seal/SubmitRekeyShare",
    "Seal/SubmitShare",
];

/// The calls that any node accepts, but that the public interface has as methods of `Node`.
const METHODS_OF_NODE: &[&str] = &[
    "Certificates/GetCertificateAuthority",
    "Certificates/InviteNode",
    "Certificates/IssueNodeCertificate",
    "Certificates/RemoveCertificateAuthority",
    "Certificates/SetCertificateAuthority",
];

/// Compiled again when another checkout is built in the same build directory (`.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    println!("cargo::rerun-if-changed={}", root.display());
    println!("cargo::rerun-if-changed=build.rs");

    let mut files = Vec::new();
    for entry in fs::read_dir(root.join("strongroom/v1"))? {
        files.push(entry?.path());
    }
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let mut compiler = protox::Compiler::new([&root])?;
    compiler.include_source_info(true).open_files(files)?;

    let (mut of_client, mut of_node) = (String::new(), String::new());
    for service in compiler.descriptor_pool().services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let call = find_call(&path)
                .ok_or_else(|| format!("{path} has no row in the table of operations"))?;
            if method.is_server_streaming() || WRITTEN_BY_HAND.contains(&call.name) {
                continue;
            }
            if call.routing == CallRouting::OneNode || METHODS_OF_NODE.contains(&call.name) {
                of_node += &method_source(&method, "", "self.rpc(request).await")?;
            } else {
                of_client += &client_method_source(&method, call)?;
            }
        }
    }
    let source = format!("impl Client {{\n{of_client}}}\n\nimpl Node {{\n{of_node}}}\n");
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("methods.rs"), source)?)
}

/// Returns the source code of a method that sends its call to any node, with retries.
fn client_method_source(method: &MethodDescriptor, call: &CallSpec) -> Result<String, String> {
    let retry_note = match call.effect {
        CallEffect::Reads | CallEffect::Uses | CallEffect::ChangesOnce => "",
        CallEffect::Changes | CallEffect::ChangesAsAsked => {
            "This call is not retried if its outcome is unknown, because a retry could apply the \
             change twice, or undo another caller's change."
        }
    };
    let body = format!(
        "static CALL: LazyLock<CallProperties> =
            LazyLock::new(CallProperties::for_request::<proto::{}>);
        self.send(self.plan(*CALL), AnyCall::new(request)).await.map(downcast)",
        method.input().name()
    );
    method_source(method, retry_note, &body)
}

/// Returns the source code of a method. Its documentation is the call's comment, and then `note`.
fn method_source(method: &MethodDescriptor, note: &str, body: &str) -> Result<String, String> {
    let file = method.parent_file();
    let comment = (file.file_descriptor_proto().source_code_info.iter())
        .flat_map(|source| &source.location)
        .find(|location| location.path == method.path())
        .and_then(|location| location.leading_comments.as_deref())
        .ok_or_else(|| format!("{} has no comment", method.full_name()))?;
    let documentation = format!(
        "{comment}\n {note}\n\n # Errors\n\n [`Error`]: refused, unreachable, or outcome unknown."
    );
    let name = method.name().to_snake_case();
    let (request, response) = (method.input(), method.output());
    let (request, response) = (request.name(), response.name());
    Ok(format!(
        "    #[doc = {documentation:?}]
    pub async fn {name}(&self, request: proto::{request}) -> Result<proto::{response}, Error> {{
        {body}
    }}
"
    ))
}
