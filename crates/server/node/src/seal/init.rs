//! `init`: forms a cluster and creates its root key and shares.
//!
//! Until the first unseal it may be retried with the same init token, each time with a new root
//! key, new shares and a higher seal epoch. So a lost response does no harm. If two `init` calls
//! race, the loser gets a refusal, and never sees shares.

use std::time::Instant;

use bytes::Bytes;
use strongroom_barrier::{self as barrier, InitRequest, Share};
use strongroom_base::{ClusterId, HistoryId, SealEpoch, limits};
use strongroom_crypto::{Nonces, ShareScheme, TokenSecret};
use strongroom_model::{
    self as model, ClusterInfo, InitInput, InitTokenDigest, LeftoverRow, ObservedRowVersion,
    Partition, PrincipalName, Region, RowId, RowTable, SealConfig,
};
use strongroom_operations::Reason;
use strongroom_share_encryption::{AgeRecipient, ShareRecipient};
use strongroom_state::TransactionVerdict;
use strongroom_store_proto::store::{Custody, PlainName};
use strongroom_wire::v1;
use tonic::Status;
use zeroize::Zeroize;

use crate::{
    commit::{
        caller::UnverifiedCaller,
        errors,
        ledger::{self, BatchResolution, CommitAttempt},
        record,
    },
    core::NodeCore,
    entropy::{OsEntropy, random_id},
    membership::{form, migration},
    seal::{custody, unsealers::UnsealerRecipient},
    secrets::{RowCipher, records},
};

/// The name of the first administrator, if the request has none.
pub const DEFAULT_ADMINISTRATOR_NAME: &str = "root";
/// The maximum number of rows in one table that an earlier `init`, which was never unsealed, can
/// have left.
const LEFTOVERS_MAX: usize = 64;

fn refusal_to_status(refusal: model::Refusal) -> Status {
    errors::refused(&refusal)
}

/// Forms the cluster, and returns its shares and the first administrator's token.
pub async fn init(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    mut request: v1::InitRequest,
) -> Result<v1::InitResponse, Status> {
    let token = InitTokenDigest::from_token(&request.init_token).map_err(refusal_to_status)?;
    request.init_token.zeroize();
    let name = match request.administrator_name.as_str() {
        "" => DEFAULT_ADMINISTRATOR_NAME,
        name => name,
    };
    let administrator =
        PrincipalName::new("administrator_name", name).map_err(refusal_to_status)?;
    let scheme = ShareScheme::new(request.shares, request.threshold)
        .map_err(|error| errors::invalid_value("threshold", &error))?;
    let (deadline, receivers) =
        (caller.deadline().0, InitReceivers::from_request(core, &request, scheme).await?);
    migration::require_no_older_member(core).await?;
    form::form(core, request.allow_absent, deadline).await?;
    core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;

    let (encoded, output) =
        prepare_init(core, caller, token, &administrator, (scheme, &receivers))?;
    propose_init_transaction(core, encoded, deadline).await?;
    tracing::info!(
        seal_epoch = output.seal_epoch.0,
        shares = scheme.shares(),
        threshold = scheme.threshold(),
        "the cluster is formed; every node is sealed"
    );
    Ok(output.to_response(&receivers))
}

/// Who receives the shares, the administrator's token and the root key that `init` creates, other
/// than its caller.
struct InitReceivers {
    /// The share holders, each of whom gets one share encrypted to their key. If it is empty, the
    /// caller gets all shares.
    holders: Vec<ShareRecipient>,
    /// The age public key to which the first administrator's token is encrypted, or `None` to
    /// return the token as plain text.
    token_recipient: Option<AgeRecipient>,
    /// The unsealers that get the new root key, for auto-unseal.
    unsealers: Vec<UnsealerRecipient>,
}

impl InitReceivers {
    async fn from_request(
        core: &NodeCore,
        request: &v1::InitRequest,
        scheme: ShareScheme,
    ) -> Result<Self, Status> {
        let holders = custody::parse_request_holders(&request.holders, scheme.shares())?;
        let token_recipient = Some(&*request.token_recipient)
            .filter(|it| !it.is_empty())
            .map(AgeRecipient::parse)
            .transpose();
        let token_recipient = token_recipient.map_err(|error| {
            errors::invalid_argument("token_recipient", &format!("is refused: {error}"))
        })?;
        let names = std::collections::BTreeSet::from_iter(&request.unsealers);
        if names.len() > limits::UNSEALERS_MAX {
            return Err(errors::invalid_argument(
                "unsealers",
                &format!("must be at most {}", limits::UNSEALERS_MAX),
            ));
        }
        let unsealers = names.into_iter().map(|name| UnsealerRecipient::for_request(core, name));
        Ok(Self {
            holders,
            token_recipient,
            unsealers: futures::future::try_join_all(unsealers).await?,
        })
    }
}

/// The secrets that `init` shows once, if its transaction is committed. They are converted to text
/// only then, because text made earlier could not be wiped.
struct InitOutput {
    root_key_shares: Vec<Share>,
    administrator_token: TokenSecret,
    cluster_id: ClusterId,
    /// The number of this set of shares. It increases when `init` is retried, which makes the
    /// earlier shares void.
    seal_epoch: SealEpoch,
}

impl InitOutput {
    /// Builds the response to `Init`. The shares and the token are encrypted for their recipients,
    /// if the request named any.
    fn to_response(
        &self,
        InitReceivers { holders, token_recipient, .. }: &InitReceivers,
    ) -> v1::InitResponse {
        let token = self.administrator_token.expose_text();
        v1::InitResponse {
            shares: custody::hand_out(&self.root_key_shares, holders),
            administrator_token: token_recipient
                .as_ref()
                .map_or_else(|| token.expose().to_owned(), |it| it.encrypt(token.expose())),
            cluster_id: self.cluster_id.to_string(),
            seal_epoch: self.seal_epoch.0,
        }
    }
}

/// Generates the root key, keyring and shares, and builds the transaction that forms the cluster.
fn prepare_init(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    token: InitTokenDigest,
    administrator: &PrincipalName,
    (scheme, receivers): (ShareScheme, &InitReceivers),
) -> Result<(model::EncodedTransaction, InitOutput), Status> {
    let applied = core.cluster.raft.applied();
    let EarlierInit { revisions, seal_config, leftover_rows } = core
        .replica
        .state
        .read(|reader| read_earlier_init(reader))
        .map_err(|error| errors::internal(&error))?;
    let seal_epoch = model::check_init_allowed(seal_config.as_ref(), &revisions, token)
        .map_err(refusal_to_status)?;

    let (root_key_shares, threshold) = (scheme.shares(), scheme.threshold());
    let init_request = InitRequest {
        cluster: core.config.cluster.id,
        seal_epoch,
        shares: root_key_shares.into(),
        threshold: threshold.into(),
    };
    let initialised = barrier::initialise(init_request, &mut OsEntropy)
        .map_err(|error| errors::invalid_value("threshold", &error))?;
    let cluster = ClusterInfo {
        id: core.config.cluster.id,
        history: HistoryId::from_random(random_id()),
        earlier_histories: Vec::new(),
        sealed_ms: 0,
        migration: <_>::default(),
        journal_since_ms: 0,
        renewal: None,
        exposed_cas: Vec::new(),
        account: core.config.cluster.account.clone(),
        region: Region::new(core.config.cluster.region.clone())
            .map_err(|error| errors::internal(&error))?,
        partition: Partition::new(core.config.cluster.partition.clone())
            .map_err(|error| errors::internal(&error))?,
        version: ClusterInfo::VERSION_KNOWN,
        batch_public_key: initialised.keyring.batch_public_key(),
    };
    let config = SealConfig {
        seal_epoch,
        shares: root_key_shares,
        threshold,
        share_digests: initialised.config.share_digests().to_vec(),
        init_token: token,
        custody: Custody {
            holders: custody::to_holder_records(&receivers.holders),
            unsealers: receivers
                .unsealers
                .iter()
                .map(|it| it.encrypt_root_key(cluster.id, seal_epoch, &initialised.root))
                .collect(),
            ..Custody::default()
        },
    };
    let mut cipher = RowCipher::new(&initialised.keyring, &cluster);
    let init_input = InitInput {
        applied,
        revisions,
        leftovers: &leftover_rows,
        cluster: &cluster,
        config: &config,
        index: &cipher,
        administrator,
        node_time: core.clock.now(),
    };
    let wrap = |revision| initialised.wrap_keyring(revision, Nonces::generate(&mut OsEntropy));
    let (decision, secret) = model::create_initial_state(&init_input, wrap, &mut OsEntropy);
    let metadata = record::attempt_metadata_with_details(core, Some(caller));
    let encoded = model::encode_transaction(&decision, &metadata, random_id(), &mut cipher);
    let encoded = encoded.map_err(|error| errors::internal(&error))?;
    let (root_key_shares, administrator_token) = (initialised.shares, secret);
    Ok((
        encoded,
        InitOutput { root_key_shares, administrator_token, cluster_id: cluster.id, seal_epoch },
    ))
}

/// What an earlier `init` has left in the state.
struct EarlierInit {
    /// The current revisions of the cluster record, the seal configuration, the keyring and the
    /// unseal mark.
    revisions: model::SealRecordRevisions,
    seal_config: Option<SealConfig>,
    leftover_rows: Vec<LeftoverRow>,
}

/// Reads the records and rows that a previous attempt to initialise the cluster has left, which a
/// retry must replace.
fn read_earlier_init(
    reader: &impl strongroom_state::TablesReader,
) -> Result<EarlierInit, records::RecordsError> {
    let seal = strongroom_state::read_plain_record(reader, PlainName::SealConfig)?;
    Ok(EarlierInit {
        revisions: records::revisions(reader)?,
        seal_config: seal.map(|record| SealConfig::decode(&record.value)).transpose()?,
        leftover_rows: read_leftover_rows(reader)?,
    })
}

/// Returns the rows of an earlier `init` with the same token. They are encrypted under a keyring
/// that can't be decrypted any more.
fn read_leftover_rows(
    reader: &impl strongroom_state::TablesReader,
) -> Result<Vec<LeftoverRow>, strongroom_state::TablesError> {
    let mut rows = Vec::new();
    for table in RowTable::ALL {
        for (id, row) in strongroom_state::rows_page(reader, table.number(), None, LEFTOVERS_MAX)? {
            let (Ok(id), Ok(tag)) =
                (RowId::from_slice(&id), strongroom_crypto::row_tag(&row.value))
            else {
                continue;
            };
            rows.push(LeftoverRow {
                table,
                id,
                version: ObservedRowVersion { revision: row.revision, tag },
            });
        }
    }
    Ok(rows)
}

/// Proposes the transaction that forms the cluster in a batch of its own, and waits for the
/// verdict. The batch is unsigned, because no node is unsealed yet.
async fn propose_init_transaction(
    core: &NodeCore,
    encoded: model::EncodedTransaction,
    deadline: Instant,
) -> Result<(), Status> {
    let model::EncodedTransaction { transaction, guards } = encoded;
    let mut attempt = [CommitAttempt { transaction, guards, deadline }];
    let sequence = core.commit.sequences.next();
    let batch = ledger::encode_batch(core.node, core.boot, sequence, attempt.iter_mut());
    let is_before_deadline = || Instant::now() < deadline;
    match core
        .commit
        .proposer
        .propose(sequence, Bytes::from(batch), None, is_before_deadline, |_| true)
        .await
    {
        BatchResolution::Applied(outcome) => match outcome.verdicts.first() {
            Some(TransactionVerdict::Admitted) => Ok(()),
            _ => Err(errors::already_exists(
                Reason::AlreadyInitialised,
                "another init was faster; this one had no effect and showed no shares",
            )),
        },
        BatchResolution::Refused => Err(errors::no_quorum()),
        BatchResolution::Abandoned => Err(errors::outcome_unknown()),
    }
}
