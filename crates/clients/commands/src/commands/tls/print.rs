//! Prints the files that `strongroom tls` has written, and the next steps.

use std::path::{Path, PathBuf};

use serde::Serialize;
use strongroom_net::IssuedFiles;

use super::{args::InitArgs, init::TlsInitResult};
use crate::output::{Output, shell_word};

pub(super) fn print_issued_certificate_paths(
    output: Output,
    issued: &IssuedFiles,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom tls` for one new certificate: the paths of its files.
    #[derive(Serialize)]
    struct IssuedCertificateView<'a> {
        certificate: &'a Path,
        /// The path of the certificate's private key.
        key: &'a Path,
    }
    if output.is_json() {
        return output.json(&IssuedCertificateView { certificate: &issued.cert, key: &issued.key });
    }
    output.print_text(format!("certificate: {}", issued.cert.display()))?;
    output.print_text(format!("private key: {}", issued.key.display()))
}

/// Prints the files that `strongroom tls init` wrote, and the commands that start and form the
/// cluster.
pub(super) fn print_tls_init_result(
    output: Output,
    args: &InitArgs,
    result: &TlsInitResult,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom tls init`.
    #[derive(Serialize)]
    struct TlsInitView<'a> {
        cluster_id: String,
        /// The paths of all certificates, private keys and configurations that were written.
        files: &'a [PathBuf],
    }
    if output.is_json() {
        let cluster_id = result.cluster.to_string();
        return output.json(&TlsInitView { cluster_id, files: &result.files });
    }
    output.print_text(format!("cluster id: {}", result.cluster))?;
    for path in &result.files {
        output.print_text(format!("  {}", path.display()))?;
    }
    eprintln!(
        "\nAnyone who can read {} can impersonate any node or operator. Don't copy it to the \
         nodes.",
        args.dir.join("ca-key.pem").display()
    );
    if args.write_config {
        eprintln!("Next:");
        for node in &result.nodes {
            let path = args.dir.join(format!("node-{}.toml", node.id));
            eprintln!("  strongroom server --config {}", shell_word(&path));
            if let Some(host) = &node.host {
                let bundle = format!("node-{}.tar", node.id);
                eprintln!(
                    "    or on {host}, with the package: sudo strongroom join --install {bundle}"
                );
            }
        }
        let path = args.dir.join("client.toml");
        eprintln!(
            "  export STRONGROOM_CLIENT_CONFIG={}",
            shell_word(&absolute_path_or_unchanged(&path))
        );
        match args.cluster_id {
            // A given cluster id suggests a restore, and `init` would form an empty cluster
            // instead.
            Some(_) => eprintln!("  strongroom --profile operator backup restore BACKUP"),
            None => eprintln!("  strongroom --profile operator init --shares 5 --threshold 3"),
        }
    }
    Ok(())
}

fn absolute_path_or_unchanged(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
