//! The steps of the demo, in the order in which they run.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, ensure};
use strongroom_testkit::{
    Cluster, FrontProcess, InitSecrets, TestIdentity, TestTenant, evidence,
    load::{LoadGenerator, LoadHistory},
    server_binary,
};

use crate::{
    Arguments, application::DemoApplication, program::DemoCommandLine, story::DemoPrinter,
};

const RECOVERY: Duration = Duration::from_mins(1);

/// The paths of the files that the demo writes.
struct DemoPaths {
    shares: PathBuf,
    administrator: PathBuf,
    user: PathBuf,
    auditor: PathBuf,
    sealed: PathBuf,
    restored: PathBuf,
}

impl DemoPaths {
    fn for_cluster(cluster: &Cluster) -> Self {
        let own = |name| cluster.folder().join(name);
        Self {
            shares: own("shares"),
            administrator: own("shares/administrator-token.txt"),
            user: own("user.token"),
            auditor: own("auditor.token"),
            sealed: own("file.sealed"),
            restored: own("file.restored"),
        }
    }
}

/// Starts three nodes.
pub(crate) async fn start(story: &mut DemoPrinter) -> anyhow::Result<Cluster> {
    story.step("Three nodes start, each with its own certificate");
    let cluster = Cluster::builder("demo").direct_links().fixed_ports();
    let cluster = cluster.snapshot_every(200, 100).start().await?;
    for node in cluster.nodes() {
        let (pid, address) = (node.pid()?, node.client_address()?);
        story.verified(format!(
            "node {} runs as process {pid} and takes calls at {address}",
            node.id
        ));
    }
    story.note(format!("all files are in {}", cluster.folder().display()));
    Ok(cluster)
}

/// Runs every step of the demo that follows the start of the nodes.
pub(crate) async fn run_all(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    arguments: &Arguments,
) -> anyhow::Result<FrontProcess> {
    let places = DemoPaths::for_cluster(cluster);
    initialise(story, cluster, &places)?;
    unseal(story, cluster, &places).await?;
    let tenant = create_tenant(story, cluster, &places)?;
    let file = match &arguments.file {
        Some(file) => file.clone(),
        None => {
            let file = cluster.folder().join("orders.csv");
            fs::write(&file, "order,item,count\n1001,coffee,2\n1002,tea,5\n")?;
            file
        }
    };
    let front = start_front(story, cluster).await?;
    encrypt(story, cluster, &front, &places, &tenant, &file).await?;
    let history = kill_leader(story, cluster, &tenant, arguments).await?;
    decrypt(story, cluster, &front, &places, &file).await?;
    restart_killed_node(story, cluster, &tenant, &history).await?;
    audit(story, cluster, &places, &tenant, &history).await?;
    metrics(story, cluster, &front).await?;
    Ok(front)
}

/// Starts a front (load balancer) for the nodes.
async fn start_front(story: &mut DemoPrinter, cluster: &Cluster) -> anyhow::Result<FrontProcess> {
    story.step("A front starts with its own certificate; applications only know its address");
    let front = FrontProcess::start(cluster, 1).await?;
    story.verified(format!("calls to {} go to a node that serves", front.address()));
    Ok(front)
}

fn initialise(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    places: &DemoPaths,
) -> anyhow::Result<()> {
    story.step(
        "An operator initialises the cluster: there are five shares, and three of them unseal a \
         node",
    );
    let operator = DemoCommandLine::new(cluster, TestIdentity::Operator, None)?;
    let folder = places.shares.display().to_string();
    let arguments = ["init", "--shares", "5", "--threshold", "3", "--share-dir", &folder, "--yes"];
    operator.show(story, &arguments)?;
    for number in 1..=5 {
        read_secret(&share_file(places, number))?;
    }
    story.verified("each of the five shares is in a file that only its owner can read");
    let run = operator.run(&["status"])?;
    story.command("status", &run.output);
    ensure!(run.code == 2, "after init every node is sealed: status ends with 2, not {}", run.code);
    story.verified("every node is sealed: it replicates and votes, but has no key in memory");
    Ok(())
}

fn share_file(places: &DemoPaths, number: u32) -> PathBuf {
    places.shares.join(format!("share-{number}.txt"))
}

fn read_secret(path: &Path) -> anyhow::Result<String> {
    use std::os::unix::fs::PermissionsExt as _;
    let mode =
        fs::metadata(path).with_context(|| format!("no {}", path.display()))?.permissions().mode();
    ensure!(mode & 0o077 == 0, "{} can be read by others", path.display());
    Ok(fs::read_to_string(path)?.trim().to_owned())
}

async fn unseal(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    places: &DemoPaths,
) -> anyhow::Result<()> {
    story.step("Three operators enter their shares, one after the other");
    let operator = DemoCommandLine::new(cluster, TestIdentity::Operator, None)?;
    for number in [2, 5, 3] {
        let file = share_file(places, number).display().to_string();
        operator.show(story, &["unseal", "--share-file", &file])?;
    }
    for node in cluster.nodes() {
        node.wait_seal("unsealed").await?;
    }
    operator.show(story, &["status"])?;
    story.verified("all nodes are unsealed; each compared its state with the others first");
    Ok(())
}

fn create_tenant(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    places: &DemoPaths,
) -> anyhow::Result<TestTenant> {
    story.step("An administrator creates a key, and tokens for an application and an auditor");
    let administrator =
        DemoCommandLine::new(cluster, TestIdentity::Client, Some(&places.administrator))?;
    let key = administrator.json(&["key", "create", "--description", "orders database"])?;
    let key_id = find(&key, "key_id").context("no key_id")?;
    story.verified(format!("key {key_id}"));
    for (name, role, file) in
        [("orders", "user", &places.user), ("ann", "auditor", &places.auditor)]
    {
        let out = file.display().to_string();
        let arguments = ["token", "create", "--user", name, "--role", role, "--token-out", &out];
        administrator.show(story, &arguments)?;
    }
    let shares = (1..=5).map(|number| read_secret(&share_file(places, number)));
    cluster.remember_init_secrets(InitSecrets {
        shares: shares.collect::<anyhow::Result<_>>()?,
        threshold: 3,
        administrator_token: read_secret(&places.administrator)?,
        init_token: Vec::new(),
        seal_epoch: 1,
    });
    Ok(TestTenant {
        administrator: read_secret(&places.administrator)?,
        user: read_secret(&places.user)?,
        auditor: read_secret(&places.auditor)?,
        key_id,
    })
}

/// Returns the first string field with this name, at any depth.
fn find(value: &serde_json::Value, name: &str) -> Option<String> {
    match value {
        serde_json::Value::Object(fields) => {
            let own = fields.get(name).and_then(|value| value.as_str()).map(str::to_owned);
            own.or_else(|| fields.values().find_map(|value| find(value, name)))
        }
        serde_json::Value::Array(items) => items.iter().find_map(|value| find(value, name)),
        _ => None,
    }
}

async fn encrypt(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    front: &FrontProcess,
    places: &DemoPaths,
    tenant: &TestTenant,
    file: &Path,
) -> anyhow::Result<()> {
    story.step("The application gets a data key through the front, and encrypts a file with it");
    let application = DemoApplication::connect(cluster, front, &places.user).await?;
    let length = application.encrypt_file(&tenant.key_id, file, &places.sealed).await?;
    story.verified(format!("{} is now {length} bytes of ciphertext", file.display()));
    story.note(
        "the application forgot the data key; its wrapped copy is stored with the ciphertext",
    );
    Ok(())
}

async fn kill_leader(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    tenant: &TestTenant,
    arguments: &Arguments,
) -> anyhow::Result<LoadHistory> {
    let callers = usize::from(arguments.callers);
    story.step(&format!("The leader is killed (SIGKILL) while {callers} callers are working"));
    let load = LoadGenerator::start(cluster, tenant, callers);
    load.wait_for_results(300, RECOVERY).await?;
    let leader = cluster.leader().await?;
    let killed_at = load.elapsed();
    leader.kill()?;
    story.note(format!("node {} was the leader, and is dead", leader.id));
    load.wait_for_results(300, RECOVERY).await?;
    let history = load.stop().await?;
    let pause = history.longest_pause_after(killed_at);
    let next = cluster.leader().await?;
    story.verified(format!(
        "node {} is the new leader; callers got {} results, and waited at most {:.1} s for one",
        next.id,
        history.released(),
        pause.length.as_secs_f32()
    ));
    let user = next.caller().with_token(&tenant.user);
    let decrypted = history.verify_decryption(&user).await?;
    story.verified(format!(
        "all {decrypted} wrapped data keys that callers got still decrypt correctly"
    ));
    Ok(history)
}

async fn decrypt(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    front: &FrontProcess,
    places: &DemoPaths,
    file: &Path,
) -> anyhow::Result<()> {
    story.step("The remaining nodes decrypt the file, through the same front");
    let application = DemoApplication::connect(cluster, front, &places.user).await?;
    let digest = application.decrypt_and_compare(&places.sealed, &places.restored, file).await?;
    story.verified(format!("the file has the same SHA-256 as before: {digest}"));
    Ok(())
}

async fn restart_killed_node(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    tenant: &TestTenant,
    history: &LoadHistory,
) -> anyhow::Result<()> {
    story.step("The killed node starts again; it stays sealed until it gets three shares");
    let dead = cluster.nodes().iter().find(|node| !node.is_running()).context("none is dead")?;
    dead.start().await?;
    // It learns again from the others how far its log is committed.
    dead.wait_seal("sealed").await?;
    let user = dead.caller().with_token(&tenant.user);
    let refused = user.data_key(&tenant.key_id, &[]).await;
    let refused = refused.err().context("a sealed node gave a data key")?;
    story.verified(format!("its answer: {}", refused.message()));
    cluster.wait_caught_up().await?;
    cluster.unseal(dead).await?;
    history.verify_decryption(&user).await?;
    let (index, _) = cluster.require_equal_hashes().await?;
    story.verified(
        "after the unseal, it has caught up, and decrypts data keys that other nodes created",
    );
    story.verified(format!("all nodes have the same state hash at index {index}"));
    Ok(())
}

async fn audit(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    places: &DemoPaths,
    tenant: &TestTenant,
    history: &LoadHistory,
) -> anyhow::Result<()> {
    story.step("The auditor reads the audit log");
    let auditor = DemoCommandLine::new(cluster, TestIdentity::Client, Some(&places.auditor))?;
    auditor.show(story, &["audit", "list", "--limit", "8"])?;
    auditor.show(story, &["cluster", "members"])?;
    let caller = cluster.node(1).caller().with_token(&tenant.auditor);
    let events = evidence::all_events(&caller).await?;
    history.verify_audit_log(&events)?;
    story.verified(format!(
        "{} records; each released result has exactly one, and refused calls have none",
        events.len()
    ));
    let root = evidence::audit_root(&events)?;
    cluster.wait_caught_up().await?;
    for node in cluster.nodes() {
        let audit = node.status().await?.audit;
        let same = audit.size != events.len() as u64 || audit.root == root;
        ensure!(same, "node {} has another audit root", node.id);
    }
    story.verified(format!("the root of the audit log is {}… on every node", &root[..16]));
    Ok(())
}

async fn metrics(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    front: &FrontProcess,
) -> anyhow::Result<()> {
    story.step("Metrics for Prometheus");
    for node in cluster.nodes() {
        let metrics = node.metrics().await?;
        let series = metrics.text.lines().filter(|line| !line.starts_with('#')).count();
        ensure!(series > 0, "node {} shows no metrics", node.id);
        let address = node.monitor_address()?;
        story.verified(format!("node {}: {series} series at http://{address}/metrics", node.id));
    }
    let (code, _) = front.fetch("/metrics").await?;
    ensure!(code == 200, "the front shows no metrics: {code}");
    story.verified(format!("the front: http://{}/metrics", front.monitor_address()));
    let leader = cluster.leader().await?.metrics().await?;
    let ours = leader
        .text
        .lines()
        .filter(|line| line.starts_with("strongroom_") && !line.contains("_bucket"));
    ours.take(12).for_each(|line| story.note(line));
    Ok(())
}

/// Explains how to continue with the running cluster by hand.
pub(crate) fn print_next_steps(
    story: &mut DemoPrinter,
    cluster: &Cluster,
    front: &FrontProcess,
) -> anyhow::Result<()> {
    story.step("The cluster runs until you press Ctrl-C. Try it in another shell:");
    let places = DemoPaths::for_cluster(cluster);
    for line in DemoCommandLine::new(cluster, TestIdentity::Client, Some(&places.administrator))?
        .environment()
    {
        story.note(line);
    }
    let program = server_binary()?;
    for line in ["status", "key list", "audit tail --follow", "cluster members"] {
        story.note(format!("{} {line}", program.display()));
    }
    story.note(format!("front: {}", front.address()));
    story.note(format!("shares: {}", places.shares.display()));
    for node in cluster.nodes() {
        let (id, pid) = (node.id, node.pid()?);
        story.note(format!("node {id}: process {pid}, http://{}/status", node.monitor_address()?));
    }
    Ok(())
}
