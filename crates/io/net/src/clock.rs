//! This machine's wall clock, against which certificates' validity is checked.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use strongroom_base::UnixMillis;
use x509_parser::time::ASN1Time;

/// Longest sleep between two checks of the wall clock, while waiting for a certificate to expire.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// Returns the time by this machine's wall clock, against which certificates' validity is checked.
pub(crate) fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX)).min(UnixMillis::MAX)
}

/// Waits until the wall clock has passed `moment`.
///
/// The clock is checked at least every hour, so that a corrected clock or a suspended machine is
/// noticed within that time.
pub(crate) async fn wait_until_past(moment: UnixMillis) {
    loop {
        let now = now();
        if now > moment {
            return;
        }
        let left = Duration::from_millis(moment.since_ms(now).saturating_add(1));
        tokio::time::sleep(left.min(CLOCK_CHECK_INTERVAL)).await;
    }
}

/// Formats `time` as a human-readable date.
pub(crate) fn format_date(time: UnixMillis) -> String {
    i64::try_from(time.0 / 1000)
        .ok()
        .and_then(|seconds| ASN1Time::from_timestamp(seconds).ok())
        .map_or_else(|| time.to_string(), |date| date.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_is_shown_to_the_second_whatever_the_time() {
        assert_eq!(format_date(UnixMillis(1_900_000_000_999)), "Mar 17 17:46:40 2030 +00:00");
        for odd in [UnixMillis(0), UnixMillis::MAX, UnixMillis(u64::MAX)] {
            assert!(!format_date(odd).is_empty());
        }
    }

    #[tokio::test]
    async fn a_moment_that_is_past_is_not_waited_for_and_one_to_come_is() {
        wait_until_past(UnixMillis(0)).await;
        let soon = UnixMillis(now().0 + 20);
        wait_until_past(soon).await;
        assert!(now() > soon);
    }
}
