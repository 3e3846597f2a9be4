//! A partition of a topic with `queue.enable`: header validation and deduplication at produce.
//!
//! The leader removes duplicates from a batch and keeps the batch's offsets and sequence numbers, as compaction does.
//! It appends the batch even if no record remains, so that an acknowledgement implies that the first copies are as
//! durable. The log is the only durable state: the leader reads the message ids from it once per leader epoch.
//!
//! The lock on the message ids is taken before the leader lock.

mod handover;
mod limits;
mod message_ids;
mod reclaim;
mod retention;

use std::io;
use std::sync::{Arc, Weak};

use goatq_config::queue::TopicQueue;
use goatq_config::queue::headers::QueueHeaders;
use goatq_protocol::record::control::end_txn_marker;
use goatq_protocol::record::{Batch, BatchHeader, Limits, RecordViews, memory_limit};
use goatq_runtime::resources::{Holder, Resource};
use goatq_runtime::telemetry::metrics::topics::Count;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::error::AppendError as LogAppendError;
use goatq_storage::log::ViewError;
use goatq_storage::transaction::TxnEnd;
use parking_lot::{Mutex, RwLock};

use crate::append::BatchSource;
use crate::validate::queue::{check_headers, without};
use crate::validate::{Refusal, RefusalKind};
use crate::{AppendError, Appended, Partition, PartitionReadError};
pub use handover::HandoverListener;
pub use limits::QueueFull;
pub use message_ids::OpenTransaction;
use message_ids::{MessageId, MessageIds};
pub use reclaim::Backlogs;
pub use retention::Needed;

/// Bytes per read of the log.
const READ_BYTES: usize = 1 << 20;

/// A partition's work queue state.
#[derive(Default)]
pub(crate) struct QueueState {
    config: RwLock<Option<TopicQueue>>,
    deduplication: Mutex<Deduplication>,
    /// Held by the one task that reads the message ids.
    loading: tokio::sync::Mutex<()>,
    duplicates: Count,
    retention: Mutex<retention::Scan>,
    needed: Mutex<Needed>,
    reclaimed: Mutex<reclaim::Reclaimed>,
    limits: Mutex<limits::Limits>,
    /// One for each loaded queue.
    listeners: Mutex<Vec<Weak<dyn HandoverListener>>>,
}

#[derive(Default)]
struct Deduplication {
    /// The ids and the leader epoch in which they match the log.
    loaded: Option<(i32, Box<MessageIds>)>,
    /// The end of the latest transaction marker, which a load in progress must read too.
    markers_end: i64,
}

/// Returns the producer of a transactional batch.
fn transaction(header: &BatchHeader) -> Option<i64> {
    header.is_transactional().then_some(header.producer_id)
}

impl Partition {
    /// Returns the topic's queue settings, or `None` unless it has `queue.enable`.
    pub fn queue_config(&self) -> Option<TopicQueue> {
        *self.queue.config.read()
    }

    pub fn set_queue_config(&self, config: Option<TopicQueue>) {
        let before = std::mem::replace(&mut *self.queue.config.write(), config);
        if before != config {
            self.queue.deduplication.lock().loaded = None;
        }
        if config.is_none() {
            self.set_needed(Needed::default());
        }
    }

    /// Returns how many duplicates this replica has dropped.
    pub fn duplicates_dropped(&self) -> u64 {
        self.queue.duplicates.get()
    }

    /// Decodes one of this partition's batches in bounded memory. The topic's current limit on the decompressed size does
    /// not apply, because the batch may have been accepted under a higher one.
    pub fn decode(&self, batch: &Batch) -> RecordViews {
        batch.views(Limits::default(), memory_limit(self.config().max_message_bytes))
    }

    /// Appends a validated client batch. Refuses with [`RefusalKind::TakesLong`] if the caller must first call
    /// [`Self::load_message_ids`].
    pub(crate) fn append_to_queue(
        &self,
        batch: Batch,
        config: &TopicQueue,
        source: BatchSource,
        now_ms: i64,
        check: impl FnOnce() -> Result<(), AppendError>,
    ) -> Result<Appended, AppendError> {
        // A retry adds nothing, and a refusal would report its stored records as failed.
        let may_be_retry = || source == BatchSource::Client && self.is_sequence_used(batch.header());
        self.check_room().or_else(|full| if may_be_retry() { Ok(()) } else { Err(full) })?;
        let mut ids = Vec::new();
        check_headers(&batch, &self.config(), config, |delta, id| ids.push((delta, MessageId::new(id))))?;
        if ids.is_empty() {
            return self.write_batch(batch, source, now_ms, check);
        }
        if !self.is_leader() {
            return Err(AppendError::NotLeader);
        }
        let transaction = transaction(batch.header());
        let mut kept = batch.clone();
        let mut removed = Vec::new();
        loop {
            let mut state = self.queue.deduplication.lock();
            let Some((epoch, known)) = state.loaded.as_mut().filter(|(epoch, _)| *epoch == self.leader_epoch()) else {
                return Err(Refusal::new(RefusalKind::TakesLong, "The message ids are not loaded.").into());
            };
            let end = self.log_end_offset();
            known.expire(end, now_ms);
            let duplicates = known.duplicates(&ids, transaction, now_ms);
            let duplicates = duplicates.map_err(|open| LogAppendError::Io(io::Error::other(open)))?;
            known.admit(ids.len() - duplicates.len()).map_err(|full| LogAppendError::Io(io::Error::other(full)))?;
            if duplicates != removed {
                // Compression must not block other producers, so the check repeats afterwards.
                drop(state);
                (kept, removed) = (without(&batch, &duplicates, self.decode(&batch))?, duplicates);
                continue;
            }
            let check = || if *epoch == self.leader_epoch() { check() } else { Err(AppendError::NotLeader) };
            let appended = self.write_batch(kept, source, now_ms, check)?;
            // The log answers the retry of an idempotent producer with earlier offsets, and appends nothing.
            if appended.base_offset >= end {
                for (delta, id) in ids.iter().filter(|(delta, _)| removed.binary_search(delta).is_err()) {
                    known.insert(*id, appended.base_offset + delta, transaction, now_ms);
                }
                known.update_lease();
                self.queue.duplicates.add(removed.len() as u64);
            }
            return Ok(appended);
        }
    }

    /// Returns whether this is a deduplicating queue, and a record of the batch has no message id that it knows.
    pub(crate) fn survives_deduplication(&self, batch: &Batch) -> Result<bool, AppendError> {
        let queue = self.queue_config().filter(|queue| queue.deduplication_window_ms > 0 && !self.config().compact);
        let Some(queue) = queue else { return Ok(false) };
        let mut ids = Vec::new();
        check_headers(batch, &self.config(), &queue, |_, id| ids.push(MessageId::new(id)))?;
        let state = self.queue.deduplication.lock();
        let has_new_id = state.loaded.as_ref().is_some_and(|(_, known)| ids.iter().any(|id| !known.contains(id)));
        Ok(has_new_id || i32::try_from(ids.len()) != Ok(batch.header().record_count))
    }

    /// Appends a transaction marker with `append`, and applies it to the message ids.
    pub(crate) fn track_marker(
        &self,
        end: &TxnEnd,
        append: impl FnOnce() -> Result<Appended, AppendError>,
    ) -> Result<Appended, AppendError> {
        let mut state = self.queue.deduplication.lock();
        let appended = append()?;
        state.markers_end = appended.last_offset + 1;
        if let Some((_, known)) = &mut state.loaded {
            known.end_transaction(end.producer.id, end.committed);
        }
        Ok(appended)
    }

    /// Reads the message ids of the deduplication window from the log, unless they are loaded. Batches without message
    /// ids are appended meanwhile.
    pub async fn load_message_ids(self: &Arc<Self>, offload: Offload, now_ms: i64) -> Result<(), PartitionReadError> {
        let Some(config) = self.queue_config().filter(|config| config.deduplication_window_ms > 0) else {
            return Ok(());
        };
        let _loading = self.queue.loading.lock().await;
        let epoch = self.leader_epoch();
        if self.queue.deduplication.lock().loaded.as_ref().is_some_and(|(loaded, _)| *loaded == epoch) {
            return Ok(());
        }
        let end = self.log_end_offset();
        let first = self.log().offset_for_timestamp((now_ms - config.deduplication_window_ms).max(0)).await?;
        let mut next = first.map_or(end, |first| first.offset).max(end - config.deduplication_max_records);
        // Many clients share a window, so its topic holds the memory.
        let holder = Holder::new("(message-ids)", self.topic());
        let lease = self.memory.resources().pool(Resource::Queues).force(&holder, 0);
        let partition = self.clone();
        let load = move || {
            let mut known = Box::new(MessageIds::new(&config, lease));
            while partition.is_leader() && partition.leader_epoch() == epoch {
                let mut state = partition.queue.deduplication.lock();
                if next >= end.max(state.markers_end).min(partition.log_end_offset()) {
                    state.loaded = (partition.queue_config() == Some(config)).then_some((epoch, known));
                    break;
                }
                drop(state);
                for batch in partition.next_batches(&mut next)? {
                    replay(&mut known, &batch, partition.decode(&batch), now_ms);
                    known.evict_excess();
                }
            }
            Ok(())
        };
        offload.run(load).await
    }

    /// Frees the message ids that an idle partition or a former leader no longer needs.
    pub fn expire_message_ids(&self, now_ms: i64) {
        match &mut self.queue.deduplication.lock().loaded {
            Some((epoch, known)) if *epoch == self.leader_epoch() => known.expire(self.log_end_offset(), now_ms),
            stale => *stale = None,
        }
    }

    /// Reads some batches from `next` on, and moves `next` past them. Blocks.
    fn next_batches(&self, next: &mut i64) -> Result<Vec<Batch>, PartitionReadError> {
        let log = self.log();
        let read = match log.read(log.log_start_offset().max(*next), READ_BYTES, i64::MAX, true)?.batches_now() {
            Err(ViewError::LogChanged) => return Ok(Vec::new()),
            read => read?,
        };
        *next = read.next_offset();
        let batches: Result<Vec<_>, _> = read.spans().map(|span| read.batch(&span)).collect();
        batches.map_err(|error| PartitionReadError::Storage(error.to_string()))
    }
}

/// Applies a stored batch. Its timestamp stands in for the time of its append.
fn replay(known: &mut MessageIds, batch: &Batch, records: RecordViews, now_ms: i64) {
    let header = batch.header();
    if header.is_control() {
        let committed = matches!(end_txn_marker(batch), Ok(Some(marker)) if marker.committed);
        return known.end_transaction(header.producer_id, committed);
    }
    // A record that cannot be decoded cannot be delivered either, so it suppresses no copy.
    for record in records.flatten() {
        if let Some(id) = QueueHeaders::parse(record.headers(), record.timestamp).message_id {
            known.insert(MessageId::new(id), record.offset, transaction(header), header.max_timestamp.min(now_ms));
        }
    }
}
