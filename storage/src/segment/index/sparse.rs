//! Lookups in sparse index files. Entries are validated, and a file is never loaded whole.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::Entry;
use crate::{
    cache::{blocks::BlockCache, files::FileSlot},
    io::{DiskFile, is_resource_exhausted},
};

/// Read size for validating a whole index.
const SCAN_CHUNK_BYTES: usize = 64 << 10;

/// Returns the number of entries per block, the unit of reading and caching.
const fn block_entries<E: Entry>() -> u64 {
    (4096 / E::SIZE) as u64
}

/// The valid prefix of an index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Prefix<E> {
    /// The number of entries.
    pub(crate) entries: u64,
    /// The last entry.
    pub(crate) last: Option<E>,
}

/// Scans an index from the start for as long as its entries are in order and `is_valid` accepts them. Blocks.
pub(crate) fn valid_prefix<E: Entry>(file: &dyn DiskFile, is_valid: impl Fn(&E) -> bool) -> io::Result<Prefix<E>> {
    let mut prefix = Prefix { entries: 0, last: None };
    let chunk = SCAN_CHUNK_BYTES / E::SIZE * E::SIZE;
    let mut buffer = vec![0; chunk];
    loop {
        let read = file.read_at(&mut buffer, prefix.entries * E::SIZE as u64)?;
        for bytes in buffer[..read].chunks_exact(E::SIZE) {
            let Some(entry) = E::decode(bytes) else { return Ok(prefix) };
            let fits = prefix.last.as_ref().map_or(entry.may_be_first(), |last: &E| entry.follows(last));
            if !fits || !is_valid(&entry) {
                return Ok(prefix);
            }
            prefix = Prefix { entries: prefix.entries + 1, last: Some(entry) };
        }
        if read < chunk {
            return Ok(prefix);
        }
    }
}

/// Finds the same prefix as [`valid_prefix`] by binary search, reading only a few entries. The result is wrong unless
/// all valid entries precede all invalid ones, so the caller must verify the last entry. Blocks.
pub(crate) fn bisect_valid_prefix<E: Entry>(
    file: &dyn DiskFile,
    is_valid: impl Fn(&E) -> bool,
) -> io::Result<Prefix<E>> {
    let entries = file.len()? / E::SIZE as u64;
    // Read a small index in one call.
    let mut short = Vec::new();
    if entries <= block_entries::<E>() {
        short.resize(entries as usize * E::SIZE, 0);
        let read = file.read_at(&mut short, 0)?;
        short.truncate(read);
    }
    let entry = |number: u64| match entries <= block_entries::<E>() {
        true => Ok(in_block(&short, number)),
        false => entry_at::<E>(file, number),
    };
    let mut low = 0;
    let mut high = entries;
    let mut last = None;
    while low < high {
        let middle = low + (high - low) / 2;
        match entry(middle)?.filter(|entry| entry.may_be_first() && is_valid(entry)) {
            Some(entry) => (low, last) = (middle + 1, Some(entry)),
            None => high = middle,
        }
    }
    Ok(Prefix { entries: low, last })
}

/// Reads a single entry. Blocks.
pub(crate) fn entry_at<E: Entry>(file: &dyn DiskFile, number: u64) -> io::Result<Option<E>> {
    let mut bytes = vec![0; E::SIZE];
    let read = file.read_at(&mut bytes, number.saturating_mul(E::SIZE as u64))?;
    Ok(if read == E::SIZE { E::decode(&bytes) } else { None })
}

/// A searchable view of the first `entries` entries of an index file. They may be corrupt.
#[derive(Clone, Debug)]
pub(crate) struct SparseIndex<'a> {
    pub(crate) slot: &'a Arc<FileSlot>,
    pub(crate) blocks: &'a BlockCache,
    pub(crate) entries: u64,
}

impl SparseIndex<'_> {
    /// Returns entry `number`, or `None` if it is past the end.
    pub(crate) async fn get<E: Entry>(&self, number: u64) -> io::Result<Option<E>> {
        if number >= self.entries {
            return Ok(None);
        }
        Ok(in_block(&self.block::<E>(number / block_entries::<E>()).await?, number))
    }

    /// Returns the last entry for which `below` holds, with its number. The predicate must hold for exactly a prefix of
    /// the index.
    pub(crate) async fn last_where<E: Entry>(&self, below: impl Fn(&E) -> bool) -> io::Result<Option<(u64, E)>> {
        let mut low = 0;
        let mut high = self.entries;
        let mut found = None;
        let mut last_block: Option<(u64, Bytes)> = None;
        while low < high {
            let middle = low + (high - low) / 2;
            let number = middle / block_entries::<E>();
            let block = match last_block.take() {
                Some((at, block)) if at == number => block,
                _ => self.block::<E>(number).await?,
            };
            let entry = in_block(&block, middle);
            last_block = Some((number, block));
            match entry {
                Some(entry) if below(&entry) => {
                    found = Some((middle, entry));
                    low = middle + 1;
                }
                _ => high = middle,
            }
        }
        Ok(found)
    }

    async fn block<E: Entry>(&self, number: u64) -> io::Result<Bytes> {
        let per_block = block_entries::<E>();
        // The last block can still grow. Its entry count is part of the cache key, so a stale copy is never returned.
        let entries = per_block.min(self.entries - number * per_block);
        let key = (self.slot.content_id(), number * (per_block + 1) + entries);
        if let Some(block) = self.blocks.get(key) {
            return Ok(block);
        }
        let read =
            async { self.slot.get()?.read(number * per_block * E::SIZE as u64, entries as usize * E::SIZE).await };
        let block = match read.await {
            // Without entries, a lookup starts earlier in the segment.
            Err(error) if !is_resource_exhausted(&error) => return Ok(Bytes::new()),
            block => block?,
        };
        // A slice of a larger buffer would pin more memory than the cache accounts for.
        let block = Bytes::copy_from_slice(&block);
        self.blocks.insert(key, block.clone());
        Ok(block)
    }
}

/// Decodes entry `number` from the block that contains it.
fn in_block<E: Entry>(block: &[u8], number: u64) -> Option<E> {
    let at = (number % block_entries::<E>()) as usize * E::SIZE;
    block.get(at..at + E::SIZE).and_then(E::decode)
}

/// Counts the entries of an index file by binary search for the start of its zero padding.
pub(crate) async fn count_entries<E: Entry>(slot: &Arc<FileSlot>, blocks: &BlockCache) -> io::Result<u64> {
    let entries = slot.get()?.len()? / E::SIZE as u64;
    let index = SparseIndex { slot, blocks, entries };
    let last = index.last_where::<E>(Entry::may_be_first).await?;
    Ok(last.map_or(0, |(number, _)| number + 1))
}
