//! Fetching as a [stream](goatq_rpc::fetch_stream), so that under a steady load no record waits for a request.
//!
//! A stream only appends, and reports what it has appended and synced. For anything else the fetcher asks the leader
//! to end it, and the next round starts from the logs as they are. A part names where it starts, so a log that has
//! missed one ignores the later ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_net::client::ClientError;
use goatq_partition::Partition;
use goatq_protocol::PartitionId;
use goatq_protocol::message::fetch::FetchRequest;
use goatq_protocol::wire::Versioned;
use goatq_rpc::fetch_ahead::{FETCH_VERSION, SyncingPartition};
use goatq_rpc::fetch_stream::{FetchStreamRequest, FetchStreamResponse};
use goatq_rpc::stream_progress::{PartitionProgress, StreamProgressRequest};
use tokio::time::Instant;

use super::flow::BUSY_INTERVAL;
use super::syncing::{LINGER, is_awaited};
use super::{Followed, LeaderFetcher, Round, changed};
use crate::peers::{LeaderConnection, PeerError};

/// A partition whose log end or sync the leader has yet to hear of.
struct Unreported {
    partition: Arc<Partition>,
    /// The log end and the durable end in the last report.
    reported: Option<(i64, i64)>,
}

/// What the next report waits for. Like a request, it lingers for the syncs for which the leader waits.
struct NextReport {
    syncs: Vec<(Arc<Partition>, i64)>,
    deadline: Instant,
}

impl NextReport {
    fn at_once() -> Self {
        Self { syncs: Vec::new(), deadline: Instant::now() }
    }
}

/// The follower's state of one stream.
#[derive(Default)]
struct Progress {
    unreported: BTreeMap<PartitionId, Unreported>,
    next_report: Option<NextReport>,
    parts: i32,
    has_consumers: bool,
    should_end: bool,
    has_asked_to_end: bool,
}

impl Progress {
    fn awaited_syncs(&self, now: Duration) -> Vec<(Arc<Partition>, i64)> {
        let awaited = self.unreported.values().map(|it| &it.partition).filter(|partition| is_awaited(partition, now));
        awaited.map(|partition| (partition.clone(), partition.log().log_end_offset())).collect()
    }

    /// Plans the report of new records, unless one is waiting for earlier syncs.
    fn on_records(&mut self, now: Duration) {
        if self.next_report.as_ref().is_none_or(|next| next.syncs.is_empty()) {
            let syncs = self.awaited_syncs(now);
            let linger = if syncs.is_empty() { Duration::ZERO } else { LINGER };
            self.next_report = Some(NextReport { syncs, deadline: Instant::now() + linger });
        }
    }

    /// Returns what has changed since the last report. The positions come from under the followers' locks, so none
    /// passes a change of epoch.
    fn take_changes(&mut self, now: Duration) -> Vec<PartitionProgress> {
        let mut changes = Vec::new();
        self.unreported.retain(|&(topic_id, index), Unreported { partition, reported }| {
            let Ok(next) = partition.try_next_fetch(now) else { return true };
            let Some((position, durable_end)) = next.filter(|_| partition.can_store()) else {
                self.should_end = true;
                return false;
            };
            if reported.replace((position.offset, durable_end)) != Some((position.offset, durable_end)) {
                changes.push(PartitionProgress {
                    topic_id,
                    partition: index,
                    leader_epoch: position.leader_epoch,
                    log_start: position.log_start,
                    log_end: position.offset,
                    last_epoch: position.last_epoch,
                    durable_end,
                });
            }
            durable_end < position.offset
        });
        changes
    }
}

impl LeaderFetcher {
    /// Returns whether the next request should be a stream, if the leader supports that.
    pub(super) fn may_stream(&self, visited: &Followed) -> bool {
        let now = self.parts.clock.monotonic();
        self.flow.is_steady(now)
            && !self.session.is_new()
            && self.may_fetch_unsynced()
            && self.parts.live_config.streams_replication()
            && visited.values().all(|it| it.is_in_isr() && it.can_sync(now) && !it.lacks_room(0))
    }

    /// Sends one request, and processes the parts of its response.
    pub(super) async fn stream(
        &mut self,
        connection: &mut dyn LeaderConnection,
        (followed, visited): (&Followed, &Followed),
        request: FetchRequest,
        syncing: Vec<SyncingPartition>,
    ) -> Result<Round, PeerError> {
        let has_consumers = visited.values().any(|partition| partition.has_follower_reads());
        let mut progress = Progress { has_consumers, ..Progress::default() };
        for key in syncing.iter().map(|it| (it.topic_id, it.partition)) {
            self.session.on_streamed(key, None);
            let partition = followed.get(&key).cloned();
            progress.unreported.extend(partition.map(|partition| (key, Unreported { partition, reported: None })));
        }
        if !syncing.is_empty() {
            progress.on_records(self.parts.clock.monotonic());
        }
        let fetch = request.to_bytes(FETCH_VERSION).map_err(ClientError::from)?;
        let max_idle_ms = i32::try_from(BUSY_INTERVAL.as_millis()).unwrap_or(i32::MAX);
        let mut stream = connection.stream(FetchStreamRequest { fetch, syncing, max_idle_ms, has_consumers }).await?;
        let mut assignments = self.partitions.clone();
        loop {
            if stream.has_queued_report()
                && let Some(next) = &mut progress.next_report
            {
                // The socket usually takes it at once. If not, reports must not pile up.
                next.deadline = next.deadline.max(Instant::now() + LINGER);
            }
            tokio::select! {
                biased;
                part = stream.next_part() => {
                    let part = part?;
                    let is_last = part.is_last;
                    let round = self.on_part(followed, part, &mut progress);
                    if is_last {
                        stream.finish().await?;
                        return Ok(round);
                    }
                }
                () = self.until_due(progress.next_report.as_ref()) => {
                    if stream.has_queued_report() {
                        progress.next_report = Some(NextReport::at_once());
                        continue;
                    }
                    progress.should_end |= stream.needs_login();
                    if let Some(report) = self.report(&request, &mut progress) {
                        stream.queue_report(&report)?;
                    }
                }
                () = changed(&mut assignments), if !progress.should_end => progress.should_end = true,
            }
            if progress.should_end && !progress.has_asked_to_end {
                progress.next_report = Some(NextReport::at_once());
            }
        }
    }

    async fn until_due(&self, next: Option<&NextReport>) {
        let Some(NextReport { syncs, deadline }) = next else { return std::future::pending().await };
        let synced = async {
            if syncs.is_empty() {
                std::future::pending::<()>().await;
            }
            for (partition, end) in syncs {
                partition.wait_durable_below(*end).await;
            }
        };
        self.sync_timer.limit(*deadline, synced).await;
    }

    fn on_part(&mut self, followed: &Followed, part: FetchStreamResponse, progress: &mut Progress) -> Round {
        progress.parts = progress.parts.saturating_add(1);
        let response = part.fetch.0;
        for start in part.starts {
            self.session.on_streamed((start.topic_id, start.partition), Some((start.offset, start.last_epoch)));
        }
        let mut with_records = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                self.session.on_streamed(key, None);
                if data.records.as_ref().is_some_and(|records| !records.is_empty()) {
                    with_records.push(key);
                }
            }
        }
        let round = self.on_response(followed, response);
        if with_records.is_empty() {
            return round;
        }
        let now = self.parts.clock.monotonic();
        progress.should_end |= !self.flow.is_steady(now);
        for key in with_records {
            let (Some(partition), Some(start)) = (followed.get(&key), self.session.requested(key)) else { continue };
            let is_appended = !self.responses.is_deferred(&key) && partition.log().log_end_offset() > start.offset;
            let has_new_consumers = partition.has_follower_reads() && !progress.has_consumers;
            progress.should_end |= !is_appended || partition.lacks_room(0) || has_new_consumers;
            progress.unreported.insert(key, Unreported { partition: partition.clone(), reported: None });
        }
        progress.on_records(now);
        round
    }

    /// Builds a report if there is anything to say, and plans the next one.
    fn report(&self, request: &FetchRequest, progress: &mut Progress) -> Option<StreamProgressRequest> {
        let now = self.parts.clock.monotonic();
        let partitions = progress.take_changes(now);
        let syncs = progress.awaited_syncs(now);
        let finished_parts = if syncs.is_empty() { progress.parts } else { 0 };
        let next = NextReport { syncs, deadline: Instant::now() + LINGER };
        progress.next_report = (!progress.unreported.is_empty()).then_some(next);
        let was_asked = std::mem::replace(&mut progress.has_asked_to_end, progress.should_end);
        (!partitions.is_empty() || was_asked != progress.should_end).then_some(StreamProgressRequest {
            replica_id: request.replica_state.replica_id,
            replica_epoch: request.replica_state.replica_epoch,
            partitions,
            finished_parts,
            ends_stream: progress.should_end,
        })
    }
}
