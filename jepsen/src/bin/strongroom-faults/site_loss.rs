//! A run that ends with the loss of the site. Callers create, rotate and import keys and use them
//! immediately, while the object store for backups is sometimes slow or down.

use std::{fs, ops::RangeInclusive, sync::Arc};

use anyhow::{Context as _, anyhow};
use rand::{RngExt as _, seq::IndexedRandom as _};
use strongroom_jepsen::schedule::{Fault, FaultOutcome, FaultPhase, Schedule, note};
use strongroom_testkit::{
    Cluster, FakeObjectStore, ObjectStoreFault, TestTenant, fixture::CliRunner, wait,
};

use crate::{
    branches,
    calls::MaterialToImport,
    finale::RETRY_TIMEOUT,
    monitor, nemesis,
    scribe::{RecordedCallError, RecordingClient},
    stand::{EndpointClients, TestBench},
    workloads::{self, BarrierRotationRate, backup, import},
};

/// Minimum number of successes for a run to count.
pub(crate) const OK_MIN: [(&str, u64); 3] =
    [("create-key", 10), ("rotate-key", 5), ("import-material", 2)];

const MISHAPS: [ObjectStoreFault; 4] = [
    ObjectStoreFault::Slow,
    ObjectStoreFault::HoldsWrites,
    ObjectStoreFault::Busy,
    ObjectStoreFault::Refuses,
];
/// How long the object store is healthy, and how long it is faulty, in milliseconds.
const WELL_MS: RangeInclusive<u64> = 3_000..=7_000;
const UNWELL_MS: RangeInclusive<u64> = 500..=4_000;

/// Starts an object store, and turns on continuous backup to it.
pub(crate) async fn start_store(shell: CliRunner<'_>) -> anyhow::Result<FakeObjectStore> {
    let store = FakeObjectStore::start().await?;
    set_schedule(shell, &store, &[])?;
    Ok(store)
}

/// Turns on continuous backup to `store`, with new key material held back and these further flags.
pub(crate) fn set_schedule(
    shell: CliRunner<'_>,
    store: &FakeObjectStore,
    flags: &[&str],
) -> anyhow::Result<()> {
    let location = store.location_arguments();
    let words = ["backup schedule set", &location, "--continuous --hold-new-material"];
    command(shell, &[&words, flags].concat().join(" "))
}

fn command(shell: CliRunner<'_>, line: &str) -> anyhow::Result<()> {
    shell
        .with_env(FakeObjectStore::CREDENTIAL_VARIABLES)
        .run(&Vec::from_iter(line.split(' ')))
        .map(drop)
}

/// Runs callers and faults, loses the site, restores it, and decrypts every blob.
pub(crate) async fn run(stand: &Arc<TestBench>, schedule: &Schedule) -> anyhow::Result<()> {
    let store = stand.store.as_ref().context("the run has no store")?;
    let loss = schedule.faults.last().context("the run has no fault")?;
    let tenant = stand.cluster.tenant().await?;
    let mut monitors = monitor::start(stand);
    let mut callers = workloads::start(&[], BarrierRotationRate::Seldom, stand);
    for place in &stand.endpoints {
        callers.spawn(use_new_material(Arc::clone(stand), place.clone()));
    }

    tokio::select! {
        () = nemesis::run_schedule(stand, schedule) => {}
        () = disturb(store, stand.history.new_client()) => {}
    }
    let is_of_place = |kind| Fault::BACKUP_FAULTS.contains(kind) && *kind != Fault::SiteLost;
    let of_place: Vec<_> = schedule.faults.iter().filter(|it| is_of_place(&it.kind)).collect();
    for planned in &of_place {
        store.set_fault(
            (!stand.history.seed.is_multiple_of(2)).then_some(ObjectStoreFault::IgnoresConditions),
        );
        branches::inject_fault(stand, store, &tenant, planned).await?;
    }
    let is_time = match stand.history.seed.is_multiple_of(2) {
        true => until_a_hold_has_ended(stand, store).await,
        false => Ok(()),
    };
    // What is on its way to the store never arrives.
    store.set_fault(Some(ObjectStoreFault::Refuses));
    let killed = stand.cluster.kill_all();
    stand.stop_callers();
    monitors.shutdown().await;
    callers.join_all().await;
    is_time.and(killed)?;
    for node in stand.nodes() {
        stand.record_exit(&node)?;
        for entry in fs::read_dir(node.data_dir())? {
            let path = entry?.path();
            if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
        }
    }
    println!("  fault {}: the site is lost", loss.fault);
    note(&stand.history.recorder, loss, FaultPhase::Install, FaultOutcome::Installed, &stand.ids());

    tokio::time::sleep(FakeObjectStore::SLOW_WRITE).await;
    store.set_fault(None);
    if !of_place.is_empty() {
        note(
            &stand.history.recorder,
            loss,
            FaultPhase::Heal,
            FaultOutcome::Installed,
            &stand.ids(),
        );
        return branches::restore_all(stand, store, &tenant).await;
    }
    let restored = restore(stand, store, &tenant).await?;
    note(&stand.history.recorder, loss, FaultPhase::Heal, FaultOutcome::Installed, &stand.ids());
    backup::sweep(stand, &restored, &tenant).await?;
    restored.require_equal_hashes().await?;
    restored.finish().await
}

/// Makes the object store alternate between healthy and faulty.
async fn disturb(store: &FakeObjectStore, mut scribe: RecordingClient) {
    loop {
        store.set_fault(None);
        scribe.pause(WELL_MS).await;
        store.set_fault(MISHAPS.choose(&mut scribe.random).copied());
        scribe.pause(UNWELL_MS).await;
    }
}

/// Returns as soon as a new version has encrypted something, while the store is slow.
async fn until_a_hold_has_ended(stand: &TestBench, store: &FakeObjectStore) -> anyhow::Result<()> {
    store.set_fault(Some(ObjectStoreFault::Slow));
    wait::until("a new version is used", RETRY_TIMEOUT, || async {
        let mut scribe = stand.history.new_client();
        let place = stand.random_member(&mut scribe);
        create_and_rotate(stand, place, &mut scribe).await.map_err(|failed| anyhow!("{failed:?}"))
    })
    .await
}

async fn use_new_material(stand: Arc<TestBench>, place: EndpointClients) {
    let mut scribe = stand.history.new_client();
    while stand.should_continue() {
        let done = match scribe.random.random_range(0..3) {
            0 => create_and_rotate(&stand, &place, &mut scribe).await,
            1 => create_and_import(&stand, &place, &mut scribe).await,
            // Other callers use this key all the time.
            _ => scribe.rotate_key(&place.administrator, &stand.steady_keys[0]).await.map(drop),
        };
        scribe.pause_after(done, 0..=300).await;
    }
}

pub(crate) async fn create_and_rotate(
    stand: &TestBench,
    place: &EndpointClients,
    scribe: &mut RecordingClient,
) -> Result<(), RecordedCallError> {
    let token = format!("held-{}", scribe.unique_number());
    let key = scribe.create_key(&place.administrator, &token).await?;
    encrypt(stand, place, scribe, &key).await?;
    scribe.rotate_key(&place.administrator, &key).await?;
    encrypt(stand, place, scribe, &key).await
}

async fn create_and_import(
    stand: &TestBench,
    place: &EndpointClients,
    scribe: &mut RecordingClient,
) -> Result<(), RecordedCallError> {
    let token = format!("held-{}", scribe.unique_number());
    let key = scribe.create_empty_key(&place.administrator, &token).await?;
    let material = MaterialToImport::random(scribe);
    // A caller whose import has an unknown outcome may try the key, too.
    let imported = import::import(scribe, stand, &key, material, None).await;
    encrypt(stand, place, scribe, &key).await.and(imported)
}

pub(crate) async fn encrypt(
    stand: &TestBench,
    place: &EndpointClients,
    scribe: &mut RecordingClient,
    key: &str,
) -> Result<(), RecordedCallError> {
    let blob = scribe.create_ciphertext(&place.user, key, None).await?;
    stand.blobs.lock().push(blob);
    Ok(())
}

/// Restores as far as the store allows: the checker decides whether that is far enough.
async fn restore(
    stand: &TestBench,
    store: &FakeObjectStore,
    tenant: &TestTenant,
) -> anyhow::Result<Cluster> {
    let cluster = Cluster::builder("restored").succeeding(&stand.cluster).start().await?;
    let operator = CliRunner::new(&cluster, &tenant.administrator).as_operator();
    command(
        operator,
        &format!("backup restore {} --allow-incomplete", store.location_arguments()),
    )?;
    cluster.remember_init_secrets(stand.cluster.init_secrets());
    cluster.unseal_all().await?;
    Ok(cluster)
}
