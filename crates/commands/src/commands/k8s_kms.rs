//! `strongroom k8s-kms`.

use std::path::PathBuf;

use clap::Args;

use crate::{commands::DONE, connect::Session, output::printable};

#[derive(Args)]
#[command(after_help = "\
Run it beside each API server. It needs kms:DescribeKey, kms:Encrypt and kms:Decrypt for the key. The cluster
must not need the Kubernetes that it protects: neither could start.

Example:
  strongroom k8s-kms --key-id alias/kubernetes")]
pub(crate) struct K8sKmsArgs {
    /// Key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// The socket that the API server's EncryptionConfiguration names
    #[arg(long, value_name = "FILE", default_value = "/run/strongroom-k8s-kms/kms.sock")]
    socket: PathBuf,
    /// File that keeps the last key id, so that none is given twice
    #[arg(long, value_name = "FILE", default_value = "/var/lib/strongroom-k8s-kms/key-id")]
    state: PathBuf,
}

pub(crate) async fn run(args: K8sKmsArgs, session: Session) -> anyhow::Result<u8> {
    let report = |line: &str| eprintln!("{}", printable(line));
    strongroom_kubernetes::plugin::serve(
        &session.client,
        args.key_id,
        (&args.socket, &args.state),
        report,
    )
    .await?;
    Ok(DONE)
}
