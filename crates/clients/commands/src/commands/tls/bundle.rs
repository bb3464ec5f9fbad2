//! A tar archive with a node's configuration and certificates, at the paths and with the owners
//! that the packaged systemd service expects.

use std::path::{Path, PathBuf};

use strongroom_client::NodeId;
use tar::{Builder, EntryType, Header};
use zeroize::Zeroizing;

use crate::{
    files::{self, FilePrivacy, OverwritePolicy},
    times::unix_ms,
};

/// The directory for the node's certificates. The service may write there, so that it can renew its
/// certificate.
pub(crate) const CERTIFICATE_DIR: &str = "var/lib/strongroom/node";
/// The configuration of the packaged service.
pub(crate) const CONFIG_PATH: &str = "etc/strongroom/strongroom.toml";
/// The drop-in that lets the service write to the directories in its configuration.
pub(crate) const DROP_IN_PATH: &str = "etc/systemd/system/strongroom.service.d/directories.conf";
/// The system user and group under which the packaged systemd service runs a node.
pub(crate) const SERVICE_USER: &str = "strongroom";

/// A file or directory of an installed node. Its group is [`SERVICE_USER`].
pub(crate) struct NodeFile {
    /// The path below the root directory.
    pub(crate) path: String,
    pub(crate) owner: &'static str,
    pub(crate) mode: u32,
    /// `None` for a directory.
    pub(crate) content: Option<Zeroizing<Vec<u8>>>,
}

/// Returns all that a node needs besides the package. `read` returns a certificate or key by the name
/// of its file.
pub(crate) fn node_files(
    node: NodeId,
    config: &str,
    drop_in: Option<&str>,
    read: impl Fn(&str) -> anyhow::Result<Zeroizing<Vec<u8>>>,
) -> anyhow::Result<Vec<NodeFile>> {
    let file =
        |path: &str, owner, mode, content| NodeFile { path: path.to_owned(), owner, mode, content };
    let text = |text: &str| Some(Zeroizing::new(text.as_bytes().to_vec()));
    let mut all = vec![file(CONFIG_PATH, "root", 0o640, text(config))];
    all.extend(drop_in.map(|it| file(DROP_IN_PATH, "root", 0o644, text(it))));
    all.extend(
        ["var/lib/strongroom", CERTIFICATE_DIR].map(|it| file(it, SERVICE_USER, 0o700, None)),
    );
    for name in ["ca.pem".to_owned(), format!("node-{node}.pem"), format!("node-{node}-key.pem")] {
        all.push(file(
            &format!("{CERTIFICATE_DIR}/{name}"),
            SERVICE_USER,
            0o600,
            Some(read(&name)?),
        ));
    }
    Ok(all)
}

/// Writes `node-ID.tar` next to the certificates in `dir`, and returns its path.
pub(super) fn write_node_bundle(
    dir: &Path,
    node: NodeId,
    config: &str,
    drop_in: Option<&str>,
) -> anyhow::Result<PathBuf> {
    let mut archive = Builder::new(Vec::with_capacity(64 << 10));
    let read = |name: &str| Ok(strongroom_files::read::file(&dir.join(name), 1 << 20)?);
    for NodeFile { path, owner, mode, content } in node_files(node, config, drop_in, read)? {
        let mut header = Header::new_gnu();
        header.set_entry_type(if content.is_some() {
            EntryType::Regular
        } else {
            EntryType::Directory
        });
        let content = content.unwrap_or_default();
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        header.set_mtime(unix_ms() / 1000);
        // `tar` prefers the user and group names to these ids, if the machine has them.
        header.set_uid(0);
        header.set_gid(0);
        header.set_username(owner)?;
        header.set_groupname(SERVICE_USER)?;
        archive.append_data(&mut header, path, &content[..])?;
    }
    let path = dir.join(format!("node-{node}.tar"));
    files::write(
        &path,
        &Zeroizing::new(archive.into_inner()?),
        FilePrivacy::Owner,
        OverwritePolicy::Refuse,
    )?;
    Ok(path)
}
