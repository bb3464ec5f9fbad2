//! `strongroom certificate`: lists, revokes and reinstates the client certificates of callers.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::Subcommand;
use serde_json::{Value, json};
use strongroom_base::CertificateId;
use strongroom_client::proto::{
    CallerCertificate, ListCertificatesRequest, ReinstateCertificateRequest,
    RevokeCertificateRequest,
};
use strongroom_files::pem;
use strongroom_net::{CertificateRole, CertificateSummary};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    files::read_pem,
    output::{CellTone, Output},
    progress::{await_change, with_spinner},
    times::{time_text, unix_ms},
};

#[derive(Subcommand)]
pub(crate) enum CertificateCommand {
    /// List the client certificates that have been used or revoked
    #[command(after_help = "\
The list has the certificates of operators, fronts, applications and KMIP clients.")]
    List {
        /// Also list the certificates in this directory, such as the CA's directory, even if they
        /// were never used
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Revoke a certificate, and all others with the same public key
    Revoke {
        /// Id of the certificate, or its file
        certificate: String,
    },
    /// Undo the revocation of a certificate
    Reinstate {
        /// Id of the certificate, or its file
        certificate: String,
    },
}

/// Runs a subcommand of `strongroom certificate`.
pub(crate) async fn run(
    command: CertificateCommand,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let changed = match command {
        CertificateCommand::List { dir } => {
            return list_client_certificates(dir.as_deref(), &session).await.map(|()| EXIT_SUCCESS);
        }
        CertificateCommand::Revoke { certificate } => {
            let mut request = RevokeCertificateRequest::default();
            match certificate.parse::<CertificateId>() {
                Ok(id) => request.certificate_id = id.to_string(),
                // Send only the certificate, because the file may also contain its private key.
                Err(_) => {
                    request.certificate = pem::certificate_to_pem(
                        &read_first_certificate(certificate.as_ref()).context(NOT_ID_OR_FILE)?,
                    )
                }
            }
            await_change(*output, "revoking", client.revoke_certificate(request)).await?.certificate
        }
        CertificateCommand::Reinstate { certificate } => {
            let request = ReinstateCertificateRequest {
                certificate_id: resolve_certificate_id(&certificate)?,
            };
            await_change(*output, "reinstating", client.reinstate_certificate(request))
                .await?
                .certificate
        }
    };
    let changed = changed.context("the server sent no certificate")?;
    if output.is_json() {
        output.json(&certificate_json(&changed, ""))?;
    } else {
        print_certificate_table(*output, &[(changed, String::new())])?;
    }
    Ok(EXIT_SUCCESS)
}

/// The error message for an argument that is neither a certificate's id nor a readable certificate
/// file.
const NOT_ID_OR_FILE: &str =
    "give an id from `strongroom certificate list`, or the file of a certificate";

/// Returns the id of a certificate, given either that id or the path of the certificate's file.
pub(crate) fn resolve_certificate_id(given: &str) -> anyhow::Result<String> {
    let id = match given.parse::<CertificateId>() {
        Ok(id) => id,
        Err(_) => read_summary(given.as_ref()).context(NOT_ID_OR_FILE)?.id,
    };
    Ok(id.to_string())
}

/// Reads the summary of the first certificate in a PEM file.
pub(crate) fn read_summary(path: &Path) -> anyhow::Result<CertificateSummary> {
    Ok(CertificateSummary::from_der(&read_first_certificate(path)?)?)
}

/// Returns the first certificate of a PEM file, in DER.
fn read_first_certificate(path: &Path) -> anyhow::Result<Vec<u8>> {
    Ok(pem::certificates(&read_pem(path)?)?.swap_remove(0))
}

/// A certificate and the path of its file, which is empty if unknown.
type CertificateWithFile = (CallerCertificate, String);

/// Runs `certificate list`: prints the certificates that the cluster has seen, and those in `dir`.
async fn list_client_certificates(
    dir: Option<&Path>,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let output = session.output;
    let response = with_spinner(
        output,
        "asking",
        session.client.list_certificates(ListCertificatesRequest {}),
    )
    .await?;
    let mut all: Vec<_> =
        response.certificates.into_iter().map(|certificate| (certificate, String::new())).collect();
    if let Some(dir) = dir {
        add_certificates_from_directory(&mut all, dir)
            .with_context(|| format!("can't read {}", dir.display()))?;
    }
    if output.is_json() {
        let shown: Value =
            all.iter().map(|(certificate, file)| certificate_json(certificate, file)).collect();
        return output.json(&json!({ "certificates": shown }));
    }
    print_certificate_table(output, &all)?;
    if dir.is_none() {
        eprintln!(
            "The cluster does not know certificates that were never used. --dir adds those of the CA's directory."
        );
    }
    Ok(())
}

/// Matches the client certificates in a CA's directory with those that the cluster knows, and adds
/// the ones never used.
fn add_certificates_from_directory(
    all: &mut Vec<CertificateWithFile>,
    dir: &Path,
) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        // Skip files that are not certificates: the directory also contains keys and configuration
        // files.
        let found = path.is_file().then(|| read_summary(&path).ok()).flatten();
        let Some(found) =
            found.filter(|found| !matches!(found.identity.role, CertificateRole::Node(_)))
        else {
            continue;
        };
        let certificate_id = found.id.to_string();
        let file = path.display().to_string();
        match all.iter_mut().find(|(known, _)| known.certificate_id == certificate_id) {
            Some(known) => known.1 = file,
            None => {
                let unused = CallerCertificate {
                    certificate_id,
                    holder: found.holder(),
                    expires_ms: found.expires.0,
                    ..Default::default()
                };
                all.push((unused, file));
            }
        }
    }
    all.sort_by(|one, other| one.0.holder.cmp(&other.0.holder));
    Ok(())
}

fn certificate_json(certificate: &CallerCertificate, file: &str) -> Value {
    json!({
        "certificate_id": certificate.certificate_id,
        "holder": certificate.holder,
        "expires_ms": certificate.expires_ms,
        "last_used_ms": certificate.last_used_ms,
        "revoked": certificate.revoked,
        "file": file,
        "issuer_id": certificate.issuer_id,
    })
}

fn print_certificate_table(output: Output, all: &[CertificateWithFile]) -> anyhow::Result<()> {
    let mut table = output.table(["ID", "HOLDER", "STATE", "EXPIRES", "LAST USED", "FILE"]);
    for (certificate, file) in all {
        let state = match certificate {
            CallerCertificate { revoked: true, .. } => output.cell("revoked", CellTone::Bad),
            _ if certificate.expires_ms < unix_ms() => output.cell("expired", CellTone::Faint),
            _ => output.cell("valid", CellTone::Good),
        };
        let last_used = match certificate.last_used_ms {
            0 => "-".to_owned(),
            time => time_text(time),
        };
        table.add_row([
            output.cell(&certificate.certificate_id, CellTone::Plain),
            output.cell(&certificate.holder, CellTone::Plain),
            state,
            output.cell(time_text(certificate.expires_ms), CellTone::Plain),
            output.cell(last_used, CellTone::Plain),
            output.cell(file, CellTone::Faint),
        ]);
    }
    output.show(&table)
}
