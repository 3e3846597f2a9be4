//! Keeps this broker's copy of the registry current.
//!
//! One task reads from the leader, in rounds. A request that needs current state waits for a round that starts after
//! it, so concurrent requests share one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use goatq_config::schemas::TOPIC;
use goatq_partition::fetch::planner::Isolation;
use goatq_rpc::schema_leader::{SchemaLeaderRequest, VERSION};
use goatq_runtime::backoff::ExponentialBackoff;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::replay::Snapshot;
use super::{Leadership, Location, Schemas, Unavailable, locate};

/// The time between rounds that no request has asked for.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request waits for a round. It covers a change of leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// After this long without a read, compaction may have removed tombstones that the copy lacks.
const MAX_ABSENCE: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 1 << 20;

/// What the task shares with requests.
#[derive(Default)]
pub(super) struct Progress {
    /// The last round that succeeded, with its result.
    finished: watch::Sender<(u64, Option<Arc<Snapshot>>)>,
    started: AtomicU64,
    wanted: Notify,
    /// Why the last round failed.
    failure: Mutex<Option<Unavailable>>,
    /// Whether a request has timed out since the last round succeeded. Later ones then do not wait.
    is_overdue: AtomicBool,
}

/// The task's own state. A round that fails keeps what it has read.
struct Follower {
    working: Snapshot,
    read_at: Instant,
}

impl Schemas {
    /// Returns this broker's copy, unless it is still loading.
    pub(super) fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.progress.finished.borrow().1.clone()
    }

    /// Returns a copy with every change that was acknowledged before the call.
    pub(super) async fn current(&self) -> Result<Arc<Snapshot>, Unavailable> {
        if let Some(snapshot) = self.snapshot().filter(|snapshot| self.is_known_current(snapshot)) {
            return Ok(snapshot);
        }
        let progress = &self.progress;
        let earlier = progress.started.load(Ordering::SeqCst);
        let mut rounds = progress.finished.subscribe();
        progress.wanted.notify_one();
        if !progress.is_overdue.load(Ordering::SeqCst) {
            let later = async { rounds.wait_for(|(round, _)| *round > earlier).await.ok()?.1.clone() };
            if let Ok(Some(snapshot)) = timeout(CATCH_UP_TIMEOUT, later).await {
                return Ok(snapshot);
            }
            progress.is_overdue.store(true, Ordering::SeqCst);
        }
        let failure = progress.failure.lock().clone();
        Err(failure.unwrap_or_else(|| Unavailable::new(format_args!("this broker is still reading {TOPIC}"))))
    }

    /// The leader needs no round to know.
    fn is_known_current(&self, snapshot: &Snapshot) -> bool {
        let Ok(Some(location)) = locate(&self.parts.applied.image()) else { return false };
        snapshot.history == Some(location.history)
            && self.led_partition(location.leadership).is_ok_and(|it| it.high_watermark() == snapshot.next_offset)
    }

    /// Follows `_schemas` until it is cancelled.
    pub async fn run(self: Arc<Self>) {
        let progress = &self.progress;
        if !self.parts.is_enabled {
            progress.wanted.notified().await;
        }
        let mut follower = Follower { working: Snapshot::default(), read_at: Instant::now() };
        let mut backoff = ExponentialBackoff::from_millis(5, 500);
        loop {
            let round = progress.started.fetch_add(1, Ordering::SeqCst) + 1;
            let failure = self.catch_up(&mut follower).await.err();
            progress.failure.lock().clone_from(&failure);
            if failure.is_none() {
                self.publish(round, &follower.working);
                self.skip_ids_if_leader(&follower.working).await;
            }
            self.report_problems(failure.as_ref().filter(|_| follower.read_at.elapsed() > CATCH_UP_TIMEOUT));
            if failure.is_some() {
                sleep(backoff.next_delay()).await;
            } else {
                backoff.reset();
                let _ = timeout(POLL_INTERVAL, progress.wanted.notified()).await;
            }
        }
    }

    fn publish(&self, round: u64, working: &Snapshot) {
        let previous = self.snapshot();
        match &previous {
            Some(previous) if working.intrusions > previous.intrusions => self.note_other_writer(),
            None if working.history.is_some() => {
                tracing::info!(versions = working.registry.counts().versions, "loaded the schema registry");
            }
            _ => {}
        }
        self.progress.finished.send_replace((round, Some(Arc::new(working.clone()))));
        self.count_memory();
        self.progress.is_overdue.store(false, Ordering::SeqCst);
    }

    /// Reads up to the leader's high watermark.
    async fn catch_up(&self, follower: &mut Follower) -> Result<(), Unavailable> {
        let location = locate(&self.parts.applied.image())?;
        let history = location.map(|location| location.history);
        if follower.working.history != history {
            follower.restart("it was deleted, replaced or had an unclean election");
            follower.working.history = history;
        } else if follower.read_at.elapsed() > MAX_ABSENCE {
            follower.working = Snapshot::empty(history);
        }
        let mut target = None;
        while let Some(location) = location.filter(|_| target.is_none_or(|end| follower.working.next_offset < end)) {
            let (high_watermark, batches) = self.fetch(location, follower.working.next_offset).await?;
            follower.read_at = Instant::now();
            if high_watermark < follower.working.next_offset {
                follower.restart("its leader has lost records");
            } else if batches.is_empty() {
                follower.working.next_offset = high_watermark;
            } else {
                let mut next = follower.working.clone();
                let replayed = self.parts.offload.run(move || next.replay(&batches).map(|()| next)).await;
                let unreadable = |error| Unavailable::new(format_args!("{TOPIC} has an unreadable batch: {error}"));
                follower.working = replayed.map_err(unreadable)?;
            }
            target = Some(target.unwrap_or(high_watermark).min(high_watermark));
        }
        follower.read_at = Instant::now();
        Ok(())
    }

    async fn fetch(&self, location: Location, offset: i64) -> Result<(i64, Bytes), Unavailable> {
        let Location { leader, leadership, .. } = location;
        if leader == self.parts.node_id {
            return self.read(leadership, offset).await;
        }
        let Leadership { topic_id, epoch: leader_epoch } = leadership;
        let request = SchemaLeaderRequest { topic_id, leader_epoch, offset, call: None };
        let response = self.parts.peers.send(leader, &request, VERSION).await;
        let response = response.map_err(|error| unreachable_leader(leader, &error))?;
        match response.error_code {
            0 => Ok((response.high_watermark, response.body)),
            _ => Err(Unavailable::new(response.error_message.unwrap_or_default())),
        }
    }

    /// On the leader, returns the high watermark and the next committed batches from an offset. It returns none
    /// only if there are none below that high watermark.
    pub async fn read(&self, leadership: Leadership, offset: i64) -> Result<(i64, Bytes), Unavailable> {
        let partition = self.led_partition(leadership)?;
        let high_watermark = partition.high_watermark();
        let mut offset = offset.max(partition.log_start_offset());
        while offset < high_watermark {
            let read = partition.read_batches(leadership.epoch, offset, READ_BYTES, Isolation::HighWatermark).await;
            let batches = read.map_err(|error| {
                Unavailable::new(format_args!("broker {} cannot read {TOPIC}: {error}", self.parts.node_id))
            })?;
            if !batches.is_empty() {
                return Ok((high_watermark, batches.to_bytes()));
            }
            offset = batches.next_offset();
        }
        Ok((high_watermark, Bytes::new()))
    }
}

impl Follower {
    fn restart(&mut self, reason: &str) {
        let versions = self.working.registry.counts().versions;
        if versions > 0 {
            tracing::warn!(versions, reason, "discarding this broker's copy of _schemas; schemas may have been lost");
        }
        self.working = Snapshot::empty(self.working.history);
    }
}

pub(super) fn unreachable_leader(leader: i32, error: &dyn std::error::Error) -> Unavailable {
    Unavailable::new(format_args!("broker {leader}, which leads {TOPIC}, does not respond ({error})"))
}
