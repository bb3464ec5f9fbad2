//! The state that `strongroom login` stores for one cluster, in files that only their owner can
//! read.

use std::{
    fs::{self, File},
    path::PathBuf,
};

use anyhow::Context as _;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use strongroom_client::proto::AssumeRoleResponse;

use super::provider::LoginProviderSettings;
use crate::{
    environment::Environment,
    files::{self, FilePrivacy, OverwritePolicy, read_pem},
    settings::ConnectionSettings,
};

/// The file in which `strongroom login` remembers the identity provider of a cluster.
const PROVIDER_FILE: &str = "provider.json";
/// The subdirectory in which `strongroom login` stores each role's token and credentials.
const SESSIONS_DIR: &str = "sessions";
/// The file that contains the name of the role which commands use by default.
const CURRENT_ROLE_FILE: &str = "sessions/current";

/// Session credentials in the format that AWS tools expect from a `credential_process`.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AwsCredentials {
    /// The version of the `credential_process` format, which is always 1.
    version: u8,
    access_key_id: String,
    secret_access_key: String,
    session_token: String,
    /// When the session's temporary credentials expire, in RFC 3339.
    expiration: String,
}

impl AwsCredentials {
    pub(crate) fn new(session: &AssumeRoleResponse) -> anyhow::Result<Self> {
        Ok(Self {
            version: 1,
            access_key_id: session.access_key_id.clone(),
            secret_access_key: session.secret_access_key.clone(),
            session_token: session.session_token.clone(),
            expiration: jiff::Timestamp::from_second((session.expires_ms / 1000).try_into()?)?
                .to_string(),
        })
    }
}

/// An OAuth refresh token, together with the only provider to which it may be sent.
#[derive(Deserialize, Serialize)]
pub(crate) struct RefreshToken {
    /// The identity provider that issued this OAuth refresh token.
    pub(crate) provider: LoginProviderSettings,
    /// The OAuth refresh token itself, with which a session is renewed without signing in again.
    pub(crate) secret: String,
    /// The scopes that the provider granted. `None` in the files of earlier releases.
    pub(crate) scope: Option<String>,
}

/// The directory in which `strongroom login` stores the provider and the sessions for one cluster.
pub(crate) struct LoginStore(PathBuf);

impl LoginStore {
    /// Finds the directory for a cluster, from a hash of its CA and its addresses. The CA alone is
    /// not enough: clusters can share a CA, and one must never get another's token.
    pub(crate) fn for_cluster(
        settings: &ConnectionSettings,
        environment: &Environment,
    ) -> anyhow::Result<Self> {
        let state = environment.path("XDG_STATE_HOME").filter(|path| path.is_absolute());
        let state = state.or_else(|| Some(environment.path("HOME")?.join(".local/state")));
        let state = state.context("set HOME or XDG_STATE_HOME, so that a session can be kept")?;
        let ca = read_pem(settings.ca.as_ref().context("give the cluster's CA with --ca")?)?;
        let mut addresses = settings.addresses.clone();
        addresses.sort();
        let cluster = Sha256::new().chain_update(ca).chain_update(addresses.join(",")).finalize();
        Ok(Self(state.join("strongroom/logins").join(HEXLOWER.encode(&cluster[..16]))))
    }

    /// Locks the directory of stored sessions until the result is dropped, so that concurrent
    /// logins sign in only once.
    pub(crate) fn lock(&self) -> anyhow::Result<File> {
        files::create_private_directory(&self.0)?;
        let directory = File::open(&self.0)?;
        directory.lock()?;
        Ok(directory)
    }

    /// Returns the identity provider of the last `strongroom login` to this cluster, if one is
    /// stored.
    pub(crate) fn provider(&self) -> Option<LoginProviderSettings> {
        serde_json::from_slice(&fs::read(self.0.join(PROVIDER_FILE)).ok()?).ok()
    }

    /// Returns `role` if it is given, or else the role that commands use by default.
    pub(crate) fn role(&self, role: Option<&str>) -> Option<String> {
        role.map(str::to_owned).or_else(|| fs::read_to_string(self.0.join(CURRENT_ROLE_FILE)).ok())
    }

    /// Returns the stored OAuth refresh token that renews this role's session, if there is one.
    pub(crate) fn refresh_token(&self, role: &str) -> Option<RefreshToken> {
        serde_json::from_slice(&files::read_secret(&self.session_file_path(role, "refresh")).ok()?)
            .ok()
    }

    /// Stores the OAuth refresh token for a role's session, or deletes it if `token` is `None`.
    pub(crate) fn set_refresh_token(
        &self,
        role: &str,
        token: Option<&RefreshToken>,
    ) -> anyhow::Result<()> {
        let path = self.session_file_path(role, "refresh");
        match token {
            Some(token) => files::write(
                &path,
                &serde_json::to_vec(token)?,
                FilePrivacy::Owner,
                OverwritePolicy::Replace,
            ),
            None if path.exists() => Ok(fs::remove_file(path)?),
            None => Ok(()),
        }
    }

    /// Returns the token file and the credentials of the last session of `role`, or of the current
    /// role.
    pub(crate) fn session(&self, role: Option<&str>) -> Option<(PathBuf, AwsCredentials)> {
        let role = self.role(role)?;
        let credentials = files::read_secret(&self.session_file_path(&role, "json")).ok()?;
        let token_file =
            Some(self.session_file_path(&role, "token")).filter(|path| path.exists())?;
        Some((token_file, serde_json::from_slice(&credentials).ok()?))
    }

    /// Stores a session and its provider, and returns the path of the token file.
    pub(crate) fn save(
        &self,
        provider: &LoginProviderSettings,
        role: &str,
        token: &str,
        credentials: &AwsCredentials,
        is_current: bool,
    ) -> anyhow::Result<PathBuf> {
        files::create_private_directory(&self.0.join(SESSIONS_DIR))?;
        let write = |path: PathBuf, bytes: &[u8]| {
            files::write(&path, bytes, FilePrivacy::Owner, OverwritePolicy::Replace)
        };
        write(self.0.join(PROVIDER_FILE), &serde_json::to_vec(provider)?)?;
        // Write the token last. It is used to check whether the credentials are valid, so it must
        // never be newer than they are.
        write(self.session_file_path(role, "json"), &serde_json::to_vec(credentials)?)?;
        write(self.session_file_path(role, "token"), token.as_bytes())?;
        if is_current {
            write(self.0.join(CURRENT_ROLE_FILE), role.as_bytes())?;
        }
        Ok(self.session_file_path(role, "token"))
    }

    /// Deletes this machine's stored sessions and refresh tokens for the cluster. The provider
    /// stays remembered.
    pub(crate) fn forget_sessions(&self) -> anyhow::Result<()> {
        let sessions = self.0.join(SESSIONS_DIR);
        if sessions.try_exists()? {
            fs::remove_dir_all(&sessions)
                .with_context(|| format!("can't delete {}", sessions.display()))?;
        }
        Ok(())
    }

    /// Returns the file with a role's stored token, AWS credentials or refresh token, depending on
    /// `extension`.
    fn session_file_path(&self, role: &str, extension: &str) -> PathBuf {
        self.0.join(SESSIONS_DIR).join(format!("{role}.{extension}"))
    }
}

/// Returns the token file from the last sign-in to this cluster, if there is one.
pub(crate) fn stored_login_token_file(
    settings: &ConnectionSettings,
    environment: &Environment,
) -> Option<PathBuf> {
    Some(LoginStore::for_cluster(settings, environment).ok()?.session(None)?.0)
}
