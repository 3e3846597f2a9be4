//! A record whose headers stay encoded. A decoded header takes 32 times the two bytes of an empty encoded one.

use bytes::Bytes;

use super::parse::{Slice, parse_header};
use super::{Record, RecordHeader};

/// A validated record that takes no more memory than its encoding. See [`Batch::views`](super::Batch::views).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordView {
    /// The absolute offset.
    pub offset: i64,
    /// The timestamp in milliseconds: the create time, or the batch's log append time.
    pub timestamp: i64,
    /// The sequence number, or -1.
    pub sequence: i32,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
    pub(super) header_count: usize,
    /// The headers, without their count.
    pub(super) encoded_headers: Bytes,
}

impl RecordView {
    /// Returns the number of headers.
    pub fn header_count(&self) -> usize {
        self.header_count
    }

    /// Returns the name and value of each header, in order.
    pub fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        let mut rest = Slice(&self.encoded_headers);
        (0..self.header_count).map_while(move |_| parse_header(&mut rest).ok())
    }

    /// Decodes the headers. Check [`Self::header_count`] first if the record is untrusted.
    pub fn into_record(self) -> Record {
        let share = |field| self.encoded_headers.slice_ref(field);
        let headers = self.headers().map(|(key, value)| RecordHeader { key: share(key), value: value.map(share) });
        let headers = headers.collect();
        let Self { offset, timestamp, sequence, key, value, .. } = self;
        Record { offset, timestamp, sequence, key, value, headers }
    }
}
