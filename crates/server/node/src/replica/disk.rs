//! Monitors the data disk's free space against the reserve, below which key operations are refused.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

/// How often the free space is measured.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Monitors the free space on the data disk, and whether it is below the reserve.
pub struct DiskSpaceMonitor {
    /// The node's data directory, whose file system is measured.
    path: PathBuf,
    /// The free space below which the node refuses key operations.
    reserve_bytes: u64,
    free_bytes: AtomicU64,
    /// Whether the free space was below the reserve at the last measurement.
    is_low: AtomicBool,
    /// Whether the last measurement of the free space failed.
    is_unmeasured: AtomicBool,
}

impl DiskSpaceMonitor {
    /// Creates a monitor for the disk that holds `path`, and takes the first measurement.
    pub(crate) fn new(path: &Path, reserve_bytes: u64) -> std::io::Result<Self> {
        let disk = Self {
            path: path.to_owned(),
            reserve_bytes,
            free_bytes: AtomicU64::new(0),
            is_low: AtomicBool::new(false),
            is_unmeasured: AtomicBool::new(false),
        };
        disk.measure()?;
        Ok(disk)
    }

    /// Returns the free bytes at the last measurement.
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// Returns the free bytes beyond the reserve at the last measurement.
    pub fn spare_bytes(&self) -> u64 {
        self.free_bytes().saturating_sub(self.reserve_bytes)
    }

    /// Whether less than the reserve is free. Key operations are then refused, but revoking,
    /// sealing and pruning continue.
    pub fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// Whether the last measurement failed.
    pub fn is_unmeasured(&self) -> bool {
        self.is_unmeasured.load(Ordering::Relaxed)
    }

    /// Measures the free space periodically. Never returns.
    pub async fn watch(self: Arc<Self>) {
        let mut tick = tokio::time::interval(MEASURE_INTERVAL);
        loop {
            tick.tick().await;
            // A disk that hangs must not block a thread that serves callers and members.
            let disk = Arc::clone(&self);
            let measured = tokio::task::spawn_blocking(move || disk.measure()).await;
            let measured = measured.unwrap_or_else(|error| Err(error.into()));
            self.is_unmeasured.store(measured.is_err(), Ordering::Relaxed);
            if let Err(error) = measured {
                tracing::warn!(%error, "can't read the free space of the data disk");
            }
        }
    }

    /// Reads the data disk's free space, and logs when it falls below the reserve or recovers.
    fn measure(&self) -> std::io::Result<()> {
        let stat = rustix::fs::statvfs(&self.path)?;
        let free = stat.f_bavail.saturating_mul(stat.f_frsize);
        self.free_bytes.store(free, Ordering::Relaxed);
        let low = free < self.reserve_bytes;
        if low != self.is_low.swap(low, Ordering::Relaxed) {
            let reserve_bytes = self.reserve_bytes;
            if low {
                tracing::error!(
                    free_bytes = free,
                    reserve_bytes,
                    "the data disk has less free space than its reserve; this node refuses uses \
                     of keys"
                );
            } else {
                tracing::info!(
                    free_bytes = free,
                    reserve_bytes,
                    "the data disk has enough free space again; this node accepts uses of keys"
                );
            }
        }
        Ok(())
    }
}
