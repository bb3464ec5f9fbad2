//! When a failed request to an object store is sent again.

use std::time::{Duration, Instant};

use http::StatusCode;
use object_store::{
    BackoffConfig, RetryConfig,
    client::{HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse},
};

/// How long a client waits for an object store, and how often it retries a request.
///
/// A request that keeps timing out is sent three times. One that fails quickly is retried
/// `retries_max` times.
#[derive(Clone, Copy, Debug)]
pub struct RetryLimits {
    /// How long the store may be silent. This includes the time for uploading a part. It must be
    /// well below 7 minutes, because a retry reuses a signature that S3 accepts for 15.
    pub read_timeout: Duration,
    pub retries_max: u16,
    /// The longest pause before a retry. The pauses reach it after about three retries.
    pub pause_max: Duration,
}

impl RetryLimits {
    /// The limits for backups, the audit archive and feeds, which wait for a busy store for about 30
    /// seconds.
    pub const STORAGE_LOCATION: Self = Self {
        read_timeout: Duration::from_mins(5),
        retries_max: 13,
        pause_max: Duration::from_secs(3),
    };

    /// Returns these limits as the settings of `object_store`.
    #[must_use]
    pub fn retry_config(self) -> RetryConfig {
        RetryConfig {
            max_retries: self.retries_max.into(),
            // The library counts this from the start of the first attempt. If it were shorter than
            // the read timeout, no slow request would ever be retried. The library's `RetryPolicy`
            // would mend that only for the parts of uploads.
            retry_timeout: 2 * self.read_timeout + self.pause_max * u32::from(self.retries_max),
            backoff: BackoffConfig {
                max_backoff: self.pause_max,
                base: 10.0,
                ..BackoffConfig::default()
            },
        }
    }

    /// Sends a request that `object_store` lacks, and returns the outcome of its last attempt. The
    /// library does not lend its own retry loop. `client` must come from a
    /// [`CheckedConnector`](crate::CheckedConnector).
    pub async fn send(
        self,
        client: &HttpClient,
        request: HttpRequest,
    ) -> Result<HttpResponse, HttpError> {
        let RetryConfig { max_retries, retry_timeout, backoff } = self.retry_config();
        let (began, mut pause) = (Instant::now(), backoff.init_backoff);
        for _ in 0..max_retries {
            let outcome = client.execute(request.clone()).await;
            let is_transient = match &outcome {
                Ok(response) => is_transient_status(response.status()),
                Err(error) => {
                    matches!(error.kind(), HttpErrorKind::Connect | HttpErrorKind::Request)
                }
            };
            if !is_transient || began.elapsed() > retry_timeout {
                return outcome;
            }
            tokio::time::sleep(pause).await;
            pause = pause.mul_f64(backoff.base).min(backoff.max_backoff);
        }
        client.execute(request).await
    }
}

/// Returns whether `object_store` retries a request that got this status.
#[must_use]
pub fn is_transient_status(status: StatusCode) -> bool {
    matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS)
        || (status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED)
}
