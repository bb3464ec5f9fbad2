//! `strongroom cluster ca`: manages the CA with which the cluster issues its nodes' certificates.

mod holders;

use std::path::PathBuf;

use clap::Subcommand;
use serde::Serialize;
use strongroom_client::proto::{
    GetCertificateAuthorityRequest, ReissueNodeCertificatesRequest,
    RemoveCertificateAuthorityRequest, SetCertificateAuthorityRequest,
};
use strongroom_net::CaDirectory;

use crate::{
    commands::EXIT_SUCCESS,
    connect::{CommandSession, on_first_available_node},
    failure::EXIT_FAILURE,
    files,
    output::CellTone,
    progress::{await_change, with_spinner},
    times::time_text,
};

/// The help text of `strongroom cluster ca adopt`.
const CA_ADOPT_HELP: &str = "\
Afterwards, an invited node gets its certificate with `strongroom join`, and nodes renew their
certificates before they expire.

The cluster keeps the CA's private key encrypted, like its other data. You still need ca-key.pem for the
certificates of fronts, applications and operators: keep it offline.

Example:
  strongroom cluster ca adopt pki";

#[derive(Subcommand)]
pub(crate) enum CaCommand {
    /// Import the CA that `strongroom tls init` created into the cluster
    #[command(after_help = CA_ADOPT_HELP)]
    Adopt {
        /// Directory with ca.pem and ca-key.pem
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
    /// Show the certificate of the cluster's CA
    Show,
    /// Show which CA issued each certificate in use; exit with 2 unless all share one
    Status,
    /// Issue a new certificate to every node now, from the cluster's CA
    Reissue,
    /// Remove the CA from the cluster; certificates that it issued stay valid
    Remove,
}

/// Runs a subcommand of `strongroom cluster ca`.
pub(crate) async fn run(command: &CaCommand, session: &CommandSession) -> anyhow::Result<u8> {
    let output = session.output;
    let done = match command {
        CaCommand::Status => return holders::show_ca_status(session).await,
        CaCommand::Reissue => return reissue_node_certificates(session).await,
        CaCommand::Adopt { dir } => {
            // Load the CA locally first, so that an error names the faulty file.
            let ca = CaDirectory::load(dir)?;
            let certificate = String::from_utf8(files::read_pem(ca.cert_path())?)?;
            let private_key = files::read_secret_text(&dir.join("ca-key.pem"))?;
            let set = on_first_available_node(&session.client, |node| {
                let request = SetCertificateAuthorityRequest {
                    certificate: certificate.clone(),
                    private_key: private_key.to_string(),
                };
                async move { node.set_certificate_authority(request).await }
            });
            with_spinner(output, "giving the cluster its CA", set).await?;
            output.print_text("The cluster issues the certificates of its nodes.")
        }
        CaCommand::Show => show_cluster_ca(session).await,
        CaCommand::Remove => {
            let removed = on_first_available_node(&session.client, |node| async move {
                node.remove_certificate_authority(RemoveCertificateAuthorityRequest {}).await
            });
            await_change(output, "removing the CA", removed).await?;
            output.print_text("The cluster has no CA of its own.")
        }
    };
    done.map(|()| EXIT_SUCCESS)
}

/// Has the cluster's CA issue a new certificate to every node, and prints the result for each.
async fn reissue_node_certificates(session: &CommandSession) -> anyhow::Result<u8> {
    let output = session.output;
    let ca = with_spinner(output, "asking for the CA", holders::fetch_cluster_ca_id(session))
        .await?
        .unwrap_or_default();
    let call = session.client.reissue_node_certificates(ReissueNodeCertificatesRequest {});
    let nodes = with_spinner(output, "reissuing the certificates", call).await?.nodes;
    if output.is_json() {
        let shown = nodes
            .iter()
            .map(|it| serde_json::json!({ "node_id": it.node_id, "problem": it.problem }));
        output.json(&serde_json::json!({ "ca_id": ca, "nodes": shown.collect::<Vec<_>>() }))?;
    } else {
        for node in &nodes {
            output.print_text(match crate::output::printable(&node.problem).as_str() {
                "" => format!("node {} has a new certificate from the CA {ca}", node.node_id),
                problem => format!("node {} failed: {problem}", node.node_id),
            })?;
        }
    }
    Ok(if nodes.iter().all(|node| node.problem.is_empty()) { EXIT_SUCCESS } else { EXIT_FAILURE })
}

async fn show_cluster_ca(session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster ca show`.
    #[derive(Serialize)]
    struct ClusterCaView<'a> {
        /// The CA's certificate, in PEM.
        certificate: &'a str,
        expires_ms: u64,
    }
    let output = session.output;
    let shown = on_first_available_node(&session.client, |node| async move {
        node.get_certificate_authority(GetCertificateAuthorityRequest {}).await
    });
    let found = with_spinner(output, "asking for the CA", shown).await?;
    let (certificate, expires_ms) = (found.certificate.as_str(), found.expires_ms);
    if output.is_json() {
        return match certificate {
            "" => output.json(&serde_json::Value::Null),
            _ => output.json(&ClusterCaView { certificate, expires_ms }),
        };
    }
    if certificate.is_empty() {
        return output.print_text(
            "The cluster has no CA of its own. See: strongroom cluster ca adopt --help",
        );
    }
    let expires = output.cell(time_text(expires_ms), CellTone::Plain);
    output.show(&output.key_value_table(vec![("expires", expires)]))?;
    output.print_text(certificate.trim_end())
}
