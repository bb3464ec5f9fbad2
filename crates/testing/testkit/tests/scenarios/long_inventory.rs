//! The inventory streams: ten times as many keys need no more memory, and ten times the time.

use std::{
    env, fs,
    io::{BufRead as _, BufReader},
    ops::Range,
    process::Stdio,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream};
use strongroom_testkit::{Cluster, fixture::CliRunner, wait};
use strongroom_wire::v1::{CreateKeyRequest, Tag};

/// The larger number of keys, unless the variable `INVENTORY_KEYS` has another.
const KEYS_DEFAULT: usize = 100_000;
const CREATIONS_IN_FLIGHT: usize = 128;
/// Holding 90,000 more keys would take several times as much, even as compact text.
const MEMORY_GROWTH_BYTES_MAX: u64 = 4 << 20;
/// Linear growth is 10, and quadratic growth 100. The margin is for the node's cache, into which
/// only the smaller number of keys fits.
const TIME_RATIO_MAX: f64 = 20.0;

/// Each command, and a text that it prints once for each key of this test.
const COMMANDS: [(&str, &str); 4] = [
    ("key list --all --long", "tenant="),
    ("key list --all --long --output json", "\"tag_key\""),
    ("key list --csv", "tenant="),
    ("key list --csv --filter unused=1s", "tenant="),
];

#[derive(Clone, Copy)]
struct Cost {
    time: Duration,
    peak_bytes: u64,
}

async fn create_keys(cluster: &Cluster, numbers: Range<usize>) {
    let administrator = &cluster.administrator(cluster.node(1));
    let create = |number: usize| async move {
        let request = CreateKeyRequest {
            description: format!("The data of the tenant {number}"),
            tags: vec![Tag { tag_key: "tenant".to_owned(), tag_value: number.to_string() }],
            client_token: number.to_string(),
            ..<_>::default()
        };
        let created = wait::until("a key is created", Duration::from_mins(1), || async {
            Ok(administrator.keys().create_key(request.clone()).await?)
        });
        created.await.unwrap();
    };
    stream::iter(numbers).for_each_concurrent(CREATIONS_IN_FLIGHT, create).await;
}

/// Runs a command, and returns the number of keys that it has printed, with its cost.
fn run(shell: &CliRunner<'_>, (line, mark): (&str, &str)) -> (usize, Cost) {
    let mut command = shell.command(&Vec::from_iter(line.split(' '))).unwrap();
    let started = Instant::now();
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let (mut count, mut peak_bytes) = (0_usize, 0);
    // The command waits for this loop once the pipe is full, so it can be measured almost to its end.
    for printed in BufReader::new(child.stdout.take().unwrap()).lines() {
        if printed.unwrap().contains(mark) {
            if count.is_multiple_of(100) {
                peak_bytes = peak_memory_bytes(child.id()).unwrap_or(peak_bytes);
            }
            count += 1;
        }
    }
    assert!(child.wait().unwrap().success(), "{line}");
    assert!(peak_bytes > 0, "the memory of `{line}` was never measured");
    (count, Cost { time: started.elapsed(), peak_bytes })
}

/// Returns `None` if the process has exited.
fn peak_memory_bytes(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1)?;
    Some(kib.parse::<u64>().unwrap() * 1024)
}

/// Returns the cost of each command in the faster of two runs, so that a pause of the machine does
/// not count.
async fn measure(cluster: &Cluster, keys: usize) -> [Cost; COMMANDS.len()] {
    let shell = CliRunner::new(cluster, &cluster.init_secrets().administrator_token);
    wait::until("every key is older than a second", Duration::from_mins(5), || async {
        let (count, _) = run(&shell, COMMANDS[3]);
        anyhow::ensure!(count == keys, "{count} of {keys} keys");
        Ok(())
    })
    .await
    .unwrap();
    COMMANDS.map(|command| {
        let runs = [run(&shell, command), run(&shell, command)];
        assert_eq!(runs.map(|(count, _)| count), [keys; 2], "{}", command.0);
        runs.into_iter().map(|(_, cost)| cost).min_by_key(|cost| cost.time).unwrap()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_inventory_has_flat_memory_and_linear_time() {
    let many = env::var("INVENTORY_KEYS").map_or(KEYS_DEFAULT, |keys| keys.parse().unwrap());
    let few = many / 10;
    let cluster = Cluster::builder("inventory").nodes(1).serving().await.unwrap();
    create_keys(&cluster, 0..few).await;
    let small = measure(&cluster, few).await;
    create_keys(&cluster, few..many).await;
    let large = measure(&cluster, many).await;

    let results = || COMMANDS.iter().map(|(line, _)| line).zip(small.iter().zip(&large));
    for (line, (small, large)) in results() {
        for (keys, Cost { time, peak_bytes }) in [(few, small), (many, large)] {
            println!("{line}: {keys} keys in {time:.2?}, with {} KiB", peak_bytes / 1024);
        }
    }
    for (line, (small, large)) in results() {
        assert!(large.peak_bytes <= small.peak_bytes + MEMORY_GROWTH_BYTES_MAX, "memory of {line}");
        assert!(large.time.div_duration_f64(small.time) <= TIME_RATIO_MAX, "time of {line}");
    }
    cluster.finish().await.unwrap();
}
