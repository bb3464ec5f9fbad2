//! A fake wall clock for one process, with an offset that the test sets (libfaketime).

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

/// The paths at which distributions install libfaketime.
const LIBRARIES: [&str; 4] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib64/faketime/libfaketimeMT.so.1",
    "/usr/lib/faketime/libfaketimeMT.so.1",
];

/// A wall clock for one process, whose offset from the real time is stored in a file.
#[derive(Clone, Debug)]
pub struct SkewedClock {
    library: &'static str,
    path: PathBuf,
}

impl SkewedClock {
    /// Returns whether libfaketime is installed, so that clocks can be skewed.
    #[must_use]
    pub fn is_available() -> bool {
        Self::library().is_some()
    }

    /// Returns the path of libfaketime, if it is installed.
    #[must_use]
    pub fn library() -> Option<&'static str> {
        crate::tier::refuse_in_default_suite("needs libfaketime");
        LIBRARIES.into_iter().find(|path| Path::new(path).exists())
    }

    /// Creates a clock with no offset, controlled by a new file at `path`. Returns `None` if
    /// libfaketime is not installed.
    pub fn create(path: PathBuf) -> anyhow::Result<Option<Self>> {
        let Some(library) = Self::library() else { return Ok(None) };
        let clock = Self { library, path };
        clock.set(0)?;
        Ok(Some(clock))
    }

    /// Returns the environment variables that make a process use this clock. The process's
    /// monotonic clock stays correct.
    #[must_use]
    pub fn environment(&self) -> [(&'static str, String); 4] {
        [
            ("LD_PRELOAD", self.library.to_owned()),
            ("FAKETIME_TIMESTAMP_FILE", self.path.display().to_string()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ]
    }

    /// Sets the clock's offset from the real time, in seconds. The file is read each time the clock
    /// is used, so it is replaced atomically.
    pub fn set(&self, seconds: i64) -> anyhow::Result<()> {
        let new = self.path.with_extension("new");
        fs::write(&new, format!("{seconds:+}\n"))
            .and_then(|()| fs::rename(&new, &self.path))
            .with_context(|| format!("can't set the clock {}", self.path.display()))
    }
}
