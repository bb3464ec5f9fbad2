//! Uploads the data of a restore to the node that forms the cluster.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use strongroom_client::{
    Error, ErrorKind, Node,
    proto::{ReplayProgress, ReplayStep, RestoreBackupRequest, RestoreBackupResponse},
};
use strongroom_restore_plan::Replayer;

use crate::{connect::CommandSession, progress::with_spinner};

/// The timeout of one restore request. It is long because the last request forms the cluster.
const RESTORE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long requests to an unresponsive node are retried, unless `--timeout` is longer.
const RETRY_PERIOD: Duration = Duration::from_secs(30);
/// The pause before a failed request of a restore's upload is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The upload of one restore to one node.
pub(super) struct RestoreUpload {
    /// The node that receives the backup and forms the restored cluster.
    node: Node,
    /// The random id by which the node recognises the requests of one restore.
    restore_id: [u8; 16],
    /// Whether the node may restore a backup that has no signature.
    allow_unsigned: bool,
    /// How long requests to an unresponsive node are retried.
    retry_period: Duration,
    /// The number of bytes that the node has received.
    pub(super) offset: u64,
}

impl RestoreUpload {
    /// Prepares an upload to the responding node with the lowest id.
    pub(super) async fn new(
        session: &CommandSession,
        allow_unsigned: bool,
    ) -> anyhow::Result<Self> {
        let node =
            with_spinner(session.output, "asking the nodes", lowest_responding_node(session))
                .await?;
        let retry_period = RETRY_PERIOD.max(session.settings.timeout);
        Ok(Self { node, restore_id: random_restore_id()?, allow_unsigned, retry_period, offset: 0 })
    }

    /// Sends the next bytes, retrying after transient errors.
    pub(super) async fn send(
        &mut self,
        data: Vec<u8>,
        replay: Option<ReplayStep>,
    ) -> anyhow::Result<RestoreBackupResponse> {
        let request = RestoreBackupRequest {
            restore_id: self.restore_id.to_vec(),
            offset: self.offset,
            data,
            allow_unsigned: self.allow_unsigned,
            replay,
        };
        let mut deadline = Instant::now() + self.retry_period;
        loop {
            match self.node.restore_backup(request.clone()).await {
                Ok(response) => {
                    self.offset = response.next_offset;
                    return Ok(response);
                }
                // The node is alive, and still working on a large state.
                Err(error)
                    if error.kind() == ErrorKind::Deadline
                        && self.node.seal_status().await.is_ok() =>
                {
                    deadline = Instant::now() + self.retry_period;
                }
                Err(error) if is_transient(&error) && Instant::now() < deadline => {}
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

fn random_restore_id() -> anyhow::Result<[u8; 16]> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).context("the system gives no random bytes")?;
    Ok(id)
}

impl Replayer for RestoreUpload {
    async fn begin(&mut self) -> anyhow::Result<()> {
        self.restore_id = random_restore_id()?;
        self.offset = 0;
        self.replay_step(ReplayStep::default(), &[]).await.map(drop)
    }

    async fn replay_step(
        &mut self,
        step: ReplayStep,
        data: &[u8],
    ) -> anyhow::Result<ReplayProgress> {
        let response = self.send(data.to_vec(), Some(step)).await?;
        response.replay.context("the node did not report the progress of the replay")
    }
}

/// Returns the responding node with the lowest id, which forms the cluster.
async fn lowest_responding_node(session: &CommandSession) -> anyhow::Result<Node> {
    let (mut first, mut refusal) = (None::<(u64, Node)>, None);
    for node in session.client.responsive_first().await? {
        match node.seal_status().await {
            Ok(status) if first.as_ref().is_none_or(|(id, _)| status.node_id < *id) => {
                first = Some((status.node_id, node.clone()));
            }
            Ok(_) => {}
            Err(error) => refusal = refusal.or(Some(error)),
        }
    }
    match (first, refusal) {
        (Some((_, node)), _) => Ok(node.with_timeout(RESTORE_TIMEOUT)),
        (None, Some(error)) => Err(error.into()),
        (None, None) => bail!("no node is configured"),
    }
}

/// Returns whether a retry of the same request can succeed.
fn is_transient(error: &Error) -> bool {
    use ErrorKind::{Deadline, OutcomeUnknown, Overloaded, Unavailable};
    matches!(error.kind(), Deadline | OutcomeUnknown | Overloaded | Unavailable)
}
