//! `strongroom cluster ca status`: shows which CA issued each certificate in use, and so who would
//! be cut off if a CA were no longer trusted.

use serde::Serialize;
use serde_json::json;
use strongroom_client::proto::{
    GetCertificateAuthorityRequest, ListCertificatesRequest, ListMembersRequest,
};
use strongroom_files::pem;

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::{CellTone, Output, printable},
    progress::with_spinner,
    times::{time_text, unix_ms},
};

/// The exit code if not all certificates are known to come from the same CA.
const EXIT_MIXED_CAS: u8 = 2;

/// One row of `strongroom cluster ca status`: a node or caller, and the CA that issued its
/// certificate.
#[derive(Serialize)]
struct CertificateHolderView {
    /// Who uses the certificate: `node/ID`, or a caller's identity.
    holder: String,
    /// The certificate's id. Empty for a node.
    certificate_id: String,
    /// The id of the issuing CA. Empty if it is not known.
    issuer_id: String,
    /// When the cluster last saw the certificate in use, in Unix milliseconds, or 0 if unknown.
    last_seen_ms: u64,
    /// The CAs that the holder trusts, which are known only for nodes.
    trusted_ca_ids: Vec<String>,
}

/// Prints which CA issued each certificate in use. The exit code tells whether all come from the
/// same CA.
pub(super) async fn show_ca_status(session: &CommandSession) -> anyhow::Result<u8> {
    let output = session.output;
    let (own_ca, holders) = with_spinner(output, "asking", fetch_ca_and_holders(session)).await?;
    let current =
        own_ca.as_ref().or(holders.iter().map(|it| &it.issuer_id).find(|id| !id.is_empty()));
    let others: Vec<_> = holders
        .iter()
        .filter(|it| Some(&it.issuer_id) != current)
        .map(|it| it.holder.as_str())
        .collect();
    let code = if others.is_empty() { EXIT_SUCCESS } else { EXIT_MIXED_CAS };
    if output.is_json() {
        let all = json!({ "ca_id": own_ca, "holders": holders, "under_one_ca": others.is_empty() });
        return output.json(&all).map(|()| code);
    }
    print_certificate_holders(output, &holders)?;
    let ca = match (&own_ca, current) {
        (Some(id), _) => format!("the cluster's CA, {id}"),
        (None, Some(id)) => format!("the CA {id}"),
        (None, None) => "a known CA".to_owned(),
    };
    output.print_text(printable(&if others.is_empty() {
        format!("All were last seen under {ca}.")
    } else {
        format!(
            "Not seen under {ca}: {}. Renew and use these certificates, or revoke them.",
            others.join(", ")
        )
    }))?;
    if holders.iter().any(|it| it.issuer_id.is_empty()) {
        eprintln!("A dash is no reason to renew: that CA shows at the next use.");
    }
    eprintln!(
        "The cluster can't see certificates that were never used, nor which CAs its callers trust."
    );
    Ok(code)
}

/// Returns the id of the CA with which the cluster issues its nodes' certificates, or `None` if it
/// has none.
pub(super) async fn fetch_cluster_ca_id(
    session: &CommandSession,
) -> anyhow::Result<Option<String>> {
    let ca = session.client.rpc(GetCertificateAuthorityRequest {}).await?.certificate;
    let chain = pem::certificates(ca.as_bytes()).ok();
    Ok(chain.and_then(|chain| strongroom_net::ca_id(&chain[0])).map(|id| id.to_string()))
}

/// Returns the id of the cluster's CA, and the issuer of each node's certificate and of each valid
/// client certificate.
async fn fetch_ca_and_holders(
    session: &CommandSession,
) -> anyhow::Result<(Option<String>, Vec<CertificateHolderView>)> {
    let client = &session.client;
    let ca = fetch_cluster_ca_id(session).await?;
    // Each node reports the certificates that it has seen once a second, and no request tells
    // whether all have done so.
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    let members = client.list_members(ListMembersRequest {}).await?.members;
    let callers = client.list_certificates(ListCertificatesRequest {}).await?.certificates;
    let now = unix_ms();
    let nodes = members.into_iter().map(|member| CertificateHolderView {
        holder: format!("node/{}", member.node_id),
        certificate_id: String::new(),
        last_seen_ms: if member.version.is_empty() {
            0
        } else {
            now.saturating_sub(member.heard_ms_ago)
        },
        issuer_id: member.issuer_id,
        trusted_ca_ids: member.trusted_ca_ids,
    });
    let callers = callers.into_iter().filter(|it| !it.revoked && it.expires_ms > now).map(|it| {
        CertificateHolderView {
            holder: it.holder,
            certificate_id: it.certificate_id,
            issuer_id: it.issuer_id,
            last_seen_ms: it.last_used_ms,
            trusted_ca_ids: Vec::new(),
        }
    });
    Ok((ca, nodes.chain(callers).collect()))
}

fn print_certificate_holders(
    output: Output,
    holders: &[CertificateHolderView],
) -> anyhow::Result<()> {
    let mut table = output.table(["HOLDER", "CERTIFICATE", "CA", "LAST SEEN", "TRUSTS"]);
    for seen in holders {
        let time =
            if seen.last_seen_ms == 0 { String::new() } else { time_text(seen.last_seen_ms) };
        let cells = [
            &seen.holder,
            &seen.certificate_id,
            &seen.issuer_id,
            &time,
            &seen.trusted_ca_ids.join(","),
        ];
        table
            .add_row(cells.map(|text| {
                output.cell(if text.is_empty() { "-" } else { text }, CellTone::Plain)
            }));
    }
    output.show(&table)
}
