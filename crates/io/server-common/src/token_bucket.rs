//! A token bucket, for rate limits that allow bursts. Reads no clock.

use std::time::Instant;

/// A rate limiter that holds up to `burst` tokens, and gains `tokens_per_second` tokens each
/// second.
#[derive(Debug)]
pub struct TokenBucket {
    tokens_per_second: f64,
    /// Maximum number of tokens that the bucket holds.
    burst: f64,
    available_tokens: f64,
    last_refill_at: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    #[must_use]
    pub fn new(tokens_per_second: f64, burst: f64, now: Instant) -> Self {
        Self { tokens_per_second, burst, available_tokens: burst, last_refill_at: now }
    }

    /// Returns whether a token is available.
    pub fn has_token(&mut self, now: Instant) -> bool {
        self.refill(now);
        self.available_tokens >= 1.0
    }

    /// Takes a token, or returns false if there is none.
    pub fn take(&mut self, now: Instant) -> bool {
        let has_token = self.has_token(now);
        if has_token {
            self.available_tokens -= 1.0;
        }
        has_token
    }

    /// Charges `tokens` for something that has already happened. What the bucket lacks becomes a debt,
    /// which is repaid before the next token is available.
    pub fn charge(&mut self, tokens: u32, now: Instant) {
        self.refill(now);
        self.available_tokens -= f64::from(tokens);
    }

    /// Returns whether the bucket is full, so that a new one would behave the same.
    pub fn is_full(&mut self, now: Instant) -> bool {
        self.refill(now);
        self.available_tokens >= self.burst
    }

    /// Returns the latest time that was passed to the bucket.
    #[must_use]
    pub fn last_refill(&self) -> Instant {
        self.last_refill_at
    }

    /// Adds the tokens that have accrued since the last refill, up to the burst size.
    fn refill(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.last_refill_at).as_secs_f64();
        self.available_tokens =
            (self.available_tokens + elapsed * self.tokens_per_second).min(self.burst);
        // Threads read the clock before they get the lock, so `now` can go backwards.
        self.last_refill_at = now.max(self.last_refill_at);
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an instant can only be had from the clock")]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_burst_empties_the_bucket_and_no_second_counts_twice() {
        let start = Instant::now();
        let later = start + Duration::from_secs(1);
        let mut bucket = TokenBucket::new(1.0, 2.0, start);
        assert_eq!([start; 3].map(|now| bucket.take(now)), [true, true, false]);
        assert_eq!([later, start, later].map(|now| bucket.take(now)), [true, false, false]);
        assert!(!bucket.is_full(later + Duration::from_secs(1)));
        assert!(bucket.is_full(later + Duration::from_secs(2)));
    }

    #[test]
    fn a_large_charge_is_repaid_before_the_next_token() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(1.0, 1.0, start);
        bucket.charge(5, start);
        assert!(!bucket.has_token(start + Duration::from_secs(4)));
        assert!(bucket.has_token(start + Duration::from_secs(5)));
    }
}
