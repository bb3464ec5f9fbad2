//! The setting of a scenario: a cluster, and the ways in which its first administrator reaches it.

use std::{
    fs,
    io::{self, Write as _},
    ops::{Deref, DerefMut},
    path::PathBuf,
};

use prost::Message as _;
use serde_json::Value;
use strongroom_admin_workflows::{Calls, Rpc};
use strongroom_operations::Reason;
use strongroom_testkit::{Caller, Cluster, StatusExt as _, fixture::CliRunner};
use tonic::Status;

/// A cluster, and what the scenarios of one topic need besides. Each topic defines its `Props`, and
/// adds methods to `Site<Props>`. The fields of the props can be used as if they were the site's.
pub(crate) struct Site<Props = ()> {
    pub(crate) cluster: Cluster,
    pub(crate) props: Props,
}

impl<Props> Site<Props> {
    /// Calls the first running node with this token.
    pub(crate) fn caller(&self, token: &str) -> Caller {
        self.cluster.running()[0].caller().with_token(token)
    }

    /// Calls the first running node as the administrator.
    pub(crate) fn administrator(&self) -> Caller {
        self.caller(&self.cluster.init_secrets().administrator_token)
    }

    /// Runs commands as the administrator.
    pub(crate) fn shell(&self) -> CliRunner<'_> {
        CliRunner::new(&self.cluster, &self.cluster.init_secrets().administrator_token)
    }

    /// The JSON output of an administrator's command, which must succeed.
    pub(crate) fn json(&self, line: &str) -> Value {
        self.shell().run_json(&Vec::from_iter(line.split(' '))).unwrap().output
    }

    /// The exit code and JSON output of a command that can read the administrator's token only
    /// once, from a pipe.
    pub(crate) fn json_with_piped_token(&self, shell: &CliRunner<'_>, line: &str) -> (i32, Value) {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(self.cluster.init_secrets().administrator_token.as_bytes()).unwrap();
        drop(writer);
        let arguments =
            Vec::from_iter(line.split(' ').chain(["--json", "--token-file=/dev/stdin"]));
        let output = shell.command(&arguments).unwrap().stdin(reader).output().unwrap();
        let printed = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), printed.unwrap_or_else(|_| panic!("{output:?}")))
    }

    /// A file in the folder in which commands run.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    /// Writes a file into the folder in which commands run.
    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    /// Ends the props and then the cluster, whose nodes must stop cleanly.
    pub(crate) async fn finish(self) {
        drop(self.props);
        self.cluster.finish().await.unwrap();
    }
}

impl<Props> Deref for Site<Props> {
    type Target = Props;

    fn deref(&self) -> &Props {
        &self.props
    }
}

impl<Props> DerefMut for Site<Props> {
    fn deref_mut(&mut self) -> &mut Props {
        &mut self.props
    }
}

/// The error of a call through [`Calls`].
#[derive(Debug)]
pub(crate) struct CallError {
    pub(crate) reason: Reason,
    #[expect(dead_code, reason = "a failed test prints it")]
    message: String,
    metadata: std::collections::HashMap<String, String>,
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        let info = tonic_types::StatusExt::get_details_error_info(&status);
        Self {
            reason: Reason::of(&status.reason()),
            message: status.message().to_owned(),
            metadata: info.map(|info| info.metadata).unwrap_or_default(),
        }
    }
}

/// Typed calls of the administrator, and so the workflows that the command line and the console share.
impl<Props: Sync> Calls for Site<Props> {
    type Error = CallError;

    fn reason(error: &CallError) -> Reason {
        error.reason
    }

    fn metadata<'a>(error: &'a CallError, name: &str) -> Option<&'a str> {
        error.metadata.get(name).map(String::as_str)
    }

    fn refusal(message: String) -> CallError {
        Status::failed_precondition(message).into()
    }

    fn skipped() -> CallError {
        CallError { reason: Reason::AccessDenied, ..Self::refusal(String::new()) }
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, CallError> {
        let administrator = self.administrator();
        let response = administrator.call_encoded(&R::PATH[1..], request.encode_to_vec()).await?;
        Ok(R::Response::decode(&*response).unwrap())
    }
}
