//! PUT, GET and listings through the S3 gateway, beside SeaweedFS.
//!
//! One client calls both in turns, over TLS. They share the machine and the disk with it, and with
//! three nodes. The gateway's store is a directory, and it syncs each PUT.

mod requests;
mod seaweedfs;

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use clap::Args;
use strongroom_testkit::{GatewayProcess, Sse, create_access_key};

use self::{
    requests::{BUCKET, Load, Method, Target},
    seaweedfs::SeaweedFs,
};
use crate::{report::Figures, stand};

/// Objects from this size on go one at a time.
const LARGE_KIB: usize = 8 * 1024;
const LISTED_OBJECT_KIB: usize = 4;

#[derive(Args)]
pub(crate) struct Objects {
    /// Sizes of the objects, in KiB
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [4, 40, 1024, 12_800, 128_000])]
    kib: Vec<usize>,
    /// Numbers of objects in a listing, in ascending order; 0 for no listing
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [2000, 20_000])]
    listed: Vec<usize>,
    /// Requests in flight, for objects below 8 MiB
    #[arg(long, default_value_t = 16)]
    in_flight: usize,
    /// Rounds; each measures all servers, one after the other
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Least length of one measurement, in milliseconds
    #[arg(long, default_value_t = 700)]
    slice_ms: u64,
    /// Also measure PUT and GET with the gateway's other kinds of encryption, and without any
    #[arg(long)]
    each_encryption: bool,
}

/// The gateway's default encryption is SSE-S3.
fn name(sse: Sse) -> &'static str {
    match sse {
        Sse::S3 => "gateway",
        Sse::Default => "gateway without encryption",
        Sse::Kms => "gateway with SSE-KMS",
        Sse::BucketKey => "gateway with a bucket key",
        Sse::Double => "gateway with DSSE-KMS",
        Sse::Customer => "gateway with SSE-C",
    }
}

fn random_content(kib: usize) -> Bytes {
    let mut content = vec![0_u8; kib * 1024];
    rand::fill(&mut content[..]);
    content.into()
}

/// Writes out what a server has left unsynced, so that the next one does not wait for it.
fn flush_disk(folder: &Path) -> anyhow::Result<()> {
    let status = Command::new("sync").arg("--file-system").arg(folder).status();
    ensure!(status.context("can't run sync")?.success(), "sync failed");
    Ok(())
}

/// Adds the rates of each target, and the ratio of the first two: the gateway and SeaweedFS.
fn add_rates(
    figures: &mut Figures,
    what: &str,
    targets: &[Target],
    rates: Vec<Vec<f64>>,
    unit: &'static str,
) {
    let ratios = rates[0].iter().zip(&rates[1]).map(|(own, peer)| own / peer).collect();
    for (target, rates) in targets.iter().zip(rates) {
        figures.rounds(&format!("{what}, {}", target.name), rates, 0, unit);
    }
    figures.rounds(&format!("{what}, gateway / SeaweedFS"), ratios, 2, "");
}

impl Objects {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        ensure!(self.listed.is_sorted(), "--listed must be in ascending order");
        let cluster = stand::cluster("objects", 3).serving().await?;
        let key_id = cluster.tenant().await?.key_id;
        let token = GatewayProcess::create_token(&cluster).await?;
        let gateway =
            GatewayProcess::start(&cluster, 1, &token, "default_encryption = 'none'").await?;
        let by = cluster.administrator(cluster.node(1));
        let client =
            gateway.client(create_access_key(&by, "owner", GatewayProcess::ALL_RIGHTS).await?)?;
        client.s3("PUT", &format!("/{BUCKET}"), &[], "").await?;
        let folder = cluster.folder().join("seaweedfs");
        let peer = SeaweedFs::start(&folder, cluster.pki(), BUCKET).await?;

        let own = |sse: Sse| Target {
            name: name(sse),
            client: client.clone(),
            upload_headers: sse.upload_headers(&key_id),
            download_headers: sse.download_headers(),
        };
        let of_peer =
            Target { name: "SeaweedFS", client: peer.client.clone(), ..own(Sse::Default) };
        let mut targets = vec![own(Sse::S3), of_peer];
        if self.each_encryption {
            targets.extend(Sse::ALL.into_iter().filter(|sse| *sse != Sse::S3).map(own));
        }

        let mut figures = Figures::default();
        figures.add("version of SeaweedFS", peer.version.as_str(), "");
        for kib in &self.kib {
            self.transfer(*kib, &targets, &folder, &mut figures).await?;
        }
        self.list(&targets[..2], &folder, &mut figures).await?;
        let status =
            fs::read_to_string(format!("/proc/{}/status", gateway.pid().context("no gateway")?))?;
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        figures.mib("most memory of the gateway", peak.context("no VmHWM")?.parse::<u64>()? * 1024);
        drop(peer);
        gateway.kill();
        cluster.finish().await?;
        Ok(figures)
    }

    /// Measures PUT and GET of objects of one size. `disk` is a folder on the servers' disk.
    async fn transfer(
        &self,
        kib: usize,
        targets: &[Target],
        disk: &Path,
        figures: &mut Figures,
    ) -> anyhow::Result<()> {
        let mut load = Load {
            folder: String::new(),
            content: random_content(kib),
            in_flight: if kib < LARGE_KIB { self.in_flight } else { 1 },
            length: Duration::from_millis(self.slice_ms),
        };
        let (scale, unit) = if kib < 1024 { (1.0, "/s") } else { (kib as f64 / 1024.0, "MiB/s") };
        let mut puts = vec![Vec::new(); targets.len()];
        let mut gets = puts.clone();
        for round in 0..self.rounds {
            for (index, target) in targets.iter().enumerate() {
                load.folder = format!("sized-{kib}-{round}-{index}");
                puts[index].push(target.measure(Method::Put, &load).await? * scale);
                flush_disk(disk)?;
                gets[index].push(target.measure(Method::Get, &load).await? * scale);
            }
        }
        add_rates(figures, &format!("{kib} KiB, PUT"), targets, puts, unit);
        add_rates(figures, &format!("{kib} KiB, GET"), targets, gets, unit);
        Ok(())
    }

    /// Measures full listings of one folder, in objects a second.
    async fn list(
        &self,
        targets: &[Target],
        disk: &Path,
        figures: &mut Figures,
    ) -> anyhow::Result<()> {
        let (content, mut filled) = (random_content(LISTED_OBJECT_KIB), 0);
        for objects in self.listed.iter().copied().filter(|objects| *objects > 0) {
            for target in targets {
                target.fill(filled..objects, &content).await?;
                flush_disk(disk)?;
            }
            filled = objects;
            for (change, how) in [(Some(&content), " while they change"), (None, "")] {
                let mut rates = vec![Vec::new(); targets.len()];
                for _ in 0..self.rounds {
                    for (target, rates) in targets.iter().zip(&mut rates) {
                        let time = target.list(objects, change).await?;
                        rates.push(objects as f64 / time.as_secs_f64());
                    }
                }
                add_rates(
                    figures,
                    &format!("{objects} objects, listing{how}"),
                    targets,
                    rates,
                    "/s",
                );
            }
        }
        Ok(())
    }
}
