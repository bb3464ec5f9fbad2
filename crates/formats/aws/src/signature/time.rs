//! The timestamp format of signatures: `20261221T052005Z`.

use jiff::{Timestamp, civil::DateTime, tz::Offset};

/// The length of a timestamp in a signature.
pub(super) const TIMESTAMP_CHARS: usize = 16;
const TIMESTAMP_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// Parses a signature's timestamp to Unix seconds. Returns `None` for another format, or a date
/// that does not exist.
pub(super) fn parse_timestamp(text: &str) -> Option<u64> {
    let time = Offset::UTC.to_timestamp(DateTime::strptime(TIMESTAMP_FORMAT, text).ok()?).ok()?;
    let seconds = u64::try_from(time.as_second()).ok()?;
    // The library also accepts signs, spaces and missing zeros.
    (format_timestamp(seconds) == text).then_some(seconds)
}

/// Formats a time in Unix seconds as a signature's timestamp.
pub(super) fn format_timestamp(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok().and_then(|it| Timestamp::from_second(it).ok());
    time.unwrap_or(Timestamp::MAX).strftime(TIMESTAMP_FORMAT).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written_alike() {
        for (seconds, text) in [
            (0, "19700101T000000Z"),
            (951_782_399, "20000228T235959Z"),
            (951_782_400, "20000229T000000Z"),
            (951_868_800, "20000301T000000Z"),
            (1_797_830_405, "20261221T052005Z"),
            (4_107_542_400, "21000301T000000Z"),
        ] {
            assert_eq!(format_timestamp(seconds), text);
            assert_eq!(parse_timestamp(text), Some(seconds), "{text}");
        }
        for day in 0..80_000 {
            assert_eq!(parse_timestamp(&format_timestamp(day * 86_400)), Some(day * 86_400));
        }
    }

    #[test]
    fn other_texts_are_no_times() {
        for text in [
            "",
            "20261221",
            "2026-12-21T05:20:05Z",
            "20260230T000000Z",
            "20261300T000000Z",
            "20261221T240000Z",
            "+0261221T000000Z",
            "20261221T052005z",
            "20261221T052060Z",
            "20261221T05205Z",
            " 20261221T052005Z",
            "19691231T235960Z",
        ] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }
}
