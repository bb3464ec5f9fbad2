//! Invitation files, which contain everything that a new node needs to obtain its certificate and
//! join the cluster.

use std::path::Path;

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use strongroom_client::{
    ClusterId,
    proto::{GetCertificateAuthorityRequest, InviteNodeRequest, Member},
};
use strongroom_files::text;

use crate::{
    connect::{CommandSession, on_first_available_node},
    files::{self, FilePrivacy, OutputTarget, OverwritePolicy},
    output::shell_word,
    progress::with_spinner,
    times::time_text,
};

/// The maximum size of an invitation that is read from standard input.
const INVITATION_BYTES_MAX: usize = 64 * 1024;

/// The content of an invitation file, with which a new node obtains its certificate.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Invitation {
    /// The id that the invited node will have in the cluster.
    pub(crate) node_id: u64,
    pub(crate) cluster_id: ClusterId,
    /// The account in the ARNs of the cluster's keys, along with `region` and `partition`.
    pub(crate) account: String,
    /// The region in the ARNs of the cluster's keys, which the new node's configuration must
    /// repeat.
    pub(crate) region: String,
    /// The partition in the ARNs of the cluster's keys, such as `aws`, which the new node's
    /// configuration must repeat.
    pub(crate) partition: String,
    /// The invitation's secret. Whoever uses it first gets the node's certificate.
    pub(crate) secret: String,
    /// The addresses at which the members serve clients.
    pub(crate) address: Vec<String>,
    /// The addresses at which the members serve other nodes.
    pub(crate) join: Vec<String>,
    /// The CA's certificate, in PEM.
    pub(crate) ca: String,
}

/// Opens the file for a new invitation. Checks that the file is writable and that the cluster has a
/// CA, before anything is changed.
pub(crate) async fn open_invitation_file(
    session: &CommandSession,
    path: &Path,
) -> anyhow::Result<OutputTarget> {
    if path.is_file() {
        bail!("{} exists already: choose another name", path.display());
    }
    let target = files::open_target(path, FilePrivacy::Owner, OverwritePolicy::Refuse)?;
    let found = on_first_available_node(&session.client, |node| async move {
        node.get_certificate_authority(GetCertificateAuthorityRequest {}).await
    });
    if with_spinner(session.output, "asking for the CA", found).await?.certificate.is_empty() {
        bail!(
            "the cluster has no CA: give it one with `strongroom cluster ca adopt DIR`, or issue the \
             node's certificate with your own CA"
        );
    }
    Ok(target)
}

/// Invites a node that was added, and writes the file.
pub(crate) async fn write_invitation(
    session: &CommandSession,
    node_id: u64,
    members: &[Member],
    to: OutputTarget,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster add --invitation`, which invites a new node.
    #[derive(Serialize)]
    struct WrittenInvitationView<'a> {
        node_id: u64,
        /// The path of the file with which the new node joins the cluster.
        invitation: &'a Path,
        expires_ms: u64,
    }
    let output = session.output;
    let invited = on_first_available_node(&session.client, |node| async move {
        node.invite_node(InviteNodeRequest { node_id }).await
    });
    let invited = with_spinner(output, "inviting the node", invited).await?;
    // Add the members' own addresses, because those that this command uses may work only on this
    // machine.
    let mut address: Vec<_> = members.iter().map(|it| it.client_address.clone()).collect();
    address.retain(|it| !it.is_empty() && !session.settings.addresses.contains(it));
    let invitation = Invitation {
        node_id,
        cluster_id: invited.cluster_id.parse().context("the node named no cluster id")?,
        account: invited.account,
        region: invited.region,
        partition: invited.partition,
        secret: invited.secret,
        address: [session.settings.addresses.clone(), address].concat(),
        join: invited.join,
        ca: invited.ca,
    };
    let until = time_text(invited.expires_ms);
    let text = format!(
        "# Invitation of node {node_id}, valid until {until}.\n\
         # Secret: whoever uses it first gets the certificate of this node.\n\
         # On the new machine: strongroom join FILE\n{}",
        toml::to_string(&invitation)?
    );
    let (path, is_file) = (to.path().to_owned(), to.is_file());
    to.write(text.as_bytes())?;
    if !is_file {
        return Ok(());
    }
    if output.is_json() {
        let expires_ms = invited.expires_ms;
        return output.json(&WrittenInvitationView { node_id, invitation: &path, expires_ms });
    }
    output.print_text(format!("node {node_id} can join the cluster until {until}"))?;
    eprintln!(
        "Next:\n  1. Copy {} to the new machine, install the package there, and run:\n       sudo strongroom join --install {}\n     \
         The other nodes will call it at its IP address; add --host NAME for a name. Without the package, leave \
         out sudo and --install.\n  2. Unseal the node. `strongroom cluster members` shows its progress.",
        path.display(),
        shell_word(path.file_name().map_or(path.as_path(), Path::new))
    );
    Ok(())
}

/// Reads an invitation from a file, or from standard input if the path is `-`.
pub(crate) fn read_invitation(path: &Path) -> anyhow::Result<Invitation> {
    parse_invitation(&read_secret_or_input(path)?, path)
}

/// Reads a secret from a file, or from standard input if the path is `-`.
pub(crate) fn read_secret_or_input(path: &Path) -> anyhow::Result<zeroize::Zeroizing<Vec<u8>>> {
    if path == Path::new("-") {
        files::read_bounded(std::io::stdin().lock(), INVITATION_BYTES_MAX)
    } else {
        files::read_secret(path)
    }
}

/// Parses the invitation that was read from `path`.
pub(crate) fn parse_invitation(bytes: &[u8], path: &Path) -> anyhow::Result<Invitation> {
    let in_file = || format!("in {}", path.display());
    let text = text::decode(bytes).with_context(in_file)?;
    // The error must not quote the faulty line, which may contain the secret.
    strongroom_files::toml_text::parse_with(&text, |it| {
        toml::from_str(it).map_err(|error| error.message().to_owned())
    })
    .context("it is no invitation that `strongroom cluster add --invitation` wrote")
    .with_context(in_file)
}
