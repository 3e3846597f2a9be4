//! Bounds the futures of a request. One takes kilobytes, and a request can ask for one with every four bytes.

use futures_util::future::join_all;

/// A request with up to this many entries runs them all at once.
const MAX_CONCURRENT: usize = 10_000;
/// A larger one runs this many at each level of its nested arrays.
const CHUNK: usize = 16;

/// Runs `work` on each item and returns the results in order. `entries` counts those of the whole request.
pub(crate) async fn join_bounded<T, F: Future>(
    entries: usize,
    items: Vec<T>,
    mut work: impl FnMut(T) -> F,
) -> Vec<F::Output> {
    let chunk = if entries <= MAX_CONCURRENT { MAX_CONCURRENT } else { CHUNK };
    let mut results = Vec::with_capacity(items.len());
    let mut items = items.into_iter();
    while items.len() > 0 {
        let joined = join_all(items.by_ref().take(chunk).map(&mut work));
        results.extend(joined.await);
        tokio::task::coop::consume_budget().await;
    }
    results
}
