//! Keeps a stalled partition visible, and keeps it from stalling the others.
//!
//! Kafka enforces a quota by withholding a whole response and muting the connection. It always includes the first batch
//! that it finds, so a batch above the quota's window is withheld forever, together with every other partition. The
//! fetcher sets such a partition aside, on a second connection, until the partition makes progress there.

use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_protocol::PartitionId;
use goatq_protocol::message::list_offsets::LATEST_TIMESTAMP;
use goatq_rpc::mirror::{MirrorError, MirrorState};
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{Assigned, Assignment, Fetcher, Followed, Lane, Partitions};
use crate::SYNC_INTERVAL;
use crate::source::READ_TIMEOUT;

/// A source end offset older than this is requested separately.
const END_INTERVAL: Duration = Duration::from_secs(1);
/// How long a quota may withhold a partition's records before that is a problem. Kafka's window is 11 seconds.
const MAX_WITHHELD: Duration = Duration::from_secs(30);
const WITHHELD: &str = "the source's quota withholds the next batch; raise the mirror's consumer_byte_rate there \
                        above a tenth of the largest batch";

impl Fetcher {
    /// Keeps the lag current while fetches are delayed, until the task is aborted.
    pub(super) async fn watch_ends(&self, assignments: watch::Receiver<Assignment>) {
        let mut backoff = ExponentialBackoff::new(END_INTERVAL, SYNC_INTERVAL);
        loop {
            sleep(backoff.next_delay()).await;
            let mut overdue = assignments.borrow().clone();
            overdue.retain(|id, _| {
                let progress = self.link.progress.lock();
                progress.get(id).and_then(|known| known.seen_at).is_none_or(|at| at.elapsed() > END_INTERVAL)
            });
            // After a failure the ends grow stale, which the status reports.
            if self.read_ends(overdue.values()).await.is_ok() {
                backoff.reset();
            }
        }
    }

    /// Updates the source's end offsets, on a connection that no quota has muted.
    async fn read_ends(&self, partitions: impl Iterator<Item = &Assigned> + Clone) -> Result<(), MirrorError> {
        let wanted: Vec<_> = partitions.clone().map(Assigned::in_source).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let ends = self.link.source.list_offsets(&self.address, &wanted, LATEST_TIMESTAMP).await?;
        for assigned in partitions {
            let id = assigned.id();
            let topic = ends.get(&assigned.topic.name);
            if let Some(end) = topic.and_then(|topic| topic.get(&id.1)) {
                self.link.set_source_end(id, assigned.leader_epoch, *end);
            }
        }
        Ok(())
    }

    /// Handles a response that the source's quota withheld. `order` has the partitions of the request.
    pub(super) async fn on_withheld(
        &self,
        lane: Lane,
        partitions: &mut Partitions,
        order: &[PartitionId],
        (round, throttle): (u64, Duration),
    ) -> Result<(), MirrorError> {
        if !self.link.has_met_quota.swap(true, Ordering::Relaxed) {
            tracing::info!(
                mirror = &*self.link.mirror.name,
                "reached the source's quota; using one fetcher per broker"
            );
            self.link.stale.notify_one();
        }
        let assigned: Vec<_> = partitions.values().map(|followed| followed.assigned.clone()).collect();
        self.read_ends(assigned.iter()).await?;
        let has_records = |id: &&PartitionId| {
            let offset = partitions.get(*id).and_then(|followed| Some(followed.cursor.as_ref()?.fetch_offset()));
            offset.is_some() && self.link.progress.lock().get(*id).and_then(|known| known.source_end) > offset
        };
        let Some(&id) = order.iter().find(has_records) else { return Ok(()) };
        let Some(followed) = partitions.get_mut(&id) else { return Ok(()) };
        // An ordinary backlog is withheld once, for no longer than the window.
        if lane == Lane::Main && (followed.withheld_since.is_some() || throttle > READ_TIMEOUT) {
            self.aside.send_modify(|aside| aside.extend([id]));
        }
        let since = *followed.withheld_since.get_or_insert_with(Instant::now);
        if lane == Lane::Aside {
            followed.served_in = round;
            if since.elapsed() + throttle > MAX_WITHHELD {
                self.link.set_fault(id, followed.assigned.leader_epoch, MirrorState::Retrying, WITHHELD.to_owned());
            }
        }
        Ok(())
    }

    /// Notes that a partition received records or lacks none.
    pub(super) fn on_served(&self, followed: &mut Followed) {
        followed.withheld_since = None;
        self.aside.send_if_modified(|aside| aside.remove(&followed.id()));
    }
}
