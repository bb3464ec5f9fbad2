//! Faults that fork the backups or make their files unreadable, and the restores of every branch afterwards.

use std::{collections::BTreeSet, process::Command, time::Duration};

use anyhow::{Context as _, anyhow, ensure};
use futures::future::try_join_all;
use strongroom_base::PLANT_VARIABLE;
use strongroom_jepsen::{
    schedule::{Fault, FaultOutcome, FaultPhase, Planned, note},
    value::EdnValue,
};
use strongroom_testkit::{
    Cluster, FakeObjectStore, TestTenant, faults::DiskImages, fixture::CliRunner, wait,
};

use crate::{
    finale::RETRY_TIMEOUT,
    prove, site_loss,
    stand::{EndpointClients, TestBench},
    workloads::backup,
};

/// How long callers work on each side of a fork.
const WHILE: Duration = Duration::from_secs(5);

/// Injects a fault that forks the backups or makes them unreadable, while the callers keep working.
pub(crate) async fn inject_fault(
    stand: &TestBench,
    store: &FakeObjectStore,
    tenant: &TestTenant,
    planned: &Planned,
) -> anyhow::Result<()> {
    println!("  fault {}: {}", planned.fault, planned.kind.name());
    note(
        &stand.history.recorder,
        planned,
        FaultPhase::Install,
        FaultOutcome::Installed,
        &stand.ids(),
    );
    if planned.kind == Fault::UnreadableFiles {
        freeze_newest(store);
        work_on(stand, &stand.cluster, tenant).await?;
    } else {
        kill_all(stand)?;
        let images = DiskImages::take(&stand.cluster)?;
        if planned.kind == Fault::CopyRuns {
            run_copy(stand, store, &images, tenant).await?;
        } else {
            stand.revive_all().await?;
            work_on(stand, &stand.cluster, tenant).await?;
            kill_all(stand)?;
            images.restore_into(&stand.cluster)?;
            stand.revive_all().await?;
            // Callers work twice as long here, so this side usually passes the other's log index.
            // The laws must hold either way.
            tokio::time::sleep(2 * WHILE).await;
        }
        prune(&stand.cluster, store, tenant).await?;
        work_on(stand, &stand.cluster, tenant).await?;
    }
    note(&stand.history.recorder, planned, FaultPhase::Heal, FaultOutcome::Installed, &stand.ids());
    Ok(())
}

fn kill_all(stand: &TestBench) -> anyhow::Result<()> {
    stand.cluster.kill_all()?;
    stand.nodes().iter().try_for_each(|node| stand.record_exit(node))
}

/// Both clusters start at the same time, so that they race for the next file.
async fn run_copy(
    stand: &TestBench,
    store: &FakeObjectStore,
    images: &DiskImages,
    tenant: &TestTenant,
) -> anyhow::Result<()> {
    let builder =
        Cluster::builder("copy").succeeding(&stand.cluster).nodes(stand.ids().len() as u64);
    let copy = builder.set("backup", "allow_http", true).prepare().await?;
    images.restore_into(&copy)?;
    copy.remember_init_secrets(stand.cluster.init_secrets());
    let started = async {
        try_join_all(copy.nodes().iter().map(|node| node.start())).await?;
        copy.unseal_all().await
    };
    tokio::try_join!(stand.revive_all(), started)?;
    work_on(stand, &copy, tenant).await?;
    prune(&copy, store, tenant).await?;
    copy.discard();
    Ok(())
}

/// Ensures that a cluster creates key versions of its own, including one of a key that the other
/// side also rotates.
async fn work_on(stand: &TestBench, cluster: &Cluster, tenant: &TestTenant) -> anyhow::Result<()> {
    tokio::time::sleep(WHILE).await;
    let caller = |token| cluster.node(1).caller().with_token(token);
    let place = EndpointClients {
        user: caller(&tenant.user),
        administrator: caller(&tenant.administrator),
        ..stand.endpoints[0].clone()
    };
    let key = &stand.steady_keys[0];
    wait::until("new versions are used", RETRY_TIMEOUT, || async {
        let mut scribe = stand.history.new_client();
        let used = async {
            site_loss::create_and_rotate(stand, &place, &mut scribe).await?;
            scribe.rotate_key(&place.administrator, key).await?;
            site_loss::encrypt(stand, &place, &mut scribe, key).await
        };
        used.await.map_err(|failed| anyhow!("{failed:?}"))
    })
    .await
}

/// Lets backup retention delete everything that it is allowed to. Fails unless it deletes some of
/// the log, because the run would then say nothing about retention.
///
/// A backup on request deletes no log, but the first backup of a new schedule does.
async fn prune(
    cluster: &Cluster,
    store: &FakeObjectStore,
    tenant: &TestTenant,
) -> anyhow::Result<()> {
    let shell = || CliRunner::new(cluster, &tenant.administrator);
    wait::until("retention deletes a segment", RETRY_TIMEOUT, || async {
        let before = segments(store);
        shell().run(&["backup", "schedule", "remove"])?;
        site_loss::set_schedule(shell(), store, &["--keep", "1"])?;
        wait::until("the first backup is made", RETRY_TIMEOUT, || async {
            let shown = shell().run_json(&["backup", "schedule", "show"])?.output;
            ensure!(shown["last_ms"].as_u64() > Some(0), "not yet");
            Ok(())
        })
        .await?;
        ensure!(!before.is_subset(&segments(store)), "all segments are still there");
        Ok(())
    })
    .await
}

/// Returns the names of the log segments of all branches.
fn segments(store: &FakeObjectStore) -> BTreeSet<String> {
    store.names().into_iter().filter(|name| name.contains("/log/")).collect()
}

fn freeze_newest(store: &FakeObjectStore) {
    const FROZEN: usize = 8;
    store.freeze(segments(store).into_iter().rev().take(FROZEN));
}

/// Restores without choosing a branch, as a hasty operator would, also with unreadable files. Then
/// restores each listed branch.
pub(crate) async fn restore_all(
    stand: &TestBench,
    store: &FakeObjectStore,
    tenant: &TestTenant,
) -> anyhow::Result<()> {
    let empty =
        async || Cluster::builder("restored").nodes(1).succeeding(&stand.cluster).start().await;
    store.freeze([]);
    let cluster = empty().await?;
    let listing = stand.history.new_client().invoke_offline("list-place", EdnValue::Nil);
    let line = format!("backup list {}", store.location_arguments());
    let files = CliRunner::new(&cluster, "")
        .with_env(FakeObjectStore::CREDENTIAL_VARIABLES)
        .run_json(&Vec::from_iter(line.split(' ')))?
        .output;
    let files = files.as_array().context("no list of files")?;
    let ends = files.iter().filter_map(|file| file["ends"].as_array()).flatten();
    let ends: BTreeSet<_> = ends.filter_map(|end| end.as_str()).collect();
    println!("  the backup location has these ends: {ends:?}");

    restore(stand, cluster, tenant, None).await?;
    freeze_newest(store);
    restore(stand, empty().await?, tenant, None).await?;
    store.freeze([]);
    for end in &ends {
        restore(stand, empty().await?, tenant, Some(end)).await?;
    }
    listing.ok(EdnValue::map([("ends", Vec::from_iter(ends).into())]));
    Ok(())
}

/// Runs `backup restore`. If that succeeds, tries to decrypt every blob on the restored cluster.
async fn restore(
    stand: &TestBench,
    cluster: Cluster,
    tenant: &TestTenant,
    branch: Option<&str>,
) -> anyhow::Result<()> {
    let place = stand.store.as_ref().context("the run has no store")?.location_arguments();
    let shell = CliRunner::new(&cluster, &tenant.administrator)
        .as_operator()
        .with_env(FakeObjectStore::CREDENTIAL_VARIABLES);
    let mut command = shell.command(&["backup", "restore"])?;
    command.args(place.split(' '));
    if let Some(branch) = branch {
        command.args(["--branch", branch]);
    } else if let Some(plant) = stand.plant {
        // The listed branches are restored without the bug: they show what the backup location has.
        let mut planted = Command::new(prove::program()?);
        let variables = command.get_envs().filter_map(|(name, value)| Some((name, value?)));
        planted.args(command.get_args()).envs(variables).env(PLANT_VARIABLE, plant.name());
        command = planted;
    }

    let asked = EdnValue::map([("branch", branch.map_or(EdnValue::Nil, EdnValue::from))]);
    let call = stand.history.new_client().invoke_offline("restore-place", asked);
    let output = command.output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        println!("  a restore is refused: {}", said.lines().last().unwrap_or("without a word"));
        call.fail("REFUSED");
        return cluster.finish().await;
    }
    let named: Vec<_> =
        said.lines().map(str::trim).filter(|line| line.starts_with("key ")).collect();
    call.ok(EdnValue::map([
        ("listed", EdnValue::Bool(branch.is_some())),
        ("named", named.into()),
        ("unread", EdnValue::Bool(said.contains("can't be read"))),
    ]));
    cluster.remember_init_secrets(stand.cluster.init_secrets());
    cluster.unseal_all().await?;
    backup::sweep(stand, &cluster, tenant).await?;
    cluster.finish().await
}
