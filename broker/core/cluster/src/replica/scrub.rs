//! The scrubber reads local logs to find corruption before a client does, and compares them with other replicas.
//!
//! It repairs nothing itself. A log reports what it finds to the [repair task](super::repair), and a replica that the
//! others outvote asks that task for a new copy.
//!
//! | Module | Job |
//! |---|---|
//! | `background` | The paced passes, with one task per log directory |
//! | `run` | A pass at full speed, for `goatq cluster verify` |
//! | `scan` | Checks one replica, for both kinds of pass |
//! | `read` | Disk access that survives a stalled directory |
//! | `compare` | The rules: where replicas must be equal, and which one is right |
//! | `keys` | Compares the records of compacted replicas, in a run |
//! | `checkpoint` | `.goatq-scrub`, from which a pass resumes after a restart |
//! | `status` | The report for metrics and commands |

mod background;
mod checkpoint;
mod compare;
mod keys;
mod read;
mod run;
mod scan;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use goatq_config::LiveConfig;
use goatq_controller::Controller;
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::Uuid;
use goatq_rpc::scrub::Tie;
use goatq_runtime::clock::Clock;
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log_dir::LogDir;
use parking_lot::Mutex;
use read::Directory;
pub use read::ScrubError;
use serde::{Deserialize, Serialize};

use crate::inter_broker::InterBrokerClient;
use crate::metadata::applied::AppliedMetadata;

/// Dependencies of the scrubber.
pub struct ScrubberParts {
    pub node_id: i32,
    pub config: Arc<LiveConfig>,
    pub clock: Arc<dyn Clock>,
    pub offload: Offload,
    pub background: Background,
    pub controller: Controller,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    /// Its failures must not count against a broker.
    pub peers: InterBrokerClient,
}

/// A node's scrubber.
pub struct Scrubber {
    parts: ScrubberParts,
    dirs: Vec<Directory>,
    /// At most one for each local replica.
    findings: Mutex<BTreeMap<ReplicaId, Finding>>,
    replacements: Mutex<scan::Replacements>,
    metadata_problems: Mutex<Vec<String>>,
    runs: Mutex<BTreeMap<i64, Arc<run::Run>>>,
    /// The directories take turns to pause, so that they share the rate.
    pause_turn: tokio::sync::Mutex<()>,
    checked_bytes: AtomicU64,
    /// The size of all local replicas, as a pass last saw it.
    stored_bytes: AtomicU64,
}

/// The partitions that a request is about. The default is all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    pub topics: BTreeSet<Uuid>,
    pub partition: Option<i32>,
}

impl Selection {
    fn contains(&self, id: ReplicaId) -> bool {
        (self.topics.is_empty() || self.topics.contains(&id.topic_id)) && self.partition.is_none_or(|it| it == id.index)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ReplicaId {
    topic_id: Uuid,
    index: i32,
}

impl ReplicaId {
    fn of(partition: &Partition) -> Self {
        Self { topic_id: partition.topic_id(), index: partition.index() }
    }
}

/// The first place in a replica that a scan could not confirm. The scrubber returns to it until it can.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Finding {
    offset: i64,
    kind: FindingKind,
    /// Monotonic time.
    since: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum FindingKind {
    /// The log has reported damage, and knows whether it is repaired.
    Damaged,
    /// The replica has asked for another's copy.
    Outvoted,
    Tie(Tie),
    Unchecked(String),
}

impl Scrubber {
    /// Starts the background passes over these directories and the metadata log.
    pub fn start(parts: ScrubberParts, dirs: &[Arc<LogDir>]) -> Arc<Self> {
        let scrubber = Arc::new(Self {
            dirs: dirs.iter().map(|dir| Directory::new(dir.clone(), &parts)).collect(),
            parts,
            findings: Mutex::default(),
            metadata_problems: Mutex::default(),
            replacements: Mutex::default(),
            runs: Mutex::default(),
            pause_turn: tokio::sync::Mutex::default(),
            checked_bytes: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
        });
        for index in 0..dirs.len() {
            let task = scrubber.clone();
            scrubber.parts.background.spawn(async move { task.scrub_directory(&task.dirs[index]).await });
        }
        scrubber.parts.background.spawn(scrubber.clone().scrub_metadata());
        scrubber
    }

    /// Clears the loss reports of the selected replicas, and returns those that had any.
    pub async fn acknowledge_losses(&self, selection: &Selection) -> Result<Vec<Arc<Partition>>, ScrubError> {
        let mut reporting = self.parts.partitions.snapshot().to_vec();
        reporting.retain(|it| selection.contains(ReplicaId::of(it)) && !it.log().loss_reports().is_empty());
        for partition in &reporting {
            let log = partition.log();
            self.directory_of(partition)?.run(move || log.acknowledge_losses()).await??;
        }
        Ok(reporting)
    }

    /// Lists what replicas that have moved away left for an operator. Other checks report a directory that fails.
    pub async fn left_behind(&self) -> Vec<String> {
        let mut folders = Vec::new();
        for dir in &self.dirs {
            let log_dir = dir.log_dir.clone();
            if log_dir.may_have_quarantined() {
                folders.append(&mut dir.run(move || log_dir.left_behind()).await.unwrap_or_default());
            }
        }
        folders.iter().take(status::MAX_REPLICAS).map(|path| path.display().to_string()).collect()
    }

    /// Checks this node's metadata log, once per interval and in every run over all topics.
    async fn check_metadata(&self) {
        let mut problems = self.parts.controller.verify_storage().await;
        if !problems.is_empty() {
            // The controller reports its repairs to the doctor itself. Only what remains is a problem.
            problems = self.parts.controller.verify_storage().await;
        }
        *self.metadata_problems.lock() = problems;
    }

    fn partition(&self, id: ReplicaId) -> Option<Arc<Partition>> {
        self.parts.partitions.any_by_id(id.topic_id, id.index)
    }

    /// Returns the replicas in a directory, in an order that survives restarts.
    fn replicas_in(&self, dir: &Directory) -> Vec<ReplicaId> {
        let all = self.parts.partitions.snapshot();
        let mut ids: Vec<_> = all.iter().filter(|it| dir.holds(it)).map(|it| ReplicaId::of(it)).collect();
        ids.sort_unstable();
        ids
    }

    fn now(&self) -> Duration {
        self.parts.clock.monotonic()
    }
}
