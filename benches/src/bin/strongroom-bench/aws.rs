//! Data keys by the protocol of AWS KMS, beside moto, which stands in for AWS KMS on many laptops, and beside gRPC.
//!
//! The same client asks both, and signs each request. A cluster of three nodes has TLS and an audit record of a quorum
//! for each call; moto has neither, and keeps everything in memory.

use std::{
    fs,
    net::SocketAddr,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::Args;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use strongroom_benches::{
    lanes::Lanes,
    load::{Call, Target, closed, histogram, quantile_ms},
    stats::Sample,
};
use strongroom_testkit::{AwsClient, create_access_key, free_address, wait};
use tokio::task::JoinSet;

use crate::{report::Figures, stand};

const REQUIREMENTS: &str = "moto[kms,server]==5.2.7\n";
/// Allows what the load does.
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
    "Action": ["kms:CreateKey", "kms:GenerateDataKey"], "Resource": "*"}}"#;
/// Calls before those that count: connections are opened.
const LEAD_IN: Duration = Duration::from_millis(300);
/// For moto to listen.
const START: Duration = Duration::from_secs(30);

#[derive(Args)]
pub(crate) struct Aws {
    /// Calls in flight
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [1, 16, 64])]
    in_flight: Vec<usize>,
    /// Rounds; each measures all three, one after the other
    #[arg(long, default_value_t = 6)]
    rounds: usize,
    /// Length of one measurement, in milliseconds
    #[arg(long, default_value_t = 2000)]
    slice_ms: u64,
}

/// A process of moto; ends with this value.
struct Moto(Child, SocketAddr);

impl Moto {
    async fn start() -> anyhow::Result<Self> {
        let programs = stand::install("moto", REQUIREMENTS)
            .context("moto comes from PyPI, and needs python3 with venv")?;
        let address = free_address()?;
        let mut command = Command::new(programs.join("moto_server"));
        command.args(["-H", "127.0.0.1", "-p", &address.port().to_string()]);
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let moto = Self(child.spawn()?, address);
        wait::until("moto listens", START, || async {
            Ok(tokio::net::TcpStream::connect(address).await.map(drop)?)
        })
        .await?;
        Ok(moto)
    }
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// Where a client of AWS calls, with which key.
struct Subject {
    /// Caller `n` uses client `n` modulo their number.
    clients: Vec<AwsClient>,
    request: Value,
}

impl Subject {
    async fn new(clients: Vec<AwsClient>) -> anyhow::Result<Self> {
        let made = clients[0].kms("CreateKey", &json!({})).await?;
        let key = made.body["KeyMetadata"]["KeyId"].clone();
        anyhow::ensure!(key.is_string(), "no key: {made:?}");
        Ok(Self { clients, request: json!({ "KeyId": key, "KeySpec": "AES_256" }) })
    }

    /// Calls a second, and their latencies.
    async fn slice(
        &self,
        in_flight: usize,
        length: Duration,
    ) -> anyhow::Result<(f64, Histogram<u64>)> {
        let (from, mut callers) = (Instant::now() + LEAD_IN, JoinSet::new());
        for position in 0..in_flight {
            let client = self.clients[position % self.clients.len()].clone();
            callers.spawn(call(client, self.request.clone(), from, from + length));
        }
        let mut latencies_us = histogram();
        while let Some(counted) = callers.join_next().await {
            for latency in counted?? {
                latencies_us.saturating_record(latency);
            }
        }
        let calls = u32::try_from(latencies_us.len()).unwrap_or(u32::MAX);
        Ok((f64::from(calls) / length.as_secs_f64(), latencies_us))
    }
}

/// Calls until `until`; latencies of the calls that were answered since `from`, in microseconds.
async fn call(
    client: AwsClient,
    request: Value,
    from: Instant,
    until: Instant,
) -> anyhow::Result<Vec<u64>> {
    let mut latencies = Vec::new();
    loop {
        let started = Instant::now();
        let answer = client.kms("GenerateDataKey", &request).await?;
        anyhow::ensure!(answer.status == 200, "{}: {}", answer.error(), answer.reason());
        let ended = Instant::now();
        if ended > until {
            return Ok(latencies);
        }
        if ended > from {
            latencies.push(u64::try_from((ended - started).as_micros()).unwrap_or(u64::MAX));
        }
    }
}

impl Aws {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let cluster = stand::cluster("aws", 3).serving().await?;
        let tenant = cluster.tenant().await?;
        let by = cluster.administrator(cluster.node(1));
        let key = create_access_key(&by, "laptop", POLICY).await?;
        let ca = fs::read(cluster.pki().ca_path())?;
        let servers = stand::servers(cluster.nodes())?;
        let first = AwsClient::new(&ca, servers[0].address, key)?;
        let own = servers.iter().map(|server| first.at(server.address)).collect();
        let own = Subject::new(own).await?;
        let moto = Moto::start().await?;
        let at_moto = AwsClient {
            endpoint: format!("http://{}", moto.1),
            region: "us-east-1".to_owned(),
            ..first
        };
        let other = Subject::new(vec![at_moto]).await?;
        let lanes = Lanes::connect(&servers, 2, cluster.pki(), &tenant.user).await?;
        let processes = cluster.nodes().iter().map(|node| node.pid());
        let processes: Vec<u32> = processes.collect::<anyhow::Result<_>>()?;
        let keys: Arc<[String]> = [tenant.key_id].into();
        let target = Target { lanes: &lanes, keys, call: Call::DataKey, servers: &processes };

        let (mut figures, length) = (Figures::default(), Duration::from_millis(self.slice_ms));
        for in_flight in self.in_flight.iter().copied() {
            let names = ["moto", "three nodes, AWS's protocol", "three nodes, gRPC"];
            let mut rates = <[Vec<f64>; 3]>::default();
            let mut latencies_us = [histogram(), histogram(), histogram()];
            for _ in 0..self.rounds {
                let grpc = closed::slice(&target, in_flight, length).await?;
                anyhow::ensure!(grpc.refused.is_empty(), "gRPC: {:?}", grpc.refused);
                let slices = [
                    other.slice(in_flight, length).await?,
                    own.slice(in_flight, length).await?,
                    (grpc.rate(), grpc.latency_us),
                ];
                for (position, (rate, latency_us)) in slices.into_iter().enumerate() {
                    rates[position].push(rate);
                    latencies_us[position].add(latency_us)?;
                }
            }
            for ((name, rates), latency_us) in names.into_iter().zip(rates).zip(&latencies_us) {
                let name = format!("{in_flight} in flight: {name}");
                let median = Sample::new(rates).median();
                figures.round(format!("{name}: data keys a second"), median, 0, "/s");
                figures.round(format!("{name}: p50"), quantile_ms(latency_us, 0.5), 2, "ms");
                figures.round(format!("{name}: p99"), quantile_ms(latency_us, 0.99), 2, "ms");
            }
        }
        cluster.finish().await?;
        Ok(figures)
    }
}
