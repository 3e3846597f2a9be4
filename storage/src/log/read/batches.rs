//! The result of a read.

use std::ops::Range;

use bytes::Bytes;
use goatq_protocol::record::{BATCH_HEADER_LEN, Batch, BatchError, BatchHeader};

use crate::types::AbortedTxn;

/// Whole batches, their aborted transactions and the offset to continue from, all from one view of the log.
///
/// The first batch may start below the requested offset. The bytes stay in the buffers that the log had them in, and a
/// batch may span several of those.
#[derive(Debug)]
pub struct Batches {
    pub(super) chunks: Vec<Bytes>,
    pub(super) aborted: Vec<AbortedTxn>,
    pub(super) next_offset: i64,
}

impl Batches {
    /// Wraps chunks that together are whole batches. They must be all that the log has below `next_offset`.
    pub fn new(mut chunks: Vec<Bytes>, next_offset: i64) -> Self {
        chunks.retain(|chunk| !chunk.is_empty());
        let batches = Self { chunks, aborted: Vec::new(), next_offset };
        debug_assert_eq!(batches.spans().map(|span| span.len).sum::<usize>(), batches.len(), "batches are whole");
        debug_assert!(batches.spans().all(|span| span.last < next_offset), "a read continues after its batches");
        batches
    }

    /// Sets the aborted transactions that overlap the batches.
    #[must_use]
    pub fn with_aborted(self, aborted: Vec<AbortedTxn>) -> Self {
        Self { aborted: by_first_offset(aborted), ..self }
    }

    /// Returns the offset to continue from. Between the requested offset and this one, the log has no other record.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Returns the aborted transactions in the order of their first offsets, if the read asked for them.
    pub fn aborted(&self) -> &[AbortedTxn] {
        &self.aborted
    }

    /// Returns whether a batch is for the application: it is no marker, and in none of the [`Self::aborted`].
    pub fn is_deliverable(&self, span: &BatchSpan) -> bool {
        let covers = |txn: &AbortedTxn| {
            txn.producer_id == span.producer_id && txn.first_offset <= span.last && span.first <= txn.last_offset
        };
        let is_aborted = span.is_transactional && self.aborted.iter().any(covers);
        !span.is_control && !is_aborted
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }

    /// Returns whether there is no batch. Only [`Self::next_offset`] says whether the log has a gap.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Iterates over the batches' headers.
    pub fn spans(&self) -> impl Iterator<Item = BatchSpan> + '_ {
        let mut position = Position::default();
        std::iter::from_fn(move || {
            let start = position;
            let mut head = [0; BATCH_HEADER_LEN];
            let mut filled = 0;
            position.advance(&self.chunks, BATCH_HEADER_LEN, |chunk, part| {
                head[filled..][..part.len()].copy_from_slice(&chunk[part.clone()]);
                filled += part.len();
            })?;
            let header = BatchHeader::parse(&head).ok()?;
            position.advance(&self.chunks, header.size() - BATCH_HEADER_LEN, |_, _| {})?;
            Some(BatchSpan::new(&header, start))
        })
    }

    /// Returns one batch. Copies it only if it spans buffers.
    pub fn batch(&self, span: &BatchSpan) -> Result<Batch, BatchError> {
        Batch::parse(join(&self.chunks_of(&[*span])))
    }

    /// Returns all batches in one buffer. Copies them only if they are in several.
    pub fn to_bytes(&self) -> Bytes {
        join(&self.chunks)
    }

    /// Returns the buffers to write to a socket.
    pub fn into_wire(self) -> Vec<Bytes> {
        self.chunks
    }

    /// Like [`Self::into_wire`], for the batches that `keeps` selects.
    pub fn select_for_wire(&self, keeps: impl Fn(&BatchSpan) -> bool) -> Vec<Bytes> {
        let spans: Vec<BatchSpan> = self.spans().collect();
        let runs = spans.chunk_by(|one, next| keeps(one) == keeps(next)).filter(|run| keeps(&run[0]));
        runs.flat_map(|run| self.chunks_of(run)).collect()
    }

    /// Returns the first half of the batches, if there are several.
    pub(super) fn first_half(&self) -> Option<Self> {
        let spans: Vec<BatchSpan> = self.spans().collect();
        let half = &spans[..spans.len() / 2];
        half.last().map(|last| Self::new(self.chunks_of(half), last.last + 1))
    }

    /// Returns the bytes of one or more consecutive batches.
    fn chunks_of(&self, run: &[BatchSpan]) -> Vec<Bytes> {
        let len = run.iter().map(|span| span.len).sum();
        let mut position = run[0].position;
        let mut parts = Vec::new();
        position.advance(&self.chunks, len, |chunk, part| parts.push(chunk.slice(part)));
        parts
    }
}

/// Sorts aborted transactions as KafkaJS needs them. The index has them in the order of their markers.
pub(super) fn by_first_offset(mut aborted: Vec<AbortedTxn>) -> Vec<AbortedTxn> {
    aborted.sort_unstable_by_key(|txn| (txn.first_offset, txn.last_offset));
    aborted
}

fn join(chunks: &[Bytes]) -> Bytes {
    match chunks {
        [whole] => whole.clone(),
        parts => parts.concat().into(),
    }
}

/// A position in a sequence of chunks.
#[derive(Debug, Default, Clone, Copy)]
struct Position {
    chunk: usize,
    byte: usize,
}

impl Position {
    /// Moves over `len` bytes, and visits their part of each chunk. Returns `None` if fewer remain.
    fn advance(&mut self, chunks: &[Bytes], mut len: usize, mut visit: impl FnMut(&Bytes, Range<usize>)) -> Option<()> {
        while len > 0 {
            let chunk = chunks.get(self.chunk)?;
            let end = chunk.len().min(self.byte + len);
            visit(chunk, self.byte..end);
            len -= end - self.byte;
            self.byte = end;
            if end == chunk.len() {
                *self = Self { chunk: self.chunk + 1, byte: 0 };
            }
        }
        Some(())
    }
}

/// The position and the header fields of one of [`Batches`].
#[derive(Debug, Clone, Copy)]
pub struct BatchSpan {
    /// The base offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// The partition leader epoch.
    pub leader_epoch: i32,
    /// The number of records, which compaction lowers.
    pub record_count: i32,
    pub(super) is_transactional: bool,
    is_control: bool,
    producer_id: i64,
    position: Position,
    len: usize,
}

impl BatchSpan {
    fn new(header: &BatchHeader, position: Position) -> Self {
        Self {
            first: header.base_offset,
            last: header.last_offset(),
            leader_epoch: header.partition_leader_epoch,
            record_count: header.record_count,
            is_transactional: header.is_transactional(),
            is_control: header.is_control(),
            producer_id: header.producer_id,
            position,
            len: header.size(),
        }
    }

    /// Returns whether the batch has a record at each of its offsets.
    pub fn is_full(&self) -> bool {
        i64::from(self.record_count) > self.last - self.first
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord, split};
    use proptest::prelude::*;

    use super::*;

    fn batches(sizes: &[usize]) -> (Vec<u8>, i64) {
        let (mut bytes, mut offset) = (Vec::new(), 0);
        for size in sizes {
            let mut builder = BatchBuilder::new(BatchOptions { base_offset: offset, ..BatchOptions::default() });
            for _ in 0..3 {
                let value = vec![7; *size];
                let record = NewRecord { timestamp: 1, key: None, value: Some(&value), headers: &[] };
                builder.push(record).expect("fits");
                offset += 1;
            }
            bytes.extend_from_slice(&builder.build().expect("valid"));
        }
        (bytes, offset)
    }

    proptest! {
        #[test]
        fn chunk_boundaries_do_not_matter(
            sizes in prop::collection::vec(0_usize..200, 1..5),
            chunk_lens in prop::collection::vec(0_usize..150, 1..20),
        ) {
            let (bytes, end) = batches(&sizes);
            let mut rest = Bytes::from(bytes.clone());
            let mut chunks = Vec::new();
            for chunk_len in chunk_lens {
                chunks.push(rest.split_to(chunk_len.min(rest.len())));
            }
            chunks.push(rest);
            let read = Batches::new(chunks, end);
            prop_assert_eq!(&read.to_bytes(), &bytes);
            let expected: Vec<Bytes> = split(&bytes.into()).map(|batch| batch.unwrap().to_bytes()).collect();
            let parsed: Vec<Bytes> = read.spans().map(|span| read.batch(&span).unwrap().to_bytes()).collect();
            prop_assert_eq!(&parsed, &expected);
            prop_assert!(read.spans().all(|span| span.is_full()));
            let large: Vec<Bytes> = expected.into_iter().filter(|batch| batch.len() > 300).collect();
            prop_assert_eq!(read.select_for_wire(|span| span.len > 300).concat(), large.concat());
        }
    }
}
