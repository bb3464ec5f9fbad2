//! The Helm chart's CA, and the certificates that it issues to nodes, fronts and the operator.

use std::{fs, path::Path, time::SystemTime};

use anyhow::{Context as _, ensure};
use strongroom_client::{ClusterId, NodeId};
use strongroom_kubernetes::api::KubernetesSecret;
use strongroom_net::{CaDirectory, CertificateRole, IssuedFiles, PeerIdentity, ValidityPeriod};

use super::ChartJob;
use crate::commands::tls::host_names;

impl ChartJob {
    /// Issues missing certificates, and renews existing ones with the same private key.
    ///
    /// If `is_complete` is set, the release lists all current pods, and the certificates of other
    /// nodes are removed. Otherwise an upgrade may have changed the pods meanwhile.
    pub(super) async fn issue_certificates(&self, is_complete: bool) -> anyhow::Result<()> {
        let release = &self.release;
        if !release.issues_certificates {
            return Ok(());
        }
        // The job's temporary directory is in memory, so private keys don't reach a disk.
        let folder = tempfile::tempdir()?;
        let (folder, mut nodes) = (folder.path(), self.fetch_release_secret("nodes").await?);
        let ca = self.load_or_create_ca(folder, &nodes).await?;
        let certificate = fs::read_to_string(ca.cert_path())?;
        let issue =
            |secret: &mut KubernetesSecret, stem: &str, role: CertificateRole, hosts: &[String]| {
                let (identity, keys) = (
                    PeerIdentity { cluster: ca.cluster(), role },
                    [format!("{stem}.crt"), format!("{stem}.key")],
                );
                let (files, names) =
                    (IssuedFiles::for_identity(folder, &identity), host_names(hosts));
                let valid = ValidityPeriod::days(SystemTime::now(), ValidityPeriod::LEAF_DAYS);
                if let Some((certificate, key)) = secret.text(&keys[0]).zip(secret.text(&keys[1])) {
                    fs::write(&files.cert, &*certificate)
                        .and_then(|()| fs::write(&files.key, &*key))?;
                    ca.renew(&files, Some(names), valid)?;
                } else {
                    ca.issue_to(&files, &identity, &names, valid)?;
                }
                secret.set(&keys[0], &fs::read_to_string(&files.cert)?);
                secret.set(&keys[1], &fs::read_to_string(&files.key)?);
                secret.set("ca.crt", &certificate);
                secret.set("cluster-id", &ca.cluster().to_string());
                anyhow::Ok(())
            };
        for pod in &release.pods {
            let hosts = [std::slice::from_ref(&pod.host), &release.hosts].concat();
            issue(
                &mut nodes,
                &format!("node-{}", pod.id),
                CertificateRole::Node(NodeId::new(pod.id)?),
                &hosts,
            )?;
        }
        for key in nodes.keys().iter().filter(|key| is_complete && key.starts_with("node-")) {
            if !release.pods.iter().any(|pod| key.starts_with(&format!("node-{}.", pod.id))) {
                nodes.remove(key);
            }
        }
        self.kubernetes.store_secret(&mut nodes).await?;
        for (part, role) in [
            ("front", CertificateRole::Front("front".to_owned())),
            ("operator", CertificateRole::Operator("helm".to_owned())),
        ] {
            let mut secret = self.fetch_release_secret(part).await?;
            issue(&mut secret, "tls", role, if part == "front" { &release.hosts } else { &[] })?;
            self.kubernetes.store_secret(&mut secret).await?;
        }
        eprintln!("the certificates of cluster {} are stored", ca.cluster());
        Ok(())
    }

    /// Loads the Helm release's CA from its Secret into `folder`. On the first run, creates the CA
    /// and stores it.
    async fn load_or_create_ca(
        &self,
        folder: &Path,
        nodes: &KubernetesSecret,
    ) -> anyhow::Result<CaDirectory> {
        const CA_FILE_NAMES: [&str; 2] = ["ca.pem", "ca-key.pem"];
        let (mut secret, name) = (self.fetch_release_secret("ca").await?, &self.release.name);
        let wanted = Some(&self.release.cluster_id).filter(|id| !id.is_empty());
        let wanted = wanted.map(|id| id.parse::<ClusterId>()).transpose().context("clusterId")?;
        if !secret.exists() {
            ensure!(
                !nodes.exists(),
                "the Secret {name}-ca is gone, but {name}-nodes is from it: put it back"
            );
            ensure!(
                wanted.is_some() || !self.release.restore.enabled,
                "a restore needs clusterId: `strongroom backup list` shows it"
            );
            let mut random = [0; 16];
            getrandom::fill(&mut random).context("the system gives no random bytes")?;
            let cluster = wanted.unwrap_or_else(|| ClusterId::from_random(random));
            CaDirectory::create(
                folder,
                cluster,
                ValidityPeriod::days(SystemTime::now(), ValidityPeriod::CA_DAYS),
            )?;
            for file in CA_FILE_NAMES {
                secret.set(file, &fs::read_to_string(folder.join(file))?);
            }
            self.kubernetes.store_secret(&mut secret).await?;
        }
        for file in CA_FILE_NAMES {
            fs::write(
                folder.join(file),
                &*secret
                    .text(file)
                    .with_context(|| format!("the Secret {name}-ca lacks {file}"))?,
            )?;
        }
        let ca = CaDirectory::load(folder)?;
        ensure!(
            wanted.is_none_or(|id| id == ca.cluster()),
            "clusterId is not that of the Secret {name}-ca, {}",
            ca.cluster()
        );
        Ok(ca)
    }
}
