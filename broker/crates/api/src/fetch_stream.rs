//! FetchStream: see [`goatq_rpc::fetch_stream`]. Each part is authorized and counted as a follower's Fetch.
//!
//! A part with records is followed by a pause, so that a dense load does not cost a message for each record. The
//! follower's report of that part ends the pause early: a stream never sends later than a Fetch would be answered.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use goatq_net::{CloseReason, Outcome};
use goatq_partition::fetch::session::{NO_SESSION, next_epoch};
use goatq_protocol::message::fetch::{FetchRequest, FetchResponse};
use goatq_protocol::wire::{Records, Versioned};
use goatq_protocol::{ErrorCode, KafkaApi};
use goatq_rpc::fetch_ahead::{FETCH_VERSION, SyncingPartition};
use goatq_rpc::fetch_stream::{FetchStreamRequest, FetchStreamResponse, Fetched, VERSION};
use goatq_runtime::telemetry::metrics::requests::Fetcher;
use tokio::time::Instant;

use super::fetch::{self, StreamState};
use super::{RequestContext, Stopwatch};

/// The longest pause after a part with records.
static PAUSE: std::sync::LazyLock<Duration> = std::sync::LazyLock::new(|| {
    Duration::from_micros(std::env::var("PAUSE_US").ok().and_then(|it| it.parse().ok()).unwrap_or(1000))
});

/// Returns the parts of the response.
pub(super) fn handle(cx: RequestContext, body: Bytes) -> Result<BoxStream<'static, Outcome>, CloseReason> {
    let invalid = |error: goatq_protocol::wire::DecodeError| CloseReason::InvalidRequest(error.to_string());
    let request = FetchStreamRequest::from_bytes(body, VERSION).map_err(invalid)?;
    let fetch = FetchRequest::from_bytes(request.fetch, FETCH_VERSION).map_err(invalid)?;
    if fetch.replica_state.replica_id < 0 {
        return Err(CloseReason::InvalidRequest("only followers may send FetchStream".to_owned()));
    }
    let now = Instant::now();
    let stream = Box::new(Stream {
        state: StreamState::open(&cx.connection, request.has_consumers),
        cx: RequestContext { api_version: FETCH_VERSION, ..cx },
        ends_at: now + fetch::max_wait(fetch.max_wait_ms),
        max_idle: fetch::max_wait(request.max_idle_ms),
        last_records: now,
        next: fetch,
        syncing: request.syncing,
        parts: 0,
        pauses: false,
        has_ended: false,
    });
    let parts = stream::unfold(stream, |mut stream| async move {
        if stream.has_ended {
            return None;
        }
        Some((stream.next_part().await, stream))
    });
    Ok(parts.boxed())
}

struct Stream {
    cx: RequestContext,
    state: StreamState,
    /// The follower's request at first, and then one that changes nothing in the session.
    next: FetchRequest,
    syncing: Vec<SyncingPartition>,
    ends_at: Instant,
    max_idle: Duration,
    last_records: Instant,
    parts: i32,
    /// Whether the last part had records.
    pauses: bool,
    has_ended: bool,
}

impl Stream {
    async fn next_part(&mut self) -> Outcome {
        if self.pauses {
            let reported = self.state.wait_for_report(self.parts);
            self.cx.connection.timer.limit(self.last_records + *PAUSE, reported).await;
        }
        Stopwatch::start(&self.cx, KafkaApi::Fetch).sent_by(Fetcher::Follower).run(self.fetch()).await
    }

    async fn fetch(&mut self) -> Outcome {
        let max_wait = self.ends_at.min(self.last_records + self.max_idle).saturating_duration_since(Instant::now());
        let following = FetchRequest {
            replica_state: self.next.replica_state.clone(),
            min_bytes: self.next.min_bytes,
            max_bytes: self.next.max_bytes,
            session_epoch: next_epoch(self.next.session_epoch),
            ..FetchRequest::default()
        };
        let request = FetchRequest {
            max_wait_ms: i32::try_from(max_wait.as_micros().div_ceil(1000)).unwrap_or(i32::MAX),
            ..std::mem::replace(&mut self.next, following)
        };
        let syncing = std::mem::take(&mut self.syncing);
        let served = match fetch::respond(&self.cx, request, &syncing, Some(&mut self.state)).await {
            Ok(served) => served,
            Err(reason) => {
                self.has_ended = true;
                return Outcome::Close(reason);
            }
        };
        self.advance(&served.response);
        self.cx.node.metrics.requests.record_error_codes(&served.response, FETCH_VERSION);
        let part = FetchStreamResponse {
            fetch: Fetched(served.response),
            starts: self.state.take_starts(),
            is_last: self.has_ended,
        };
        self.cx.reply_as(VERSION, &part, served.files, served.charge)
    }

    /// Accounts for a part, and decides whether it is the last.
    fn advance(&mut self, response: &FetchResponse) {
        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes: usize = partitions().flat_map(|data| &data.records).map(Records::len).sum();
        let now = Instant::now();
        if self.parts > 0 && bytes > 0 {
            self.cx.node.metrics.streams.unrequested_responses.add(1);
        }
        self.parts = self.parts.saturating_add(1);
        self.pauses = bytes > 0;
        if bytes > 0 {
            self.last_records = now;
        }
        self.next.session_id = response.session_id;
        self.next.max_bytes = self.next.max_bytes.saturating_sub(i32::try_from(bytes).unwrap_or(i32::MAX));
        let has_failed = response.session_id == NO_SESSION
            || partitions().any(|data| data.error_code != ErrorCode::None.code() || data.diverging_epoch.epoch >= 0);
        // Whatever else has ended the wait would end the next one too.
        let has_news = bytes > 0 || self.state.has_sent_awaited_high_watermark();
        let is_used_up = now >= self.ends_at || self.next.max_bytes <= 0;
        self.has_ended = has_failed || !has_news || is_used_up || self.state.is_asked_to_end();
    }
}
