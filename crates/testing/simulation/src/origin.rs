//! The result of `init`: root key, shares, first keyring. Created once for all lives, because
//! sharing a root key takes longer than a life.

use std::sync::LazyLock;

use prost::Message;
use strongroom_barrier::{InitRequest, Initialised, Unsealed, initialise, unseal};
use strongroom_base::{ClusterId, HistoryId, Revision, SealEpoch};
use strongroom_crypto::{Entropy, Nonces};
use strongroom_fuzz::Random;
use strongroom_store_proto::store::{ClusterRecord, SealConfigRecord};

const CLUSTER: ClusterId = ClusterId::from_bytes([0xc1; 16]);
/// Number of shares and threshold, by seal epoch from 1.
const SCHEMES: [(u32, u32); 6] = [(3, 2), (1, 1), (5, 3), (2, 2), (4, 4), (3, 2)];

/// The randomness of a life, as crate `crypto` takes it.
pub(crate) struct Drawn<'a>(pub(crate) &'a mut Random);

impl Entropy for Drawn<'_> {
    fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill(bytes);
    }
}

/// What one `init` made.
pub(crate) struct Origin {
    pub(crate) made: Initialised,
    /// The shares as they were handed out.
    pub(crate) shares: Vec<String>,
    public_key: [u8; 32],
    /// A node that was unsealed once: others are copied from it.
    unsealed: Unsealed,
}

static ORIGINS: LazyLock<Vec<Origin>> = LazyLock::new(|| {
    let mut random = Random::new(0);
    (1..).zip(SCHEMES).map(|(epoch, scheme)| Origin::new(epoch, scheme, &mut random)).collect()
});

impl Origin {
    fn new(epoch: u64, (shares, threshold): (u32, u32), random: &mut Random) -> Self {
        let request =
            InitRequest { cluster: CLUSTER, seal_epoch: SealEpoch(epoch), shares, threshold };
        let made = initialise(request, &mut Drawn(random)).expect("the scheme is a valid one");
        let first = Revision(1);
        let record = made.wrap_keyring(first, Nonces::generate(&mut Drawn(random)));
        let enough = &made.shares[..threshold as usize];
        let unsealed = unseal(enough, &made.config, first, &record);
        Self {
            shares: made.shares.iter().map(|it| it.expose_text().expose().to_owned()).collect(),
            public_key: made.keyring.batch_public_key(),
            unsealed: unsealed.expect("the shares of an `init` open its keyring"),
            made,
        }
    }

    /// The one of a seal epoch; `None` after the last.
    pub(crate) fn of(epoch: u64) -> Option<&'static Self> {
        ORIGINS.get(usize::try_from(epoch.checked_sub(1)?).ok()?)
    }

    /// That of some other seal epoch.
    pub(crate) fn other_than(epoch: u64) -> &'static Self {
        Self::of(epoch + 1).unwrap_or(&ORIGINS[0])
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.made.config.seal_epoch().0
    }

    /// History of the rows of a cluster that was formed so.
    pub(crate) fn history(&self) -> HistoryId {
        HistoryId::from_bytes([self.epoch() as u8; 16])
    }

    pub(crate) fn public_key(&self) -> &[u8; 32] {
        &self.public_key
    }

    /// A node with the keyring of a committed record, without entering shares.
    pub(crate) fn unsealed(&self, revision: Revision, record: &[u8]) -> Unsealed {
        self.unsealed.with_keyring_record(revision, record).expect("the root key opens its keyring")
    }

    pub(crate) fn cluster_record(&self) -> Vec<u8> {
        let record = ClusterRecord {
            earlier: Vec::new(),
            sealed_ms: 0,
            skipped_aws_event_names: false,
            migration: None,
            journal_since_ms: 0,
            renewal: None,
            exposed_ca_ids: Vec::new(),
            cluster_id: CLUSTER.as_bytes().to_vec(),
            history_id: self.history().as_bytes().to_vec(),
            account: "000000000000".to_owned(),
            region: "local".to_owned(),
            version: 1,
            batch_public_key: self.public_key.to_vec(),
            partition: String::new(),
        };
        record.encode_to_vec()
    }

    pub(crate) fn seal_record(&self, init_token: u8) -> Vec<u8> {
        let config = &self.made.config;
        let record = SealConfigRecord {
            seal_epoch: self.epoch(),
            shares: config.scheme().shares().into(),
            threshold: config.scheme().threshold().into(),
            share_digests: config.share_digests().iter().map(|it| it.to_vec()).collect(),
            init_token_digest: vec![init_token; 32],
            custody: None,
        };
        record.encode_to_vec()
    }
}
