//! Keeps decompression from stalling the other connections of a network thread.
//!
//! The first stage of Produce validates up to [`FIRST_STAGE_COST`] of a request's compressed batches. Later batches take
//! turns with other connections. A batch that exceeds the limits of [`Pace::InPassing`] moves to a blocking thread.

use std::sync::Arc;

use goatq_protocol::record::{BatchHeader, Compression};
use goatq_protocol::wire::Records;
use tokio::sync::oneshot;
use tokio::task::JoinError;

use super::super::RequestContext;
use super::{append, takes_long};
use crate::config::topic::TopicCompression;
use crate::partition::validate::Pace;
use crate::partition::{AppendError, Appended, ClientAppend, Partition};

/// The [`cost`] after which a request's remaining compressed batches wait. Covers the Java client's default request size.
pub(super) const FIRST_STAGE_COST: usize = 1280;

/// Returns the size of a batch in started KiB if validating it runs a codec, and otherwise 0.
pub(super) fn cost(partition: &Partition, records: Option<&Records>) -> usize {
    let header = records.and_then(|records| BatchHeader::parse(records.chunks().first()?).ok());
    let runs_codec = header.is_some_and(|header| header.compression() != Ok(Compression::None))
        || matches!(partition.config().compression, TopicCompression::Fixed { codec: 1.., .. });
    if runs_codec { records.map_or(0, Records::len).div_ceil(1024) } else { 0 }
}

/// Charges a cost to the connection's task, which yields once its scheduling budget is used up.
pub(super) async fn charge(cost: usize) {
    for _ in 0..cost {
        tokio::task::coop::consume_budget().await;
    }
}

/// Appends a batch after the first stage: on this thread if `how.pace` and the batch allow, else on a blocking one.
pub(super) async fn append_later(
    cx: &RequestContext,
    log: &Arc<Partition>,
    records: Option<Records>,
    how: ClientAppend,
    now_ms: i64,
) -> Result<Appended, AppendError> {
    if how.pace == Pace::InPassing {
        charge(cost(log, records.as_ref())).await;
        match append(log, records.clone(), how, now_ms) {
            Err(error) if takes_long(&error) => {}
            appended => return appended,
        }
    }
    append_apart(cx, log, records, how, now_ms).await
}

/// Appends a batch on a blocking thread.
async fn append_apart(
    cx: &RequestContext,
    log: &Arc<Partition>,
    records: Option<Records>,
    how: ClientAppend,
    now_ms: i64,
) -> Result<Appended, AppendError> {
    let (log, how) = (Arc::clone(log), ClientAppend { pace: Pace::Thorough, ..how });
    let (inflating, offload) = (Arc::clone(&cx.node.inflating), cx.node.offload);
    // By itself: a connection looks after a request once those before it are answered, and may go away. Others wait for the slot.
    let (mut asked, _asking) = oneshot::channel::<()>();
    let work = tokio::spawn(async move {
        let _slot = tokio::select! {
            slot = inflating.0.acquire() => slot,
            () = asked.closed() => return None,
        };
        Some(offload.run(move || append(&log, records, how, now_ms)).await)
    });
    match work.await.map_err(JoinError::try_into_panic) {
        Ok(Some(appended)) => appended,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The connection has closed or the node is shutting down, so this future is not polled again.
        Ok(None) | Err(Err(_)) => std::future::pending().await,
    }
}
