//! Reads, decodes and filters records. A call does a bounded part of the work, and returns a cursor for the rest.

use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use goatq_admin::Admin;
use goatq_admin::consume::{BatchSizes, ConsumedRecord, Cursor, FetchLimits, Sweep, Uncommitted};
use goatq_admin::offsets::Position;
use goatq_admin::schemas::codec::{Decoded, Decoder, Part};
use goatq_filter::data_type::{DataType, DataTypes, Typed};
use goatq_filter::{Filter, Verdict};
use serde::{Deserialize, Serialize};

use super::call::{Call, invalid, json};
use super::range::{Offsets, Progress, Range, Times};
use crate::server::http::error::Result;

const DEFAULT_RECORDS: usize = 100;
/// The most records that one call returns or produces.
pub(super) const MAX_RECORDS: usize = 1000;
/// The last record of a page may exceed this.
const MAX_PAGE_BYTES: usize = 4 << 20;
/// A page counts all unchecked records, and names this many.
const MAX_NAMED_UNCHECKED: usize = 10;
/// A call starts no further fetch after this time.
const SCAN_TIME: Duration = Duration::from_secs(1);
/// A call ends its page within a fetch once it has worked this long on the fetched records.
const FILTER_TIME: Duration = Duration::from_secs(2);
/// How long a fetch within a range waits for records that the broker must load from remote storage.
const LOAD_WAIT: Duration = Duration::from_millis(500);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ReadRequest {
    partitions: Vec<i32>,
    position: Option<Position>,
    until: Option<Position>,
    backward: bool,
    read_committed: bool,
    /// Replaces the fields above.
    cursor: Option<PageCursor>,
    /// Plain text.
    filter: String,
    #[serde(rename = "where")]
    expression: String,
    limit: Option<usize>,
    decode: bool,
    key_type: Option<DataType>,
    value_type: Option<DataType>,
    guess_types: bool,
}

/// A [`Cursor`], and the range of a search that has an end.
#[derive(Serialize, Deserialize)]
struct PageCursor {
    topic: String,
    topic_id: Option<String>,
    read_committed: bool,
    next: Offsets,
    end: Offsets,
    #[serde(skip_serializing_if = "Option::is_none")]
    range: Option<Range>,
    #[serde(default)]
    sizes: BatchSizes,
    /// Whether a read without an end also takes the partitions that are added later.
    #[serde(default)]
    is_whole_topic: bool,
}

impl PageCursor {
    async fn seek(admin: &Admin, topic: &str, request: &ReadRequest, limit: usize) -> Result<Self> {
        let topic_id = Some(admin.topic(topic).await.map_err(|error| error.also_needing("Read"))?.id);
        let seek = |position| admin.seek(topic, &request.partitions, position, request.read_committed);
        let Cursor { topic, read_committed, next, end, .. } = seek(request.position.unwrap_or(Position::Start)).await?;
        let sizes = BatchSizes::default();
        let is_whole_topic = request.partitions.is_empty();
        let Some(until) = request.until.or(request.backward.then_some(Position::End)) else {
            return Ok(Self { topic, topic_id, read_committed, next, end, range: None, sizes, is_whole_topic });
        };
        let first_window = request.backward.then(|| (limit / next.len().max(1)).max(1) as i64);
        let time = |position| if let Position::Timestamp(time) = position { Some(time) } else { None };
        let times = Times { from: request.position.and_then(time), until: time(until) };
        // A record of the time range may follow any later record.
        let last = if times.until.is_some() { end.clone() } else { seek(until).await?.next };
        let mut range = Range::new(next, last, first_window);
        range.times = times;
        Ok(Self {
            topic,
            topic_id,
            read_committed,
            next: range.window_starts(),
            end,
            range: Some(range),
            sizes,
            is_whole_topic,
        })
    }

    async fn with_new_partitions(mut self, admin: &Admin) -> Result<Self> {
        if !self.is_whole_topic || self.range.is_some() {
            return Ok(self);
        }
        let mut added = admin.topic(&self.topic).await?.indexes();
        added.retain(|index| !self.next.contains_key(index));
        if !added.is_empty() {
            let cursor = admin.seek(&self.topic, &added, Position::Start, self.read_committed).await?;
            self.next.extend(cursor.next);
            self.end.extend(cursor.end);
        }
        Ok(self)
    }

    fn progress(&self) -> Option<Progress> {
        Some(self.range.as_ref()?.progress(&self.next))
    }

    fn at_end(&self) -> bool {
        match self.progress() {
            Some(progress) => progress.remaining == 0,
            None => self.next.iter().all(|(partition, next)| self.end.get(partition).is_none_or(|end| next >= end)),
        }
    }

    fn at_window_end(&self) -> bool {
        self.range.as_ref().is_some_and(|range| range.left_in_window(&self.next) == 0)
    }

    /// Without `max_records`, it fetches for a filter, which may discard most records.
    async fn fetch(&mut self, admin: &Admin, max_records: Option<usize>) -> goatq_admin::Result<Vec<ConsumedRecord>> {
        let mut sweep = Sweep { until: Offsets::new(), sizes: self.sizes };
        let mut cursor = Cursor {
            topic: self.topic.clone(),
            topic_id: self.topic_id.clone(),
            read_committed: self.read_committed,
            next: self.next.clone(),
            end: self.end.clone(),
            ..Cursor::default()
        };
        let Some(range) = &mut self.range else {
            let records = fetch(admin, &mut cursor, max_records, Duration::ZERO, &mut sweep).await?;
            self.sizes = sweep.sizes;
            (self.next, self.end) = (cursor.next, cursor.end);
            return Ok(records);
        };
        if range.progress(&self.next).remaining == 0 {
            return Ok(Vec::new());
        }
        if range.left_in_window(&self.next) == 0 {
            self.next = range.step_back(self.sizes.max_batch_offsets);
            cursor.next.clone_from(&self.next);
        }
        cursor.next.retain(|partition, next| *next < range.window_end(*partition));
        // The broker waits only for a cursor without known ends.
        cursor.end.clear();
        sweep.until.extend(cursor.next.keys().map(|partition| (*partition, range.window_end(*partition))));
        let left = usize::try_from(range.left_in_window(&self.next)).unwrap_or(usize::MAX);
        let max_records = max_records.map(|records| records.min(left));
        let mut records = fetch(admin, &mut cursor, max_records, LOAD_WAIT, &mut sweep).await?;
        self.sizes = sweep.sizes;
        records.retain(|record| {
            record.offset < range.window_end(record.partition) && range.times.contains(record.timestamp)
        });
        for (partition, next) in cursor.next {
            // A log that was truncated may end within the window.
            let is_exhausted = cursor.end.get(&partition).is_some_and(|end| next >= *end);
            let window_end = range.window_end(partition);
            self.next.insert(partition, if is_exhausted { window_end } else { next.min(window_end) });
        }
        self.end.extend(cursor.end);
        Ok(records)
    }
}

async fn fetch(
    admin: &Admin,
    cursor: &mut Cursor,
    max_records: Option<usize>,
    wait: Duration,
    sweep: &mut Sweep,
) -> goatq_admin::Result<Vec<ConsumedRecord>> {
    match max_records {
        Some(max_records) => admin.fetch(cursor, FetchLimits { max_records, max_bytes: MAX_PAGE_BYTES, wait }).await,
        None => admin.sweep(cursor, wait, sweep).await,
    }
}

#[derive(Serialize)]
struct ShownRecord {
    #[serde(flatten)]
    record: ConsumedRecord,
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction: Option<Uncommitted>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_key: Option<Decoded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_value: Option<Decoded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    typed_key: Option<Typed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    typed_value: Option<Typed>,
}

impl ShownRecord {
    fn size(&self) -> usize {
        let Self { record, decoded_key, decoded_value, typed_key, typed_value, .. } = self;
        let headers = record.headers.iter().flat_map(|(key, value)| [Some(key.as_bytes()), value.as_deref()]);
        let decoded = decoded_key.iter().chain(decoded_value).map(|part| part.json.as_deref().map(str::as_bytes));
        let typed = typed_key.iter().chain(typed_value).map(|part| part.text.as_deref().map(str::as_bytes));
        let fields = [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers).chain(decoded);
        fields.chain(typed).flatten().map(|field| size_of::<Bytes>() + field.len()).sum()
    }
}

/// A record for which the filter has no result.
#[derive(Serialize)]
struct UncheckedRecord {
    partition: i32,
    offset: i64,
    reason: String,
}

/// What one call does with the records that it fetches.
struct Scan<'a> {
    filter: Filter,
    limit: usize,
    /// `None` unless the caller wants records decoded and the broker has a registry.
    decoder: Option<Decoder<'a>>,
}

#[derive(Serialize)]
struct Page {
    records: Vec<ShownRecord>,
    scanned: usize,
    unchecked: usize,
    first_unchecked: Vec<UncheckedRecord>,
    /// The expression's fields that no record of this call had. `None` if it has read no record.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing_fields: Option<Vec<String>>,
    at_end: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Progress>,
    cursor: PageCursor,
    #[serde(skip)]
    bytes: usize,
}

impl Page {
    fn new(cursor: PageCursor) -> Self {
        let (records, first_unchecked) = Default::default();
        Self {
            records,
            scanned: 0,
            unchecked: 0,
            first_unchecked,
            missing_fields: None,
            at_end: false,
            progress: None,
            cursor,
            bytes: 0,
        }
    }

    /// A backward search also ends its page with a window that has matches, so that the page has the latest ones.
    fn is_complete(&self, limit: usize) -> bool {
        self.at_end || self.is_full(limit) || (self.cursor.at_window_end() && !self.records.is_empty())
    }

    fn is_full(&self, limit: usize) -> bool {
        self.records.len() >= limit || self.bytes >= MAX_PAGE_BYTES
    }

    /// Adds the matching records, and moves the cursor back to those that do not fit.
    async fn extend(&mut self, fetched: Vec<ConsumedRecord>, scan: &mut Scan<'_>, is_late: impl Fn() -> bool) {
        let mut is_closed = false;
        for record in fetched {
            is_closed = is_closed || self.is_full(scan.limit) || (self.scanned > 0 && is_late());
            if is_closed {
                self.cursor.next.entry(record.partition).and_modify(|next| *next = record.offset.min(*next));
            } else {
                self.add(record, scan).await;
            }
        }
        (self.at_end, self.progress) = (self.cursor.at_end(), self.cursor.progress());
    }

    async fn add(&mut self, record: ConsumedRecord, Scan { filter, decoder, .. }: &mut Scan<'_>) {
        self.scanned += 1;
        match filter.judge(&record, decoder).await {
            Verdict::NoMatch => {}
            Verdict::Match => {
                let key = filter.show(&record, Part::Key, decoder).await;
                let value = filter.show(&record, Part::Value, decoder).await;
                let shown = ShownRecord {
                    transaction: record.transaction,
                    record,
                    decoded_key: key.decoded,
                    decoded_value: value.decoded,
                    typed_key: key.typed,
                    typed_value: value.typed,
                };
                self.bytes += shown.size();
                self.records.push(shown);
                if let Some(range) = &mut self.cursor.range {
                    range.has_matches = true;
                }
            }
            Verdict::Unchecked(error) => {
                self.unchecked += 1;
                if self.first_unchecked.len() < MAX_NAMED_UNCHECKED {
                    let ConsumedRecord { partition, offset, .. } = record;
                    self.first_unchecked.push(UncheckedRecord { partition, offset, reason: error.message });
                }
            }
        }
    }
}

pub(super) async fn read(call: &Call) -> Result<Response> {
    let request = call.body::<ReadRequest>()?;
    if !request.expression.is_empty() {
        return Err(invalid("send a filter in `where` to the route records/search"));
    }
    scan(call, request).await
}

/// A read that may have an expression. It has a route of its own, because few searches run at a time.
pub(super) async fn search(call: &Call) -> Result<Response> {
    scan(call, call.body()?).await
}

async fn scan(call: &Call, mut request: ReadRequest) -> Result<Response> {
    let admin = &call.admin;
    let topic = call.parameter("topic")?;
    let types = DataTypes { key: request.key_type, value: request.value_type, guesses: request.guess_types };
    let filter = Filter::new(&request.filter, &request.expression)?.with_types(types);
    let limit = request.limit.unwrap_or(DEFAULT_RECORDS).clamp(1, MAX_RECORDS);
    let mut page = Page::new(match request.cursor.take() {
        Some(cursor) if cursor.topic != topic => return Err(invalid("the cursor belongs to another topic")),
        Some(cursor) => cursor.with_new_partitions(admin).await?,
        None => PageCursor::seek(admin, topic, &request, limit).await?,
    });
    let ends_at_time = page.cursor.range.as_ref().is_some_and(|range| range.times.until.is_some());
    let max_records = if filter.is_empty() && !ends_at_time { Some(limit) } else { None };
    let mut scan = Scan { filter, limit, decoder: request.decode.then(|| Decoder::new(admin, topic)) };
    let clock = &call.user.node.clock;
    let deadline = clock.monotonic() + SCAN_TIME;
    loop {
        match page.cursor.fetch(admin, max_records).await {
            Ok(fetched) => {
                let deadline = clock.monotonic() + FILTER_TIME;
                page.extend(fetched, &mut scan, || clock.monotonic() >= deadline).await;
            }
            Err(error) if page.records.is_empty() => return Err(error.into()),
            // The next call reports the failure.
            Err(_) => break,
        }
        if page.is_complete(limit) || clock.monotonic() >= deadline || !call.user.throttle_time().is_zero() {
            break;
        }
    }
    page.missing_fields = scan.filter.missing_fields();
    json(Ok(page))
}
