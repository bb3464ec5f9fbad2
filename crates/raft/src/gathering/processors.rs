//! Whether a thread has to wait for processors, by the statistics of Linux's scheduler.

use std::{
    fs::File,
    os::unix::fs::FileExt as _,
    time::{Duration, Instant},
};

/// Between two readings.
const EVERY: Duration = Duration::from_millis(100);

/// Nanoseconds for which a thread has run, and for which it was ready to run but had to wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Times {
    ran: u64,
    waited: u64,
}

/// Watches one thread.
pub(super) struct Processors {
    /// `None` if the system has no such statistics: processors then count as free.
    statistics: Option<File>,
    read_at: Instant,
    times: Times,
    are_short: bool,
}

impl Processors {
    pub(super) fn unknown(now: Instant) -> Self {
        Self { statistics: None, read_at: now, times: Times::default(), are_short: false }
    }

    /// Watches the calling thread. If a runtime has several, one stands for all.
    pub(super) fn of_this_thread(now: Instant) -> Self {
        Self { statistics: File::open("/proc/thread-self/schedstat").ok(), ..Self::unknown(now) }
    }

    /// Whether the thread lately waited for more than a quarter of the time for which it ran.
    pub(super) fn are_short(&mut self, now: Instant) -> bool {
        if now >= self.read_at + EVERY {
            let (before, times) = (self.times, self.read().unwrap_or_default());
            let waited = times.waited.saturating_sub(before.waited);
            self.are_short = waited > times.ran.saturating_sub(before.ran) / 4;
            (self.times, self.read_at) = (times, now);
        }
        self.are_short
    }

    fn read(&self) -> Option<Times> {
        let mut line = [0; 64];
        let length = self.statistics.as_ref()?.read_at(&mut line, 0).ok()?;
        let mut numbers = str::from_utf8(&line[..length]).ok()?.split(' ');
        Some(Times { ran: numbers.next()?.parse().ok()?, waited: numbers.next()?.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn processors_are_short_while_the_thread_waits_for_them() {
        let (mut file, mut now) = (tempfile::tempfile().unwrap(), Instant::now());
        file.write_all(b"1000 10 1\n").unwrap();
        let statistics = file.try_clone().ok();
        let mut processors = Processors { statistics, ..Processors::unknown(now) };
        for (line, are_short) in [
            ("1000 10 1\n", false),
            ("2000 510 2\n", true),
            ("3000 610 3\n", false),
            ("no numbers\n", false),
        ] {
            file.write_all_at(line.as_bytes(), 0).unwrap();
            now += EVERY;
            assert_eq!(processors.are_short(now), are_short, "{line}");
        }
    }
}
