//! Runs a check that can hang, such as a look at a network share, with a deadline and on one thread.

use std::{sync::Arc, time::Duration};

use tokio::sync::Mutex;

/// A check that has not returned after this long counts as failed.
const DEADLINE: Duration = Duration::from_secs(5);

/// One kind of check. While a call of it hangs, no further thread is taken.
#[derive(Default)]
pub(crate) struct Probe(Arc<Mutex<()>>);

impl Probe {
    /// Returns the result of `check`, or `None` if it, or an earlier call, is overdue.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        check: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let result = async {
            let turn = Arc::clone(&self.0).lock_owned().await;
            tokio::task::spawn_blocking(move || (check(), drop(turn)).0).await.ok()
        };
        tokio::time::timeout(DEADLINE, result).await.ok().flatten()
    }
}
