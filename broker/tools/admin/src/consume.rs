//! Reads records without a group. A [`Cursor`] holds all of a reader's state.

mod sweep;
mod uncommitted;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use goatq_config::queue::headers::{Header, last};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::FetchRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic, PartitionData};
use goatq_protocol::record::control::{ControlRecordType, control_record};
use goatq_protocol::record::{Batch, BatchError, Limits, Record, RecordHeader, split};
use goatq_protocol::wire::Records;
use serde::{Deserialize, Serialize, Serializer};

use super::error::check_fetched;
use super::offsets::Position;
use super::{Admin, AdminError, ErrorKind, Result, check};
pub use sweep::{BatchSizes, Sweep};
pub use uncommitted::AbortedTransactions;
pub(crate) use uncommitted::Outcomes;
pub use uncommitted::Uncommitted;

/// The most that one fetch requests from one broker. A larger first batch is still returned.
const MAX_FETCH_BYTES: usize = 4 << 20;
const MIN_PARTITION_BYTES: usize = 16 << 10;
/// Bounds both a decompressed batch and the records that one fetch decodes.
const MAX_DECODED_BYTES: usize = 64 << 20;
const MAX_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Cursor {
    pub topic: String,
    /// If set, a fetch fails once another topic has taken the name.
    #[serde(skip)]
    pub topic_id: Option<String>,
    pub read_committed: bool,
    /// The partitions to read, each with its next offset.
    pub next: BTreeMap<i32, i64>,
    /// The end offsets as of the last seek or fetch.
    pub end: BTreeMap<i32, i64>,
    /// As of the last fetch. An open transaction keeps the `end` of a `read_committed` cursor below them.
    #[serde(skip)]
    pub high_watermarks: BTreeMap<i32, i64>,
}

#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub max_records: usize,
    /// The last record may exceed this.
    pub max_bytes: usize,
    /// How long to wait for new records when the cursor is at the end.
    pub wait: Duration,
}

#[derive(Debug, Clone, Serialize)]
pub struct ConsumedRecord {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: i64,
    #[serde(serialize_with = "payload")]
    pub key: Option<Bytes>,
    #[serde(serialize_with = "payload")]
    pub value: Option<Bytes>,
    #[serde(serialize_with = "headers")]
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Not in the JSON, because `produce --from-json` of older releases refuses further fields.
    #[serde(skip)]
    pub transaction: Option<Uncommitted>,
}

/// Writes UTF-8 as a string, and other bytes as `{"base64": ...}`.
fn payload<S: Serializer>(bytes: &Option<Bytes>, serializer: S) -> Result<S::Ok, S::Error> {
    let Some(bytes) = bytes else { return serializer.serialize_none() };
    match str::from_utf8(bytes) {
        Ok(text) => serializer.serialize_str(text),
        Err(_) => serializer.collect_map([("base64", BASE64.encode(bytes))]),
    }
}

fn headers<S: Serializer>(headers: &[(String, Option<Bytes>)], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Header<'a> {
        key: &'a str,
        #[serde(serialize_with = "payload")]
        value: &'a Option<Bytes>,
    }
    serializer.collect_seq(headers.iter().map(|(key, value)| Header { key, value }))
}

impl ConsumedRecord {
    fn new(partition: i32, Record { offset, timestamp, key, value, headers, .. }: Record) -> Self {
        let headers = headers.into_iter().map(|header| (String::from_utf8_lossy(&header.key).into(), header.value));
        Self { partition, offset, timestamp, key, value, headers: headers.collect(), transaction: None }
    }

    pub fn raw_headers(&self) -> impl Iterator<Item = Header<'_>> + Clone {
        self.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()))
    }

    /// Returns the parsed value of the last header of this name.
    pub(crate) fn header<T: FromStr>(&self, name: &str) -> Option<T> {
        str::from_utf8(last(self.raw_headers(), name)?).ok()?.parse().ok()
    }

    /// Returns the memory that the record occupies.
    pub(crate) fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|header| size_of_val(header) + header.0.len() + length(&header.1));
        size_of::<Self>() + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}

/// The records fetched from one partition.
struct Decoded {
    partition: i32,
    records: VecDeque<ConsumedRecord>,
    /// Where to continue after these records. It skips markers, aborted records and gaps from compaction.
    resume: i64,
    /// Whether the fetch has left out the records that are not committed.
    is_committed: bool,
}

impl Decoded {
    /// Gives a marker's outcome to the records of the transaction that was first seen at `first_offset`.
    fn end_transaction(&mut self, first_offset: i64, marker: &Batch) {
        let outcome = match control_record(marker) {
            Ok(Some((ControlRecordType::Commit, _))) => None,
            Ok(Some((ControlRecordType::Abort, _))) => Some(Uncommitted::Aborted),
            _ => return,
        };
        for record in self.records.iter_mut().rev().take_while(|record| record.offset >= first_offset) {
            if record.transaction == Some(Uncommitted::Unknown { first_offset }) {
                record.transaction = outcome;
            }
        }
    }

    /// Appends the visible records from `resume` on, until there are `max_records` or `budget` bytes are used.
    fn read(
        &mut self,
        data: PartitionData,
        max_records: usize,
        budget: &mut usize,
        sizes: &mut BatchSizes,
    ) -> Result<(), BatchError> {
        let mut aborted = AbortedTransactions::new(data.aborted_transactions);
        // The first offset of each transaction that has had no marker, by producer id.
        let mut open: BTreeMap<i64, i64> = BTreeMap::new();
        for batch in split(&data.records.unwrap_or_default().into_bytes()) {
            let batch = match batch {
                // A response may end in the middle of a batch.
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            batch.verify_crc()?;
            let header = batch.header();
            sizes.add_batch(batch.size(), header.last_offset_delta.unsigned_abs() + 1);
            let is_aborted = aborted.pass(header);
            if header.is_control() {
                if let Some(first_offset) = open.remove(&header.producer_id) {
                    self.end_transaction(first_offset, &batch);
                }
            } else if !is_aborted {
                for record in
                    batch.views(Limits { max_decompressed_bytes: MAX_DECODED_BYTES as u64 }, MAX_DECODED_BYTES)
                {
                    if self.records.len() >= max_records || *budget == 0 {
                        return Ok(());
                    }
                    let record = record?;
                    if record.offset >= self.resume {
                        if record.header_count() > MAX_DECODED_BYTES / size_of::<RecordHeader>() {
                            return Err(BatchError::TooLarge { limit: MAX_DECODED_BYTES as u64 });
                        }
                        let mut record = ConsumedRecord::new(self.partition, record.into_record());
                        if header.is_transactional() && !self.is_committed {
                            let first_offset = *open.entry(header.producer_id).or_insert(record.offset);
                            record.transaction = Some(Uncommitted::Unknown { first_offset });
                        }
                        let size = record.size();
                        *budget = budget.saturating_sub(size);
                        sizes.add_record(size);
                        self.resume = record.offset.saturating_add(1);
                        self.records.push_back(record);
                    }
                }
            }
            self.resume = self.resume.max(header.next_offset());
        }
        Ok(())
    }
}

/// Returns the records of `batches` whose offsets are in a range. Control records are left out.
pub(crate) fn decode_range(
    partition: i32,
    batches: Option<Records>,
    offsets: RangeInclusive<i64>,
) -> Result<Vec<ConsumedRecord>, BatchError> {
    let mut decoded = Decoded { partition, records: VecDeque::new(), resume: *offsets.start(), is_committed: false };
    let count = usize::try_from(offsets.end().abs_diff(*offsets.start())).unwrap_or(usize::MAX).saturating_add(1);
    // The fetch's own limits bound the records.
    let data = PartitionData { records: batches, ..Default::default() };
    decoded.read(data, count, &mut { usize::MAX }, &mut BatchSizes::default())?;
    Ok(decoded.records.into_iter().filter(|record| offsets.contains(&record.offset)).collect())
}

impl Cursor {
    pub fn at_end(&self) -> bool {
        self.next.iter().all(|(partition, next)| self.end.get(partition).is_none_or(|end| next >= end))
    }

    fn request(&self, mut offsets: Vec<(i32, i64)>, limits: FetchLimits) -> FetchRequest {
        // The broker fills the response in request order, so vary which partition comes first.
        let first = offsets.iter().fold(0, |hash, (_, offset)| crc32c::crc32c_append(hash, &offset.to_be_bytes()));
        let count = offsets.len().max(1);
        offsets.rotate_left(first as usize % count);
        let max_bytes = limits.max_bytes.min(MAX_FETCH_BYTES);
        let partitions = offsets.into_iter().map(|(partition, fetch_offset)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: (max_bytes / count).max(MIN_PARTITION_BYTES) as i32,
            ..Default::default()
        });
        let topic = self.topic.as_str().into();
        FetchRequest {
            max_wait_ms: if self.at_end() { limits.wait.min(MAX_WAIT).as_millis() as i32 } else { 0 },
            min_bytes: 1,
            max_bytes: max_bytes as i32,
            isolation_level: self.read_committed.into(),
            topics: vec![FetchTopic { topic, partitions: partitions.collect(), ..Default::default() }],
            ..Default::default()
        }
    }

    /// Takes the oldest records across partitions, keeping each partition's order, and advances past them.
    fn advance(&mut self, mut fetched: Vec<Decoded>, limits: FetchLimits) -> Vec<ConsumedRecord> {
        let head =
            |index: usize, from: &Decoded| Some(Reverse((from.records.front()?.timestamp, from.partition, index)));
        let mut heads: BinaryHeap<_> =
            fetched.iter().enumerate().filter_map(|(index, from)| head(index, from)).collect();
        let mut records = Vec::new();
        let mut bytes = 0;
        while records.len() < limits.max_records
            && bytes < limits.max_bytes
            && let Some(Reverse((_, _, index))) = heads.pop()
            && let Some(record) = fetched[index].records.pop_front()
        {
            bytes += record.size();
            records.push(record);
            heads.extend(head(index, &fetched[index]));
        }
        for from in fetched {
            self.next.insert(from.partition, from.records.front().map_or(from.resume, |record| record.offset));
        }
        records
    }
}

impl Admin {
    /// Returns a cursor at `position` in the given partitions, or in all if none is given.
    pub async fn seek(
        &self,
        topic: &str,
        partitions: &[i32],
        position: Position,
        read_committed: bool,
    ) -> Result<Cursor> {
        let selection = BTreeMap::from([(topic.to_owned(), partitions.to_vec())]);
        let located = self.locate(&selection, position, read_committed).await;
        let located = located.map_err(|error| error.also_needing("Read"))?;
        Ok(Cursor {
            topic: topic.to_owned(),
            read_committed,
            next: located.iter().map(|at| (at.partition, at.offset)).collect(),
            end: located.iter().map(|at| (at.partition, at.end)).collect(),
            ..Cursor::default()
        })
    }

    /// Returns the next records, which may be none even before the end. A partition's failure is reported once the
    /// other partitions have no records to return.
    pub async fn fetch(&self, cursor: &mut Cursor, limits: FetchLimits) -> Result<Vec<ConsumedRecord>> {
        self.fetch_within(cursor, limits, None).await
    }

    /// Like [`Self::fetch`], but returns all that it fetches, in about 16 MiB and at most 64 MiB.
    pub async fn sweep(&self, cursor: &mut Cursor, wait: Duration, sweep: &mut Sweep) -> Result<Vec<ConsumedRecord>> {
        let limits = FetchLimits { max_records: usize::MAX, max_bytes: usize::MAX, wait };
        self.fetch_within(cursor, limits, Some(sweep)).await
    }

    async fn fetch_within(
        &self,
        cursor: &mut Cursor,
        limits: FetchLimits,
        mut sweep: Option<&mut Sweep>,
    ) -> Result<Vec<ConsumedRecord>> {
        let mut backoff = self.backoff();
        loop {
            let mut failure = None;
            let responses = self.fetch_from_leaders(cursor, limits, sweep.as_deref(), &mut failure).await?;
            let mut sizes = BatchSizes::default();
            let mut fetched = Vec::new();
            let mut budget = MAX_DECODED_BYTES;
            for data in responses {
                let partition = data.partition_index;
                let Some(&resume) = cursor.next.get(&partition) else { continue };
                if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                    let position = Position::Offset(resume);
                    let nearest = self.seek(&cursor.topic, &[partition], position, cursor.read_committed).await?;
                    cursor.next.extend(nearest.next);
                    cursor.end.extend(nearest.end);
                } else if let Err(error) = check_fetched(&cursor.topic, partition, resume, data.error_code) {
                    failure = Some(error);
                } else {
                    let end = if cursor.read_committed { data.last_stable_offset } else { data.high_watermark };
                    cursor.end.insert(partition, end);
                    cursor.high_watermarks.insert(partition, data.high_watermark);
                    let mut decoded =
                        Decoded { partition, records: VecDeque::new(), resume, is_committed: cursor.read_committed };
                    let max_records =
                        sweep.as_ref().map_or(limits.max_records, |it| it.offsets_left(partition, resume));
                    if let Err(error) = decoded.read(data, max_records, &mut budget, &mut sizes) {
                        let message =
                            format!("cannot read {}-{partition} at {}: {error}", cursor.topic, decoded.resume);
                        failure = Some(AdminError::new(ErrorKind::Failed, message));
                    }
                    fetched.push(decoded);
                }
            }
            if let Some(sweep) = &mut sweep {
                sweep.sizes = sizes;
            }
            let mut records = cursor.advance(fetched, limits);
            self.resolve_transactions(&cursor.topic, records.iter_mut().collect()).await;
            match failure {
                Some(error) if records.is_empty() => backoff.after(error).await?,
                _ => return Ok(records),
            }
        }
    }

    async fn fetch_from_leaders(
        &self,
        cursor: &Cursor,
        limits: FetchLimits,
        sweep: Option<&Sweep>,
        failure: &mut Option<AdminError>,
    ) -> Result<Vec<PartitionData>> {
        let topic = self.topic(&cursor.topic).await?;
        if cursor.topic_id.as_ref().is_some_and(|id| *id != topic.id) {
            return Err(AdminError::new(ErrorKind::NotFound, format!("topic {} was deleted", topic.name)));
        }
        let mut leaders: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (&partition, &offset) in &cursor.next {
            match topic.leader(partition) {
                Ok(leader) => leaders.entry(leader).or_default().push((partition, offset)),
                Err(error) => *failure = Some(error),
            }
        }
        let brokers = leaders.len();
        let requests = leaders
            .into_iter()
            .map(|(id, offsets)| {
                let mut request = cursor.request(offsets, limits);
                if let Some(sweep) = sweep {
                    sweep.fit(&mut request, brokers);
                }
                (id, request)
            })
            .collect();
        let mut partitions = Vec::new();
        for (_, response) in self.query_each(requests, 12).await {
            match response.and_then(|response| check(response.error_code, None).map(|()| response.responses)) {
                Ok(topics) => partitions.extend(topics.into_iter().flat_map(|topic| topic.partitions)),
                Err(error) => *failure = Some(error),
            }
        }
        Ok(partitions)
    }
}
