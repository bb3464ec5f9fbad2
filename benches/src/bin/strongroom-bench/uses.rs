//! Audited uses of a key, held against a bare echo of the same messages.

use std::time::{Duration, Instant};

use clap::Args;
use strongroom_benches::{
    draw::{Comparison, Kept, draw},
    load::{Call, closed, per_second, quantile_ms},
    machine::Tasks,
    rounds::Total,
};
use strongroom_testkit::Cluster;

use crate::{
    ratios::{Slices, total},
    report::Figures,
    stand::{self, Stand},
};

#[derive(Args)]
pub(crate) struct Uses {
    /// Members of the cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: u64,
    /// Calls in flight, on all nodes together
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=2048))]
    in_flight: u16,
    /// Request this many data keys in each call to the cluster, but not to the echo
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=256))]
    batch: Option<u32>,
    /// Time limit in seconds, after the start of the cluster
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Only load the cluster, for this many seconds, to use a profiler
    #[arg(long)]
    only_cluster_seconds: Option<u64>,
    #[command(flatten)]
    slices: Slices,
}

impl Uses {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let cluster = stand::cluster("uses", self.nodes).serving().await?;
        let stand = Stand::of(&cluster, self.slices.connections).await?;
        let processes: Vec<_> = stand.processes().iter().map(u32::to_string).collect();
        println!("nodes: {}", processes.join(","));
        let figures = match self.only_cluster_seconds {
            Some(seconds) => self.only_cluster(&cluster, &stand, seconds).await?,
            None => self.against_echo(&cluster, &stand).await?,
        };
        cluster.finish().await?;
        Ok(figures)
    }

    fn call(&self) -> Call {
        self.batch.map_or(Call::DataKey, Call::DataKeys)
    }

    async fn against_echo(&self, cluster: &Cluster, stand: &Stand) -> anyhow::Result<Figures> {
        let subject = stand.target(self.call());
        let in_flight = usize::from(self.in_flight);
        let mut comparisons = [Comparison::new(subject, in_flight).with_probe(cluster.folder())];
        let until = Instant::now() + Duration::from_secs(self.seconds);
        draw(&stand.limit(), &mut comparisons, &self.slices.wanted(), until).await?;
        let leader = cluster.leader().await?.id;
        let [comparison] = comparisons;
        let kept = comparison.kept(&self.slices.tolerance());
        Ok(self.figures(&kept, leader))
    }

    fn figures(&self, kept: &Kept, leader: u64) -> Figures {
        let mut figures = Figures::default();
        figures.add("nodes", self.nodes, "");
        figures.add("leader at the end", leader, "");
        figures.add("calls in flight", self.in_flight, "");
        figures.add("connections to each node", self.slices.connections, "");
        figures.add("data keys in each call", self.batch.unwrap_or(1), "");
        figures.add("rounds kept", kept.len(), "");
        figures.add("rounds discarded, stolen CPU time", kept.thrown.stolen, "");
        figures.add("rounds discarded, other processes", kept.thrown.foreign, "");
        figures.round("stolen CPU time, median", 100.0 * kept.stolen.median(), 1, "%");
        figures.round("CPU time of other processes, median", 100.0 * kept.foreign.median(), 1, "%");
        let ratios = kept.ratios();
        for (name, share) in [("median", 0.5), ("lower quartile", 0.25), ("upper quartile", 0.75)] {
            figures.round(
                format!("data keys a second, divided by the echo's calls a second, {name}"),
                ratios.quantile(share),
                3,
                "x",
            );
        }
        total(&mut figures, "echo", &kept.echo());
        total(&mut figures, "cluster", &kept.subject());
        let corrected = kept.corrected_us(usize::from(self.in_flight));
        figures.round("cluster: latency p99, corrected", quantile_ms(&corrected, 0.99), 2, "ms");
        figures.round(
            "server CPU for a call, divided by the echo's",
            kept.server_cpu().median(),
            2,
            "x",
        );
        figures.round("fdatasync of 4 KiB, p50", kept.fdatasync_ms().median(), 2, "ms");
        figures
    }

    /// Load without echo, with the CPU time of the nodes' threads.
    async fn only_cluster(
        &self,
        cluster: &Cluster,
        stand: &Stand,
        seconds: u64,
    ) -> anyhow::Result<Figures> {
        let leader = [cluster.leader().await?.pid()?];
        println!("leader: {}", leader[0]);
        let leader_before = Tasks::of_all(&leader)?;
        let before = Tasks::of_all(stand.processes())?;
        let length = Duration::from_secs(seconds);
        let target = stand.target(self.call());
        let slice = closed::slice(&target, usize::from(self.in_flight), length).await?;
        let after = Tasks::of_all(stand.processes())?;
        let mut figures = Figures::default();
        total(&mut figures, "cluster", &Total::of([&slice]));
        for (refusal, count) in &slice.refused {
            figures.add(format!("refused: {refusal}"), *count, "");
        }
        figures.round("stolen CPU time", 100.0 * slice.stolen, 1, "%");
        figures.round("CPU time of other processes", 100.0 * slice.foreign, 1, "%");
        for (name, cpu) in Tasks::of_all(&leader)?.since(&leader_before) {
            let micros = 1e6 / per_second(slice.answered, cpu);
            figures.round(format!("leader: CPU time for a call, threads {name}"), micros, 1, "µs");
        }
        let all = after.since(&before);
        let sum: Duration = all.iter().map(|(_, cpu)| *cpu).sum();
        for (name, cpu) in all {
            let share = 100.0 * cpu.as_secs_f64() / sum.as_secs_f64();
            figures.round(format!("share of CPU time, threads {name}"), share, 1, "%");
        }
        Ok(figures)
    }
}
