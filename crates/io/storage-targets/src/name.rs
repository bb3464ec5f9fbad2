//! File names of new backups, such as `strongroom-2026-12-20T08-00-00Z-5f3a91c2.srb`.
//!
//! The time is for people, and the random suffix distinguishes two backups from the same second.
//! Nothing is concluded from a name, except that retention never deletes a file whose name does not
//! begin with [`SCHEDULED_PREFIX`] or [`EXTRA_PREFIX`].

use jiff::Timestamp;

/// The file extension of backups.
pub const EXTENSION: &str = ".srb";
/// The name prefix of backups that were created manually.
pub const MANUAL_PREFIX: &str = "strongroom-";
/// The name prefix of backups that the cluster created on its schedule.
pub const SCHEDULED_PREFIX: &str = "strongroom-scheduled-";
/// The name prefix of unscheduled backups that the cluster created because continuous backup needed
/// one.
pub const EXTRA_PREFIX: &str = "strongroom-extra-";

/// Parses the time, in Unix milliseconds, from a name that [`new_backup_name`] created.
#[must_use]
pub fn backup_name_time_ms(name: &str) -> Option<u64> {
    let rest = [SCHEDULED_PREFIX, EXTRA_PREFIX, MANUAL_PREFIX]
        .iter()
        .find_map(|kind| name.strip_prefix(kind))?;
    let (time, _random) = rest.split_once('Z')?;
    let time = Timestamp::strptime("%Y-%m-%dT%H-%M-%S%z", format!("{time}+0000")).ok()?;
    time.as_millisecond().try_into().ok()
}

/// If `name` is that of a temporary file, `NAME.RANDOM.tmp`, returns the name that the file gets
/// when it is finished.
#[must_use]
pub fn finished_name(name: &str) -> Option<&str> {
    let (finished, random) = name.strip_suffix(".tmp")?.rsplit_once('.')?;
    (!random.contains('/')).then_some(finished)
}

/// Returns a new file name with the prefix `kind`, for a backup taken at `unix_ms`.
#[must_use]
pub fn new_backup_name(kind: &str, unix_ms: u64, random: [u8; 4]) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let time = time.unwrap_or_default().strftime("%Y-%m-%dT%H-%M-%SZ");
    format!("{kind}{time}-{:08x}{EXTENSION}", u32::from_be_bytes(random))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_time_and_fit_every_file_system() {
        let early = new_backup_name(MANUAL_PREFIX, 1_797_753_600_000, [0xff; 4]);
        let late = new_backup_name(MANUAL_PREFIX, 1_797_753_601_000, [0; 4]);
        assert_eq!(early, "strongroom-2026-12-20T08-00-00Z-ffffffff.srb");
        assert!(early < late);
        let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        assert!(new_backup_name(SCHEDULED_PREFIX, u64::MAX, [1; 4]).chars().all(fits));
    }
}
