//! The metadata entry in which a caller tells a node its own clock.
//!
//! A share or a restore from another machine whose clock agrees confirms the members' clocks
//! (ADR 0028). The value is the time in Unix milliseconds, a space, and the boot id of the caller's
//! kernel. It is no field, because nodes of the previous release refuse fields that they don't know.

use tonic::metadata::MetadataMap;

const NAME: &str = "strongroom-caller-clock";

/// A caller's clock, and the machine that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallerClock {
    /// The time in Unix milliseconds.
    pub time_ms: u64,
    /// The result of [`machine_id`] on the caller's machine.
    pub machine: String,
}

impl CallerClock {
    /// Adds the entry to a request's metadata.
    pub fn add_to(&self, metadata: &mut MetadataMap) {
        if let Ok(value) = format!("{} {}", self.time_ms, self.machine.trim()).parse() {
            metadata.insert(NAME, value);
        }
    }

    /// Returns the entry of a request, if it has a well-formed one.
    #[must_use]
    pub fn of(metadata: &MetadataMap) -> Option<Self> {
        let (time_ms, machine) = metadata.get(NAME)?.to_str().ok()?.split_once(' ')?;
        Some(Self { time_ms: time_ms.parse().ok()?, machine: machine.to_owned() })
    }
}

/// Returns the boot id of this machine's kernel, which its containers share along with its clock.
/// Other systems than Linux run no node, so their name is enough. `None` if Linux does not tell.
#[must_use]
pub fn machine_id() -> Option<String> {
    match std::env::consts::OS {
        "linux" => std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok(),
        other => Some(other.to_owned()),
    }
}
