//! Parsers for durations that the cluster counts in days, hours or seconds.
//!
//! `--duration` always takes a span with a unit.

use std::ops::RangeInclusive;

use clap::Args;
use strongroom_net::ValidityPeriod;

use crate::times::span_seconds;

/// The longest validity of a certificate that the arguments accept.
const LIFETIME_DAYS_MAX: u32 = 36_500;

// The validity period of a new certificate. This is not a doc comment, which would replace the
// command's help.
#[derive(Args, Debug)]
pub(crate) struct CertificateLifetimeArgs {
    /// How long a new certificate is valid, in whole days; does not apply to a CA [default: 397d]
    #[arg(long, value_name = "SPAN", value_parser = whole_days_parser(1..=LIFETIME_DAYS_MAX))]
    pub(crate) duration: Option<u32>,
}

impl CertificateLifetimeArgs {
    /// Returns the certificate's validity in days.
    pub(crate) fn days(&self) -> u32 {
        self.duration.unwrap_or(ValidityPeriod::LEAF_DAYS)
    }
}

/// Returns a parser for a span of whole days within `range`, such as `14d` or `2w`.
pub(crate) fn whole_days_parser(
    range: RangeInclusive<u32>,
) -> impl Fn(&str) -> Result<u32, String> + Clone {
    move |text| {
        parse_whole_units(text, 86_400, &range)
            .ok_or_else(|| format!("give whole days, from {}d to {}d", range.start(), range.end()))
    }
}

/// Returns a parser for a span of whole hours within `range`, such as `36h` or `2d`.
pub(crate) fn whole_hours_parser(
    range: RangeInclusive<u32>,
) -> impl Fn(&str) -> Result<u32, String> + Clone {
    move |text| {
        parse_whole_units(text, 3600, &range)
            .ok_or_else(|| format!("give whole hours, from {}h to {}h", range.start(), range.end()))
    }
}

/// Parses a duration into a count of days or hours. Returns `None` if that count is not whole, or
/// is outside `range`.
fn parse_whole_units(text: &str, unit_seconds: u64, range: &RangeInclusive<u32>) -> Option<u32> {
    let seconds = span_seconds(text).ok().filter(|seconds| seconds.is_multiple_of(unit_seconds))?;
    u32::try_from(seconds / unit_seconds).ok().filter(|count| range.contains(count))
}

/// Parses a number of seconds, or a span such as `2m`.
pub(crate) fn parse_seconds(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| span_seconds(text))
}

/// Parses a number of seconds or a span, either of which may have a fraction of a second: `0.5` or
/// `500ms`.
pub(crate) fn fractional_seconds(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .or_else(|_| text.parse::<jiff::SignedDuration>().map(|span| span.as_secs_f64()))
        .map_err(|_| "give seconds, or a span like 30s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_is_never_rounded_and_its_unit_never_guessed() {
        for text in ["14", "180h", "6d", "31d", "-8d", "1mo", ""] {
            assert_eq!(
                whole_days_parser(7..=30)(text).unwrap_err(),
                "give whole days, from 7d to 30d"
            );
        }
        assert_eq!(["7d", "2w", "720h"].map(whole_days_parser(7..=30)), [Ok(7), Ok(14), Ok(30)]);
        assert_eq!(whole_hours_parser(1..=168)("2d"), Ok(48));
        assert_eq!(["0", "2m"].map(parse_seconds), [Ok(0), Ok(120)]);
        assert_eq!(["0.5", "500ms"].map(fractional_seconds), [Ok(0.5); 2]);
    }
}
