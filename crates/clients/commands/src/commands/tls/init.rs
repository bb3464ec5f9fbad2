//! `strongroom tls init`: writes the CA, the certificates and the configurations of a new cluster.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use serde::Serialize;
use strongroom_client::ClusterId;
use strongroom_net::IssuedFiles;

use super::{
    args::{InitArgs, TlsCommand},
    bundle, ca, config,
    issue::certificate_validity,
    nodes::{PlannedNode, host_names, plan_nodes},
    settings,
};
use crate::files::{self, FilePrivacy, OverwritePolicy};

/// The result of `tls init`: the cluster's id, its nodes and the files that were written.
pub(super) struct TlsInitResult {
    pub(super) cluster: ClusterId,
    pub(super) nodes: Vec<PlannedNode>,
    /// The paths of all certificates, private keys and configurations that were written.
    pub(super) files: Vec<PathBuf>,
}

/// Checks that a node could start with the settings from `--set`, before anything is written.
pub(crate) fn check_tls_init_settings(
    command: &TlsCommand,
    check: impl Fn(PathBuf) -> anyhow::Result<u8>,
) -> anyhow::Result<()> {
    let TlsCommand::Init(args) = command else { return Ok(()) };
    if args.set.is_empty() {
        return Ok(());
    }
    let nodes = plan_nodes(args.nodes, &args.names, &args.addresses)?;
    let (_, text) =
        &config::cluster_files(ClusterId::from_random([1; 16]), &nodes, &[], args.port)[0];
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("node.toml");
    fs::write(&file, settings::merge_into_config(text, &args.set)?)?;
    check(file)
        .map(drop)
        .context("no node could start with --set; write a list as KEY='[\"a\", \"b\"]'")
}

/// Runs `tls init`: writes a CA, certificates for the nodes, an operator and a client, and
/// optionally the configurations.
pub(super) fn create_cluster_tls_files(args: &InitArgs) -> anyhow::Result<TlsInitResult> {
    let settings = args.place.settings(args.write_config, "--write-config")?;
    let nodes = plan_nodes(args.nodes, &args.names, &args.addresses)?;
    let ca = ca::create_or_copy_ca(&args.dir, args.ca_dir.as_deref(), args.cluster_id)?;
    let valid = certificate_validity(args.lifetime.days())?;
    let mut written = vec![args.dir.join("ca.pem"), args.dir.join("ca-key.pem")];
    for node in &nodes {
        let shared = node.host.as_ref().and(settings::shared_host(&args.set));
        let names = host_names(&Vec::from_iter(node.host.iter().cloned().chain(shared)));
        let issued = ca.issue_node(&args.dir, node.id, &names, valid)?;
        written.extend([issued.cert, issued.key]);
    }
    for (issued, name) in [
        (ca.issue_operator(&args.dir, "operator", valid)?, "operator"),
        (ca.issue_client(&args.dir, "client", valid)?, "client"),
    ] {
        let issued = rename_certificate_files(&args.dir, &issued, name)?;
        written.extend([issued.cert, issued.key]);
    }
    written.push(write_cluster_id_file(&args.dir, ca.cluster())?);
    if args.write_config {
        for (name, text) in config::cluster_files(ca.cluster(), &nodes, &settings, args.port) {
            let text = if name.starts_with("node-") {
                settings::merge_into_config(&text, &args.set)?
            } else {
                text
            };
            let path = args.dir.join(name);
            files::write(&path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
            written.push(path);
        }
        for node in nodes.iter().filter(|node| node.host.is_some()) {
            let config = config::service_config(
                ca.cluster(),
                (node, &nodes),
                &settings,
                args.port,
                bundle::CERTIFICATE_DIR,
            );
            let (config, drop_in) = (
                settings::merge_into_config(&config, &args.set)?,
                settings::unit_drop_in(&args.set),
            );
            written.push(bundle::write_node_bundle(
                &args.dir,
                node.id,
                &config,
                drop_in.as_deref(),
            )?);
        }
    }
    Ok(TlsInitResult { cluster: ca.cluster(), nodes, files: written })
}

/// Renames the files of the first operator's or client's certificate to the short form, such as
/// `operator.pem`.
fn rename_certificate_files(
    folder: &Path,
    issued: &IssuedFiles,
    name: &str,
) -> anyhow::Result<IssuedFiles> {
    let cert = folder.join(format!("{name}.pem"));
    let key = folder.join(format!("{name}-key.pem"));
    for path in [&cert, &key] {
        if path.symlink_metadata().is_ok() {
            bail!("{} exists already", path.display());
        }
    }
    for (from, to) in [(&issued.key, &key), (&issued.cert, &cert)] {
        fs::rename(from, to).with_context(|| format!("can't write {}", to.display()))?;
    }
    Ok(IssuedFiles { cert, key })
}

/// Writes `cluster.json`, with the new cluster's id, next to the certificates of
/// `strongroom tls init`.
fn write_cluster_id_file(folder: &Path, cluster: ClusterId) -> anyhow::Result<PathBuf> {
    /// The content of `cluster.json`, which `strongroom tls init` writes next to the certificates.
    #[derive(Serialize)]
    struct ClusterIdFile {
        cluster_id: String,
    }
    let path = folder.join("cluster.json");
    let identity = ClusterIdFile { cluster_id: cluster.to_string() };
    let text = format!("{}\n", serde_json::to_string_pretty(&identity)?);
    files::write(&path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{commands::tls::args::ArnPartsArgs, durations::CertificateLifetimeArgs};

    #[test]
    fn nothing_is_made_twice_in_one_directory() {
        let folder = tempfile::tempdir().unwrap();
        let args = InitArgs {
            set: Vec::new(),
            ca_dir: None,
            dir: folder.path().to_owned(),
            nodes: Some(1),
            cluster_id: Some(ClusterId::from_random([7; 16])),
            place: ArnPartsArgs::default(),
            names: vec![],
            addresses: vec![],
            write_config: true,
            port: config::DEFAULT_CLIENT_PORT,
            lifetime: CertificateLifetimeArgs { duration: Some(30) },
        };
        assert_eq!(
            create_cluster_tls_files(&args).unwrap().cluster,
            ClusterId::from_random([7; 16])
        );
        let ca = fs::read(folder.path().join("ca.pem")).unwrap();
        assert!(create_cluster_tls_files(&args).is_err());
        assert_eq!(fs::read(folder.path().join("ca.pem")).unwrap(), ca);
        for name in ["node-1.pem", "operator-key.pem", "client.pem", "cluster.json", "node-1.toml"]
        {
            assert!(folder.path().join(name).is_file(), "{name}");
        }
    }
}
