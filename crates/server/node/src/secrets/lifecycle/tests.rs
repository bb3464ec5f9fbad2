use std::{assert_matches, time::Instant};

use strongroom_barrier::{self as barrier, InitRequest, Initialised, Nonces};
use strongroom_base::{ClusterId, HistoryId, SealEpoch};
use strongroom_model::{Partition, Region};

use super::*;
use crate::{entropy::OsEntropy, secrets::work_deadline::WorkDeadline};

/// A root key with three shares, two of which unseal.
fn init(epoch: u64) -> Initialised {
    let cluster = ClusterId::from_bytes([1; 16]);
    let request = InitRequest { cluster, seal_epoch: SealEpoch(epoch), shares: 3, threshold: 2 };
    barrier::initialise(request, &mut OsEntropy).unwrap()
}

fn text(share: &Share) -> String {
    share.expose_text().expose().to_owned()
}

/// A sealed node whose last share was just entered.
fn complete(made: &Initialised) -> (SealLifecycle, Vec<Share>, ShareRound) {
    let lifecycle = SealLifecycle::default();
    lifecycle.on_cluster_formed();
    lifecycle.submit_share(&made.config, &text(&made.shares[0]), UnixMillis(1)).unwrap();
    match lifecycle.submit_share(&made.config, &text(&made.shares[1]), UnixMillis(1)).unwrap() {
        (UnsealStep::Combine(shares), round) => (lifecycle, shares, round),
        (UnsealStep::NeedShares { missing }, _) => panic!("{missing} more shares are wanted"),
    }
}

/// What the shares open.
fn opened(made: &Initialised, shares: &[Share], generation: u64) -> Secrets {
    let revision = Revision(7);
    let record = made.wrap_keyring(revision, Nonces::generate(&mut OsEntropy));
    let unsealed = barrier::unseal(shares, &made.config, revision, &record).unwrap();
    let cluster = ClusterInfo {
        id: made.config.cluster(),
        history: HistoryId::from_bytes([2; 16]),
        earlier_histories: Vec::new(),
        sealed_ms: 0,
        migration: <_>::default(),
        journal_since_ms: 0,
        renewal: None,
        exposed_cas: Vec::new(),
        account: "000000000000".parse().unwrap(),
        region: Region::new("local").unwrap(),
        partition: Partition::default(),
        version: ClusterInfo::VERSION_KNOWN,
        batch_public_key: made.keyring.batch_public_key(),
    };
    Secrets::new(unsealed, cluster, Revision(1), generation)
}

/// A node that has its secrets and does not serve yet.
fn verifying(made: &Initialised) -> SealLifecycle {
    let (lifecycle, shares, round) = complete(made);
    assert!(lifecycle.begin_verifying(round, UnsealMethod::Shares(Vec::new()), |generation| {
        opened(made, &shares, generation)
    }));
    assert_eq!(lifecycle.phase(), NodePhase::Verifying);
    lifecycle
}

#[test]
fn shares_that_were_complete_before_a_seal_or_a_reset_unseal_nothing_after_it() {
    let made = init(1);
    for end in [SealLifecycle::seal, SealLifecycle::reset_unseal_progress] {
        let (lifecycle, shares, round) = complete(&made);
        assert!(!end(&lifecycle), "there are no secrets yet");
        assert!(!lifecycle.begin_verifying(
            round,
            UnsealMethod::Shares(Vec::new()),
            |generation| opened(&made, &shares, generation)
        ));
        assert_eq!(lifecycle.phase(), NodePhase::Sealed);
        assert!(lifecycle.secrets().is_none());
        // Nor do they wait for another last share.
        lifecycle.restore_shares(round, &made.config, shares, 2);
        assert_eq!(lifecycle.entered_share_count(), 0);
    }
}

#[test]
fn complete_shares_count_until_they_opened_the_keyring_or_did_not() {
    let made = init(1);
    let (lifecycle, shares, round) = complete(&made);
    let threshold = made.config.scheme().threshold();
    assert_eq!(lifecycle.progress(), (NodePhase::Sealed, threshold));
    assert!(lifecycle.begin_verifying(round, UnsealMethod::Shares(Vec::new()), |generation| {
        opened(&made, &shares, generation)
    }));
    assert_eq!(lifecycle.progress(), (NodePhase::Verifying, 0));

    let (lifecycle, _, round) = complete(&made);
    lifecycle.on_shares_used(round);
    assert_eq!(lifecycle.progress(), (NodePhase::Sealed, 0));
}

#[test]
fn a_reset_seals_a_node_that_does_not_serve_yet_and_no_other() {
    let made = init(1);
    let lifecycle = verifying(&made);
    let generation = lifecycle.secrets().unwrap().generation;
    assert!(lifecycle.reset_unseal_progress());
    assert!(lifecycle.secrets().is_none());
    assert!(!lifecycle.finish_verifying(generation, || true));
    assert_eq!(lifecycle.phase(), NodePhase::Sealed);

    let lifecycle = verifying(&made);
    let generation = lifecycle.secrets().unwrap().generation;
    assert!(lifecycle.finish_verifying(generation, || true));
    assert!(!lifecycle.reset_unseal_progress());
    assert!(lifecycle.may_release(generation));
}

#[test]
fn shares_of_a_replaced_seal_are_wiped_and_nobody_brings_it_back() {
    let (old, new) = (init(1), init(2));
    let lifecycle = SealLifecycle::default();
    lifecycle.submit_share(&old.config, &text(&old.shares[0]), UnixMillis(1)).unwrap();
    lifecycle.reconfigure(&new.config);
    assert_eq!(lifecycle.entered_share_count(), 0);
    lifecycle.submit_share(&new.config, &text(&new.shares[0]), UnixMillis(1)).unwrap();
    // From a caller that read the old configuration just before.
    let late = lifecycle.submit_share(&old.config, &text(&old.shares[1]), UnixMillis(1)).err();
    assert_matches!(late, Some(ShareRefusal::OldEpoch { .. }));
    assert_eq!(lifecycle.entered_share_count(), 1);
}

#[tokio::test]
async fn secrets_with_an_older_keyring_count_until_nobody_borrows_them() {
    let made = init(1);
    let lifecycle = verifying(&made);
    let borrowed = lifecycle.secrets().unwrap();
    let revision = Revision(9);
    let record = made.wrap_keyring(revision, Nonces::generate(&mut OsEntropy));
    lifecycle.replace_secrets(Secrets {
        unsealed: borrowed.unsealed.with_keyring_record(revision, &record).unwrap(),
        cluster: borrowed.cluster.clone(),
        cluster_revision: borrowed.cluster_revision,
        generation: borrowed.generation,
        signing_keys: <_>::default(),
    });
    assert_eq!(lifecycle.secrets().unwrap().keyring_revision(), revision);
    assert!(lifecycle.seal());
    assert!(!lifecycle.wait_until_wiped(Duration::ZERO).await);
    drop(borrowed);
    assert!(lifecycle.wait_until_wiped(Duration::from_secs(30)).await);
}

#[test]
fn only_uses_get_the_secrets_until_the_rows_are_scrubbed() {
    let lifecycle = verifying(&init(1));
    assert_eq!(lifecycle.secrets_for_key_operations().err(), Some(NodePhase::Verifying));
    assert!(lifecycle.finish_verifying(lifecycle.secrets().unwrap().generation, || true));
    assert!(lifecycle.secrets_for_key_operations().is_ok());
    assert_eq!(lifecycle.serving_secrets().err(), Some(NodePhase::Verifying));
    lifecycle.verification().assume_scrubbed();
    assert!(lifecycle.serving_secrets().is_ok());
    lifecycle.verification().on_snapshot_installed();
    assert_eq!(lifecycle.serving_secrets().err(), Some(NodePhase::Verifying));
}

#[test]
fn long_work_is_of_use_until_its_deadline_and_while_its_secrets_rule() {
    let lifecycle = verifying(&init(1));
    let generation = lifecycle.secrets().unwrap().generation;
    assert!(lifecycle.finish_verifying(generation, || true));
    let late = Instant::now() + Duration::from_mins(1);
    assert!(WorkDeadline::new(&lifecycle, generation, Instant::now()).has_expired());
    let patience = WorkDeadline::new(&lifecycle, generation, late);
    assert!(!patience.has_expired());
    assert!(lifecycle.seal());
    assert!(patience.has_expired());
}

#[test]
fn a_new_root_key_that_comes_again_and_again_pushes_out_no_other() {
    let (made, revision) = (init(1), Revision(8));
    let scheme = made.config.scheme();
    let [one, other] = [(); 2].map(|()| barrier::Rekey::new(&made.config, scheme, &mut OsEntropy));
    let record = one.wrap(&made.keyring, revision, Nonces::generate(&mut OsEntropy)).unwrap();
    let lifecycle = verifying(&made);
    let epoch = one.config().seal_epoch();
    assert!(lifecycle.unwrap_with_expected_root(one.config(), revision, &record).is_none());
    lifecycle.expect_root(epoch, one.root().duplicate());
    for _ in 0..=EXPECTED_ROOTS_MAX {
        lifecycle.expect_root(epoch, other.root().duplicate());
    }
    assert!(lifecycle.unwrap_with_expected_root(one.config(), revision, &record).is_some());
    // A sealed node keeps none.
    lifecycle.expect_root(epoch, one.root().duplicate());
    lifecycle.seal();
    assert!(lifecycle.unwrap_with_expected_root(one.config(), revision, &record).is_none());
}
