//! Reads verified ranges of a segment object.

use std::ops::Range;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;

use super::footer::{Footer, MAX_FOOTER_BYTES, TRAILER_BYTES};
use super::{Block, Bucket, Key, ObjectError, PART_BYTES, Result, Seal, SegmentState};

/// A segment object whose footer is in memory.
#[derive(Debug)]
pub struct SegmentReader {
    bucket: Bucket,
    key: Key,
    footer: Footer,
}

impl SegmentReader {
    /// Reads the footer and checks it against `seal`.
    pub async fn open(bucket: &Bucket, key: Key, seal: Seal) -> Result<Self> {
        let start = seal
            .size
            .checked_sub(seal.footer_bytes.into())
            .filter(|_| (1..=MAX_FOOTER_BYTES).contains(&seal.footer_bytes));
        let start = start.ok_or_else(|| ObjectError::corrupt(&key, "its recorded footer size is invalid"))?;
        let bytes = bucket.get_range(&key, start..seal.size).await?;
        let footer = Footer::decode(&bytes, seal).map_err(|reason| ObjectError::corrupt(&key, reason))?;
        Ok(Self { bucket: bucket.clone(), key, footer })
    }

    /// Opens an object of `size` bytes that no manifest seals, by the seal in its last bytes.
    pub async fn open_unsealed(bucket: &Bucket, key: Key, size: u64) -> Result<(Self, Seal)> {
        let too_short = || ObjectError::corrupt(&key, "it is shorter than a footer");
        let start = size.checked_sub(TRAILER_BYTES as u64).ok_or_else(too_short)?;
        let seal = Seal::from_trailer(&bucket.get_range(&key, start..size).await?, size).ok_or_else(too_short)?;
        Ok((Self::open(bucket, key, seal).await?, seal))
    }

    pub fn state(&self) -> &SegmentState {
        &self.footer.state
    }

    pub fn blocks(&self) -> &[Block] {
        &self.footer.blocks
    }

    /// Returns the first block that ends after `offset`.
    pub fn block_at_offset(&self, offset: i64) -> Option<usize> {
        Some(self.blocks().partition_point(|block| block.next_offset <= offset)).filter(|at| *at < self.blocks().len())
    }

    /// Returns the first block that ends after `from_offset` and has a timestamp of at least `timestamp`.
    pub fn block_at_time(&self, timestamp: i64, from_offset: i64) -> Option<usize> {
        self.blocks().iter().position(|block| block.next_offset > from_offset && block.max_timestamp >= timestamp)
    }

    /// Returns the blocks from `first` that fit in `max_bytes`, but at least one if there is any.
    pub fn span(&self, first: usize, max_bytes: u64) -> Range<usize> {
        let Some(start) = self.blocks().get(first) else { return first..first };
        let limit = start.position.saturating_add(max_bytes);
        first..self.blocks().partition_point(|block| block.end() <= limit).max(first + 1)
    }

    /// Reads the batches of `blocks` with one request, and verifies them.
    pub async fn read(&self, blocks: Range<usize>) -> Result<Bytes> {
        let (batches, corruption) = self.read_until_corrupt(blocks).await?;
        corruption.map_or(Ok(batches), Err)
    }

    /// Like [`Self::read`], but if intact blocks precede a corrupt one, returns them with its error.
    pub async fn read_until_corrupt(&self, blocks: Range<usize>) -> Result<(Bytes, Option<ObjectError>)> {
        let blocks = self.blocks().get(blocks).unwrap_or_default();
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else { return Ok((Bytes::new(), None)) };
        let bytes = self.bucket.get_range(&self.key, first.position..last.end()).await?;
        let mut rest = bytes.clone();
        for block in blocks {
            if crc32c::crc32c(&rest.split_to(block.bytes as usize)) != block.checksum {
                let reason = format!("wrong checksum for offsets {} to {}", block.base_offset, block.next_offset - 1);
                let error = ObjectError::corrupt(&self.key, reason);
                let intact = bytes.slice(..(block.position - first.position) as usize);
                return if intact.is_empty() { Err(error) } else { Ok((intact, Some(error))) };
            }
        }
        Ok((bytes, None))
    }

    /// Reads and verifies every block.
    pub async fn verify(&self) -> Result<()> {
        self.verify_with_depth(1).await
    }

    /// Like [`Self::verify`], with up to `depth` reads in flight.
    pub async fn verify_with_depth(&self, depth: usize) -> Result<()> {
        let mut next = 0;
        let mut reads = FuturesUnordered::new();
        while next < self.blocks().len() {
            let span = self.span(next, PART_BYTES as u64);
            next = span.end;
            reads.push(self.read(span));
            if reads.len() >= depth {
                reads.try_next().await?;
            }
        }
        while reads.try_next().await?.is_some() {}
        Ok(())
    }
}
