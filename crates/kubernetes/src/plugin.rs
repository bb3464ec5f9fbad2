//! The KMS v2 plugin: the API server has the seeds of its data keys encrypted by the cluster.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use strongroom_client::{
    Client,
    proto::{self, DescribeKeyRequest, KeySpec},
};
use strongroom_files::{Existing, Privacy, Target, read};
use tokio::{
    net::{UnixListener, UnixStream},
    signal::unix::{SignalKind, signal},
    sync::Mutex,
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use self::v2::key_management_service_server::{KeyManagementService, KeyManagementServiceServer};

#[allow(clippy::all, clippy::too_many_lines, unreachable_pub, reason = "generated")]
mod v2 {
    tonic::include_proto!("v2");
}

/// The encryption context of a seed is `{CONTEXT: "seed"}`: a stored format.
const CONTEXT: &str = "kubernetes";

/// A key id as Kubernetes gets it: `ARN#VERSION`, or `ARN#VERSION.TURN`.
///
/// Kubernetes takes every other id for a newer one, and must never see an earlier one again. So the turn rises whenever
/// the alias leads to another key, or a restore has taken versions away.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyId {
    arn: String,
    version: u32,
    turn: u32,
}

impl KeyId {
    fn parse(text: &str) -> Option<Self> {
        let (arn, numbers) = text.trim().split_once('#')?;
        let (version, turn) = numbers.split_once('.').unwrap_or((numbers, "0"));
        Some(Self { arn: arn.to_owned(), version: version.parse().ok()?, turn: turn.parse().ok()? })
    }

    fn after(last: Option<&Self>, arn: String, version: u32) -> Self {
        let turn =
            last.map_or(0, |last| last.turn + u32::from(last.arn != arn || last.version > version));
        Self { arn, version, turn }
    }

    fn text(&self) -> String {
        match self {
            Self { arn, version, turn: 0 } => format!("{arn}#{version}"),
            Self { arn, version, turn } => format!("{arn}#{version}.{turn}"),
        }
    }
}

struct Plugin {
    client: Client,
    key: String,
    state: PathBuf,
    last: Mutex<Option<KeyId>>,
    report: fn(&str),
}

fn context(purpose: &str) -> BTreeMap<String, String> {
    [(CONTEXT.to_owned(), purpose.to_owned())].into()
}

impl Plugin {
    /// The present id. It is on disk before anybody sees it.
    async fn key_id(&self) -> anyhow::Result<KeyId> {
        // One at a time, so that an earlier answer can't come later.
        let mut last = self.last.lock().await;
        let key = self.client.describe_key(DescribeKeyRequest { key_id: self.key.clone() }).await?;
        let key = key.key_metadata.unwrap_or_default();
        ensure!(
            key.key_spec() == KeySpec::SymmetricDefault,
            "{} is no key of the spec SYMMETRIC_DEFAULT",
            self.key
        );
        let id = KeyId::after(last.as_ref(), key.arn, key.current_version);
        if last.as_ref() != Some(&id) {
            Target::open(&self.state, Privacy::Owner, Existing::Replace)
                .and_then(|file| file.write(format!("{}\n", id.text()).as_bytes()))?;
            (self.report)(&format!("the key id is {}", id.text()));
            *last = Some(id.clone());
        }
        Ok(id)
    }

    /// The audit event gets the id that the API server has logged.
    fn client_for(&self, uid: &str) -> Client {
        uid.parse().map_or_else(|_| self.client.clone(), |id| self.client.with_request_id(id))
    }

    async fn wrap(
        &self,
        plaintext: Vec<u8>,
        purpose: &str,
        uid: &str,
    ) -> anyhow::Result<v2::EncryptResponse> {
        let id = self.key_id().await?;
        let request = proto::EncryptRequest {
            key_id: id.arn.clone(),
            plaintext,
            encryption_context: context(purpose),
            ..<_>::default()
        };
        let ciphertext = self.client_for(uid).encrypt(request).await?.ciphertext_blob;
        Ok(v2::EncryptResponse { ciphertext, key_id: id.text(), ..<_>::default() })
    }

    async fn unwrap(
        &self,
        (blob, key_id): (Vec<u8>, &str),
        purpose: &str,
        uid: &str,
    ) -> anyhow::Result<Vec<u8>> {
        let request = proto::DecryptRequest {
            key_id: KeyId::parse(key_id).context("this plugin has never given such a key id")?.arn,
            ciphertext_blob: blob,
            encryption_context: context(purpose),
            ..<_>::default()
        };
        Ok(self.client_for(uid).decrypt(request).await?.plaintext)
    }

    fn answer<T>(&self, call: &str, result: anyhow::Result<T>) -> Result<Response<T>, Status> {
        result.map(Response::new).map_err(|error| {
            let problem = format!("{call}: {error:#}");
            (self.report)(&problem);
            let code = error
                .downcast_ref::<strongroom_client::Error>()
                .map(strongroom_client::Error::code);
            Status::new(code.unwrap_or(tonic::Code::FailedPrecondition), problem)
        })
    }
}

#[tonic::async_trait]
impl KeyManagementService for Plugin {
    /// Also decrypts: the API server would otherwise find out only at its next start that it can't.
    async fn status(
        &self,
        _: Request<v2::StatusRequest>,
    ) -> Result<Response<v2::StatusResponse>, Status> {
        let status = async {
            let v2::EncryptResponse { ciphertext, key_id, .. } =
                self.wrap(vec![0], "status", "").await?;
            self.unwrap((ciphertext, &key_id), "status", "").await?;
            Ok(v2::StatusResponse { version: "v2".to_owned(), healthz: "ok".to_owned(), key_id })
        };
        self.answer("Status", status.await)
    }

    async fn encrypt(
        &self,
        request: Request<v2::EncryptRequest>,
    ) -> Result<Response<v2::EncryptResponse>, Status> {
        let v2::EncryptRequest { plaintext, uid } = request.into_inner();
        self.answer("Encrypt", self.wrap(plaintext, "seed", &uid).await)
    }

    async fn decrypt(
        &self,
        request: Request<v2::DecryptRequest>,
    ) -> Result<Response<v2::DecryptResponse>, Status> {
        let v2::DecryptRequest { ciphertext, uid, key_id, .. } = request.into_inner();
        let plaintext = self.unwrap((ciphertext, &key_id), "seed", &uid).await;
        self.answer("Decrypt", plaintext.map(|plaintext| v2::DecryptResponse { plaintext }))
    }
}

/// A socket that only this user and root can ever connect to.
///
/// # Errors
///
/// If something else has the path, or it can't be created.
pub async fn listen(socket: &Path) -> anyhow::Result<UnixListener> {
    if let Ok(present) = socket.symlink_metadata() {
        ensure!(present.file_type().is_socket(), "it exists, and is no socket");
        ensure!(UnixStream::connect(socket).await.is_err(), "another process listens on it");
        fs::remove_file(socket)?;
    }
    let private = tempfile::Builder::new()
        .prefix(".")
        .rand_bytes(4)
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(std::path::absolute(socket)?.parent().context("it is a directory")?)?;
    let early = private.path().join("s");
    let listener = UnixListener::bind(&early)?;
    fs::set_permissions(&early, fs::Permissions::from_mode(0o600))?;
    fs::rename(early, socket)?;
    Ok(listener)
}

/// Serves until SIGTERM or SIGINT, also while the cluster does not answer. `state` keeps the last key id.
///
/// # Errors
///
/// If `socket` or `state` can't be used.
pub async fn serve(
    client: &Client,
    key: String,
    (socket, state): (&Path, &Path),
    report: fn(&str),
) -> anyhow::Result<()> {
    let last = match read::text(state, 4096) {
        Ok(text) => Some(
            KeyId::parse(&text)
                .with_context(|| format!("{} is no state file of this plugin", state.display()))?,
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => bail!("can't read {}: {error}", state.display()),
    };
    Target::open(state, Privacy::Owner, Existing::Replace).and_then(|file| file.prove())?;
    let (mut term, mut interrupt) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let listener =
        listen(socket).await.with_context(|| format!("can't listen on {}", socket.display()))?;
    report(&format!("listening on {}", socket.display()));
    let plugin = Plugin {
        client: client.clone(),
        key,
        state: state.to_owned(),
        last: Mutex::new(last),
        report,
    };
    let server = Server::builder().serve_with_incoming(
        KeyManagementServiceServer::new(plugin),
        UnixListenerStream::new(listener),
    );
    tokio::select! {
        ended = server => ended?,
        _ = term.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(fs::remove_file(socket)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_id_comes_back_after_a_restore_or_a_moved_alias() {
        let (mut last, mut texts) = (None, Vec::new());
        for (arn, version) in [("a", 1), ("a", 1), ("a", 2), ("a", 1), ("a", 2), ("b", 1), ("a", 2)]
        {
            texts.push(KeyId::after(last.as_ref(), arn.to_owned(), version).text());
            last = KeyId::parse(texts.last().unwrap());
        }
        assert_eq!(texts, ["a#1", "a#1", "a#2", "a#1.1", "a#2.1", "b#1.2", "a#2.3"]);
    }
}
