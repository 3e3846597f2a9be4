//! Iterates over record batches that are split into chunks at arbitrary boundaries.

use bytes::Bytes;
use goatq_protocol::record::{BATCH_HEADER_LEN, BatchHeader};

struct Chunks<'a> {
    remaining: std::slice::Iter<'a, Bytes>,
    current: &'a [u8],
}

impl Chunks<'_> {
    /// Fills `out`. Returns false if too few bytes remain.
    fn read(&mut self, mut out: &mut [u8]) -> bool {
        while !out.is_empty() {
            if self.current.is_empty() && !self.next() {
                return false;
            }
            let len = out.len().min(self.current.len());
            let (now, later) = out.split_at_mut(len);
            let (taken, remaining) = self.current.split_at(len);
            now.copy_from_slice(taken);
            (out, self.current) = (later, remaining);
        }
        true
    }

    /// Skips `len` bytes. Returns false if too few bytes remain.
    fn skip(&mut self, mut len: usize) -> bool {
        while len > self.current.len() {
            len -= self.current.len();
            if !self.next() {
                return false;
            }
        }
        self.current = &self.current[len..];
        true
    }

    fn next(&mut self) -> bool {
        match self.remaining.next() {
            Some(chunk) => {
                self.current = chunk;
                true
            }
            None => false,
        }
    }
}

/// A batch's position and header fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    pub first: i64,
    pub last: i64,
    /// Byte position of the batch within the chunks.
    position: usize,
    len: usize,
    pub leader_epoch: i32,
    pub producer_id: i64,
    pub is_transactional: bool,
    pub is_control: bool,
    /// Whether the batch has no records.
    pub is_empty: bool,
}

/// Returns the spans of all complete batches.
pub fn spans(chunks: &[Bytes]) -> Vec<Span> {
    let mut chunks = Chunks { remaining: chunks.iter(), current: &[] };
    let (mut spans, mut position) = (Vec::new(), 0);
    let mut head = [0; BATCH_HEADER_LEN];
    while chunks.read(&mut head) {
        let Ok(header) = BatchHeader::parse(&head) else { break };
        let len = header.size();
        spans.push(Span {
            first: header.base_offset,
            last: header.last_offset(),
            position,
            len,
            leader_epoch: header.partition_leader_epoch,
            producer_id: header.producer_id,
            is_transactional: header.is_transactional(),
            is_control: header.is_control(),
            is_empty: header.record_count == 0,
        });
        position += len;
        if !chunks.skip(len - BATCH_HEADER_LEN) {
            spans.pop();
            break;
        }
    }
    spans
}

/// Returns the chunks covering the batches that contain offsets `first` through `last`, without copying.
pub fn slice(chunks: &[Bytes], spans: &[Span], first: i64, last: i64) -> Vec<Bytes> {
    let mut overlapping = spans.iter().filter(|span| span.last >= first && span.first <= last);
    let Some(begin) = overlapping.next() else { return Vec::new() };
    let end = overlapping.next_back().unwrap_or(begin);
    let (begin, end) = (begin.position, end.position + end.len);
    let mut position = 0;
    let trim = |chunk: &Bytes| {
        let start = position;
        position += chunk.len();
        let (from, to) = (begin.max(start), end.min(position));
        (from < to).then(|| chunk.slice(from - start..to - start))
    };
    chunks.iter().filter_map(trim).collect()
}

/// Returns the chunks of the batches that have records, without copying.
pub fn without_empty(chunks: &[Bytes], spans: &[Span]) -> Vec<Bytes> {
    let mut remaining = chunks.iter().cloned();
    let mut current = Bytes::new();
    let mut kept = Vec::new();
    for run in spans.chunk_by(|one, next| one.is_empty == next.is_empty) {
        let mut len: usize = run.iter().map(|span| span.len).sum();
        while len > 0 {
            while current.is_empty() {
                let Some(next) = remaining.next() else { return kept };
                current = next;
            }
            let part = current.split_to(len.min(current.len()));
            len -= part.len();
            if !run[0].is_empty {
                kept.push(part);
            }
        }
    }
    kept
}

fn headers(chunks: &[Bytes]) -> impl Iterator<Item = BatchHeader> {
    let mut chunks = Chunks { remaining: chunks.iter(), current: &[] };
    let mut head = [0; BATCH_HEADER_LEN];
    let mut body_len = 0;
    std::iter::from_fn(move || {
        if !chunks.skip(body_len) || !chunks.read(&mut head) {
            return None;
        }
        let header = BatchHeader::parse(&head).ok()?;
        body_len = header.size() - BATCH_HEADER_LEN;
        Some(header)
    })
}

/// Returns whether any batch has fewer records than offsets.
pub fn has_offset_gaps(chunks: &[Bytes]) -> bool {
    headers(chunks).any(|header| header.record_count <= header.last_offset_delta)
}

/// Returns the offset following the last batch.
pub fn next_offset_after(chunks: &[Bytes]) -> Option<i64> {
    headers(chunks).last().map(|header| header.next_offset())
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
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

    #[test]
    fn empty_or_short_input_has_no_next_offset() {
        assert_eq!(next_offset_after(&[]), None);
        assert_eq!(next_offset_after(&[Bytes::from_static(b"short")]), None);
    }

    proptest! {
        #[test]
        fn chunk_boundaries_do_not_matter(
            sizes in prop::collection::vec(0_usize..200, 1..5),
            chunk_lens in prop::collection::vec(0_usize..150, 1..20),
        ) {
            let (bytes, end) = batches(&sizes);
            let mut rest = Bytes::from(bytes);
            let mut chunks = Vec::new();
            for chunk_len in chunk_lens {
                chunks.push(rest.split_to(chunk_len.min(rest.len())));
            }
            chunks.push(rest);
            prop_assert_eq!(next_offset_after(&chunks), Some(end));
            let all = spans(&chunks);
            prop_assert_eq!(all.len(), sizes.len());
            let middle = all[all.len() / 2];
            let one = slice(&chunks, &all, middle.first + 1, middle.first + 1).concat();
            prop_assert_eq!(one.len(), middle.len);
            prop_assert_eq!(BatchHeader::parse(&one).expect("valid").base_offset, middle.first);
            prop_assert_eq!(slice(&chunks, &all, 0, end).concat(), chunks.concat());
            prop_assert!(!has_offset_gaps(&chunks));
            let marked: Vec<_> =
                all.iter().zip(&sizes).map(|(span, size)| Span { is_empty: *size < 80, ..*span }).collect();
            let kept = marked.iter().filter(|span| !span.is_empty);
            let expected: Vec<_> = kept.flat_map(|span| slice(&chunks, &all, span.first, span.last)).collect();
            prop_assert_eq!(without_empty(&chunks, &marked).concat(), expected.concat());
        }
    }
}
