//! Keeps decompression from stalling the other connections of a network thread.
//!
//! The first stage of Produce validates up to [`FIRST_STAGE_COST`] of a request's compressed batches. Later batches
//! take turns with other connections. A batch that exceeds the limits of [`ValidationMode::InPassing`] moves to a
//! blocking thread, and so does one that waits for a new leader to load its partition's message ids, or a
//! retry that is not byte for byte in the tail cache.

use std::sync::Arc;

use goatq_config::topic::TopicCompression;
use goatq_node::working_memory::{WorkingMemory, reserve};
use goatq_partition::validate::memory::codec_bytes;
use goatq_partition::validate::{AppendTime, ValidationMode, single_batch};
use goatq_partition::{AppendError, AppendPermit, Appended, ClientAppend, Partition};
use goatq_protocol::record::Compression;
use goatq_protocol::wire::Records;
use goatq_runtime::resources::Resource;
use tokio::sync::oneshot;
use tokio::task::JoinError;

use super::super::RequestContext;
use super::append::{RequestAppends, append, append_time, batch_header, count_failure, needs_offload};

/// The [`cost`] after which a request's remaining compressed batches wait. Covers the Java client's default request
/// size.
pub(super) const FIRST_STAGE_COST: usize = 1280;

/// Returns the size of a batch in started KiB if validating it runs a codec, and otherwise 0.
pub(super) fn cost(partition: &Partition, records: Option<&Records>) -> usize {
    let header = batch_header(records);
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

/// Waits for a permit, and appends a batch: on this thread if its mode and the batch allow, else on a blocking one.
pub(super) async fn append_later(
    cx: &RequestContext,
    appends: &mut RequestAppends,
    partition: &Arc<Partition>,
    records: Option<Records>,
    options: ClientAppend,
) -> Result<Appended, AppendError> {
    let may_be_inline = options.pace == ValidationMode::InPassing;
    if may_be_inline {
        charge(cost(partition, records.as_ref())).await;
    }
    let on_full = || cx.node.metrics.network.back_pressure.staging.add(1);
    let writer = appends.acks.writer(records.as_ref());
    // Boxed, so that the future of a request that never waits stays small.
    let permit = Box::pin(partition.permit_in_turn(writer, &mut appends.turn, on_full)).await?;
    let time = append_time(cx);
    let bytes = records.as_ref().map_or(0, Records::len);
    let appended = match may_be_inline.then(|| append(&permit, records.clone(), options, time, None)) {
        Some(appended) if !appended.as_ref().is_err_and(needs_offload) => appended,
        _ => append_offloaded(cx, permit, records, options, time).await,
    };
    appended.inspect(|_| appends.on_appended(cx, partition, bytes))
}

/// Appends a batch on a blocking thread.
async fn append_offloaded(
    cx: &RequestContext,
    permit: AppendPermit,
    records: Option<Records>,
    options: ClientAppend,
    time: AppendTime,
) -> Result<Appended, AppendError> {
    let options = ClientAppend { pace: ValidationMode::Thorough, ..options };
    let offload = cx.node.offload;
    let pool = cx.node.metrics.resources.pool(Resource::Validation).clone();
    let memory = WorkingMemory { pool, holder: cx.holder(), slots: cx.node.decompression_lock.clone(), offload };
    // Run in a separate task, because the connection may close while others wait for the message ids.
    let (mut cancel, _cancel_on_drop) = oneshot::channel::<()>();
    let work = tokio::spawn(async move {
        if let Err(error) = permit.load_message_ids(offload, time.now_ms).await {
            return Some(Err(AppendError::Log(std::io::Error::other(error).into())));
        }
        tokio::select! {
            biased;
            () = cancel.closed() => None,
            appended = append_metered(memory, Arc::new(permit), records, options, time) => Some(appended),
        }
    });
    match work.await.map_err(JoinError::try_into_panic) {
        // The leader epoch or the config changed after the message ids were loaded. The producer retries.
        Ok(Some(Err(error))) if needs_offload(&error) => Err(AppendError::NotLeader),
        Ok(Some(appended)) => appended,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The connection has closed or the node is shutting down, so this future is not polled again.
        Ok(None) | Err(Err(_)) => std::future::pending().await,
    }
}

/// Waits for the memory to decompress a batch and, if need be, to rewrite it. Then appends it.
async fn append_metered(
    memory: WorkingMemory,
    permit: Arc<AppendPermit>,
    records: Option<Records>,
    options: ClientAppend,
    time: AppendTime,
) -> Result<Appended, AppendError> {
    let size = records.as_ref().map_or(0, Records::len);
    let bytes = single_batch(records.clone(), options.version).map_or(0, |batch| codec_bytes(&batch));
    let target = permit.clone();
    let work = move || {
        // The result is discarded after a failed reservation.
        reserve(bytes).map_err(|_| AppendError::NotLeader)?;
        target.append(records.clone(), options, time, None, |more| reserve(more).is_ok())
    };
    let appended = memory.run(bytes, work).await.unwrap_or_else(|error| Err(AppendError::Refused(error.into())));
    appended.inspect_err(|error| count_failure(permit.counts(), error, size))
}
