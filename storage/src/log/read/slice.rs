//! A planned read, and the ways to complete it.

use std::time::Duration;

use bytes::Bytes;

use super::batches::{Batches, by_first_offset};
use super::check_not_abandoned;
use super::disk::{Location, PendingRead};
use super::view::{LogView, ViewError};
use crate::error::ReadError;
use crate::io::block_on::block_on;
use crate::io::scheduler::IoClass;
use crate::log::FileRange;
use crate::types::AbortedTxn;

/// The result of a read for a connection that can send from a file.
#[derive(Debug)]
pub enum LocatedBatches {
    /// Whole batches in the page cache, and their aborted transactions as in [`Batches::aborted`].
    Cached(FileRange, Vec<AbortedTxn>),
    /// The caller must complete this read with [`LogSlice::batches`].
    Uncached(LogSlice),
}

#[derive(Debug)]
pub(super) enum Content {
    Memory { batches: Batches, len: usize },
    Disk(Box<PendingRead>),
}

impl From<Batches> for Content {
    fn from(batches: Batches) -> Self {
        Self::Memory { len: batches.len(), batches }
    }
}

/// Where a read was planned.
#[derive(Debug, Default)]
struct Origin {
    /// `None` for batches that were read elsewhere, and are complete.
    view: Option<LogView>,
    offset: i64,
    wants_aborted: bool,
}

impl Origin {
    fn confirm<T>(&self, result: Result<T, ReadError>) -> Result<T, ViewError> {
        match &self.view {
            Some(view) => view.confirm(self.offset, result),
            None => Ok(result?),
        }
    }

    async fn aborted_below(&self, end: i64) -> Result<Vec<AbortedTxn>, ViewError> {
        match &self.view {
            Some(view) if self.wants_aborted => Ok(by_first_offset(view.aborted(self.offset..end).await?)),
            _ => Ok(Vec::new()),
        }
    }
}

/// The result of a log read: whole batches, either in memory or still on disk.
#[derive(Debug)]
pub struct LogSlice {
    content: Content,
    is_partial: bool,
    origin: Origin,
}

impl From<Batches> for LogSlice {
    fn from(batches: Batches) -> Self {
        Self { content: batches.into(), is_partial: false, origin: Origin::default() }
    }
}

impl LogSlice {
    /// A response starts no further read after this long. A slow disk thus causes smaller responses, and no timeouts.
    pub const DISK_WAIT: Duration = Duration::from_millis(500);

    pub(super) fn new(view: LogView, offset: i64, content: Content, is_partial: bool) -> LogSlice {
        LogSlice { content, is_partial, origin: Origin { view: Some(view), offset, wants_aborted: false } }
    }

    /// Makes the read return the aborted transactions of its batches.
    pub fn include_aborted(&mut self) {
        self.origin.wants_aborted = self.origin.view.is_some();
    }

    /// Makes the read miss that retention deletes its segment, for a planted defect.
    pub fn overlook_retention(&mut self) {
        if let Some(view) = &mut self.origin.view {
            view.version.first_base_offset = i64::MAX;
        }
    }

    /// Lets reads from disk wait for their turn in the I/O scheduler. Not for [`Self::load_now`].
    #[must_use]
    pub fn scheduled(mut self, class: IoClass) -> LogSlice {
        if let Content::Disk(pending) = &mut self.content {
            pending.io = Some(pending.log.health().io(class));
        }
        self
    }

    /// Returns whether other operations already wait for this slice's disk.
    pub fn is_disk_busy(&self) -> bool {
        matches!(&self.content, Content::Disk(pending) if pending.log.health().scheduler().waiting_bulk() > 0)
    }

    /// Returns whether the read is known to stop before its upper bound, because the next batch does not fit or is in
    /// another segment. Later appends cannot add to such a read.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Returns whether there is no data yet. A slice on disk is never considered empty, although it may load no bytes
    /// if compaction has removed its records.
    pub fn is_empty(&self) -> bool {
        matches!(&self.content, Content::Memory { len: 0, .. })
    }

    /// Returns the size in bytes. It is exact for a slice that is [`Self::in_memory`]. Otherwise it is an upper bound
    /// for [`Self::load`], which only an oversized first batch can exceed.
    pub fn max_len(&self) -> usize {
        match &self.content {
            Content::Memory { len, .. } => *len,
            Content::Disk(pending) => {
                let segment = usize::try_from(pending.target.segment.size()).unwrap_or(usize::MAX);
                pending.range.max_bytes.min(segment)
            }
        }
    }

    /// Returns the data if it is available without disk I/O.
    pub fn in_memory(&self) -> Option<&[Bytes]> {
        match &self.content {
            Content::Memory { batches, .. } => Some(&batches.chunks),
            Content::Disk(_) => None,
        }
    }

    /// Completes the read without blocking, and verifies the CRC of every batch that comes from disk.
    pub async fn batches(self) -> Result<Batches, ViewError> {
        let mut batches = match self.content {
            Content::Memory { batches, .. } => batches,
            Content::Disk(pending) => self.origin.confirm(Box::pin(pending.load()).await)?,
        };
        // The lookup may read old batches again, which only transactions are worth.
        if !self.origin.wants_aborted || !batches.spans().any(|span| span.is_transactional) {
            return Ok(batches);
        }
        loop {
            match self.origin.aborted_below(batches.next_offset).await {
                Ok(aborted) => return Ok(Batches { aborted, ..batches }),
                // A transaction may end in a hole. The reader still gets the batches before that transaction.
                Err(error @ ViewError::Failed(ReadError::Corrupt { .. })) => {
                    batches = batches.first_half().ok_or(error)?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Runs [`Self::batches`] on a thread that may block.
    pub fn batches_now(self) -> Result<Batches, ViewError> {
        match self.content {
            Content::Memory { batches, .. } if !self.origin.wants_aborted => Ok(batches),
            _ => block_on(self.batches()),
        }
    }

    /// Completes the read if its batches are in the page cache, without loading them. With `loads_empty_batches`, it
    /// leaves a range that may have a batch without records to [`Self::batches`].
    pub async fn locate_batches(self, loads_empty_batches: bool) -> Result<LocatedBatches, ViewError> {
        let Content::Disk(pending) = self.content else { return Ok(LocatedBatches::Uncached(self)) };
        let content = match self.origin.confirm(pending.locate(loads_empty_batches).await)? {
            Location::Cached(range, end) => {
                return Ok(LocatedBatches::Cached(range, self.origin.aborted_below(end).await?));
            }
            Location::Cold(pending) => Content::Disk(pending),
            Location::Nowhere => Batches::new(Vec::new(), self.origin.offset).into(),
        };
        Ok(LocatedBatches::Uncached(LogSlice { content, ..self }))
    }
}

/// These return only the bytes, and do not notice a truncation.
impl LogSlice {
    /// Loads the data without blocking, and verifies the CRC of every batch read from disk. Chunk boundaries are
    /// arbitrary. Concatenated, the chunks are a sequence of whole batches, the first of which may start below the
    /// requested offset.
    pub async fn load(self) -> Result<Vec<Bytes>, ReadError> {
        match self.content {
            Content::Memory { batches, .. } => Ok(batches.chunks),
            Content::Disk(pending) => {
                let log = pending.log.clone();
                let loaded = pending.load().await;
                check_not_abandoned(&log.state.lock())?;
                Ok(loaded?.chunks)
            }
        }
    }

    /// Runs [`Self::load`] on a thread that may block.
    ///
    /// # Errors
    /// Returns the same errors as `load`.
    pub fn load_now(self) -> Result<Vec<Bytes>, ReadError> {
        block_on(self.load())
    }
}
