//! Reads entries from the metadata log, and asks for a repair when that fails.

use std::{
    fmt, io,
    ops::{Bound, RangeBounds},
    sync::atomic::Ordering,
};

use bytes::{Bytes, BytesMut};
use goatq_protocol::record;
use goatq_storage::log::Log;
use openraft::{
    OptionalSend, RaftLogReader,
    type_config::alias::{EntryOf, VoteOf},
};

use super::{LogReader, io_error, offset};
use crate::raft::{Entry, LogId, MetadataRaft, disk::blocking, entry, interrupt::interrupt_stream, log_id};

/// Bytes of entries per read.
const READ_BYTES: usize = 1 << 20;

/// See [`LogReader::last_entry_id`]. Blocks.
pub(crate) fn last_entry_id(log: &Log) -> Option<LogId> {
    let end = Some(log.log_end_offset()).filter(|end| *end > log.log_start_offset())?;
    Some(log_id(u64::try_from(log.latest_epoch()?).ok()?, u64::try_from(end - 1).ok()?))
}

impl LogReader {
    /// The id of the last entry; `None` if the log is empty or wholly purged.
    pub(crate) async fn last_entry_id(&self) -> io::Result<Option<LogId>> {
        let log = self.shared.log.clone();
        blocking(self.shared.offload, move || Ok(last_entry_id(&log))).await
    }

    /// The last entry whose purge is complete.
    pub(crate) fn purged(&self) -> Option<LogId> {
        *self.shared.purged.lock()
    }

    pub(crate) fn request_repair(&self) {
        self.shared.repair.notify_one();
    }

    /// Waits for [`Self::request_repair`]. From the first call on, replication outlasts a failed read.
    pub(crate) async fn repair_requested(&self) {
        self.shared.has_repair_task.store(true, Ordering::Relaxed);
        self.shared.repair.notified().await;
    }

    /// Repeats the last failed read, and returns its offset if it still fails.
    pub(crate) async fn retry_failed_read(&self) -> Option<i64> {
        let failed = (*self.shared.failed_read.lock())?;
        let (from, upper) = self.clamp_range(&(failed.unsigned_abs()..));
        if from == failed && from < upper && self.load(from, upper).await.is_err() {
            return Some(failed);
        }
        self.shared.failed_read.lock().take_if(|newest| *newest == failed);
        None
    }

    /// The number of the oldest write that has not completed.
    pub(crate) fn oldest_write(&self) -> Option<u64> {
        self.shared.writes.oldest()
    }

    async fn read(&self, from: i64, upper: i64) -> io::Result<Vec<Entry>> {
        self.load(from, upper).await.map_err(|error| {
            let mut failed = self.shared.failed_read.lock();
            *failed = (*failed).max(Some(from));
            self.request_repair();
            let dir = self.shared.dir.display();
            io_error(format!("cannot read offset {from} in {dir}: {error}. Restart the node to repair the log"))
        })
    }

    /// Reads the available entries in an index range: at least one, and up to about [`READ_BYTES`].
    async fn load(&self, from: i64, upper: i64) -> io::Result<Vec<Entry>> {
        let log = self.shared.log.clone();
        let locate = move || log.read(from, READ_BYTES, upper, true).map_err(io_error);
        let slice = blocking(self.shared.offload, locate).await?;
        let chunks = slice.load().await.map_err(io_error)?;
        let bytes = join(chunks);
        let mut entries = Vec::new();
        for batch in record::split(&bytes) {
            let batch = batch.map_err(io_error)?;
            if batch.header().base_offset >= from {
                entries.push(entry::decode(&batch).map_err(io_error)?);
            }
        }
        if entries.is_empty() || !entries.iter().zip(from..).all(|(entry, index)| offset(entry.log_id.index) == index) {
            return Err(io_error("entries are missing"));
        }
        Ok(entries)
    }

    /// Clamps an index range to the offsets in the log.
    fn clamp_range(&self, range: &impl RangeBounds<u64>) -> (i64, i64) {
        let from = match range.start_bound() {
            Bound::Included(from) => offset(*from),
            Bound::Excluded(before) => offset(before.saturating_add(1)),
            Bound::Unbounded => 0,
        };
        let upper = match range.end_bound() {
            Bound::Included(last) => offset(last.saturating_add(1)),
            Bound::Excluded(upper) => offset(*upper),
            Bound::Unbounded => i64::MAX,
        };
        let log = &self.shared.log;
        (from.max(log.log_start_offset()), upper.min(log.log_end_offset()))
    }
}

/// Concatenates chunks so that batches can be sliced from one buffer.
fn join(chunks: Vec<Bytes>) -> Bytes {
    if let [only] = chunks.as_slice() {
        return only.clone();
    }
    let mut joined = BytesMut::with_capacity(chunks.iter().map(Bytes::len).sum());
    chunks.iter().for_each(|chunk| joined.extend_from_slice(chunk));
    joined.freeze()
}

impl RaftLogReader<MetadataRaft> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<EntryOf<MetadataRaft>>>
    where
        RB: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend,
    {
        let (mut from, upper) = self.clamp_range(&range);
        let mut entries = Vec::new();
        while from < upper {
            let read = self.read(from, upper).await?;
            from += offset(read.len() as u64);
            entries.extend(read);
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<MetadataRaft>>> {
        if start >= end {
            return Ok(Vec::new());
        }
        let (from, upper) = self.clamp_range(&(start..end));
        if from != offset(start) || from >= upper {
            // The log was purged or truncated after Raft chose the range.
            interrupt_stream().await;
            return Err(io_error(format!("entry {start} is not in the metadata log")));
        }
        let read = self.read(from, upper).await;
        if read.is_err() && self.shared.has_repair_task.load(Ordering::Relaxed) {
            interrupt_stream().await;
        }
        read
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<MetadataRaft>>> {
        Ok(*self.shared.vote.lock())
    }
}
