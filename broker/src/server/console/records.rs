//! Reads, filters and produces records.

use std::time::Duration;

use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use goatq_admin::consume::{ConsumedRecord, Cursor, FetchLimits};
use goatq_admin::offsets::Position;
use goatq_admin::produce::NewRecord;
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use super::call::{Call, invalid, json};
use crate::server::http::error::Result;

const DEFAULT_RECORDS: usize = 100;
/// The most records that one call returns or produces.
const MAX_RECORDS: usize = 1000;
/// The last record of a page may exceed this.
const MAX_PAGE_BYTES: usize = 4 << 20;
const MAX_FILTER_BYTES: usize = 1000;
/// The records per fetch when a filter may discard most of them.
const SCAN_RECORDS: usize = 20_000;
/// A call starts no further fetch after this time.
const SCAN_TIME: Duration = Duration::from_secs(1);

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
}

#[derive(Serialize)]
struct Page {
    records: Vec<ConsumedRecord>,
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
    fn extend(&mut self, fetched: Vec<ConsumedRecord>, filter: Option<&Regex>, limit: usize) {
        for record in fetched {
            if self.is_full(limit) {
                self.cursor.next.entry(record.partition).and_modify(|next| *next = record.offset.min(*next));
                continue;
            }
            self.scanned += 1;
            if filter.is_none_or(|filter| fields(&record).any(|field| filter.is_match(field))) {
                self.bytes += fields(&record).map(|field| size_of::<Bytes>() + field.len()).sum::<usize>();
                self.records.push(record);
            }
        }
        self.at_end = self.cursor.at_end();
    }
}

fn fields(record: &ConsumedRecord) -> impl Iterator<Item = &[u8]> {
    let headers = record.headers.iter().flat_map(|(key, value)| [Some(key.as_bytes()), value.as_deref()]);
    [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers).flatten()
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
    let clock = &call.user.node.clock;
    let deadline = clock.monotonic() + SCAN_TIME;
    let mut page = Page { records: Vec::new(), scanned: 0, at_end: false, cursor, bytes: 0 };
    loop {
        match call.admin.fetch(&mut page.cursor, limits).await {
            Ok(fetched) => page.extend(fetched, filter.as_ref(), limit),
            Err(error) if page.records.is_empty() => return Err(error.into()),
            // The next call reports the failure.
            Err(_) => break,
        }
        if page.at_end || page.is_full(limit) || clock.monotonic() >= deadline || !call.user.throttle_time().is_zero() {
            break;
        }
    }
    json(Ok(page))
}

#[derive(Deserialize)]
#[serde(untagged, expecting = r#"a key or value must be null, a string or {"base64": "..."}"#)]
enum Payload {
    Text(String),
    Binary { base64: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    key: String,
    value: Option<Payload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordInput {
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Payload>,
    value: Option<Payload>,
    #[serde(default)]
    headers: Vec<Header>,
}

fn decode(payload: Option<Payload>) -> Result<Option<Bytes>> {
    let bytes = payload.map(|payload| match payload {
        Payload::Text(text) => Ok(text.into()),
        Payload::Binary { base64 } => BASE64.decode(base64).map(Bytes::from),
    });
    bytes.transpose().map_err(|error| invalid(format!("invalid base64: {error}")))
}

impl RecordInput {
    fn into_record(self, now_ms: i64) -> Result<NewRecord> {
        let timestamp = self.timestamp.unwrap_or(now_ms);
        if timestamp < 0 {
            return Err(invalid(format!("timestamp {timestamp} is negative")));
        }
        let headers = self.headers.into_iter().map(|header| Ok((header.key, decode(header.value)?)));
        let (key, value, headers) = (decode(self.key)?, decode(self.value)?, headers.collect::<Result<_>>()?);
        Ok(NewRecord { partition: self.partition, timestamp, key, value, headers })
    }
}

pub(super) async fn produce(call: &Call) -> Result<Response> {
    let inputs: Vec<RecordInput> = call.body()?;
    if inputs.len() > MAX_RECORDS {
        return Err(invalid(format!("the request has {} records; the limit is {MAX_RECORDS}", inputs.len())));
    }
    let now_ms = call.user.node.clock.wall_ms();
    let records = inputs.into_iter().map(|input| input.into_record(now_ms)).collect::<Result<Vec<_>>>()?;
    json(call.admin.producer(call.parameter("topic")?, false).await?.send(&records).await)
}
