//! A range of a segment file, for zero-copy sends.

use std::{fmt, io, os::fd::BorrowedFd, sync::Arc};

use bytes::Bytes;

use crate::io::DiskFile;

/// Bytes of a segment's file: whole batches when it comes from a log. It holds the file open and no memory; retention,
/// deletion, compaction, repair and truncation do not change what it reads.
#[derive(Clone)]
pub struct FileRange {
    file: Arc<dyn DiskFile>,
    position: u64,
    len: u64,
}

impl fmt::Debug for FileRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileRange").field("position", &self.position).field("len", &self.len).finish_non_exhaustive()
    }
}

impl FileRange {
    /// Creates a range of `len` bytes starting at `position`.
    pub fn new(file: Arc<dyn DiskFile>, position: u64, len: u64) -> FileRange {
        FileRange { file, position, len }
    }

    /// Returns the number of bytes remaining.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether no bytes remain.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the file position at which the range starts.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the file descriptor for sendfile, if there is one.
    pub fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.as_fd()
    }

    /// Returns a prefix of at most `max_bytes`.
    #[must_use]
    pub fn first(&self, max_bytes: u64) -> FileRange {
        FileRange { len: self.len.min(max_bytes), ..self.clone() }
    }

    /// Removes up to `bytes` bytes from the front.
    pub fn advance(&mut self, bytes: u64) {
        let bytes = bytes.min(self.len);
        self.position += bytes;
        self.len -= bytes;
    }

    /// Returns whether the whole range is currently known to be in the page cache.
    pub fn is_cached(&self) -> bool {
        self.file.is_cached(self.position, self.len)
    }

    /// Appends the bytes to `buffer` if all are in the page cache, and returns whether it did. Never blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn copy_cached(&self, buffer: &mut Vec<u8>) -> io::Result<bool> {
        let before = buffer.len();
        let len = usize::try_from(self.len).map_err(io::Error::other)?;
        let copied = self.file.read_cached(buffer, self.position, len)?;
        if copied < len {
            buffer.truncate(before);
        }
        Ok(copied == len)
    }

    /// Reads the bytes without blocking the caller. Does not verify CRCs.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or has been truncated.
    pub async fn load(self) -> io::Result<Bytes> {
        let len = usize::try_from(self.len).map_err(io::Error::other)?;
        let bytes = self.file.read(self.position, len).await?;
        if bytes.len() < len { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
    }
}
