//! Compiles `proto/strongroom/v1` and `proto/strongroom/peer/v1` without `protoc`.

use std::{
    collections::BTreeSet,
    env,
    error::Error,
    fmt::{self, Write as _},
    fs, io,
    path::{Path, PathBuf},
};

use heck::ToSnakeCase as _;

/// Messages that carry plaintext, shares, tokens or an encryption context. Their `Debug` prints
/// only the name of the type.
const REDACTED: &[&str] = &[
    "AccessObjectRequest",
    "AccessObjectResponse",
    "AssumeRoleResponse",
    "AssumeRoleWithWebIdentityRequest",
    "ListAssumableRolesRequest",
    "BeginEmergencyAccessRequest",
    "BeginRekeyRequest",
    "BeginRekeyResponse",
    "CompleteChangeRequest",
    "CompleteChangeResponse",
    "ConfirmInitRequest",
    "CreateAccessKeyResponse",
    "CreateAuditFeedRequest",
    "CreateGrantResponse",
    "CreateTokenResponse",
    "DataKey",
    "DecapsulateResponse",
    "DecryptRequest",
    "DecryptResponse",
    "DeriveSharedSecretResponse",
    "EncapsulateResponse",
    "EncryptRequest",
    "Event",
    "EventItem",
    "GenerateDataKeyPairRequest",
    "GenerateDataKeyPairResponse",
    "GenerateDataKeyPairWithoutPlaintextRequest",
    "GenerateDataKeyRequest",
    "GenerateDataKeyResponse",
    "GenerateDataKeyWithoutPlaintextRequest",
    "GenerateDataKeysRequest",
    "GenerateDataKeysWithoutPlaintextRequest",
    "GenerateMacRequest",
    "GenerateMacResponse",
    "GenerateRandomResponse",
    "GetParametersForImportResponse",
    "GrantConstraints",
    "ImportKeyMaterialRequest",
    "InitRequest",
    "InitResponse",
    "InviteNodeResponse",
    "IssueNodeCertificateRequest",
    "LockOutRequest",
    "ObjectDataKey",
    "ObjectKeyUse",
    "ObjectSignature",
    "ObjectStore",
    "PlanStep",
    "ReEncryptRequest",
    "RenewTokenRequest",
    "RetireGrantRequest",
    "SetCertificateAuthorityRequest",
    "SignRequest",
    "SignSshMessageRequest",
    "SimulatePrincipalPolicyRequest",
    "SubmitEmergencyShareRequest",
    "SubmitHandoverShareRequest",
    "SubmitRekeyShareRequest",
    "SubmitShareRequest",
    "VerifyMacRequest",
    "VerifyRequest",
    "VerifyShareRequest",
];

/// Compiled again when another checkout is built in the same build directory (`.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    println!("cargo::rerun-if-changed={}", root.display());
    println!("cargo::rerun-if-changed=build.rs");

    let mut compiler = protox::Compiler::new([&root])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(protos(&root.join("strongroom/v1"))?)?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // Before the peers' protocol is there: callers are told of theirs only.
    fs::write(out.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    fs::write(out.join("rpcs.rs"), list_rpcs(&compiler)?)?;
    fs::write(out.join("audited.rs"), list_audited(&compiler)?)?;
    fs::write(out.join("redacted.rs"), format!("redacted!({});", REDACTED.join(", ")))?;
    compiler.open_files(protos(&root.join("strongroom/peer/v1"))?)?;
    tonic_prost_build::configure()
        // Borrowed from the received buffer instead of copied.
        .bytes(".strongroom.peer.v1")
        // In one order for every reader: the canonical encryption context is sorted.
        .btree_map(".")
        .codec_path("crate::codec::SmallBufferCodec")
        // prost leaves these out for a message with a map, but programs may rely on them.
        .type_attribute(".strongroom.v1.EventItem", "#[derive(Eq, Hash)]")
        .skip_debug(REDACTED.iter().map(|message| format!("strongroom.v1.{message}")))
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}

/// The `.proto` files of a directory in a fixed order.
fn protos(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(directory)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    paths.sort();
    Ok(paths)
}

/// Source code for the unary calls: `impl Rpc` for each request, `impl AnyMessage` for each request
/// and response, and the macro `with_rpcs`.
fn list_rpcs(compiler: &protox::Compiler) -> Result<String, fmt::Error> {
    let mut impls = String::new();
    let mut rules = String::new();
    let mut messages = BTreeSet::new();
    for service in compiler.descriptor_pool().services() {
        let name = service.name();
        writeln!(rules, "({name}, $apply:ident $(, $more:tt)?) => {{ $apply! {{ {name} {{")?;
        for method in service.methods() {
            if method.is_client_streaming() || method.is_server_streaming() {
                continue;
            }
            let request = method.input().name().to_owned();
            let response = method.output().name().to_owned();
            let path = format!("/{}/{}", service.full_name(), method.name());
            writeln!(rules, "{}({request}) -> {response};", method.name().to_snake_case())?;
            writeln!(impls, "impl Rpc for v1::{request} {{")?;
            writeln!(impls, "type Response = v1::{response};")?;
            writeln!(impls, "const PATH: &'static str = {path:?}; }}")?;
            if method.output().get_field_by_name("unchanged").is_some() {
                writeln!(impls, "impl ChangeResponse for v1::{response} {{")?;
                writeln!(impls, "fn is_unchanged(&self) -> bool {{ self.unchanged }} }}")?;
            }
            messages.extend([request, response]);
        }
        writeln!(rules, "}} $($more)? }} }};")?;
    }
    for message in messages {
        writeln!(impls, "any_message!(v1::{message});")?;
    }
    Ok(format!(
        "{impls}
        /// `with_rpcs!(Keys, other)` expands to `other! {{ Keys {{ method(Request) -> Response; … }} }}`,
        /// with all unary calls of that service. A third argument is appended.
        #[macro_export]
        macro_rules! with_rpcs {{ {rules} }}"
    ))
}

/// Source code of `impl Audited` for each request, and for the messages in it.
fn list_audited(compiler: &protox::Compiler) -> Result<String, fmt::Error> {
    let is_listed = |class: &str, field: &str| {
        let mut lines = include_str!("audited-fields.txt").lines().map(|line| line.split(' '));
        lines.any(|mut words| words.next() == Some(class) && words.any(|word| word == field))
    };
    let mut waiting = Vec::new();
    for service in compiler.descriptor_pool().services() {
        waiting.extend(service.methods().map(|method| method.input()));
    }
    let mut done = BTreeSet::new();
    let mut code = String::new();
    while let Some(message) = waiting.pop() {
        let name = message.name();
        if !done.insert(name.to_owned()) {
            continue;
        }
        let is_use = ["crypto.proto", "objects.proto", "ssh.proto"]
            .iter()
            .any(|file| message.parent_file().name().ends_with(file));
        let is_recorded = |field: &str| {
            is_listed("recorded", field) || (!is_use && is_listed("recorded-for-changes", field))
        };
        let mut fields = BTreeSet::new();
        for field in message.fields().filter(|field| is_recorded(field.name())) {
            let is_optional = field.field_descriptor_proto().proto3_optional();
            match field.containing_oneof().filter(|_| !is_optional) {
                Some(oneof) => {
                    let is_copied = oneof.fields().all(|other| {
                        is_recorded(other.name()) && other.kind().as_message().is_none()
                    });
                    assert!(is_copied, "{} has a field that can't be recorded", oneof.full_name());
                    fields.insert(format!("{0}: self.{0}.clone(),", oneof.name()));
                }
                None => {
                    waiting.extend(field.kind().as_message().filter(|_| !field.is_map()).cloned());
                    fields.insert(format!("r#{0}: self.r#{0}.audited(text),", field.name()));
                }
            }
        }
        let fields = String::from_iter(fields);
        writeln!(
            code,
            "impl Audited for v1::{name} {{ fn audited(&self, text: AuditTextFilter) -> Self {{"
        )?;
        writeln!(code, "Self {{ {fields} ..Self::default() }} }} }}")?;
        if let Some(method) = name.strip_suffix("Request") {
            writeln!(
                code,
                "impl AuditedRequest for v1::{name} {{ const METHOD: &str = {method:?}; }}"
            )?;
        }
    }
    Ok(code)
}
