//! Custody of the root key: who holds the shares, and which unsealers and maintenance windows can
//! also obtain the key (ADR 0059).

use strongroom_audit::{AuditFact, Operation};
use strongroom_base::{NodeId, PlantedBug, Revision, UnixMillis, planted};
use strongroom_store_proto::store::{HolderRecord, PlainName, WindowRecord};

use crate::{
    access::rights::AccessProof,
    cluster::ceremony::SealConfig,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::{EventDraft, facts},
    rows::cluster::ClusterInfo,
};

const DAY_MS: u64 = 86_400_000;

impl SealConfig {
    /// Returns the holder of each share, in order of share index. An unknown holder has an empty
    /// record.
    #[must_use]
    pub fn holders(&self) -> Vec<HolderRecord> {
        let mut holders = self.custody.holders.clone();
        holders.resize(self.shares.into(), HolderRecord::default());
        holders
    }

    /// Returns the names of the holders of these shares, separated by commas. An unnamed holder
    /// appears as `share N`.
    #[must_use]
    pub fn holder_names(&self, indexes: &[u8]) -> String {
        let named = self
            .holders()
            .into_iter()
            .zip(1..=u8::MAX)
            .filter(|(_, index)| indexes.contains(index));
        let names =
            named.map(
                |(holder, index)| {
                    if holder.name.is_empty() { format!("share {index}") } else { holder.name }
                },
            );
        names.collect::<Vec<_>>().join(", ")
    }

    /// Records that the shares with these indexes were presented. The time is updated at most once
    /// a day, so that nodes can be unsealed together without superseding each other.
    pub fn record_shares_verified(&mut self, indexes: &[u8], now: UnixMillis) {
        self.custody.holders = self.holders();
        for (holder, index) in self.custody.holders.iter_mut().zip(1..=u8::MAX) {
            if indexes.contains(&index) && holder.proved_ms.abs_diff(now.0) > DAY_MS {
                holder.proved_ms = now.0;
            }
        }
    }

    /// Returns how many shares were presented within the last year.
    #[must_use]
    pub fn count_recently_verified_shares(&self, now: UnixMillis) -> usize {
        self.custody
            .holders
            .iter()
            .filter(|it| it.proved_ms.saturating_add(365 * DAY_MS) > now.0)
            .count()
    }

    /// Returns whether an unsealer or a maintenance window is configured, so that a node could be
    /// unsealed without shares.
    #[must_use]
    pub fn has_unattended_unseal(&self) -> bool {
        !self.custody.unsealers.is_empty() || self.custody.window.is_some()
    }

    /// Returns whether the mark that only shares can lift currently blocks unattended unsealing. It
    /// does after `init`, after a restore, and after all nodes were sealed.
    #[must_use]
    pub fn is_unattended_unseal_blocked(&self, cluster: &ClusterInfo) -> bool {
        self.has_unattended_unseal()
            && self.custody.released_history_id != cluster.history.as_bytes()
            && !planted(PlantedBug::MarkIgnored)
    }

    /// Sets the mark that blocks unattended unsealing until shares lift it, and closes any
    /// maintenance window.
    pub fn block_unattended_unseal(&mut self, now: UnixMillis) {
        (self.custody.released_history_id, self.custody.window) =
            (now.0.to_be_bytes().to_vec(), None);
    }

    /// Returns when all nodes were sealed, unless shares have lifted that mark since.
    #[must_use]
    pub fn all_sealed_at(&self) -> Option<UnixMillis> {
        Some(UnixMillis(u64::from_be_bytes(self.custody.released_history_id[..].try_into().ok()?)))
    }

    /// Lifts the mark that blocks unattended unsealing. This discards a maintenance window from
    /// before a restore, because it was meant for other nodes.
    pub fn allow_unattended_unseal(&mut self, cluster: &ClusterInfo) {
        if self.custody.released_history_id != cluster.history.as_bytes() {
            (self.custody.released_history_id, self.custody.window) =
                (cluster.history.as_bytes().to_vec(), None);
        }
    }

    /// Returns the maintenance window, if it is open and not blocked by the mark.
    #[must_use]
    pub fn open_window(&self, cluster: &ClusterInfo, now: UnixMillis) -> Option<&WindowRecord> {
        self.custody
            .window
            .as_ref()
            .filter(|window| now.0 < window.ends_ms && !self.is_unattended_unseal_blocked(cluster))
    }
}

/// Replaces the seal configuration `present`, which has `revision`, with one for the same root key.
/// An unchanged configuration is not rewritten, so that a retry supersedes no other decision.
#[must_use]
pub fn change_custody(
    ctx: &DecisionContext<'_>,
    (revision, present, next): (Revision, &SealConfig, &SealConfig),
    operation: Operation,
    (facts, name): (&[AuditFact], Option<&str>),
) -> Decision {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::SealConfig, revision);
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    if next != present {
        writer.put_plain(PlainName::SealConfig, next.encode());
    }
    let event = EventDraft::ceremony(operation).fact(facts::seal_epoch(next.seal_epoch));
    let event = name.into_iter().fold(event, |event, name| event.parameter("name", name));
    writer.finish(facts.iter().copied().fold(event, EventDraft::fact))
}

/// Seals every unsealed node (ADR 0068). `wrap` wraps the same keyring for a new revision, which
/// supersedes everything that those nodes have decided or are still deciding.
#[must_use]
pub fn seal_cluster(
    ctx: &DecisionContext<'_>,
    (revision, seal): (Revision, &SealConfig),
    wrap: impl FnOnce(Revision) -> Vec<u8>,
) -> Decision {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::SealConfig, revision);
    reader.expect_plain(PlainName::Cluster, ctx.cluster_revision);
    let keyring = wrap(reader.revision());
    let sealed_ms = ctx.clocks.own.0.max(ctx.cluster.sealed_ms + 1);

    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put_plain(PlainName::Cluster, ClusterInfo { sealed_ms, ..ctx.cluster.clone() }.encode());
    if seal.has_unattended_unseal() {
        let mut marked = seal.clone();
        marked.block_unattended_unseal(ctx.clocks.own);
        writer.put_plain(PlainName::SealConfig, marked.encode());
    }
    writer.put_plain(PlainName::Keyring, keyring);
    writer.finish(
        EventDraft::ceremony(Operation::MarkClusterSealed).fact(facts::seal_epoch(seal.seal_epoch)),
    )
}

/// Records that `node` is given the root key during a maintenance window. The decision is admitted
/// only while `window` is open, and the seal configuration and member list still have these
/// revisions.
#[must_use]
pub fn hand_over_root_key(
    ctx: &DecisionContext<'_>,
    (seal, members): (Revision, Revision),
    window: &WindowRecord,
    node: NodeId,
) -> Decision {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::SealConfig, seal);
    reader.expect_plain(PlainName::Members, members);
    reader.valid_until(UnixMillis(window.ends_ms));
    reader
        .finish_reading(AccessProof::without_caller())
        .finish(EventDraft::ceremony(Operation::HandOverRootKey).fact(facts::node(node)))
}
