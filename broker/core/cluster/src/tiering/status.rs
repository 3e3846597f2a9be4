//! The state of a broker's tiered storage, for metrics and `cluster doctor`.

use std::sync::atomic::Ordering;

use goatq_partition::remote::RemoteLog;
use goatq_protocol::Uuid;
use goatq_rpc::describe_tiering::TieringStatus;
use goatq_runtime::telemetry::health::Problem;

use super::ledger::Verdict;
use super::{Job, ReplicaTask, Tiering};

const NO_STORE: &str = "this node has tiered partitions but no object store, so it cannot read, upload or delete their \
    remote records. Set remote.log.storage.url as on the other nodes, and restart it";
const UNKNOWN_STORE: &str = "this node's object store is not known to be the cluster's, so the node uploads nothing \
    and keeps its local records. If this lasts, mount the store or correct the URL; all nodes must share one \
    remote.log.storage.url. After a move to another store, run `goatq cluster claim-store`";
const DISPUTED_STORE: &str = "a copy of this cluster, or its original, may need the objects of tiered storage, so this \
    cluster deletes none. Retire the other cluster, if there is one, or give it a store of its own. Then run `goatq \
    cluster claim-store`";
const DISPLACED: &str = "the object store was last written from other disks than this node's, or from a later state of \
    them, so the node uploads and deletes nothing. A copy of a cluster needs a store of its own. After a rollback, a \
    recovery or a move of the files, or in the one cluster that is to keep the store, run `goatq cluster claim-store`";

/// Most partitions that a status describes in each list.
const MAX_EXAMPLES: usize = 100;
/// A partition with more sealed segments to upload is falling behind.
const MAX_WAITING_SEGMENTS: usize = 10;

impl Job {
    fn name(self) -> &'static str {
        match self {
            Self::Upload => "upload",
            Self::LocalRetention => "local retention",
            Self::Retention => "retention",
            Self::CleanUp => "clean-up",
            Self::Restart => "new replica",
        }
    }
}

impl ReplicaTask {
    fn remote_bytes(&self, remote: &RemoteLog) -> i64 {
        let entries = &remote.manifest.entries;
        let ends = self.oldest.lock().or(entries.first().copied()).zip(entries.last());
        ends.map_or(0, |(oldest, last)| (last.end_position - oldest.base_position).max(0))
    }
}

impl Tiering {
    /// Returns the remote bytes of a topic's tiered partitions that this node leads.
    pub fn remote_sizes(&self, topic_id: Uuid) -> Vec<(i32, i64)> {
        let tasks = self.state.tasks.lock();
        let led = tasks.range((topic_id, 0)..=(topic_id, i32::MAX)).filter(|(_, task)| task.leads);
        led.filter_map(|((_, index), task)| Some((*index, task.remote_bytes(&*task.remote()?)))).collect()
    }

    /// Returns what is wrong with the store's identity, or that the node lacks a store.
    fn problem(&self) -> Option<&'static str> {
        if !self.store.is_configured() {
            return self.state.tasks.lock().values().any(|task| task.remote().is_some()).then_some(NO_STORE);
        }
        match self.state.ownership.lock().verdict? {
            Verdict::Unknown => Some(UNKNOWN_STORE),
            Verdict::Disputed => Some(DISPUTED_STORE),
            Verdict::Displaced(_) => Some(DISPLACED),
            Verdict::Owned | Verdict::Unclaimed | Verdict::Undecided => None,
        }
    }

    pub(super) fn report_problems(&self) {
        self.health.set_problems("tiered-storage", self.problem().map(Problem::degraded).into_iter().collect());
    }

    /// Describes a partition's damaged objects.
    fn damage(&self, task: &ReplicaTask, remote: &RemoteLog) -> Vec<String> {
        let partition = &task.partition;
        let damaged = self.state.damaged.lock();
        let id = partition.topic_id();
        let index = partition.index();
        let checked = damaged.range((id, index, Uuid::ZERO)..(id, index + 1, Uuid::ZERO)).map(|(_, found)| found);
        let needed = |end: i64| end > remote.manifest.start_offset && end <= remote.manifest.end_offset();
        let mut fetched = remote.damage();
        let mut found = Vec::new();
        for (entry, error) in checked.filter(|(entry, _)| needed(entry.end_offset)) {
            fetched.take_if(|(offset, _)| (entry.base_offset..entry.end_offset).contains(offset));
            found.push(format!("{partition:?} at offset {} to {} ({error})", entry.base_offset, entry.end_offset - 1));
        }
        found.extend(fetched.map(|(offset, error)| format!("{partition:?} at offset {offset} ({error})")));
        found
    }

    pub fn status(&self) -> TieringStatus {
        let probe = self.state.probe.lock().clone();
        let mut status = TieringStatus {
            store_error: probe.error(tokio::time::Instant::now()),
            probe_seconds: probe.duration.as_secs_f64(),
            is_store_in_doubt: self.problem().is_some(),
            ..Default::default()
        };
        status.failures.extend(self.state.ownership.lock().error.iter().map(|error| format!("all (claim: {error})")));
        let tasks: Vec<_> = self.state.tasks.lock().values().cloned().collect();
        for task in tasks {
            let (partition, Some(remote)) = (&task.partition, task.partition.remote()) else { continue };
            let failure = task
                .failures
                .lock()
                .first_key_value()
                .map(|(job, error)| format!("{partition:?} ({}: {error})", job.name()));
            let damage = self.damage(&task, &remote);
            status.failing_partitions += i64::from(failure.is_some() || !damage.is_empty());
            status.damaged_objects += damage.len() as i64;
            status.failures.extend(failure.filter(|_| status.failures.len() < MAX_EXAMPLES));
            status.damage.extend(damage.into_iter().take(MAX_EXAMPLES - status.damage.len()));
            if !task.leads || !remote.enabled {
                continue;
            }
            status.remote_bytes += task.remote_bytes(&remote);
            let mut waiting = partition.log().segment_spans();
            let copies = !self.topic_config(partition).copy_disabled;
            waiting.pop();
            let due = remote.manifest.end_offset() + 1..=task.due_end.load(Ordering::Relaxed);
            waiting.retain(|(offsets, _)| copies && due.contains(&offsets.end));
            status.copy_lag_bytes += waiting.iter().map(|(_, bytes)| bytes.cast_signed()).sum::<i64>();
            if waiting.len() > MAX_WAITING_SEGMENTS && status.lagging.len() < MAX_EXAMPLES {
                status.lagging.push(format!("{partition:?} ({} segments)", waiting.len()));
            }
        }
        status
    }
}
