//! Parses and formats times and durations as people write them.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_hours_are_a_schedule() {
        for text in ["90m", "30s", "0h", "soon", ""] {
            assert!(parse_hours(text).is_err(), "{text}");
        }
        assert_eq!(parse_hours("6h"), Ok(6));
        assert_eq!(parse_hours("2d"), Ok(48));
    }
}
