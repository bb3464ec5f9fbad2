//! The Kubernetes KMS v2 plugin, through which the API server has the cluster encrypt the seeds of
//! its data keys.

mod health;
mod key_ids;

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, bail, ensure};
use strongroom_client::{
    Client,
    proto::{self, DescribeKeyRequest, KeySpec},
};
use tokio::{
    net::{TcpListener, UnixListener, UnixStream},
    signal::unix::{SignalKind, signal},
    sync::{Mutex, Notify},
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use self::key_ids::{KeyIdHistory, KubernetesKeyId};
use self::v2::key_management_service_server::{KeyManagementService, KeyManagementServiceServer};

#[allow(clippy::all, clippy::too_many_lines, unreachable_pub, reason = "generated")]
mod v2 {
    tonic::include_proto!("v2");
}

/// The key of the encryption context's only pair, whose value is `seed` for seeds. Stored
/// ciphertexts depend on it.
const CONTEXT_KEY: &str = "kubernetes";

/// A function that returns a client with the current credentials.
pub type ClientSource = Box<dyn Fn() -> Client + Send + Sync>;

/// The settings of the Kubernetes KMS plugin.
pub struct PluginOptions {
    /// The id, alias or ARN of the key that encrypts the seeds.
    pub key: String,
    /// The path of the Unix socket to which the API server connects.
    pub socket: PathBuf,
    /// The state file, which stores the last key id that the plugin reported.
    pub state: PathBuf,
    /// The address for liveness and readiness probes.
    pub monitor: Option<SocketAddr>,
    /// Whether the plugin exits when the cluster refuses its token.
    pub exits_if_unauthenticated: bool,
    /// Writes a line to the plugin's log.
    pub report: fn(&str),
}

/// The Kubernetes KMS v2 plugin's gRPC service, which has the cluster encrypt and decrypt the API
/// server's data key seeds.
struct KmsPlugin {
    /// Returns a client of the cluster with the current credentials.
    client_source: ClientSource,
    /// The id, alias or ARN of the key that encrypts the Kubernetes API server's seeds.
    key: String,
    /// The key ids that this machine has reported to Kubernetes, so that none reappears.
    key_id_history: Mutex<KeyIdHistory>,
    /// Notified when the cluster refuses the plugin's token, so that the plugin can exit.
    token_refused: Notify,
    /// Writes a line to the Kubernetes plugin's log.
    report: fn(&str),
}

/// Returns the encryption context of the Kubernetes plugin's calls. `purpose` is `seed`, or
/// `status` for a health check.
fn encryption_context(purpose: &str) -> BTreeMap<String, String> {
    [(CONTEXT_KEY.to_owned(), purpose.to_owned())].into()
}

impl KmsPlugin {
    /// Returns the current key id for Kubernetes. The id is written to disk before it is returned.
    async fn current_key_id(&self) -> anyhow::Result<KubernetesKeyId> {
        // Hold the lock during the call, so that an older response can't be applied after a newer
        // one.
        let mut history = self.key_id_history.lock().await;
        let described = (self.client_source)()
            .describe_key(DescribeKeyRequest { key_id: self.key.clone() })
            .await?;
        let key = described.key_metadata.unwrap_or_default();
        ensure!(
            key.key_spec() == KeySpec::SymmetricDefault,
            "{} is no key of the spec SYMMETRIC_DEFAULT",
            self.key
        );
        let before = history.last().cloned();
        let id = history.advance(KubernetesKeyId {
            arn: key.arn,
            version: key.current_version,
            turn: described.generation,
        })?;
        if before.as_ref() != Some(&id) {
            (self.report)(&format!("the key id is {id}"));
            if id.turn != described.generation {
                (self.report)("warning: other machines may have another key id: rotate the key");
            }
        }
        Ok(id)
    }

    /// Checks that the key can encrypt and decrypt, and returns its id. Without the decryption, the
    /// API server would discover a failure only at its next start.
    async fn check_round_trip(&self) -> anyhow::Result<String> {
        let v2::EncryptResponse { ciphertext, key_id, .. } =
            self.wrap(vec![0], "status", "").await?;
        self.unwrap((ciphertext, &key_id), "status", "").await?;
        Ok(key_id)
    }

    /// Returns a client that uses the API server's `uid` as its request id, so that the audit event
    /// matches the API server's log.
    fn client_for(&self, uid: &str) -> Client {
        let client = (self.client_source)();
        uid.parse().map_or_else(|_| client.clone(), |id| client.with_request_id(id))
    }

    /// Has the cluster encrypt a Kubernetes seed or a health check's value, and returns it with the
    /// current key id.
    async fn wrap(
        &self,
        plaintext: Vec<u8>,
        purpose: &str,
        uid: &str,
    ) -> anyhow::Result<v2::EncryptResponse> {
        let id = self.current_key_id().await?;
        let request = proto::EncryptRequest {
            key_id: id.arn.clone(),
            plaintext,
            encryption_context: encryption_context(purpose),
            ..<_>::default()
        };
        let ciphertext = self.client_for(uid).encrypt(request).await?.ciphertext_blob;
        Ok(v2::EncryptResponse { ciphertext, key_id: id.to_string(), ..<_>::default() })
    }

    /// Has the cluster decrypt a Kubernetes seed or a health check's value, with the key that the
    /// plugin's key id names.
    async fn unwrap(
        &self,
        (blob, key_id): (Vec<u8>, &str),
        purpose: &str,
        uid: &str,
    ) -> anyhow::Result<Vec<u8>> {
        let request = proto::DecryptRequest {
            key_id: KubernetesKeyId::parse(key_id)
                .context("this plugin has never given such a key id")?
                .arn,
            ciphertext_blob: blob,
            encryption_context: encryption_context(purpose),
            ..<_>::default()
        };
        Ok(self.client_for(uid).decrypt(request).await?.plaintext)
    }

    /// Converts a result to a gRPC response. Logs an error, and signals if the cluster refused the
    /// token.
    fn to_grpc_response<T>(
        &self,
        call: &str,
        result: anyhow::Result<T>,
    ) -> Result<Response<T>, Status> {
        result.map(Response::new).map_err(|error| {
            let problem = format!("{call}: {error:#}");
            (self.report)(&problem);
            let code = error
                .downcast_ref::<strongroom_client::Error>()
                .map(strongroom_client::Error::code);
            if code == Some(tonic::Code::Unauthenticated) {
                self.token_refused.notify_one();
            }
            Status::new(code.unwrap_or(tonic::Code::FailedPrecondition), problem)
        })
    }
}

#[tonic::async_trait]
impl KeyManagementService for KmsPlugin {
    async fn status(
        &self,
        _: Request<v2::StatusRequest>,
    ) -> Result<Response<v2::StatusResponse>, Status> {
        let status = |key_id| v2::StatusResponse {
            version: "v2".to_owned(),
            healthz: "ok".to_owned(),
            key_id,
        };
        self.to_grpc_response("Status", self.check_round_trip().await.map(status))
    }

    async fn encrypt(
        &self,
        request: Request<v2::EncryptRequest>,
    ) -> Result<Response<v2::EncryptResponse>, Status> {
        let v2::EncryptRequest { plaintext, uid } = request.into_inner();
        self.to_grpc_response("Encrypt", self.wrap(plaintext, "seed", &uid).await)
    }

    async fn decrypt(
        &self,
        request: Request<v2::DecryptRequest>,
    ) -> Result<Response<v2::DecryptResponse>, Status> {
        let v2::DecryptRequest { ciphertext, uid, key_id, .. } = request.into_inner();
        let plaintext = self.unwrap((ciphertext, &key_id), "seed", &uid).await;
        self.to_grpc_response(
            "Decrypt",
            plaintext.map(|plaintext| v2::DecryptResponse { plaintext }),
        )
    }
}

/// Binds a Unix socket that only this user and root can ever connect to. Replaces a stale socket.
///
/// # Errors
///
/// Fails if the path is another kind of file, another process listens on it, or the socket can't be
/// created.
pub async fn bind_private_socket(socket: &Path) -> anyhow::Result<UnixListener> {
    if let Ok(present) = socket.symlink_metadata() {
        ensure!(present.file_type().is_socket(), "it exists, and is no socket");
        ensure!(UnixStream::connect(socket).await.is_err(), "another process listens on it");
        fs::remove_file(socket)?;
    }
    // Bind in a private directory first, so that nobody can connect before the permissions are set.
    let private = tempfile::Builder::new()
        .prefix(".")
        .rand_bytes(4)
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(std::path::absolute(socket)?.parent().context("it is a directory")?)?;
    let temporary_path = private.path().join("s");
    let listener = UnixListener::bind(&temporary_path)?;
    fs::set_permissions(&temporary_path, fs::Permissions::from_mode(0o600))?;
    fs::rename(temporary_path, socket)?;
    Ok(listener)
}

/// Runs the plugin until SIGTERM or SIGINT. It keeps running while the cluster is unreachable.
///
/// # Errors
///
/// Fails if a file or address in `options` can't be used, or if the cluster refuses the token and
/// `exits_if_unauthenticated` is set.
pub async fn serve(client_source: ClientSource, options: PluginOptions) -> anyhow::Result<()> {
    let PluginOptions { key, socket, state, monitor, exits_if_unauthenticated, report } = options;
    let key_id_history = Mutex::new(KeyIdHistory::open(&state)?);
    let plugin = Arc::new(KmsPlugin {
        client_source,
        key,
        key_id_history,
        token_refused: Notify::new(),
        report,
    });
    let mut term = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    let listener = bind_private_socket(&socket)
        .await
        .with_context(|| format!("can't listen on {}", socket.display()))?;
    if let Some(address) = monitor {
        let tcp = TcpListener::bind(address)
            .await
            .with_context(|| format!("can't listen on {address}"))?;
        tokio::spawn(
            axum::serve(tcp, health::plugin_health_routes(Arc::clone(&plugin))).into_future(),
        );
    }
    report(&format!("listening on {}", socket.display()));
    let server = Server::builder().serve_with_incoming(
        KeyManagementServiceServer::from_arc(Arc::clone(&plugin)),
        UnixListenerStream::new(listener),
    );
    tokio::select! {
        ended = server => ended?,
        () = plugin.token_refused.notified(), if exits_if_unauthenticated => {
            bail!("the cluster refuses the token");
        }
        _ = term.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(fs::remove_file(socket)?)
}
