//! A cluster without nodes: the replicated state in an ordered map, the keys under which rows are
//! sealed, and functions for a caller.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use prost::Message;
use strongroom_audit::{AuditLeaf, Operation};
use strongroom_base::{
    AttemptId, AuditSequence, BarrierEpoch, ClusterId, HistoryId, KeyId, LogIndex, NodeId,
    RequestId, Revision, SealEpoch, TokenId, UnixMillis,
};
use strongroom_crypto::{
    AuditKey, BarrierKey, Context, Entropy, IndexKey, Nonces, RowAddress, TokenSecret,
    decrypt_audit_body, decrypt_row, encrypt_audit_body, encrypt_row, row_tag,
};
use strongroom_model::{
    AliasName, AttemptMetadata, AuthenticatedCaller, AuthenticationFailure, ClusterInfo, CreateKey,
    CreateToken, Decision, DecisionContext, DecisionOutcome, DecryptedRow, EarlierHistory,
    EventView, InitInput, InitTokenDigest, KeyReference, LeftoverRow, ListScope, NameIndex,
    ObservedRowVersion, Partition, PresentedCredentials, PrincipalName, ReadError, Refusal, Region,
    Role, RowId, RowSource, RowTable, ScheduledKeyTask, SealConfig, SealRecordRevisions, Tags,
    TransactionEncryptor, TypedRow, authenticate, complete_unseal, create_initial_state,
    create_key, create_token, encode_leaf_only, encode_transaction, perform_due_tasks,
};
use strongroom_state::{
    CommandOutcome, MapTables, ProposerPolicy, ScanOrder, TransactionVerdict, apply, audit_body,
    audit_leaf, audit_size, cluster_time, leaves_by_key, read_plain_record, row, rows_page,
};
use strongroom_store_proto::store::{self, PlainName};

/// Entropy that counts: every draw differs from all others.
#[derive(Clone, Default)]
pub(crate) struct Counter(Rc<RefCell<u64>>);

impl Entropy for Counter {
    fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let mut count = self.0.borrow_mut();
            *count += 1;
            let mixed = count.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (*count << 7);
            chunk.copy_from_slice(&mixed.to_be_bytes()[..chunk.len()]);
        }
    }
}

/// Keys of the barrier.
pub(crate) struct Keyring {
    barrier: BarrierKey,
    audit: AuditKey,
    index: IndexKey,
}

impl Keyring {
    fn generate(entropy: &mut Counter) -> Rc<Self> {
        Rc::new(Self {
            barrier: BarrierKey::generate(entropy),
            audit: AuditKey::generate(entropy),
            index: IndexKey::generate(entropy),
        })
    }
}

/// The applied state of one node, possibly lagging: a clone does not change.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) tables: MapTables,
    pub(crate) applied: LogIndex,
    pub(crate) cluster: ClusterInfo,
    pub(crate) node_time: UnixMillis,
    pub(crate) keyring: Rc<Keyring>,
    pub(crate) entropy: Counter,
}

impl RowSource for View {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let stored = row(&self.tables, table.number(), id.as_bytes()).unwrap();
        Ok(stored.map(|stored| {
            let address = RowAddress {
                history: self.cluster.history_of_row(stored.revision),
                table: table.number(),
                row_id: id.as_bytes(),
            };
            let plaintext =
                decrypt_row(&self.keyring.barrier, &address, stored.revision, &stored.value);
            let plaintext = plaintext.expect("a row opens where it stands");
            let row = TypedRow::decode(table, plaintext.expose()).unwrap();
            Arc::new(DecryptedRow::new(stored.revision, row_tag(&stored.value).unwrap(), row))
        }))
    }

    fn read_plain_record(&self, name: PlainName) -> Result<Option<(Revision, Vec<u8>)>, ReadError> {
        let record = strongroom_state::read_plain_record(&self.tables, name).unwrap();
        Ok(record.map(|record| (record.revision, record.value)))
    }

    fn material_created_after(&self, index: LogIndex) -> Result<Vec<RowId>, ReadError> {
        let order = strongroom_state::ScanOrder::Ascending;
        let new =
            strongroom_state::new_material::created_after(&self.tables, index, order, usize::MAX);
        Ok(new.unwrap().iter().map(|new| RowId::from_slice(&new.row_id).unwrap()).collect())
    }

    fn recent_journal_rows(&self) -> Result<Vec<RowId>, ReadError> {
        let rows =
            strongroom_state::rows_page(&self.tables, RowTable::Journal.number(), None, 10_000);
        Ok(rows.unwrap().iter().map(|(id, _)| RowId::from_slice(id).unwrap()).collect())
    }

    fn last_use(&self, key: KeyId) -> Result<Option<AuditSequence>, ReadError> {
        Ok(strongroom_state::last_use(&self.tables, &key).unwrap().map(|used| used.last))
    }

    fn committed_at(&self, record: AuditSequence) -> Result<Option<UnixMillis>, ReadError> {
        Ok(audit_leaf(&self.tables, record).unwrap().map(|leaf| leaf.committed_at))
    }

    fn restored_at(&self, earlier: &EarlierHistory) -> Result<Option<UnixMillis>, ReadError> {
        let stored = audit_leaf(&self.tables, AuditSequence(earlier.audit_size)).unwrap();
        Ok(stored.map(|stored| AuditLeaf::decode(&stored.leaf).unwrap().node_time))
    }
}

impl View {
    pub(crate) fn context(&self) -> DecisionContext<'_> {
        DecisionContext {
            rows: self,
            index: &self.keyring.index as &dyn NameIndex,
            cluster: &self.cluster,
            cluster_revision: self.revision(PlainName::Cluster),
            keyring_revision: self.revision(PlainName::Keyring),
            applied: self.applied,
            cluster_time: cluster_time(&self.tables).unwrap(),
            clocks: strongroom_model::Clocks::of_one_node(self.node_time),
            is_emulated: false,
        }
    }

    pub(crate) fn revision(&self, name: PlainName) -> Revision {
        read_plain_record(&self.tables, name)
            .unwrap()
            .map_or(Revision::ABSENT, |stored| stored.revision)
    }

    pub(crate) fn plain_revisions(&self) -> SealRecordRevisions {
        SealRecordRevisions {
            cluster: self.revision(PlainName::Cluster),
            seal_config: self.revision(PlainName::SealConfig),
            keyring: self.revision(PlainName::Keyring),
            unseal_mark: self.revision(PlainName::UnsealMark),
        }
    }

    pub(crate) fn try_login(
        &self,
        token: &TokenSecret,
    ) -> Result<AuthenticatedCaller, AuthenticationFailure> {
        let presented = PresentedCredentials::Token(self.keyring.index.row_id_for_token(token));
        authenticate(&self.context(), presented, None).unwrap()
    }

    pub(crate) fn login(&self, token: &TokenSecret) -> AuthenticatedCaller {
        self.try_login(token).expect("the token is valid")
    }

    /// Every row that there is.
    pub(crate) fn all_rows(&self) -> Vec<LeftoverRow> {
        let rows = RowTable::ALL.into_iter().flat_map(|table| {
            let page = rows_page(&self.tables, table.number(), None, 10_000).unwrap();
            page.into_iter().map(move |(id, stored)| LeftoverRow {
                table,
                id: RowId::from_slice(&id).unwrap(),
                version: ObservedRowVersion {
                    revision: stored.revision,
                    tag: row_tag(&stored.value).unwrap(),
                },
            })
        });
        rows.collect()
    }
}

impl TransactionEncryptor for View {
    fn encrypt_row(
        &mut self,
        table: RowTable,
        id: &RowId,
        revision: Revision,
        plaintext: &[u8],
    ) -> Vec<u8> {
        let address = RowAddress {
            history: self.cluster.history,
            table: table.number(),
            row_id: id.as_bytes(),
        };
        let nonces = Nonces::generate(&mut self.entropy);
        encrypt_row(&self.keyring.barrier, BarrierEpoch(1), nonces, &address, revision, plaintext)
    }

    fn encrypt_audit_body(&mut self, leaf_digest: &[u8; 32], plaintext: &[u8]) -> Vec<u8> {
        let nonces = Nonces::generate(&mut self.entropy);
        let history = self.cluster.history;
        encrypt_audit_body(
            &self.keyring.audit,
            BarrierEpoch(1),
            nonces,
            history,
            leaf_digest,
            plaintext,
        )
    }
}

/// The cluster.
#[derive(Clone)]
pub(crate) struct World {
    pub(crate) now: View,
    sequence: u64,
    pub(crate) stamp: u64,
}

/// Circumstances of every attempt in these tests.
pub(crate) fn circumstances() -> AttemptMetadata {
    AttemptMetadata {
        attempt: AttemptId::from_bytes([0xa1; 16]),
        request: RequestId::from_bytes([0xb2; 16]),
        source_address: "192.0.2.7:4711".into(),
        certificate_name: "billing".into(),
        node: NodeId::new(1).unwrap(),
        details: None,
        boot_count: 1,
        node_time: UnixMillis(1_000),
    }
}

pub(crate) fn init_token() -> InitTokenDigest {
    InitTokenDigest::from_token(&[7; 32]).unwrap()
}

pub(crate) fn seal_config(seal_epoch: u64) -> SealConfig {
    SealConfig {
        custody: <_>::default(),
        seal_epoch: SealEpoch(seal_epoch),
        shares: 2,
        threshold: 2,
        share_digests: vec![[1; 32], [2; 32]],
        init_token: init_token(),
    }
}

/// Public id of the token with which a caller logged in.
pub(crate) fn token_of(caller: &AuthenticatedCaller) -> TokenId {
    caller.token().expect("it logged in with a token").1
}

impl World {
    /// A cluster that is not initialised.
    pub(crate) fn empty() -> Self {
        let mut entropy = Counter::default();
        let now = View {
            tables: MapTables::new(),
            applied: LogIndex(1),
            cluster: ClusterInfo {
                id: ClusterId::from_bytes([0xc1; 16]),
                history: HistoryId::from_bytes([0xd1; 16]),
                account: "000000000000".parse().unwrap(),
                region: Region::new("local").unwrap(),
                earlier_histories: Vec::new(),
                sealed_ms: 0,
                migration: <_>::default(),
                journal_since_ms: 0,
                renewal: None,
                exposed_cas: Vec::new(),
                partition: Partition::default(),
                version: ClusterInfo::VERSION_KNOWN,
                batch_public_key: [0xb1; 32],
            },
            node_time: UnixMillis(1_000),
            keyring: Keyring::generate(&mut entropy),
            entropy,
        };
        Self { now, sequence: 0, stamp: 1_000 }
    }

    /// A cluster that is initialised and unsealed, and its first
    /// administrator's token.
    pub(crate) fn new() -> (Self, TokenSecret) {
        Self::of_version(ClusterInfo::VERSION_KNOWN)
    }

    /// The same with an older cluster version. It has none of that version's settings on.
    pub(crate) fn of_version(version: u32) -> (Self, TokenSecret) {
        let mut world = Self::empty();
        world.now.cluster.version = version;
        let (verdict, token) = world.init(1);
        assert_eq!(verdict, TransactionVerdict::Admitted);
        let mark = complete_unseal(
            world.now.applied,
            &world.now.plain_revisions(),
            &seal_config(1),
            (None, None),
        );
        assert_eq!(world.propose_leaf_only(&mark), TransactionVerdict::Admitted);
        (world, token)
    }

    /// Decides on an `init` with new keys; the returned view takes effect once the decision is
    /// admitted.
    pub(crate) fn decide_init(&self, seal_epoch: u64) -> (View, Decision, TokenSecret) {
        let mut view = self.now.clone();
        view.keyring = Keyring::generate(&mut view.entropy);
        view.cluster.history = HistoryId::from_random(view.entropy.random_array());
        let leftovers = self.now.all_rows();
        let administrator = PrincipalName::new("administrator_name", "root").unwrap();
        let config = seal_config(seal_epoch);
        let formation = InitInput {
            applied: self.now.applied,
            revisions: self.now.plain_revisions(),
            leftovers: &leftovers,
            cluster: &view.cluster,
            config: &config,
            index: &view.keyring.index,
            administrator: &administrator,
            node_time: view.node_time,
        };
        let wrap = |revision: Revision| revision.0.to_be_bytes().to_vec();
        let (decision, token) = create_initial_state(&formation, wrap, &mut view.entropy.clone());
        (view, decision, token)
    }

    pub(crate) fn init(&mut self, seal_epoch: u64) -> (TransactionVerdict, TokenSecret) {
        let (mut view, decision, token) = self.decide_init(seal_epoch);
        let encoded = encode_leaf_only(
            &decision,
            &circumstances(),
            Some(&mut view as &mut dyn TransactionEncryptor),
        );
        let verdict = self.propose_encoded(vec![encoded.unwrap()])[0];
        if verdict == TransactionVerdict::Admitted {
            self.now.keyring = view.keyring;
            self.now.cluster = view.cluster;
        }
        (verdict, token)
    }

    /// Applies decisions as one batch.
    pub(crate) fn propose_all(&mut self, decisions: &[&Decision]) -> Vec<TransactionVerdict> {
        let encoded = decisions.iter().map(|decision| {
            let salt = self.now.entropy.random_array();
            encode_transaction(decision, &circumstances(), salt, &mut self.now).unwrap()
        });
        let encoded = encoded.collect();
        self.propose_encoded(encoded)
    }

    pub(crate) fn propose(&mut self, decision: &Decision) -> TransactionVerdict {
        self.propose_all(&[decision])[0]
    }

    pub(crate) fn propose_leaf_only(&mut self, decision: &Decision) -> TransactionVerdict {
        let encoded = encode_leaf_only(decision, &circumstances(), None).unwrap();
        self.propose_encoded(vec![encoded])[0]
    }

    /// As a node's ledger does: the union of the read sets once.
    pub(crate) fn propose_encoded(
        &mut self,
        encoded: Vec<strongroom_model::EncodedTransaction>,
    ) -> Vec<TransactionVerdict> {
        let mut guards: Vec<store::Guard> = Vec::new();
        let mut transactions = Vec::new();
        for attempt in encoded {
            let mut transaction = attempt.transaction;
            transaction.reads = attempt
                .guards
                .into_iter()
                .map(|guard| {
                    let known = guards.iter().position(|known| *known == guard);
                    let place = known.unwrap_or_else(|| {
                        guards.push(guard);
                        guards.len() - 1
                    });
                    u32::try_from(place).unwrap()
                })
                .collect();
            transaction.reads.sort_unstable();
            transactions.push(transaction);
        }
        self.sequence += 1;
        let batch = store::Batch {
            node_id: 1,
            boot_count: 1,
            boot_nonce: 1,
            sequence: self.sequence,
            guards,
            transactions,
        };
        self.stamp += 1;
        let command = store::Command {
            format: 1,
            stamp_ms: self.stamp,
            body: Some(store::command::Body::Batch(batch.encode_to_vec())),
            signature: vec![1; 64],
        };
        let index = LogIndex(self.now.applied.0 + 1);
        let applied =
            apply(&mut self.now.tables, &ProposerPolicy::Anyone, index, &command.encode_to_vec())
                .unwrap();
        self.now.applied = index;
        match applied.outcome {
            CommandOutcome::Batch(outcome) => outcome.verdicts,
            other => panic!("the batch was refused: {other:?}"),
        }
    }

    /// Proposes a decision that must be admitted, and returns its result.
    pub(crate) fn commit<R>(
        &mut self,
        decided: Result<DecisionOutcome<R>, ReadError>,
    ) -> Result<R, Refusal> {
        let decided = decided.unwrap();
        assert_eq!(self.propose(&decided.decision), TransactionVerdict::Admitted);
        decided.result
    }

    /// A token of a principal, new or not.
    pub(crate) fn token(
        &mut self,
        by: &TokenSecret,
        name: &str,
        role: Role,
        ttl: u64,
    ) -> TokenSecret {
        let request = CreateToken::new(name, role.number(), ttl).unwrap();
        let caller = self.now.login(by);
        let mut entropy = self.now.entropy.clone();
        let decided = create_token(&self.now.context(), &caller, &request, &mut entropy);
        self.commit(decided).map(|created| created.token).unwrap_or_else(|refusal| {
            panic!("{refusal}");
        })
    }

    /// A new key.
    pub(crate) fn key(&mut self, by: &TokenSecret) -> KeyId {
        self.key_with(by, &[])
    }

    /// A new key with tags.
    pub(crate) fn key_with(&mut self, by: &TokenSecret, tagged: &[(&str, &str)]) -> KeyId {
        let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
        let request = request.with_tags(tags(tagged));
        let caller = self.now.login(by);
        let mut entropy = self.now.entropy.clone();
        let decided = create_key(&self.now.context(), &caller, &request, &mut entropy);
        self.commit(decided).map(|view| view.id).unwrap_or_else(|refusal| panic!("{refusal}"))
    }

    /// The key with the lowest id.
    pub(crate) fn first_key(&self) -> KeyId {
        let rows = rows_page(&self.now.tables, RowTable::Keys.number(), None, 1).unwrap();
        KeyId::from_slice(&rows[0].0).unwrap()
    }

    /// Does an administrator's call, by its decision.
    pub(crate) fn administer<R>(
        &mut self,
        by: &TokenSecret,
        decide: impl FnOnce(
            &DecisionContext<'_>,
            &AuthenticatedCaller,
            &mut Counter,
        ) -> Result<DecisionOutcome<R>, ReadError>,
    ) -> Result<R, Refusal> {
        let caller = self.now.login(by);
        let mut entropy = self.now.entropy.clone();
        let decided = decide(&self.now.context(), &caller, &mut entropy);
        self.commit(decided)
    }

    /// The scheduled tasks, the earliest first.
    pub(crate) fn schedule(&self) -> Vec<ScheduledKeyTask> {
        let rows = rows_page(&self.now.tables, RowTable::Schedule.number(), None, 10_000).unwrap();
        let scheduled = rows.into_iter().map(|(id, _)| {
            let id = RowId::from_slice(&id).unwrap();
            let row = self.now.read(RowTable::Schedule, &id).unwrap().unwrap();
            let TypedRow::Scheduled(scheduled) = row.row else { panic!("another row") };
            assert_eq!(RowId::parse_due_time(id.as_bytes()), Some(scheduled.due));
            scheduled
        });
        scheduled.collect()
    }

    /// Carries out the first task in the schedule; `None`: there is nothing to do.
    pub(crate) fn carry_out_first(&mut self) -> Option<TransactionVerdict> {
        let first = *self.schedule().first()?;
        let mut entropy = self.now.entropy.clone();
        let decision = perform_due_tasks(&self.now.context(), &[(first.task, first)], &mut entropy)
            .unwrap()?;
        Some(self.propose(&decision))
    }

    /// The newest event, with its body opened.
    pub(crate) fn newest_event(&self) -> EventView {
        let newest = AuditSequence(audit_size(&self.now.tables).unwrap() - 1);
        let stored = audit_leaf(&self.now.tables, newest).unwrap().unwrap();
        let sealed = audit_body(&self.now.tables, newest).unwrap();
        let opened = sealed.map(|sealed| {
            let digest = strongroom_audit::leaf_digest(&stored.leaf);
            let history = self.now.cluster.history;
            decrypt_audit_body(&self.now.keyring.audit, history, &digest, &sealed).unwrap()
        });
        EventView::new(&stored.leaf, opened.as_ref().map(|body| body.expose())).unwrap()
    }

    /// Sequence numbers of the events that a look-up by key finds.
    pub(crate) fn events_of(&self, key: KeyId) -> Vec<u64> {
        let all = AuditSequence(0)..AuditSequence(self.events());
        let found =
            leaves_by_key(&self.now.tables, &key, all, ScanOrder::Ascending, 10_000).unwrap();
        found.into_iter().map(|sequence| sequence.0).collect()
    }

    pub(crate) fn events(&self) -> u64 {
        audit_size(&self.now.tables).unwrap()
    }
}

pub(crate) fn alias(name: &str) -> AliasName {
    AliasName::new_editable("alias_name", name).unwrap()
}

pub(crate) fn tags(pairs: &[(&str, &str)]) -> Tags {
    let owned = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Tags::new("tags", owned).unwrap()
}

pub(crate) fn key_ref(id: KeyId) -> KeyReference {
    KeyReference::Id(id)
}

pub(crate) fn context(pairs: &[(&str, &str)]) -> Arc<Context> {
    let owned = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Arc::new(Context::new(owned).unwrap())
}

/// Every operation that a role may be asked about.
pub(crate) fn operations() -> impl Iterator<Item = Operation> {
    Operation::ALL.iter().copied()
}

pub(crate) fn whole_list(
    ctx: &DecisionContext<'_>,
    by: &AuthenticatedCaller,
    operation: Operation,
) -> ListScope {
    ListScope::new(ctx, by, operation, "").unwrap().unwrap()
}
