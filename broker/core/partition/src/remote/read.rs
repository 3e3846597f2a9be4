//! Reads remote records by offset, through the cache and with read-ahead.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_metadata::record::RemoteEntry;
use goatq_objects::{Block, ObjectError, SegmentReader};
use goatq_protocol::record::split;
use goatq_protocol::{PartitionId, Uuid};
use goatq_storage::log::{AbortedTxn, Batches};
use tokio::time::{Instant, sleep};

use super::cache::{Load, PartId, READER_TTL};
use super::{RemoteLog, RemoteStore, Result, is_damage};
use crate::fetch::planner::ReadRange;

/// The most that one range request reads. Many readers get smaller chunks, so that the cache holds two for each.
const MAX_CHUNK_BYTES: u64 = 4 << 20;
/// The most chunks that are loaded ahead of a reader.
const READ_AHEAD: u64 = 3;
/// Most reads that wait for the store. Further fetches get no remote records until some complete.
const MAX_PENDING: usize = 1024;
/// Delay before a fetch learns of a failure. Consumers retry at once.
const FAILURE_DELAY: Duration = Duration::from_millis(200);
/// How long a failure waits for its fetch.
const FAILURE_TTL: Duration = Duration::from_secs(10);
/// Delay of a second wake-up, for a fetch that had not begun to wait at the first.
const REPEAT_WAKE_DELAY: Duration = Duration::from_millis(10);
/// How long a missing or corrupt object is reported after the last read of it.
const CORRUPTION_TTL: Duration = Duration::from_secs(24 * 3600);

type Failure = (Instant, ObjectError);

/// The reads that fetches have started, and their failures.
#[derive(Default)]
pub(super) struct PendingReads {
    /// By offset. `None` while the read runs.
    reads: BTreeMap<(PartitionId, i64), Option<Failure>>,
    /// The offset in each partition at which a read last found a missing or corrupt object.
    corruption: BTreeMap<PartitionId, (i64, Failure)>,
    /// The next offset of each recent reader, and the time of its last read. At most [`MAX_PENDING`] are counted.
    readers: BTreeMap<(PartitionId, i64), Instant>,
}

impl PendingReads {
    pub(super) fn expire(&mut self) {
        self.reads.retain(|_, failure| failure.as_ref().is_none_or(|(at, _)| at.elapsed() < FAILURE_TTL));
        self.corruption.retain(|_, (_, (at, _))| at.elapsed() < CORRUPTION_TTL);
        self.readers.retain(|_, at| at.elapsed() < READER_TTL);
    }

    fn move_reader(&mut self, partition: PartitionId, from: i64, to: i64) {
        self.readers.remove(&(partition, from));
        if self.readers.len() < MAX_PENDING {
            self.readers.insert((partition, to), Instant::now());
        }
    }

    fn complete(&mut self, (partition, offset): (PartitionId, i64), error: Option<ObjectError>) {
        let was_corrupt = self.corruption.get(&partition).is_some_and(|(damaged, _)| *damaged == offset);
        let Some(error) = error else {
            self.reads.remove(&(partition, offset));
            if was_corrupt {
                self.corruption.remove(&partition);
            }
            return;
        };
        if is_damage(&error) {
            self.corruption.insert(partition, (offset, (Instant::now(), error.clone())));
        }
        self.reads.insert((partition, offset), Some((Instant::now(), error)));
    }
}

/// The verified batches of consecutive blocks. They end before a corrupt one.
pub(super) struct Chunk {
    blocks: Vec<Block>,
    batches: Bytes,
    /// Whether a reader has started the loads of the next chunks.
    has_read_ahead: AtomicBool,
}

impl Chunk {
    /// Returns the batches from `block` on. A chunk lacks those from a corrupt block on, and those of a replacement.
    fn batches_from(&self, block: &Block) -> Option<Bytes> {
        if !self.blocks.contains(block) {
            return None;
        }
        let skip = (block.position - self.blocks[0].position) as usize;
        (skip < self.batches.len()).then(|| self.batches.slice(skip..))
    }
}

/// The chunk that holds an offset.
pub(super) struct Location {
    id: PartId,
    footer: Arc<SegmentReader>,
    blocks: Range<usize>,
    bytes: u64,
    /// The offset's block.
    block: usize,
    next_offset: i64,
}

impl RemoteStore {
    /// Returns the bytes of the cache that each reader can count on.
    fn reader_share(&self) -> u64 {
        self.chunks.prefetch_bytes() / self.pending.lock().readers.len().max(1) as u64
    }
}

impl Location {
    /// Returns the cached chunk that holds a block, or else a new one that starts with it.
    pub(super) fn of_block(store: &RemoteStore, segment: Uuid, footer: Arc<SegmentReader>, block: usize) -> Self {
        let wanted = footer.span(block, (store.reader_share() / 2).min(MAX_CHUNK_BYTES));
        let mut blocks = store.chunks.blocks_for(segment, wanted);
        // The cached chunk may come from an object whose replacement is shorter.
        blocks.end = blocks.end.min(footer.blocks().len());
        Self::new(segment, footer, blocks, block)
    }

    fn new(segment: Uuid, footer: Arc<SegmentReader>, blocks: Range<usize>, block: usize) -> Self {
        let all = footer.blocks();
        let first = &all[blocks.start];
        let last = &all[blocks.end - 1];
        Self {
            id: (segment, blocks.start, blocks.end),
            bytes: last.position + u64::from(last.bytes) - first.position,
            next_offset: last.next_offset,
            block,
            blocks,
            footer,
        }
    }

    fn load(&self, store: &Arc<RemoteStore>) -> Load<Chunk> {
        let store = store.clone();
        let footer = self.footer.clone();
        let blocks = self.blocks.clone();
        let bytes = self.bytes;
        let footer_id = (self.id.0, 0, 0);
        Box::pin(async move {
            store.fetches.throttle(bytes).await;
            let read = footer.read_until_corrupt(blocks.clone()).await;
            // The object may have been replaced.
            let (batches, corruption) = read.inspect_err(|_| store.footers.forget(footer_id))?;
            if let Some(error) = corruption {
                store.count_error(&error);
            }
            store.fetches.bytes.add(bytes);
            Ok(Chunk { blocks: footer.blocks()[blocks].to_vec(), batches, has_read_ahead: AtomicBool::new(false) })
        })
    }

    /// Returns the chunk, and its batches from the offset's block on. Fails as corrupt only if that block is.
    async fn chunk(&mut self, store: &Arc<RemoteStore>) -> Result<(Arc<Chunk>, Bytes)> {
        loop {
            match store.chunks.get(self.id, self.bytes, || self.load(store)).await {
                Ok(chunk) => match chunk.batches_from(&self.footer.blocks()[self.block]) {
                    Some(batches) => return Ok((chunk, batches)),
                    None => store.chunks.forget(self.id),
                },
                Err(ObjectError::Corrupt { .. }) if self.blocks.start < self.block => {}
                Err(error) => return Err(error),
            }
            *self = Self::new(self.id.0, self.footer.clone(), self.block..self.blocks.end, self.block);
        }
    }

    /// Returns the batches from the block to the end of the chunk, for a reader that will not return.
    pub(super) async fn read_once(mut self, store: &Arc<RemoteStore>) -> Result<Bytes> {
        let (_, batches) = self.chunk(store).await?;
        store.chunks.release(self.id);
        Ok(batches)
    }
}

impl RemoteLog {
    fn partition_id(&self) -> PartitionId {
        (self.manifest.topic_id, self.manifest.partition_id)
    }

    async fn locate(&self, mut offset: i64) -> Result<Option<Location>> {
        while let Some(segment) = self.segment_at(offset).await? {
            let footer = self.footer(&segment).await?;
            if let Some(block) = footer.block_at_offset(offset) {
                return Ok(Some(Location::of_block(&self.store, segment.id, footer, block)));
            }
            offset = segment.end_offset;
        }
        Ok(None)
    }

    /// Returns the offset after the block that has `offset`.
    pub async fn end_of_block(&self, offset: i64) -> Result<Option<i64>> {
        Ok(self.locate(offset).await?.map(|location| location.footer.blocks()[location.block].next_offset))
    }

    async fn chunk_at(&self, offset: i64) -> Result<Option<(Arc<Chunk>, Bytes, Location)>> {
        let Some(mut location) = self.locate(offset).await? else { return Ok(None) };
        let (chunk, batches) = location.chunk(&self.store).await?;
        Ok(Some((chunk, batches, location)))
    }

    /// Reads batches of one chunk. Returns `None` if the remote log has no record at or after the offset.
    pub(crate) async fn read(self: &Arc<Self>, read: ReadRange) -> Result<Option<Batches>> {
        self.store.pending.lock().move_reader(self.partition_id(), read.offset, read.offset);
        let Some((chunk, batches, location)) = self.chunk_at(read.offset).await? else { return Ok(None) };
        if !chunk.has_read_ahead.swap(true, Ordering::Relaxed) {
            self.store.background.spawn(self.clone().read_ahead(location.next_offset, location.bytes));
        }
        let (selected, next_offset) = select(&batches, read);
        self.store.pending.lock().move_reader(self.partition_id(), read.offset, next_offset);
        if selected.end == batches.len() {
            self.store.chunks.release(location.id);
        }
        // A slice would keep the whole chunk in memory for as long as a slow client takes.
        let batches = Batches::new(vec![Bytes::copy_from_slice(&batches[selected])], next_offset);
        if !read.wants_aborted {
            return Ok(Some(batches));
        }
        Ok(Some(batches.with_aborted(aborted_in(&location.footer, read.offset..next_offset))))
    }

    /// Loads the chunks from `offset` that fit in the reader's share, of which it already uses `bytes`.
    async fn read_ahead(self: Arc<Self>, mut offset: i64, mut bytes: u64) {
        for _ in 0..READ_AHEAD {
            let Ok(Some(next)) = self.locate(offset).await else { return };
            bytes += next.bytes;
            if bytes > self.store.reader_share()
                || !self.store.chunks.prefetch(next.id, next.bytes, || next.load(&self.store))
            {
                return;
            }
            offset = next.next_offset;
        }
    }

    /// Like [`Self::read`], but never waits. If the records are not cached, makes no progress, loads them, and calls
    /// `wake` when the next call will return them or an error.
    pub(crate) fn try_read(
        self: &Arc<Self>,
        read: ReadRange,
        wake: impl Fn() + Send + 'static,
    ) -> Result<Option<Batches>> {
        let key = (self.partition_id(), read.offset);
        let not_yet = || Ok(Some(Batches::new(Vec::new(), read.offset)));
        let mut pending = self.store.pending.lock();
        match pending.reads.get(&key).cloned() {
            Some(None) => return not_yet(),
            Some(Some((_, error))) => {
                pending.reads.remove(&key);
                return Err(error);
            }
            None => drop(pending),
        }
        if let Some(Ok(batches)) = self.read(read).now_or_never() {
            return Ok(batches);
        }
        let mut pending = self.store.pending.lock();
        if pending.reads.len() < MAX_PENDING && pending.reads.insert(key, None) != Some(None) {
            self.store.background.spawn(self.clone().load_for_fetch(read.offset, wake));
        }
        not_yet()
    }

    async fn load_for_fetch(self: Arc<Self>, offset: i64, wake: impl Fn()) {
        let mut error = self.chunk_at(offset).await.err();
        if let Some(first) = &error {
            self.store.count_error(first);
            sleep(FAILURE_DELAY).await;
            // Damage in transit must not stop a consumer, and neither must a replacement.
            if is_damage(first) {
                error = self.chunk_at(offset).await.err();
            }
        }
        self.store.pending.lock().complete((self.partition_id(), offset), error);
        wake();
        sleep(REPEAT_WAKE_DELAY).await;
        wake();
    }

    /// Returns the offset and the error of the last fetch that found a missing or corrupt object.
    pub fn damage(&self) -> Option<(i64, ObjectError)> {
        let (offset, (_, error)) = self.store.pending.lock().corruption.get(&self.partition_id())?.clone();
        (self.manifest.start_offset..self.manifest.end_offset()).contains(&offset).then_some((offset, error))
    }

    /// Forgets what fetches have found in a segment that is whole again.
    pub fn clear_damage(&self, entry: &RemoteEntry) {
        let corruption = &mut self.store.pending.lock().corruption;
        let offsets = entry.base_offset..entry.end_offset;
        if entry.level == 0 && corruption.get(&self.partition_id()).is_some_and(|(offset, _)| offsets.contains(offset))
        {
            corruption.remove(&self.partition_id());
        }
    }
}

/// Returns the aborted transactions with records at `offsets`. A footer also lists those that end in later segments.
fn aborted_in(footer: &SegmentReader, offsets: Range<i64>) -> Vec<AbortedTxn> {
    let overlaps = |txn: &AbortedTxn| txn.last_offset >= offsets.start && txn.first_offset < offsets.end;
    footer.state().aborted.iter().copied().filter(overlaps).collect()
}

/// Returns the positions of the batches that a read selects, and the offset that follows them.
fn select(batches: &Bytes, ReadRange { offset, upper_bound, bounds, .. }: ReadRange) -> (Range<usize>, i64) {
    let mut selected = 0..0;
    let mut end_offset = offset;
    for batch in split(batches).map_while(std::result::Result::ok) {
        let next_offset = batch.header().next_offset();
        let fits = selected.len() + batch.size() <= bounds.max_bytes || (selected.is_empty() && bounds.min_one_batch);
        if next_offset <= offset {
            selected.start += batch.size();
        } else if next_offset > upper_bound || !fits {
            break;
        }
        selected.end += batch.size();
        end_offset = end_offset.max(next_offset);
    }
    (selected, end_offset)
}
