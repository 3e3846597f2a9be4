//! What only programs written against earlier releases use of a [`LogSlice`]. It needs the slice's private fields.

use bytes::Bytes;

use super::{Content, LogSlice};
use crate::error::ReadError;
use crate::log::FileRange;
use crate::log::read::batches::Batches;
use crate::log::read::check_not_abandoned;
use crate::log::read::disk::Location;

/// The location of a slice's data.
#[derive(Debug)]
pub enum Located {
    /// In memory, as the chunks that [`LogSlice::load`] would return.
    Memory(Vec<Bytes>),
    /// In a file range that was already in the page cache. This process has written or verified these bytes.
    Cached {
        /// Whole batches.
        range: FileRange,
        /// All records of the range are below this offset.
        end_offset: i64,
    },
    /// On disk, or cached only by this lookup. The caller must load the slice, which yields up to
    /// [`LogSlice::max_len`] bytes.
    Cold(LogSlice),
}

impl From<Bytes> for LogSlice {
    /// Wraps whole batches that were read elsewhere.
    fn from(bytes: Bytes) -> Self {
        let mut batches = Batches::new(Vec::new(), 0);
        if !bytes.is_empty() {
            batches.chunks.push(bytes);
        }
        batches.next_offset = batches.spans().last().map_or(0, |last| last.last.saturating_add(1));
        batches.into()
    }
}

impl LogSlice {
    /// Locates the data without blocking. Data in the page cache is located without being read.
    /// It does not notice a truncation.
    ///
    /// # Errors
    /// Returns an error if the log no longer contains the offset, or the data near either end of the range is corrupt.
    pub async fn locate(self) -> Result<Located, ReadError> {
        let pending = match self.content {
            Content::Memory { batches, .. } => return Ok(Located::Memory(batches.chunks)),
            Content::Disk(pending) => pending,
        };
        let log = pending.log.clone();
        let location = pending.locate(false).await;
        check_not_abandoned(&log.state.lock())?;
        Ok(match location? {
            Location::Cached(range, end_offset) => Located::Cached { range, end_offset },
            Location::Cold(pending) => {
                Located::Cold(LogSlice { content: Content::Disk(pending), is_partial: false, ..self })
            }
            Location::Nowhere => Located::Memory(Vec::new()),
        })
    }
}
