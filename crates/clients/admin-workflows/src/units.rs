//! Parses and formats times, durations and sizes as people write them.

use jiff::{SpanRelativeTo, Timestamp};
pub use strongroom_base::text::span_text;

/// Parses a span such as `90s`, `1h 30m` or `30d` into whole seconds, at least one. A day is 24
/// hours.
pub fn span_seconds(text: &str) -> Result<u64, String> {
    let wrong = || "give a span like 90s, 12h or 30d".to_owned();
    let span: jiff::Span = text.trim().parse().map_err(|_| wrong())?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).map_err(|_| wrong())?;
    match u64::try_from(duration.as_secs()) {
        Ok(seconds) if seconds > 0 => Ok(seconds),
        _ => Err(wrong()),
    }
}

/// Formats Unix milliseconds as RFC 3339 in UTC, to the second. Returns `-` for 0, which means
/// never.
pub fn time_text(unix_ms: u64) -> String {
    let timestamp = i64::try_from(unix_ms).ok().filter(|&ms| ms > 0);
    match timestamp.map(Timestamp::from_millisecond) {
        Some(Ok(timestamp)) => timestamp.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        Some(Err(_)) => unix_ms.to_string(),
        None => "-".to_owned(),
    }
}

/// Parses a duration such as `6h` or `1d` into a positive number of whole hours.
pub fn parse_hours(text: &str) -> Result<u32, String> {
    let wrong = || "give whole hours or days, like 6h or 1d".to_owned();
    let seconds = span_seconds(text).map_err(|_| wrong())?;
    let whole = u32::try_from(seconds / 3600).ok().filter(|_| seconds % 3600 == 0);
    whole.filter(|hours| *hours > 0).ok_or_else(wrong)
}

/// Parses the value of `--keep-log`: whole hours, or `all`, which becomes 0.
pub fn parse_keep_log_hours(text: &str) -> Result<u32, String> {
    if text == "all" {
        Ok(0)
    } else {
        parse_hours(text).map_err(|advice| format!("{advice}, or `all`"))
    }
}

/// Parses the size limit of the audit log, such as `500MiB` or `20GB`, into bytes. It must be at
/// least 1 MiB.
pub fn parse_size(text: &str) -> Result<u64, &'static str> {
    // `20G` could mean either base. The library returns `u64::MAX` for a size that is too large.
    let size = bytesize::ParseOptions::default().reject_short_units().parse(text.trim()).ok();
    size.map(|size| size.as_u64())
        .filter(|bytes| (1 << 20..u64::MAX).contains(bytes))
        .ok_or("give a number with a unit, at least 1MiB: 500MiB, 20GB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_need_a_unit_that_says_its_base() {
        for (text, bytes) in [
            ("256MiB", 256 << 20),
            ("2 gb", 2_000_000_000),
            ("1Ti", 1 << 40),
            ("1.5GiB", 3 << 29),
            ("1048576", 1 << 20),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "20", "20G", "1,5GiB", "-1GiB", "99999999999TiB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_whole_hours_are_a_schedule() {
        for text in ["90m", "30s", "0h", "soon", ""] {
            assert!(parse_hours(text).is_err(), "{text}");
        }
        assert_eq!(parse_hours("6h"), Ok(6));
        assert_eq!(parse_hours("2d"), Ok(48));
    }
}
