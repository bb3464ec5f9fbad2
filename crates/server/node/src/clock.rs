//! The wall clock of a node.
//!
//! Its time is only data: no decision depends on one node's clock alone. Decisions use
//! [cluster time](crate::cluster::clock) and [the members' time](crate::cluster::time).

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use strongroom_base::UnixMillis;

/// The source of a node's wall-clock time. The default is the clock of the operating system.
#[derive(Clone)]
pub struct WallClock {
    now: Arc<dyn Fn() -> SystemTime + Send + Sync>,
    is_trusted: bool,
}

impl WallClock {
    /// Creates a clock that gets its time from `now`.
    pub fn new(now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self { now: Arc::new(now), is_trusted: false }
    }

    /// Returns a clock whose leaps are believed at once, for a development server.
    #[must_use]
    pub fn trusted(self) -> Self {
        Self { is_trusted: true, ..self }
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.is_trusted
    }

    /// Returns the current time, clamped to the range of `UnixMillis`.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        let elapsed = (self.now)().duration_since(UNIX_EPOCH).unwrap_or_default();
        UnixMillis(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)).min(UnixMillis::MAX)
    }
}

impl Default for WallClock {
    fn default() -> Self {
        Self::new(SystemTime::now)
    }
}
