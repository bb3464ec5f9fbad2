//! Parsing and formatting of points in time and of durations.

use jiff::Timestamp;
pub use strongroom_admin_workflows::units::{span_seconds, span_text, time_text};

/// A point in time, in Unix milliseconds.
///
/// Users write it in RFC 3339 (`2026-11-23T18:00:00Z`), as a day that starts at midnight UTC
/// (`2026-11-23`, `yesterday`), or as a span before now (`90s`, `1h 30m`, `7d`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PointInTime(pub(crate) u64);

/// Parses a point in time. A span counts back from now.
pub(crate) fn parse_point_in_time(text: &str) -> Result<PointInTime, String> {
    parse_time_relative_to(text, Timestamp::now())
}

/// Parses an RFC 3339 time, a day, `today`, `yesterday`, or a span that counts back from `now`.
fn parse_time_relative_to(text: &str, now: Timestamp) -> Result<PointInTime, String> {
    let text = text.trim();
    let days = now.as_second().div_euclid(86_400);
    let midnight = match text {
        "today" => Timestamp::from_second(days * 86_400).ok(),
        "yesterday" => Timestamp::from_second((days - 1) * 86_400).ok(),
        day => format!("{day}T00:00:00Z").parse().ok(),
    };
    if let Some(timestamp) = midnight.or_else(|| text.parse().ok()) {
        let ms = u64::try_from(timestamp.as_millisecond())
            .map_err(|_| "the time is before 1970".to_owned())?;
        return Ok(PointInTime(ms));
    }
    let seconds = span_seconds(text).map_err(|_| {
        "give a time like 2026-11-23T18:00:00Z, a day like 2026-11-23 or yesterday, or a span like 1h or 7d".to_owned()
    })?;
    let now_ms = u64::try_from(now.as_millisecond()).unwrap_or(0);
    Ok(PointInTime(now_ms.saturating_sub(seconds.saturating_mul(1000))))
}

/// Parses an RFC 3339 time that must be in the future, and returns it in Unix milliseconds.
pub(crate) fn parse_future_time(text: &str) -> Result<u64, String> {
    let time = text.trim().parse::<Timestamp>();
    let time = time.map_err(|_| "give a time like 2026-11-23T18:00:00Z".to_owned())?;
    let ms = u64::try_from(time.as_millisecond()).unwrap_or(0);
    if ms > unix_ms() { Ok(ms) } else { Err("the time is in the past".to_owned()) }
}

/// Returns the current time of this machine's clock, in Unix milliseconds.
pub(crate) fn unix_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_time_is_refused() {
        let now = Timestamp::from_millisecond(1_000_000_000).unwrap();
        for text in ["", "tomorrow", "2026-11-23T18:00", "1", "2026-13-01T00:00:00Z", "-5m"] {
            assert!(parse_time_relative_to(text, now).is_err(), "{text}");
        }
        assert!(span_seconds("0s").is_err());
        for (text, days) in [("today", 11), ("yesterday", 10), ("1970-01-03", 2)] {
            assert_eq!(parse_time_relative_to(text, now).unwrap().0, days * 86_400_000, "{text}");
        }
    }

    #[test]
    fn an_end_that_is_over_or_no_time_is_refused() {
        for text in ["2020-01-01T00:00:00Z", "90d", ""] {
            assert!(parse_future_time(text).is_err(), "{text}");
        }
        assert_eq!(parse_future_time("2100-01-01T00:00:00Z"), Ok(4_102_444_800_000));
    }

    #[test]
    fn a_span_counts_back_from_now() {
        let now = Timestamp::from_millisecond(100_000_000).unwrap();
        assert_eq!(parse_time_relative_to("1h 30m", now), Ok(PointInTime(100_000_000 - 5_400_000)));
        assert_eq!(parse_time_relative_to("1d", now), Ok(PointInTime(100_000_000 - 86_400_000)));
        assert_eq!(parse_time_relative_to("9d", now), Ok(PointInTime(0)));
    }

    #[test]
    fn rfc_3339_is_taken_in_any_zone() {
        let now = Timestamp::UNIX_EPOCH;
        let utc = parse_time_relative_to("2026-11-23T18:00:00Z", now);
        assert_eq!(utc, parse_time_relative_to("2026-11-23T19:00:00+01:00", now));
        assert_eq!(time_text(utc.unwrap().0), "2026-11-23T18:00:00Z");
    }
}
