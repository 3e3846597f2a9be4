//! Keeps a request that waits for a service outside the cluster from holding up the node's stop.

use std::time::Duration;

use crate::RequestContext;

/// How long a stop waits for such a request. A service that works answers sooner.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// Runs `work`, or drops it and returns `None` soon after the node has begun to drain its requests.
pub(crate) async fn unless_stopped<T>(cx: &RequestContext, work: impl Future<Output = T>) -> Option<T> {
    let overdue = async {
        cx.node.fetch.stopping.cancelled().await;
        tokio::time::sleep(STOP_GRACE).await;
    };
    tokio::select! {
        biased;
        result = work => Some(result),
        () = overdue => None,
    }
}
