//! Clusters on the data of an earlier release.

use std::time::Duration;

use anyhow::ensure;
use futures::future::try_join_all;
use strongroom_wire::v1::{ListHeldChangesRequest, SealStatusRequest};

use super::{Cluster, ClusterBuilder, ceremony::TestTenant};
use crate::{
    binary::server_binary,
    caller::ExplainFailure as _,
    fixture::{Fixture, unpack},
    wait,
};

/// The ids of the nodes of every fixture.
const NODES: [u64; 3] = [1, 2, 3];
const UPGRADE_TIMEOUT: Duration = Duration::from_mins(1);

impl ClusterBuilder {
    /// Like [`ClusterBuilder::serving`], but the cluster has the data of an earlier release, and
    /// has just migrated it.
    pub async fn upgraded_from(self, release: &str) -> anyhow::Result<Cluster> {
        let cluster = self.serving_fixture(release, &NODES).await?;
        cluster.wait_newest_version().await?;
        Ok(cluster)
    }

    /// Starts and unseals some of the nodes on the data of an earlier release. The program of
    /// release 0.12.0 keeps the data's cluster version while a node is down.
    pub async fn serving_fixture(self, release: &str, nodes: &[u64]) -> anyhow::Result<Cluster> {
        let (cluster, fixture) = self.prepare_fixture(release).await?;
        try_join_all(nodes.iter().map(|id| cluster.node(*id).start())).await?;
        cluster.unseal_all().await?;
        cluster.leader().await?;

        let administrator = cluster.administrator(cluster.node(nodes[0]));
        let tenant = TestTenant {
            administrator: fixture.tokens.administrator,
            user: fixture.tokens.user,
            auditor: fixture.tokens.auditor,
            key_id: administrator.create_key("the tests' key").await.explain("a key")?,
        };
        *cluster.tenant.lock() = Some(tenant);
        Ok(cluster)
    }

    /// Gives the nodes the data directories of an earlier release, and starts none of them.
    pub async fn prepare_fixture(self, release: &str) -> anyhow::Result<(Cluster, Fixture)> {
        let folder = Fixture::folder(release)?;
        let fixture = Fixture::read(&folder)?;
        let cluster = self.nodes(NODES.len() as u64).cluster(fixture.cluster).prepare().await?;
        cluster.remember_init_secrets(fixture.init_secrets());
        for node in cluster.nodes() {
            unpack(&Fixture::archive(&folder, node.id), node.data_dir())?;
        }
        Ok((cluster, fixture))
    }
}

impl Cluster {
    /// Stops the running nodes, starts all nodes with the current program, unseals them, and waits
    /// for the newest cluster version.
    pub async fn upgrade_all_at_once(&self) -> anyhow::Result<()> {
        let running = self.running();
        try_join_all(running.iter().map(|node| node.stop(UPGRADE_TIMEOUT))).await?;
        for node in self.nodes() {
            node.use_program(server_binary()?);
            node.start().await?;
        }
        // A node that was down may need a snapshot, which only an unsealed leader can sign.
        let mut unsealed = Vec::new();
        if running.len() < self.nodes().len() && 2 * running.len() > self.nodes().len() {
            try_join_all(running.iter().map(|node| self.unseal(node))).await?;
            unsealed.extend(running.iter().map(|node| node.id));
        }
        // A node that missed a rekey knows the new shares only once it has caught up.
        self.wait_caught_up().await?;
        self.unseal_all_but(&unsealed).await?;
        self.wait_newest_version().await
    }

    /// Waits until every running node reports the newest cluster version.
    ///
    /// # Errors
    ///
    /// If one does not within a minute.
    pub async fn wait_newest_version(&self) -> anyhow::Result<()> {
        wait::until("the newest cluster version is in use", UPGRADE_TIMEOUT, || async {
            for node in self.running() {
                let status = node.caller().seal().seal_status(SealStatusRequest {}).await?;
                let in_use = status.get_ref().cluster_version;
                let newest = status.get_ref().cluster_version_max;
                ensure!(in_use == newest && newest != 0, "version {in_use} of {newest}");
            }
            Ok(())
        })
        .await
    }

    /// Returns the subjects of all that the migration holds back, such as `policy orders`.
    pub async fn held_subjects(&self) -> anyhow::Result<Vec<String>> {
        let mut cluster = self.administrator(&self.running()[0]).cluster();
        let held =
            cluster.list_held_changes(ListHeldChangesRequest {}).await.explain("the list")?;
        Ok(held.into_inner().changes.into_iter().map(|change| change.subject).collect())
    }
}
