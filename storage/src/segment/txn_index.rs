//! Reads and writes a segment's transaction index.
//!
//! The file has no checksum, and a missing one looks like a segment without aborted transactions. The segment therefore
//! keeps checksums in memory for the entries that this process wrote or verified. All other entries are hints.

use std::io::{self, IoSlice};
use std::ops::Range;

use super::Segment;
use super::index::txn::{self, ENTRY_SIZE};
use crate::io::DiskFile;
use crate::types::AbortedTxn;

const ENTRY: u64 = ENTRY_SIZE as u64;

/// The entries that share a checksum and a read.
const BLOCK_ENTRIES: u64 = 64;
const BLOCK_BYTES: usize = BLOCK_ENTRIES as usize * ENTRY_SIZE;

#[derive(Clone, Copy, Debug)]
struct Block {
    position: u64,
    len: usize,
    last_marker: i64,
    crc: u32,
}

/// The checksums of all entries whose markers are at or after an offset.
#[derive(Debug)]
pub(super) struct TxnChecksums {
    from: i64,
    /// The position of the next entry.
    end: u64,
    blocks: Vec<Block>,
}

impl TxnChecksums {
    fn extend(&mut self, aborted: &[AbortedTxn], encoded: &[u8]) {
        for (txn, bytes) in aborted.iter().zip(encoded.chunks(ENTRY_SIZE)) {
            let empty = Block { position: self.end, len: 0, last_marker: 0, crc: 0 };
            let block = self.blocks.pop_if(|block| block.len < BLOCK_BYTES).unwrap_or(empty);
            let crc = crc32c::crc32c_append(block.crc, bytes);
            self.blocks.push(Block { len: block.len + ENTRY_SIZE, last_marker: txn.last_offset, crc, ..block });
            self.end += ENTRY;
        }
    }
}

impl Segment {
    /// Appends aborted transactions to the transaction index. Their markers are in this segment or about to be written
    /// to it. Returns the position of the first new entry.
    pub(crate) fn add_aborted(&self, aborted: &[AbortedTxn]) -> io::Result<u64> {
        let bytes = txn::encode_all(aborted);
        let file = self.txn_index.get_or_create()?;
        let known_end = self.txn_checksums.lock().as_ref().map(|checksums| checksums.end);
        // Overwrite any partial entry left by a crash.
        let end = known_end.unwrap_or(file.len()? / ENTRY * ENTRY);
        file.write_at(&[IoSlice::new(&bytes)], end)?;
        self.set_has_txns();
        if let Some(checksums) = &mut *self.txn_checksums.lock() {
            checksums.extend(aborted, &bytes);
        }
        Ok(end)
    }

    /// Records that the index holds exactly these entries, and that they are right.
    pub(crate) fn set_verified_txns(&self, aborted: &[AbortedTxn]) {
        let mut checksums = TxnChecksums { from: self.base_offset, end: 0, blocks: Vec::new() };
        checksums.extend(aborted, &txn::encode_all(aborted));
        *self.txn_checksums.lock() = Some(checksums);
    }

    /// Trusts only the entries that will be added, whose markers are at or after `offset`.
    pub(crate) fn trust_txns_from(&self, offset: i64) -> io::Result<()> {
        self.distrust_txns();
        let len = if self.has_txns() { self.txn_index.get_or_create()?.len()? } else { 0 };
        *self.txn_checksums.lock() = Some(TxnChecksums { from: offset, end: len / ENTRY * ENTRY, blocks: Vec::new() });
        Ok(())
    }

    pub(crate) fn distrust_txns(&self) {
        *self.txn_checksums.lock() = None;
    }

    /// Returns whether checksums cover the entries of all markers from `offset` on.
    pub(crate) fn trusts_txns_from(&self, offset: i64) -> bool {
        self.txn_checksums.lock().as_ref().is_some_and(|checksums| checksums.from <= offset.max(self.base_offset))
    }

    /// Returns whether the checksums cover the whole index and match this content.
    pub(crate) fn is_verified_txn_index(&self, content: &[u8]) -> bool {
        self.txn_checksums.lock().as_ref().is_some_and(|checksums| {
            checksums.from <= self.base_offset
                && checksums.blocks.iter().map(|block| block.crc).eq(content.chunks(BLOCK_BYTES).map(crc32c::crc32c))
        })
    }

    /// Collects the entries that overlap `offsets`, and returns whether no later segment can have one. Returns `None`
    /// unless the checksums vouch for the result.
    pub(crate) async fn read_trusted_txns(&self, offsets: &Range<i64>, found: &mut Vec<AbortedTxn>) -> Option<bool> {
        let mut next = offsets.start.max(self.base_offset);
        loop {
            let block = {
                let checksums = self.txn_checksums.lock();
                let blocks = &checksums.as_ref().filter(|checksums| checksums.from <= next)?.blocks;
                blocks.get(blocks.partition_point(|block| block.last_marker < next)).copied()
            };
            let Some(block) = block else { return Some(false) };
            let read = async { self.txn_index.get()?.read(block.position, block.len).await };
            let Some(bytes) = read.await.ok().filter(|bytes| crc32c::crc32c(bytes) == block.crc) else {
                self.set_suspect_indexes(true);
                return None;
            };
            if collect(txn::decode_all(&bytes), &(next..offsets.end), found) {
                return Some(true);
            }
            next = block.last_marker.saturating_add(1);
        }
    }

    /// Like [`Self::read_trusted_txns`], but takes the file as it is. The segment ends at `end_offset`.
    pub(crate) async fn read_listed_txns(
        &self,
        offsets: &Range<i64>,
        end_offset: i64,
        found: &mut Vec<AbortedTxn>,
    ) -> bool {
        let read = async {
            let file = self.txn_index.get()?;
            let mut at = if offsets.start > self.base_offset { seek(file.as_ref(), offsets.start).await? } else { 0 };
            loop {
                let bytes = file.read(at, BLOCK_BYTES).await?;
                let own =
                    txn::decode_all(&bytes).filter(|txn| (self.base_offset..end_offset).contains(&txn.last_offset));
                let is_last = collect(own, offsets, found);
                if is_last || bytes.len() < BLOCK_BYTES {
                    return io::Result::Ok(is_last);
                }
                at += bytes.len() as u64;
            }
        };
        self.has_txns() && read.await.inspect_err(|_| self.set_suspect_indexes(true)).unwrap_or(false)
    }
}

/// Adds the entries that overlap `offsets`. Returns true if no later entry can.
fn collect(mut entries: impl Iterator<Item = AbortedTxn>, offsets: &Range<i64>, found: &mut Vec<AbortedTxn>) -> bool {
    entries.any(|aborted| {
        found.extend(txn::overlaps(&aborted, offsets.start, offsets.end).then_some(aborted));
        aborted.last_stable_offset >= offsets.end
    })
}

/// Returns a position shortly before the first entry whose marker is at or after `from`.
async fn seek(file: &dyn DiskFile, from: i64) -> io::Result<u64> {
    let mut low = 0;
    let mut high = file.len()? / ENTRY;
    // Most readers are at the log's end.
    let mut probe = high.saturating_sub(BLOCK_ENTRIES);
    while high - low > BLOCK_ENTRIES {
        match txn::decode(&file.read(probe * ENTRY, ENTRY_SIZE).await?) {
            Some(aborted) if aborted.last_offset < from => low = probe + 1,
            _ => high = probe,
        }
        probe = low.midpoint(high);
    }
    Ok(low * ENTRY)
}
