//! The subcommands of the command line, with one module for each group.

pub(crate) mod access_key;
pub(crate) mod alias;
pub mod apply;
pub(crate) mod approval;
pub(crate) mod audit;
pub mod backup;
mod cancel_ceremony;
pub(crate) mod certificate;
pub(crate) mod certificate_authority;
pub(crate) mod changes;
pub(crate) mod chart;
pub(crate) mod cluster;
pub(crate) mod credential;
pub(crate) mod crypto;
pub(crate) mod data_key_pair;
pub(crate) mod debug;
pub mod dev;
pub mod doctor;
pub(crate) mod dry_run;
pub(crate) mod emergency_access;
pub(crate) mod entity;
pub(crate) mod file;
pub mod front;
pub(crate) mod grant;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod identity_provider;
pub mod init;
pub(crate) mod invitation;
pub(crate) mod join;
pub(crate) mod k8s_kms;
pub(crate) mod key;
pub(crate) mod key_agreement;
pub(crate) mod kmip;
pub(crate) mod lock_out;
pub(crate) mod login;
pub(crate) mod luks;
pub(crate) mod members;
pub(crate) mod migration;
pub(crate) mod policy;
pub mod recover;
pub(crate) mod rekey;
pub(crate) mod role;
pub mod s3;
pub(crate) mod seal;
pub mod server;
pub(crate) mod setup;
pub(crate) mod share;
pub(crate) mod sign;
pub(crate) mod ssh;
pub(crate) mod status;
pub(crate) mod team;
pub(crate) mod tls;
pub(crate) mod token;
pub(crate) mod unseal;
pub(crate) mod unsealer;
pub(crate) mod user;

use std::fs;

use futures::future::LocalBoxFuture;

use crate::{
    connect::CommandSession, environment::Environment, global_args::GlobalArgs, output::Output,
};

/// The exit code of a command that succeeded.
pub const EXIT_SUCCESS: u8 = 0;

/// A command that needs server code, which this crate does not import. The program runs it through
/// a callback.
pub enum ServerCommand {
    /// `strongroom server`
    Node(server::ServerArgs),
    /// `strongroom front`
    Front(front::FrontArgs),
    /// `strongroom s3`
    Gateway(s3::S3Args),
    /// `strongroom dev`
    Dev(dev::DevArgs),
    /// `strongroom recover`
    Recover(recover::RecoverArgs),
    /// `strongroom doctor --config`
    Doctor(std::path::PathBuf),
    /// Checks a node's configuration file for `strongroom tls init`, without reading the files that
    /// it names.
    CheckNode(std::path::PathBuf),
    /// Checks configuration files for `strongroom chart`, without reading the files that they name.
    CheckChart {
        /// The configuration file of a node.
        node: std::path::PathBuf,
        /// The configuration file of a front (the load balancer).
        front: std::path::PathBuf,
    },
    /// Requests the database implementation for commands that restore a backup in their own
    /// process. It is sent through this channel.
    LocalRestore(std::sync::mpsc::Sender<Box<dyn backup::local::LocalRestore>>),
    /// Checks for `strongroom backup verify` that these shares can decrypt the backup in this file.
    OpenBackup(fs::File, Vec<zeroize::Zeroizing<String>>),
}

/// The callback that runs a command which needs server code, and returns the exit code.
pub type ServerCommandRunner =
    fn(ServerCommand, &GlobalArgs, &Environment, Output) -> anyhow::Result<u8>;

/// Runs a command as a step of another, in this process (ADR 0119).
pub(crate) trait StepRunner {
    /// Parses `arguments` as if a person had typed them, and runs that command with `session` and
    /// the standard input `input`. The step prints nothing. Only a step that calls no cluster may
    /// lack a session, and that one must not start a runtime.
    ///
    /// The error of a step is a [`CommandFailure`](crate::failure::CommandFailure).
    fn run_step<'a>(
        &'a self,
        arguments: &'a [String],
        input: &'a str,
        session: Option<&'a CommandSession>,
    ) -> LocalBoxFuture<'a, anyhow::Result<()>>;
}
