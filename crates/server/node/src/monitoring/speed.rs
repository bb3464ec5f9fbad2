//! Measures how fast this node's processor and disk are, and decides whether they are too slow (ADR
//! 0091).
//!
//! A process that waits for a processor also measures long syncs and round trips. So those count
//! only while its processor is fast.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_wire::peer::Fitness;

use crate::{config::RaftTimes, core::NodeCore};

/// How long a probe sleeps between samples. It is not a divisor of 100 ms, the usual period of CPU
/// limits, so that all phases of that period are sampled.
const PROBE_INTERVAL: Duration = Duration::from_millis(130);
/// How long a node keeps its samples of scheduling delay, from which it judges whether its
/// processor is slow.
const WAITS_KEPT_FOR: Duration = Duration::from_secs(10);
/// The minimum number of wait samples, which are kept regardless of age because a starved process
/// takes fewer.
const WAITS_MIN: usize = 4;
/// The minimum interval between two sync samples, so that under load the stored ones span about
/// five seconds.
const SYNC_SAMPLED_EVERY: Duration = Duration::from_millis(500);
/// How many samples of the Raft log's sync time a node keeps.
const SYNCS_KEPT: usize = 9;
/// The minimum number of sync samples from which a node judges its disk's speed.
const SYNCS_MIN: usize = 3;
/// How long a sample of the Raft log's sync time counts as recent.
const SYNC_SAMPLE_AGE_MAX: Duration = Duration::from_mins(1);

/// Measured durations, each with the time at which it ended, the oldest first.
#[derive(Default)]
struct DurationSamples(VecDeque<(Instant, Duration)>);

impl DurationSamples {
    /// Adds a sample of scheduling delay, and drops old ones as long as enough remain.
    fn note_wait(&mut self, now: Instant, wait: Duration) {
        self.0.push_back((now, wait));
        while self.0.len() > WAITS_MIN && now - self.0[0].0 > WAITS_KEPT_FOR {
            self.0.pop_front();
        }
    }

    /// Returns the mean, counting the longest sample as zero: a process that was stopped once does
    /// not have a slow processor.
    fn mean(&self) -> Duration {
        if self.0.len() < WAITS_MIN {
            return Duration::ZERO;
        }
        let waits = self.0.iter().map(|(_, wait)| *wait);
        (waits.clone().sum::<Duration>() - waits.max().unwrap_or_default()) / self.0.len() as u32
    }

    /// Returns the median of the samples younger than `age_max`, or `None` if there are too few.
    fn median(&self, age_max: Duration) -> Option<Duration> {
        let recent = self.0.iter().filter(|(at, _)| at.elapsed() < age_max);
        let mut times: Vec<_> = recent.map(|(_, time)| *time).collect();
        times.sort();
        (times.len() >= SYNCS_MIN).then(|| times[(times.len() - 1) / 2])
    }
}

/// Recent samples of this node's disk sync times and scheduling delays.
#[derive(Default)]
pub struct SpeedSamples {
    /// How long recent syncs of the Raft log took.
    syncs: Mutex<DurationSamples>,
    /// How late an otherwise idle thread woke up recently, which reveals CPU starvation.
    thread_delays: Mutex<DurationSamples>,
    /// How late an async task woke up recently, which reveals a busy runtime.
    task_delays: Mutex<DurationSamples>,
}

impl SpeedSamples {
    /// Records how long a sync of the Raft log took. Once the samples are full, it keeps at most
    /// two per second.
    pub(crate) fn note_sync(&self, took: Duration) {
        let (syncs, now) = (&mut self.syncs.lock().0, Instant::now());
        let last = syncs.back().filter(|_| syncs.len() == SYNCS_KEPT);
        if last.is_some_and(|(at, _)| now - *at < SYNC_SAMPLED_EVERY) {
            return;
        }
        if syncs.len() == SYNCS_KEPT {
            syncs.pop_front();
        }
        syncs.push_back((now, took));
    }

    /// Returns the median duration of recent log syncs, or `None` if the log was hardly written in
    /// the last minute.
    pub fn recent_sync(&self) -> Option<Duration> {
        self.syncs.lock().median(SYNC_SAMPLE_AGE_MAX)
    }

    /// Returns the median duration of the last log syncs, however old they are: an idle disk has
    /// not become faster.
    pub(crate) fn last_known_sync(&self) -> Duration {
        self.syncs.lock().median(Duration::MAX).unwrap_or_default()
    }

    /// Returns how late an otherwise idle thread wakes up, on average.
    pub(crate) fn processor_wait(&self) -> Duration {
        self.thread_delays.lock().mean()
    }

    /// Returns how late an async task wakes up, on average. A busy or blocked runtime adds to it.
    pub(crate) fn task_wait(&self) -> Duration {
        self.task_delays.lock().mean()
    }
}

/// Samples the scheduling delays of a thread and of a task. Never returns.
pub async fn watch(core: Arc<NodeCore>) {
    let speed = &core.monitoring.speed;
    let (shared, limits) =
        (Arc::downgrade(speed), SpeedLimits::from_raft_times(core.config.raft.times()));
    let thread = std::thread::Builder::new().name("strongroom-speed".to_owned());
    if let Err(error) = thread.spawn(move || watch_processor(&shared, limits)) {
        tracing::error!(%error, "can't start the thread that measures the processor");
    }
    loop {
        let due = Instant::now() + PROBE_INTERVAL;
        tokio::time::sleep(PROBE_INTERVAL).await;
        speed.task_delays.lock().note_wait(Instant::now(), due.elapsed());
    }
}

/// Samples how late this thread wakes up, to detect CPU starvation. Discards the disk samples while
/// the processor is slow.
fn watch_processor(speed: &Weak<SpeedSamples>, limits: SpeedLimits) {
    let mut woke = Instant::now();
    loop {
        std::thread::sleep(PROBE_INTERVAL);
        let due = std::mem::replace(&mut woke, Instant::now()) + PROBE_INTERVAL;
        let Some(speed) = speed.upgrade() else { return };
        speed.thread_delays.lock().note_wait(woke, woke.saturating_duration_since(due));
        if speed.processor_wait() > limits.processor_wait {
            speed.syncs.lock().0.clear();
        }
    }
}

/// The thresholds above which a node's processor or disk counts as slow. They are derived from
/// Raft's timeouts.
#[derive(Clone, Copy)]
pub struct SpeedLimits {
    /// The scheduling delay above which a node's processor counts as slow.
    processor_wait: Duration,
    /// The duration of a Raft log sync above which a node's disk counts as slow.
    pub(crate) sync: Duration,
    /// How long a write to the Raft log may wait for its sync before the disk counts as hung.
    unsynced: Duration,
}

/// The part of a machine that is slow, with the measured time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slowness {
    /// A thread that is ready to run waits this long for a processor.
    Processor(Duration),
    /// A sync of the Raft log takes this long.
    Disk(Duration),
    /// A write to the Raft log has waited this long for its sync, and still waits.
    HungDisk(Duration),
}

impl SpeedLimits {
    /// Derives the limits from the shortest election timeout.
    pub fn from_raft_times(times: RaftTimes) -> Self {
        let election = Duration::from_millis(times.election_min_ms);
        Self { processor_wait: election / 20, sync: election / 5, unsynced: election * 4 }
    }

    /// Returns the first threshold that the measurements in `fitness` exceed, if any.
    pub fn slowness(self, fitness: &Fitness) -> Option<Slowness> {
        let [wait, sync, unsynced] =
            [fitness.processor_wait_us, fitness.sync_us, fitness.unsynced_us]
                .map(Duration::from_micros);
        if wait > self.processor_wait {
            Some(Slowness::Processor(wait))
        } else if unsynced > self.unsynced {
            Some(Slowness::HungDisk(unsynced))
        } else {
            // A write and its sync wait for a processor several times.
            (sync > self.sync + 4 * wait).then_some(Slowness::Disk(sync))
        }
    }

    /// Whether a node is scheduled promptly enough for its round-trip times to say anything about
    /// the network.
    pub fn is_responsive(self, fitness: &Fitness) -> bool {
        Duration::from_micros(fitness.processor_wait_us.max(fitness.task_wait_us))
            <= self.processor_wait
    }
}

impl Slowness {
    /// What an operator should do about the slow machine.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Processor(_) => "raise its CPU limit, or move other work off its machine",
            Self::Disk(_) | Self::HungDisk(_) => "check its disk, and what else writes to it",
        }
    }
}

/// Formats as a phrase that follows a node's name in a sentence.
impl std::fmt::Display for Slowness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Processor(wait) => write!(
                f,
                "is starved of CPU (a thread waits {} ms for a processor)",
                wait.as_millis()
            ),
            Self::Disk(sync) => write!(f, "has a slow disk (a sync takes {} ms)", sync.as_millis()),
            Self::HungDisk(age) => {
                write!(f, "has a disk that hangs (a write has waited for {} s)", age.as_secs())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mean_ms(waits_ms: impl IntoIterator<Item = u64>) -> u128 {
        let (mut series, mut now) = (DurationSamples::default(), Instant::now());
        for wait in waits_ms.into_iter().map(Duration::from_millis) {
            now += PROBE_INTERVAL + wait;
            series.note_wait(now, wait);
        }
        series.mean().as_millis()
    }

    #[test]
    fn only_repeated_and_recent_waits_count() {
        assert_eq!(mean_ms([0, 0, 0, 0, 60_000]), 0);
        assert_eq!(mean_ms([20_000; 9]), 15_000);
        assert_eq!(mean_ms([500; 50].into_iter().chain([0; 80])), 0);
    }
}
