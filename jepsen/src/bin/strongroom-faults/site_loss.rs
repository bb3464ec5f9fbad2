//! A run that ends with the loss of the site. Callers create, rotate and import keys and use them
//! at once, while the store for backups is sometimes slow or down.

use std::{fs, ops::RangeInclusive, sync::Arc};

use anyhow::{Context as _, anyhow};
use rand::{RngExt as _, seq::IndexedRandom as _};
use strongroom_jepsen::schedule::{Fault, Installed, Phase, Schedule, note};
use strongroom_testkit::{Cluster, Mishap, ObjectStore, Tenant, fixture::Shell, wait};

use crate::{
    branches,
    calls::Brought,
    finale::PATIENCE,
    monitor, nemesis,
    scribe::{Failed, Scribe},
    stand::{Place, Stand},
    workloads::{self, Rotations, backup, import},
};

/// Minimum number of successes for a run to count.
pub(crate) const OK_MIN: [(&str, u64); 3] =
    [("create-key", 10), ("rotate-key", 5), ("import-material", 2)];

const MISHAPS: [Mishap; 4] = [Mishap::Slow, Mishap::HoldsWrites, Mishap::Busy, Mishap::Refuses];
/// How long the store is well, and how long it is not, in milliseconds.
const WELL_MS: RangeInclusive<u64> = 3_000..=7_000;
const UNWELL_MS: RangeInclusive<u64> = 500..=4_000;

/// Starts a store, and lets the cluster copy its log there and hold new material.
pub(crate) async fn start_store(shell: Shell<'_>) -> anyhow::Result<ObjectStore> {
    let store = ObjectStore::start().await?;
    command(
        shell,
        &format!("backup schedule set {} --continuous --hold-new-material", store.place()),
    )?;
    Ok(store)
}

fn command(shell: Shell<'_>, line: &str) -> anyhow::Result<()> {
    shell.with(ObjectStore::KEYS).run(&Vec::from_iter(line.split(' '))).map(drop)
}

/// Runs callers and faults, loses the site, restores it, and decrypts every blob.
pub(crate) async fn run(stand: &Arc<Stand>, schedule: &Schedule) -> anyhow::Result<()> {
    let store = stand.store.as_ref().context("the run has no store")?;
    let loss = schedule.faults.last().context("the run has no fault")?;
    let tenant = stand.cluster.tenant().await?;
    let mut monitors = monitor::start(stand);
    let mut callers = workloads::start(&[], Rotations::Seldom, stand);
    for place in &stand.places {
        callers.spawn(use_new_material(Arc::clone(stand), place.clone()));
    }

    tokio::select! {
        () = nemesis::act(stand, schedule) => {}
        () = disturb(store, stand.book.scribe()) => {}
    }
    let is_of_place = |kind| Fault::OF_BACKUPS.contains(kind) && *kind != Fault::SiteLost;
    let of_place: Vec<_> = schedule.faults.iter().filter(|it| is_of_place(&it.kind)).collect();
    for planned in &of_place {
        store.misbehave((!stand.book.seed.is_multiple_of(2)).then_some(Mishap::IgnoresConditions));
        branches::strike(stand, store, &tenant, planned).await?;
    }
    let is_time = match stand.book.seed.is_multiple_of(2) {
        true => until_a_hold_has_ended(stand, store).await,
        false => Ok(()),
    };
    // What is on its way to the store never arrives.
    store.misbehave(Some(Mishap::Refuses));
    let killed = stand.cluster.kill_all();
    stand.stop_callers();
    monitors.shutdown().await;
    callers.join_all().await;
    is_time.and(killed)?;
    for node in stand.nodes() {
        stand.note_end(&node)?;
        for entry in fs::read_dir(node.data_dir())? {
            let path = entry?.path();
            if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
        }
    }
    println!("  fault {}: the site is lost", loss.fault);
    note(&stand.book.recorder, loss, Phase::Install, Installed::Installed, &stand.ids());

    tokio::time::sleep(ObjectStore::SLOW_WRITE).await;
    store.misbehave(None);
    if !of_place.is_empty() {
        note(&stand.book.recorder, loss, Phase::Heal, Installed::Installed, &stand.ids());
        return branches::restore_all(stand, store, &tenant).await;
    }
    let restored = restore(stand, store, &tenant).await?;
    note(&stand.book.recorder, loss, Phase::Heal, Installed::Installed, &stand.ids());
    backup::sweep(stand, &restored, &tenant).await?;
    restored.equal_hashes().await?;
    restored.finish().await
}

/// Lets the store be well and unwell in turn.
async fn disturb(store: &ObjectStore, mut scribe: Scribe) {
    loop {
        store.misbehave(None);
        scribe.pause(WELL_MS).await;
        store.misbehave(MISHAPS.choose(&mut scribe.random).copied());
        scribe.pause(UNWELL_MS).await;
    }
}

/// Returns as soon as a new version has encrypted something, while the store is slow.
async fn until_a_hold_has_ended(stand: &Stand, store: &ObjectStore) -> anyhow::Result<()> {
    store.misbehave(Some(Mishap::Slow));
    wait::until("a new version is used", PATIENCE, || async {
        let mut scribe = stand.book.scribe();
        let place = stand.any_member(&mut scribe);
        create_and_rotate(stand, place, &mut scribe).await.map_err(|failed| anyhow!("{failed:?}"))
    })
    .await
}

async fn use_new_material(stand: Arc<Stand>, place: Place) {
    let mut scribe = stand.book.scribe();
    while stand.goes_on() {
        let done = match scribe.random.random_range(0..3) {
            0 => create_and_rotate(&stand, &place, &mut scribe).await,
            1 => create_and_import(&stand, &place, &mut scribe).await,
            // Other callers use this key all the time.
            _ => scribe.rotate_key(&place.administrator, &stand.steady_keys[0]).await.map(drop),
        };
        scribe.rest(done, 0..=300).await;
    }
}

pub(crate) async fn create_and_rotate(
    stand: &Stand,
    place: &Place,
    scribe: &mut Scribe,
) -> Result<(), Failed> {
    let token = format!("held-{}", scribe.name());
    let key = scribe.create_key(&place.administrator, &token).await?;
    encrypt(stand, place, scribe, &key).await?;
    scribe.rotate_key(&place.administrator, &key).await?;
    encrypt(stand, place, scribe, &key).await
}

async fn create_and_import(
    stand: &Stand,
    place: &Place,
    scribe: &mut Scribe,
) -> Result<(), Failed> {
    let token = format!("held-{}", scribe.name());
    let key = scribe.create_empty_key(&place.administrator, &token).await?;
    let material = Brought::draw(scribe);
    // A caller whose import has an unknown outcome may try the key, too.
    let imported = import::import(scribe, stand, &key, material, None).await;
    encrypt(stand, place, scribe, &key).await.and(imported)
}

pub(crate) async fn encrypt(
    stand: &Stand,
    place: &Place,
    scribe: &mut Scribe,
    key: &str,
) -> Result<(), Failed> {
    let blob = scribe.make(&place.user, key, None).await?;
    stand.blobs.lock().push(blob);
    Ok(())
}

/// Restores as far as the store allows: the checker decides whether that is far enough.
async fn restore(stand: &Stand, store: &ObjectStore, tenant: &Tenant) -> anyhow::Result<Cluster> {
    let cluster = Cluster::builder("restored").succeeding(&stand.cluster).start().await?;
    let operator = Shell::new(&cluster, &tenant.administrator).as_operator();
    command(operator, &format!("backup restore {} --allow-incomplete", store.place()))?;
    cluster.remember(stand.cluster.ceremony());
    cluster.unseal_all().await?;
    Ok(cluster)
}
