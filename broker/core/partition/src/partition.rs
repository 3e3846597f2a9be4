//! Local partitions: a log plus its leader or follower state.
//!
//! Every API above the log works on a [`Partition`]: produce and the coordinators append to it, fetch and loading
//! coordinators read from it, and both wait on it. [`PartitionRegistry`] looks partitions up by topic name or id.
//!
//! Locking: the follower lock is held while appending the leader's records or truncating. The leader lock is held
//! during an append, so that no append races with a leadership change. A new assignment takes both, in that order, and
//! the log's own locks nest inside them. Readers take neither; they use published offsets. A
//! [switch](crate::switch) holds the follower lock and the lock for appends, which comes between the two.
//!
//! A wait for a commit is tied to one leader epoch and fails when that epoch ends (invariant 3), because the offset may
//! later be committed with a different record.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};
use std::time::Duration;

use goatq_config::TopicConfig;
use goatq_config::schemas::SchemaValidation;
use goatq_metadata::planted::Planted;
use goatq_metadata::topic_name;
use goatq_protocol::Uuid;
use goatq_runtime::purgatory::{OffsetGate, Purgatory};
use goatq_runtime::telemetry::log_limiter::SharedLogLimiter;
use goatq_runtime::telemetry::metrics::replication::ReplicationCounts;
use goatq_runtime::telemetry::metrics::topics::TopicCounts;
use goatq_storage::config::Durability;
use goatq_storage::error::LogError;
use goatq_storage::io::BriefMutex;
use goatq_storage::log::Log;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, mpsc};

use crate::inherited_batches::InheritedBatches;
use crate::permit::Permits;
use crate::producer_memory::ProducerMemory;
use crate::replication::follower::Follower;
use crate::replication::leader::Leader;
use crate::sequence_gaps::SequenceGaps;
use crate::transactions::VerificationGuards;
use crate::{LastAppend, LeaderError, PartitionProposal, disk, holds, listener, queue, repair, tiered};

/// Sentinel for no leader or no leader epoch.
pub(crate) const NONE: i32 = -1;

/// State shared by all partitions of a node.
#[derive(Debug, Clone)]
pub struct PartitionContext {
    /// `node.id`.
    pub node_id: i32,
    /// The purgatory for producers and coordinators. Bounded by the number of requests in flight.
    pub commits: Arc<Purgatory>,
    /// `replica.lag.time.max.ms`.
    pub max_lag: Duration,
    /// `replica.fetch.backoff.ms`.
    pub fetch_backoff: Duration,
    /// ISR proposals for the controller. Each partition has at most one in flight, which bounds the queue.
    pub proposals: mpsc::UnboundedSender<PartitionProposal>,
    /// Node-wide replication counters.
    pub counts: Arc<ReplicationCounts>,
    /// Reports of corrupt segments. Each partition has at most one pending, which bounds the queue.
    pub damages: mpsc::UnboundedSender<Corruption>,
    /// A deliberately injected bug, for testing.
    pub planted: Option<Planted>,
}

/// A corrupt segment, reported for repair from another replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Corruption {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Index of the partition.
    pub index: i32,
    /// Base offset of the segment.
    pub(crate) segment: i64,
}

/// Identifies a topic partition.
#[derive(Debug, Clone)]
pub struct PartitionName {
    /// Name of the topic.
    pub topic: Arc<str>,
    /// Returns the topic id.
    pub topic_id: Uuid,
    /// Index of the partition.
    pub index: i32,
}

/// A partition's leader and replicas, as decided by the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment<'a> {
    /// Leader, -1 for none.
    pub leader: i32,
    /// Epoch of that leader.
    pub leader_epoch: i32,
    /// Incremented on every change to the partition.
    pub partition_epoch: i32,
    /// All replicas.
    pub replicas: &'a [i32],
    /// The in-sync replicas.
    pub isr: &'a [i32],
    /// Replicas being added by a reassignment.
    pub adding: &'a [i32],
    /// The newest leader epoch that began with an unclean election, -1 for none.
    pub unclean_epoch: i32,
}

/// A partition hosted on this node.
pub struct Partition {
    pub(crate) name: PartitionName,
    pub(crate) context: PartitionContext,
    /// Replaced when the replica moves to another log directory.
    pub(crate) log: RwLock<Arc<Log>>,
    pub(crate) config: RwLock<Arc<TopicConfig>>,
    pub(crate) counts: Arc<TopicCounts>,
    /// `None` if this node is the leader or there is no leader.
    pub(crate) follower: Mutex<Option<Follower>>,
    /// Held while a leader changes its log. A switch can thus keep it unchanged without the leader lock.
    pub(crate) appends: Mutex<()>,
    pub(crate) permits: Mutex<Permits>,
    pub(crate) permits_changed: Notify,
    /// `None` unless this node is the leader.
    pub(crate) leader: BriefMutex<Option<Leader>>,
    pub(crate) is_leader: AtomicBool,
    pub(crate) leader_id: AtomicI32,
    pub(crate) leader_epoch: AtomicI32,
    pub(crate) memory: Arc<ProducerMemory>,
    /// Producers that may begin a transaction here.
    pub(crate) verification_guards: Mutex<VerificationGuards>,
    pub(crate) sequence_gaps: Mutex<SequenceGaps>,
    pub(crate) inherited_batches: Mutex<InheritedBatches>,
    pub(crate) queue: queue::QueueState,
    pub(crate) schema_validation: RwLock<Option<SchemaValidation>>,
    /// The last record that a handover has seen committed.
    pub(crate) drained: Mutex<Option<LastAppend>>,
    /// The end of the last append whose producer does not wait for the commit, and so would not repeat it.
    pub(crate) acknowledged_end: AtomicI64,
    /// When this node last ended an epoch as the leader.
    pub(crate) deposed_at: Mutex<Duration>,
    /// Whether only a mirror may append.
    pub(crate) mirrored: AtomicBool,
    pub tier: tiered::Tier,
    pub(crate) holds: Mutex<holds::Holds>,
    pub(crate) failed: AtomicBool,
    pub(crate) closed: AtomicBool,
    /// Whether other nodes have replicas.
    pub(crate) replicated: AtomicBool,
    pub(crate) repair: repair::RepairState,
    pub(crate) isr_summary: Mutex<disk::IsrSummary>,
    /// Whether a reassignment is adding replicas.
    pub(crate) reassigning: AtomicBool,
    /// Whether the local replica is being added by a reassignment.
    pub(crate) adding_local_replica: AtomicBool,
    /// Whether a consumer has fetched from this follower in the current leader epoch.
    pub(crate) has_follower_reads: AtomicBool,
    /// Whether this replica is in the ISR, on a broker that neither stops nor is in maintenance.
    pub(crate) takes_consumers: AtomicBool,
    /// The broker from which this follower fails to fetch.
    pub(crate) lost_leader: AtomicI32,
    /// On a follower, the last high watermark received from the leader.
    pub(crate) leaders_high_watermark: AtomicI64,
    /// Advanced only on a leader that has followers.
    pub(crate) log_end: Arc<OffsetGate>,
    pub(crate) durable: Arc<OffsetGate>,
    /// On a leader, what its in-sync followers have received, and it has synced or committed.
    pub(crate) received: Arc<OffsetGate>,
    /// The followers count as slow until they have received this offset.
    pub(crate) overdue: AtomicI64,
    /// Whether the partition has eligible leader replicas.
    pub(crate) has_elr: AtomicBool,
    pub(crate) high_watermark: Arc<OffsetGate>,
    pub(crate) last_stable: Arc<OffsetGate>,
    /// Never advanced. Its waiters are woken when a follower's log start offset changes.
    pub(crate) log_starts: Arc<OffsetGate>,
    /// Limits the lines that every retry of a request or task would log for this partition.
    pub log_limiter: SharedLogLimiter,
}

impl Partition {
    /// Creates a partition over an open log and subscribes to the log's durability events. It has no leader until
    /// [`Self::assign`].
    pub fn new(
        name: PartitionName,
        context: PartitionContext,
        log: Arc<Log>,
        config: Arc<TopicConfig>,
        counts: Arc<TopicCounts>,
    ) -> Arc<Self> {
        if context.planted.is_some_and(Planted::skips_missing_head)
            && let Some((first, _)) = log.segment_spans().into_iter().find(|(_, size)| *size > 0)
        {
            let _ = log.advance_start_offset(first.start, first.start);
        }
        let start = log.log_start_offset();
        let partition = Arc::new(Self {
            name,
            context,
            config: RwLock::new(config),
            counts,
            follower: Mutex::new(None),
            appends: Mutex::new(()),
            permits: Mutex::default(),
            permits_changed: Notify::new(),
            leader: BriefMutex::new(None),
            memory: ProducerMemory::of(log.resources()).unwrap_or_default(),
            verification_guards: Mutex::default(),
            sequence_gaps: Mutex::default(),
            inherited_batches: Mutex::default(),
            queue: queue::QueueState::default(),
            schema_validation: RwLock::default(),
            is_leader: AtomicBool::new(false),
            leader_id: AtomicI32::new(NONE),
            leader_epoch: AtomicI32::new(NONE),
            drained: Mutex::default(),
            acknowledged_end: AtomicI64::default(),
            deposed_at: Mutex::default(),
            mirrored: AtomicBool::new(false),
            tier: tiered::Tier::default(),
            holds: Mutex::default(),
            failed: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            replicated: AtomicBool::new(false),
            repair: repair::RepairState::default(),
            isr_summary: Mutex::default(),
            reassigning: AtomicBool::new(false),
            adding_local_replica: AtomicBool::new(false),
            has_follower_reads: AtomicBool::new(false),
            takes_consumers: AtomicBool::new(true),
            lost_leader: AtomicI32::new(crate::follower_reads::NO_LOST_LEADER),
            leaders_high_watermark: AtomicI64::new(start),
            log_end: OffsetGate::new(start),
            durable: OffsetGate::new(start),
            received: OffsetGate::new(0),
            overdue: AtomicI64::new(-1),
            has_elr: AtomicBool::new(false),
            high_watermark: OffsetGate::new(start),
            last_stable: OffsetGate::new(start),
            log_starts: OffsetGate::new(0),
            log_limiter: SharedLogLimiter::default(),
            log: RwLock::new(log),
        });
        listener::listen(&partition);
        partition
    }

    /// Returns the topic name.
    pub fn topic(&self) -> &str {
        &self.name.topic
    }

    /// Returns the topic id.
    pub fn topic_id(&self) -> Uuid {
        self.name.topic_id
    }

    /// Returns whether the topic is deleted but recoverable. The partition is then replicated, but hidden from clients.
    pub fn is_deleted(&self) -> bool {
        topic_name::is_hidden(self.topic())
    }

    /// Returns what the records of producers must pass.
    pub fn schema_validation(&self) -> Option<SchemaValidation> {
        *self.schema_validation.read()
    }

    pub fn set_schema_validation(&self, validation: Option<SchemaValidation>) {
        *self.schema_validation.write() = validation;
    }

    /// Returns the partition index.
    pub fn index(&self) -> i32 {
        self.name.index
    }

    /// Returns the log, for background work, sizes and timestamp lookups. Appends and client reads go through the
    /// partition.
    pub fn log(&self) -> Arc<Log> {
        self.log.read().clone()
    }

    /// Advances the log start offset for DeleteRecords. Like an append, it waits for [`Self::replace_log`], so that the
    /// caller saves the offset in the directory that a restart will use.
    pub fn advance_start_offset(&self, offset: i64) -> Result<i64, LogError> {
        let _appends = self.appends.lock();
        let _leader = self.leader.lock();
        self.log().advance_start_offset(offset, self.high_watermark())
    }

    /// Returns the topic config.
    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.read().clone()
    }

    /// Updates the topic config. The log's own settings are updated separately ([`Log::reconfigure`]).
    pub fn set_config(&self, config: Arc<TopicConfig>) {
        *self.config.write() = config;
        let mut leader = self.leader.lock();
        let effects = leader.as_mut().map(|leader| leader.on_min_insync(self.needed_in_sync()));
        self.apply_effects(leader, effects);
    }

    /// Raises `min.insync.replicas` to at least this value.
    pub fn raise_min_insync(&self, min_insync_replicas: usize) {
        let config = self.config();
        if config.min_insync_replicas < min_insync_replicas {
            self.set_config(Arc::new(TopicConfig { min_insync_replicas, ..config.as_ref().clone() }));
        }
    }

    /// Returns the topic's counters.
    pub fn counts(&self) -> &Arc<TopicCounts> {
        &self.counts
    }

    /// Returns whether this node is the leader.
    pub fn is_leader(&self) -> bool {
        self.is_leader.load(Ordering::Acquire)
    }

    /// Returns the leader id (-1 for none) and the leader epoch.
    pub fn leader(&self) -> (i32, i32) {
        (self.leader_id.load(Ordering::Acquire), self.leader_epoch.load(Ordering::Acquire))
    }

    /// Returns the latest known leader epoch, or -1 before the first assignment.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch.load(Ordering::Acquire)
    }

    /// Returns the first readable offset, which may be in the object store.
    pub fn log_start_offset(&self) -> i64 {
        self.start_with_remote(self.local_start_offset())
    }

    /// Returns the offset of the next record. Records from the high watermark up to it are not committed yet.
    pub fn log_end_offset(&self) -> i64 {
        self.log().log_end_offset()
    }

    /// Returns the end of the committed records, which are never lost or changed (invariant 2). Never below the log
    /// start offset. It can pass the durable end of this replica's log.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.reached()
    }

    /// Returns the high watermark for a checkpoint. A log that reopens without the records below it counts as damaged.
    pub fn durable_high_watermark(&self) -> i64 {
        self.high_watermark().min(self.log().durable_end())
    }

    /// Returns the end of the records visible to `read_committed` consumers.
    pub fn last_stable_offset(&self) -> i64 {
        let log = self.log();
        let high_watermark = self.high_watermark();
        let mut stable = self.last_stable.reached();
        if stable < high_watermark {
            // The gate advances after the high watermark, so a producer may get its acknowledgement first.
            stable = stable.max(log.last_stable_offset(high_watermark));
        }
        stable.max(log.log_start_offset()).min(high_watermark)
    }

    /// Returns whether other nodes have replicas.
    pub fn is_replicated(&self) -> bool {
        self.replicated.load(Ordering::Acquire)
    }

    /// Restores the checkpointed high watermark, capped at the durable log end. Call before the first [`Self::assign`].
    /// Ignored for a `page-cache` topic after a crash, because the leader may have lost the same records as this
    /// replica.
    pub fn remember_committed(&self, high_watermark: i64, after_crash: bool) {
        if !(after_crash && self.config().log.durability == Durability::PageCache) {
            let known = high_watermark.min(self.log().durable_end());
            self.publish((known > self.high_watermark()).then_some(known));
        }
    }

    /// Returns whether the log directory failed, after which the partition acknowledges no writes.
    pub fn is_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Returns the gate on which fetches wait for the high watermark.
    pub fn high_watermark_gate(&self) -> &Arc<OffsetGate> {
        &self.high_watermark
    }

    /// Returns the gate that tracks the last stable offset.
    pub fn last_stable_gate(&self) -> &Arc<OffsetGate> {
        &self.last_stable
    }

    /// Returns the gate on which follower fetches wait for the log end offset. It advances only on a leader with
    /// followers.
    pub fn log_end_gate(&self) -> &Arc<OffsetGate> {
        &self.log_end
    }

    /// Checks that this node is the leader and that the client's leader epoch (-1 for none) is current (KIP-320).
    ///
    /// # Errors
    /// See [`LeaderError`].
    pub fn check_leader(&self, client_epoch: i32) -> Result<(), LeaderError> {
        self.check_replica(client_epoch)?;
        if self.is_leader() { Ok(()) } else { Err(LeaderError::NotLeader) }
    }

    /// Checks the client's leader epoch, on a leader or a follower (KIP-392).
    ///
    /// # Errors
    /// See [`LeaderError`].
    pub fn check_replica(&self, client_epoch: i32) -> Result<(), LeaderError> {
        if self.is_failed() || self.is_blocked() {
            return Err(LeaderError::Storage);
        }
        let epoch = self.leader_epoch();
        if client_epoch >= 0 && client_epoch < epoch {
            return Err(LeaderError::Fenced);
        }
        if client_epoch > epoch {
            return Err(LeaderError::UnknownEpoch);
        }
        Ok(())
    }

    /// Closes the partition on topic deletion or shutdown, and wakes all waiters.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.is_leader.store(false, Ordering::Release);
        *self.follower.lock() = None;
        *self.leader.lock() = None;
        for gate in self.gates() {
            gate.close();
        }
    }

    pub(crate) fn gates(&self) -> [&Arc<OffsetGate>; 6] {
        [&self.log_end, &self.durable, &self.received, &self.high_watermark, &self.last_stable, &self.log_starts]
    }

    pub(crate) fn on_poisoned(&self) {
        self.failed.store(true, Ordering::Release);
        for gate in self.gates() {
            gate.close();
        }
    }

    /// Wakes delayed fetches after a change that they must report, such as a new leader or log start offset.
    pub fn nudge_readers(&self) {
        self.log_end.nudge();
        self.high_watermark.nudge();
        self.last_stable.nudge();
    }

    /// Publishes a new high watermark and the resulting last stable offset, waking their waiters.
    pub(crate) fn publish(&self, moved: Option<i64>) {
        if let Some(high_watermark) = moved {
            self.high_watermark.advance(high_watermark);
            self.last_stable.advance(self.log().last_stable_offset(high_watermark));
        }
    }
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.name.topic, self.name.index)
    }
}

#[cfg(test)]
mod tests;
