//! What is known about the bytes of a segment: which are verified, and which are damaged.

use std::ops::Range;

/// Why a hole cannot be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The bytes are wrong or missing.
    Corrupt,
    /// The disk fails to read them.
    Unreadable,
    /// One batch, with this CRC, is intact but for its leader epoch.
    Epoch { crc: u32 },
}

/// Everything between two intact batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) offsets: Range<i64>,
    pub(crate) positions: Range<u64>,
    pub(crate) cause: Cause,
    /// The base offset and CRC in the header of its first batch, if that header can be parsed.
    pub(crate) first_batch: Option<(i64, u32)>,
}

impl Hole {
    pub(crate) fn new(offsets: Range<i64>, positions: Range<u64>, cause: Cause) -> Self {
        Self { offsets, positions, cause, first_batch: None }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Condition {
    /// A reader has met something that the holes do not explain.
    pub(crate) is_suspect: bool,
    /// The segment must be rewritten. It has no holes if only an open handle still has its bytes.
    pub(crate) is_damaged: bool,
    pub(crate) holes: Vec<Hole>,
    /// How often its batches have outvoted the leader epoch file.
    pub(crate) epoch_corrections: u8,
    /// Whether it is known not to cover the next segment.
    pub(crate) is_overlap_checked: bool,
    /// A truncation has made it the active segment. Reads that began earlier may still take it for sealed.
    pub(super) is_reopened: bool,
    /// The space that the next repair waits for, after one has run out of it.
    pub(crate) repair_bytes: u64,
    /// The bytes below this position may have come from the disk.
    unverified_end: u64,
    /// The part of those that a reader has verified since.
    verified: Range<u64>,
    /// Covers the positions of the batches without records that were written or verified.
    empty_batches: Range<u64>,
}

impl Condition {
    pub(super) fn unverified(size: u64) -> Self {
        Self { unverified_end: size, ..Self::default() }
    }

    pub(crate) fn is_sound(&self) -> bool {
        !self.is_suspect && !self.is_damaged
    }

    /// Returns whether these bytes may be sent from the page cache without a check.
    pub(crate) fn is_trusted(&self, bytes: Range<u64>) -> bool {
        let end = bytes.end.min(self.unverified_end);
        self.is_sound() && (bytes.start >= end || (self.verified.start <= bytes.start && end <= self.verified.end))
    }

    pub(crate) fn on_verified(&mut self, bytes: Range<u64>) {
        let known = &self.verified;
        let is_adjacent = bytes.start <= known.end && known.start <= bytes.end;
        self.verified = if is_adjacent { known.start.min(bytes.start)..known.end.max(bytes.end) } else { bytes };
    }

    pub(crate) fn on_empty_batch(&mut self, position: u64) {
        let known = &self.empty_batches;
        let start = if known.is_empty() { position } else { known.start.min(position) };
        self.empty_batches = start..known.end.max(position + 1);
    }

    /// Returns whether these bytes, which must be trusted, may have a batch without records.
    pub(crate) fn may_have_empty_batch(&self, bytes: Range<u64>) -> bool {
        bytes.start < self.empty_batches.end && self.empty_batches.start < bytes.end
    }

    /// Records that a read has brought some of these bytes into the page cache.
    pub(crate) fn on_loaded_unchecked(&mut self, bytes: Range<u64>) {
        self.unverified_end = self.unverified_end.max(bytes.end);
        self.verified = self.verified.start.min(bytes.start)..self.verified.end.min(bytes.start);
    }

    pub(crate) fn on_truncated(&mut self, size: u64) {
        *self = Self {
            is_suspect: !self.is_sound(),
            is_reopened: true,
            empty_batches: self.empty_batches.clone(),
            ..Self::unverified(self.unverified_end.min(size))
        };
    }
}
