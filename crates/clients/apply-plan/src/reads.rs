//! Reads from the cluster. From far away, each read costs a round trip, so several go at once.

use futures::{Stream, StreamExt as _, future::join_all, stream};
use strongroom_admin_workflows::{Rpc, found};

use crate::ApplyHost;

/// How many items are read at a time.
const CONCURRENT_READS: usize = 32;

/// Reads one thing, or returns `None` if it does not exist.
pub(crate) async fn find<H: ApplyHost, R: Rpc>(
    host: &H,
    request: R,
) -> anyhow::Result<Option<R::Response>> {
    found::<H, _>(host.call(request).await)
}

/// Reads the items in groups, and yields the results in the items' order. No read is under way
/// while the caller handles a result, so that none runs into its timeout meanwhile.
pub(crate) fn read_in_groups<T, F: Future>(
    items: impl IntoIterator<Item = T>,
    read: impl Fn(T) -> F,
) -> impl Stream<Item = F::Output> + Unpin {
    let groups = stream::iter(items).chunks(CONCURRENT_READS);
    let results = groups.then(move |group| join_all(group.into_iter().map(&read)));
    Box::pin(results.flat_map(stream::iter))
}
