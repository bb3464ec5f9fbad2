//! The seal's part of the replicated state: the results of `init`, the mark of the first unseal,
//! and the audit records of ceremony steps.
//!
//! A sealed node can't encrypt anything, so the records of its steps are leaves without bodies.

use sha2::{Digest, Sha256};
use strongroom_audit::{AuditFact, Operation, Reason};
use strongroom_base::{LogIndex, PrincipalId, Revision, SealEpoch, TokenId, UnixMillis};
use strongroom_crypto::{Entropy, TokenSecret};
use strongroom_store_proto::{
    self as format,
    store::{self, PlainName},
};

use crate::{
    Role,
    access::{
        creation::{NewEntityAttributes, NewPrincipal},
        principals::{PrincipalName, principal_name_row},
        rights::AccessProof,
        tokens::put_token,
    },
    decision::{Decision, DecisionWriter},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    fresh::fresh_id,
    rows::{
        FixedRoleState, PrincipalKind, RoleTokensGeneration, TokenRecord,
        cluster::{ClusterInfo, RecordError},
        name_index::NameIndex,
        read::{DecryptedRow, ObservedRowVersion, ReadError, ReadSet, RowSource},
        tables::{RowId, RowTable},
    },
};

/// The parameters that unsealing needs besides the shares themselves (plain record `SEAL_CONFIG`).
#[derive(Clone, Debug, PartialEq)]
pub struct SealConfig {
    /// The number of the current root key, which is 1 after the first `init`.
    pub seal_epoch: SealEpoch,
    /// The number of shares that were created.
    pub shares: u8,
    /// The number of shares needed to unseal.
    pub threshold: u8,
    /// The SHA-256 digest of each share, in order of share index.
    pub share_digests: Vec<[u8; 32]>,
    /// The digest of the init token, with which `init` may be retried.
    pub init_token: InitTokenDigest,
    /// The share holders, and the unsealers and maintenance window that can also obtain the root
    /// key. Empty before cluster version 12.
    pub custody: store::Custody,
}

/// The domain-separated SHA-256 digest of an init token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitTokenDigest([u8; 32]);

impl InitTokenDigest {
    /// Hashes the token that the caller of `init` chose.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] unless the token has 16 to 128 bytes.
    pub fn from_token(token: &[u8]) -> Result<Self, Refusal> {
        const INIT_TOKEN_FIELD: &str = "init_token";
        match token.len() {
            0 => Err(Refusal::invalid(INIT_TOKEN_FIELD, FieldProblem::Missing)),
            16..=128 => {
                let hash = Sha256::new().chain_update(b"strongroom init token\0");
                Ok(Self(hash.chain_update(token).finalize().into()))
            }
            _ => Err(Refusal::invalid(
                INIT_TOKEN_FIELD,
                FieldProblem::Malformed("16 to 128 bytes long"),
            )),
        }
    }
}

impl SealConfig {
    /// Encodes the configuration as its plain record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        format::encode(&store::SealConfigRecord {
            seal_epoch: self.seal_epoch.0,
            shares: self.shares.into(),
            threshold: self.threshold.into(),
            share_digests: self.share_digests.iter().map(|digest| digest.to_vec()).collect(),
            init_token_digest: self.init_token.0.to_vec(),
            custody: Some(self.custody.clone()).filter(|it| *it != store::Custody::default()),
        })
    }

    /// Decodes the plain record.
    ///
    /// # Errors
    ///
    /// [`RecordError`] if the record is malformed, or if shares, threshold and digests are
    /// inconsistent.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const RECORD_NAME: &str = "SealConfigRecord";
        let record: store::SealConfigRecord = format::decode(RECORD_NAME, bytes)?;
        let field = |field| RecordError::Field { record: RECORD_NAME, field };
        let shares = u8::try_from(record.shares).map_err(|_| field("shares"))?;
        let threshold = u8::try_from(record.threshold).map_err(|_| field("threshold"))?;
        if shares == 0 || threshold == 0 || threshold > shares {
            return Err(field("threshold"));
        }
        let digests = record.share_digests.into_iter().map(<[u8; 32]>::try_from);
        let share_digests: Vec<_> =
            digests.collect::<Result<_, _>>().map_err(|_| field("share_digests"))?;
        if share_digests.len() != usize::from(shares) {
            return Err(field("share_digests"));
        }
        if record.seal_epoch == 0 {
            return Err(field("seal_epoch"));
        }
        let token = record.init_token_digest.try_into().map_err(|_| field("init_token_digest"))?;
        let seal_epoch = SealEpoch(record.seal_epoch);
        let init_token = InitTokenDigest(token);
        let custody = record.custody.unwrap_or_default();
        if ![0, share_digests.len()].contains(&custody.holders.len()) {
            return Err(field("custody"));
        }
        Ok(Self { seal_epoch, shares, threshold, share_digests, init_token, custody })
    }
}

/// Records that the cluster has been unsealed at least once, after which `init` can't be retried
/// (plain record `UNSEAL_MARK`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnsealMark {
    /// The seal epoch of the first unseal.
    pub seal_epoch: SealEpoch,
}

impl UnsealMark {
    /// Encodes the mark as its plain record.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        format::encode(&store::UnsealMarkRecord { seal_epoch: self.seal_epoch.0 })
    }

    /// Decodes the plain record.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let record: store::UnsealMarkRecord = format::decode("UnsealMarkRecord", bytes)?;
        Ok(Self { seal_epoch: SealEpoch(record.seal_epoch) })
    }
}

/// The revisions of the plain records that `init` and unsealing depend on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SealRecordRevisions {
    /// The revision of the cluster's identity record.
    pub cluster: Revision,
    /// The revision of the seal configuration.
    pub seal_config: Revision,
    /// The revision of the wrapped keyring.
    pub keyring: Revision,
    /// The revision of the unseal mark, which is absent until the first unseal.
    pub unseal_mark: Revision,
}

impl SealRecordRevisions {
    /// Returns a read set that admits a decision only if none of these four plain records has
    /// changed.
    fn to_read_set(self) -> ReadSet {
        let mut reads = ReadSet::default();
        reads.expect_plain(PlainName::Cluster, self.cluster);
        reads.expect_plain(PlainName::SealConfig, self.seal_config);
        reads.expect_plain(PlainName::Keyring, self.keyring);
        reads.expect_plain(PlainName::UnsealMark, self.unseal_mark);
        reads
    }
}

/// Checks that `init` may run or be retried, and returns the seal epoch for the keys that it will
/// create.
///
/// # Errors
///
/// [`Refusal::AlreadyInitialised`] if the cluster has ever been unsealed, and
/// [`Refusal::InitTokenMismatch`] if it was initialised with another token.
pub fn check_init_allowed(
    config: Option<&SealConfig>,
    revisions: &SealRecordRevisions,
    token: InitTokenDigest,
) -> Result<SealEpoch, Refusal> {
    if revisions.unseal_mark != Revision::ABSENT {
        return Err(Refusal::AlreadyInitialised);
    }
    match config {
        None => Ok(SealEpoch(1)),
        Some(config) if config.init_token == token => Ok(config.seal_epoch.next()),
        Some(_) => Err(Refusal::InitTokenMismatch),
    }
}

/// A row that an earlier `init` left behind. It is encrypted under keys that no longer exist.
#[derive(Clone, Copy, Debug)]
pub struct LeftoverRow {
    /// The table that contains the row left by an earlier `init`.
    pub table: RowTable,
    /// The id of the row that an earlier `init` left, and that the new one deletes or overwrites.
    pub id: RowId,
    /// The row's version, which `init` adds to its read set because it can't decrypt the row.
    pub version: ObservedRowVersion,
}

/// The inputs from which `init` creates a cluster's first rows and records.
pub struct InitInput<'a> {
    /// The applied index, taken before the plain records were read.
    pub applied: LogIndex,
    /// The revisions of the existing plain records.
    pub revisions: SealRecordRevisions,
    /// All existing rows.
    pub leftovers: &'a [LeftoverRow],
    /// The new cluster's identity, with a fresh history id.
    pub cluster: &'a ClusterInfo,
    /// The new seal configuration.
    pub config: &'a SealConfig,
    /// Derives row ids with the new index key.
    pub index: &'a dyn NameIndex,
    /// The name of the first administrator.
    pub administrator: &'a PrincipalName,
    /// The current time by this node's clock.
    pub node_time: UnixMillis,
}

/// Creates the cluster's first rows: the administrator, a token that never expires, and the fixed
/// roles. Returns the decision and the token.
///
/// The read set contains the absence of the unseal mark, and every record and row of an earlier
/// `init`, all of which are replaced or deleted. `wrap` returns the wrapped keyring for the
/// revision that its record will get.
pub fn create_initial_state(
    input: &InitInput<'_>,
    wrap: impl FnOnce(Revision) -> Vec<u8>,
    mut entropy: &mut dyn Entropy,
) -> (Decision, TokenSecret) {
    let ctx = input.decision_context();
    let secret = TokenSecret::generate(&mut entropy);
    let token_row = ctx.index.row_id_for_token(&secret);
    let token = TokenId::from_random(fresh_id(entropy));
    let principal = PrincipalId::from_random(fresh_id(entropy));

    let mut reads = input.revisions.to_read_set();
    for leftover in input.leftovers {
        reads.expect_undecryptable(leftover.table, leftover.id, leftover.version);
    }
    reads.expect_absent(
        RowTable::PrincipalNames,
        principal_name_row(&ctx, PrincipalKind::User, input.administrator.as_str()),
    );
    reads.expect_absent(RowTable::Principals, RowId::principal(principal));
    reads.expect_absent(RowTable::PrincipalRoles, RowId::principal(principal));
    reads.expect_absent(RowTable::Tokens, token_row);
    reads.expect_absent(RowTable::TokenIds, RowId::token_id(token));
    for role in Role::FIXED {
        reads.expect_absent(RowTable::Roles, RowId::role(role));
        reads.expect_absent(RowTable::RoleTokens, RowId::role(role));
    }

    let mut writer = DecisionWriter::new(AccessProof::without_caller(), reads, input.applied);
    let issued_revision = writer.revision();
    for role in Role::FIXED {
        let state = FixedRoleState { role, tokens_revoked_through: Revision::ABSENT };
        writer.put(RowId::role(role), state);
        writer.put(RowId::role(role), RoleTokensGeneration::default().next_generation());
    }
    let role = Role::Administrator;
    NewPrincipal::with_unused_name(&ctx, principal, PrincipalKind::User, input.administrator)
        .write(&mut writer, &ctx, NewEntityAttributes::default(), Some(role));
    let row = TokenRecord {
        id: token,
        principal,
        role,
        created: input.node_time,
        expires: None,
        created_by: None,
        issued_revision,
        // The operator who runs `init` can keep a copy of the token.
        sole_holder: false,
        handed_over_by: None,
        lock_out_count: 0,
    };
    put_token(&mut writer, token_row, row);
    for leftover in input.leftovers {
        if !writer.writes_row(leftover.table, &leftover.id) {
            writer.delete(leftover.table, leftover.id);
        }
    }
    writer.put_plain(PlainName::Cluster, input.cluster.encode());
    writer.put_plain(PlainName::SealConfig, input.config.encode());
    writer.put_plain(PlainName::Keyring, wrap(issued_revision));
    (writer.finish(input.audit_event(principal, token)), secret)
}

impl<'a> InitInput<'a> {
    /// Returns the context for deciding `init`, in which no rows exist yet.
    fn decision_context(&self) -> DecisionContext<'a> {
        DecisionContext {
            rows: &NoRows,
            index: self.index,
            cluster: self.cluster,
            cluster_revision: self.revisions.cluster,
            keyring_revision: self.revisions.keyring,
            applied: self.applied,
            cluster_time: UnixMillis::default(),
            clocks: crate::Clocks::of_one_node(self.node_time),
            is_emulated: false,
        }
    }

    /// Builds the audit event of `init`, with the ceremony parameters and the first administrator's
    /// ids.
    fn audit_event(&self, principal: PrincipalId, token: TokenId) -> EventDraft {
        EventDraft::ceremony(Operation::Init)
            .fact(facts::seal_epoch(self.config.seal_epoch))
            .fact(facts::shares(self.config.shares))
            .fact(facts::threshold(self.config.threshold))
            .fact(facts::principal(principal))
            .fact(facts::token(token))
    }
}

/// An empty source of rows, for `init`, when no existing row can be decrypted.
struct NoRows;

impl RowSource for NoRows {
    fn read(
        &self,
        _: RowTable,
        _: &RowId,
    ) -> Result<Option<std::sync::Arc<DecryptedRow>>, ReadError> {
        Ok(None)
    }
}

/// Records that a node was unsealed, and writes the unseal mark if there is none yet.
///
/// The read set contains the keyring and the seal configuration that were unsealed, so a retried
/// `init` and the first unseal can't both succeed. `next`, if given, replaces the seal
/// configuration. `unseal_method` names the unseal method if it was not shares.
#[must_use]
pub fn complete_unseal(
    applied: LogIndex,
    revisions: &SealRecordRevisions,
    config: &SealConfig,
    (next, unseal_method): (Option<&SealConfig>, Option<AuditFact>),
) -> Decision {
    let mut writer =
        DecisionWriter::new(AccessProof::without_caller(), revisions.to_read_set(), applied);
    if let Some(next) = next {
        writer.put_plain(PlainName::SealConfig, next.encode());
    }
    if revisions.unseal_mark == Revision::ABSENT {
        let mark = UnsealMark { seal_epoch: config.seal_epoch };
        writer.put_plain(PlainName::UnsealMark, mark.encode());
    }
    let event = EventDraft::ceremony(Operation::Unseal)
        .fact(facts::seal_epoch(config.seal_epoch))
        .fact(facts::threshold(config.threshold));
    writer.finish(unseal_method.into_iter().fold(event, EventDraft::fact))
}

/// Records a ceremony step that changes nothing in the replicated state, such as accepting or
/// refusing a share, discarding entered shares, or an operator sealing a node. The decision depends
/// on no row.
#[must_use]
pub fn record_ceremony_step(
    applied: LogIndex,
    operation: Operation,
    refused: Option<Reason>,
    facts: &[AuditFact],
) -> Decision {
    let event = facts.iter().fold(EventDraft::ceremony(operation), |event, fact| event.fact(*fact));
    let event = match refused {
        Some(reason) => event.refused_for(reason),
        None => event,
    };
    DecisionWriter::new(AccessProof::without_caller(), ReadSet::default(), applied).finish(event)
}
