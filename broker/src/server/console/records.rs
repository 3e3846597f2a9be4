//! Reads, decodes and filters records.

use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use goatq_admin::consume::{ConsumedRecord, Cursor, FetchLimits};
use goatq_admin::offsets::Position;
use goatq_admin::schemas::codec::{Decoded, Decoder, Part};
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use super::call::{Call, invalid, json};
use crate::server::http::error::Result;

const DEFAULT_RECORDS: usize = 100;
/// The most records that one call returns or produces.
pub(super) const MAX_RECORDS: usize = 1000;
/// The last record of a page may exceed this.
const MAX_PAGE_BYTES: usize = 4 << 20;
const MAX_FILTER_BYTES: usize = 1000;
/// The records per fetch when a filter may discard most of them.
const SCAN_RECORDS: usize = 20_000;
/// A call starts no further fetch after this time.
const SCAN_TIME: Duration = Duration::from_secs(1);
/// A call that decodes records ends its page after this time, even within a fetch.
const DECODE_TIME: Duration = Duration::from_secs(5);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ReadRequest {
    partitions: Vec<i32>,
    position: Option<Position>,
    read_committed: bool,
    /// Replaces the fields above.
    cursor: Option<Cursor>,
    filter: String,
    limit: Option<usize>,
    decode: bool,
}

#[derive(Serialize)]
struct ShownRecord {
    #[serde(flatten)]
    record: ConsumedRecord,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_key: Option<Decoded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_value: Option<Decoded>,
}

impl ShownRecord {
    /// Returns everything that a filter searches.
    fn fields(&self) -> impl Iterator<Item = &[u8]> {
        let Self { record, decoded_key, decoded_value } = self;
        let headers = record.headers.iter().flat_map(|(key, value)| [Some(key.as_bytes()), value.as_deref()]);
        let decoded = decoded_key.iter().chain(decoded_value).map(|part| part.json.as_deref().map(str::as_bytes));
        [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers).chain(decoded).flatten()
    }
}

/// What one call does with the records that it fetches.
struct Scan<'a> {
    filter: Option<Regex>,
    limit: usize,
    /// `None` unless the caller wants records decoded and the broker has a registry.
    decoder: Option<Decoder<'a>>,
}

impl Scan<'_> {
    /// Returns the record if it matches the filter.
    async fn select(&mut self, record: ConsumedRecord) -> Option<ShownRecord> {
        let decoded_key = self.decode(&record, Part::Key).await;
        let decoded_value = self.decode(&record, Part::Value).await;
        let shown = ShownRecord { record, decoded_key, decoded_value };
        let matches = self.filter.as_ref().is_none_or(|filter| shown.fields().any(|field| filter.is_match(field)));
        matches.then_some(shown)
    }

    async fn decode(&mut self, record: &ConsumedRecord, part: Part) -> Option<Decoded> {
        let decoded = self.decoder.as_mut()?.decode(record, part).await?;
        if decoded.lacks_registry() {
            self.decoder = None;
            return None;
        }
        Some(decoded)
    }
}

#[derive(Serialize)]
struct Page {
    records: Vec<ShownRecord>,
    scanned: usize,
    at_end: bool,
    cursor: Cursor,
    #[serde(skip)]
    bytes: usize,
}

impl Page {
    fn is_full(&self, limit: usize) -> bool {
        self.records.len() >= limit || self.bytes >= MAX_PAGE_BYTES
    }

    /// Adds the matching records, and moves the cursor back to those that do not fit.
    async fn extend(&mut self, fetched: Vec<ConsumedRecord>, scan: &mut Scan<'_>, is_late: impl Fn() -> bool) {
        let mut is_closed = false;
        for record in fetched {
            is_closed =
                is_closed || self.is_full(scan.limit) || (self.scanned > 0 && scan.decoder.is_some() && is_late());
            if is_closed {
                self.cursor.next.entry(record.partition).and_modify(|next| *next = record.offset.min(*next));
                continue;
            }
            self.scanned += 1;
            if let Some(shown) = scan.select(record).await {
                self.bytes += shown.fields().map(|field| size_of::<Bytes>() + field.len()).sum::<usize>();
                self.records.push(shown);
            }
        }
        self.at_end = self.cursor.at_end();
    }
}

fn compile(filter: &str) -> Result<Option<Regex>> {
    if filter.len() > MAX_FILTER_BYTES {
        return Err(invalid(format!("the filter has {} bytes; the limit is {MAX_FILTER_BYTES}", filter.len())));
    }
    let build = || RegexBuilder::new(&regex::escape(filter)).case_insensitive(true).build();
    (!filter.is_empty()).then(build).transpose().map_err(|error| invalid(format!("invalid filter: {error}")))
}

pub(super) async fn read(call: &Call) -> Result<Response> {
    let (topic, request) = (call.parameter("topic")?, call.body::<ReadRequest>()?);
    let (filter, limit) = (compile(&request.filter)?, request.limit.unwrap_or(DEFAULT_RECORDS).clamp(1, MAX_RECORDS));
    let position = request.position.unwrap_or(Position::Start);
    let cursor = match request.cursor {
        Some(cursor) if cursor.topic != topic => return Err(invalid("the cursor belongs to another topic")),
        Some(cursor) => cursor,
        None => call.admin.seek(topic, &request.partitions, position, request.read_committed).await?,
    };
    let max_records = if filter.is_some() { SCAN_RECORDS } else { limit };
    let limits = FetchLimits { max_records, max_bytes: MAX_PAGE_BYTES, wait: Duration::ZERO };
    let mut scan = Scan { filter, limit, decoder: request.decode.then(|| Decoder::new(&call.admin, topic)) };
    let clock = &call.user.node.clock;
    let started = clock.monotonic();
    let has_spent = |time: Duration| clock.monotonic() >= started + time;
    let mut page = Page { records: Vec::new(), scanned: 0, at_end: false, cursor, bytes: 0 };
    loop {
        match call.admin.fetch(&mut page.cursor, limits).await {
            Ok(fetched) => page.extend(fetched, &mut scan, || has_spent(DECODE_TIME)).await,
            Err(error) if page.records.is_empty() => return Err(error.into()),
            // The next call reports the failure.
            Err(_) => break,
        }
        if page.at_end || page.is_full(limit) || has_spent(SCAN_TIME) || !call.user.throttle_time().is_zero() {
            break;
        }
    }
    json(Ok(page))
}
