//! The balancer's planner: a pure function from cluster state to a bounded list of reassignments, each with a reason.
//!
//! Goals are pursued in this order, and a later goal never undoes an earlier one:
//! 1. Move replicas off lost and drained brokers.
//! 2. Spread each partition over as many racks as possible, with its first replica in the topic's leader rack.
//! 3. Balance replica counts across brokers, per topic and overall.
//! 4. Balance bytes across brokers by swapping a large partition with a small one.
//! 5. Balance preferred leaders by reordering replicas, which moves no data.
//!
//! **Termination.** Each step lowers one of these measures without raising an earlier one: misplaced replicas; racks
//! missing from partitions; first replicas outside their leader rack; the sum of squared replica counts per broker; the same for bytes, moving at least a
//! twentieth of the difference; the same for preferred leaders. Reassignments in progress count as complete. A stable
//! cluster therefore sees a finite number of changes, and a changing one only as many as its changes require. Small
//! imbalances are tolerated.
//!
//! **Safety.** A partition keeps its replication factor, and its old replicas stay until the new ones are in sync
//! (KIP-455). Leaderless partitions are not moved. The controller and the commands also test each move against what the
//! brokers report (`safeguards`).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use bytestring::ByteString;

use crate::image::MetadataImage;

pub mod defaults;
mod leader_racks;
pub mod own_moves;
pub mod put_off;
mod rebalance;
mod repair;
pub mod safeguards;
pub mod schedule;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub use leader_racks::{LEADER_RACK, LeaderRacks};
pub use schedule::{BalanceSchedule, DueWork};
pub(crate) use settings::drained;
pub use settings::{BalanceMode, BalanceSettings, DRAIN, MAINTENANCE};
pub use settings::{in_maintenance, takes_consumers};

use safeguards::{Hold, Safeguards};
use state::State;

/// The cluster state that the planner works from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Load {
    /// Brokers by id. A broker that has replicas but is missing here is treated as lost.
    pub brokers: BTreeMap<i32, BrokerLoad>,
    /// All partitions, in any stable order.
    pub partitions: Vec<PartitionLoad>,
}

/// The planner's view of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerLoad {
    /// `broker.rack`. Brokers without one count as one rack.
    pub rack: Option<ByteString>,
    /// Determines whether the broker may keep or receive replicas.
    pub standing: PlacementStatus,
    /// Free disk space, or `None` if the broker has not reported it.
    pub free_bytes: Option<u64>,
}

/// Whether a broker may keep or receive replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlacementStatus {
    /// Active, and takes full part in balancing.
    Serving,
    /// Active; keeps its replicas but receives no new ones.
    Cordoned,
    /// Temporarily unavailable; keeps its replicas for now.
    Away,
    /// Unavailable for too long; its replicas are reassigned.
    Lost,
    /// Being drained of all replicas.
    Drained,
}

/// The planner's view of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionLoad {
    /// Topic.
    pub topic: ByteString,
    /// Partition index.
    pub partition: i32,
    /// The replicas in order of preference, or the target replicas during a reassignment.
    pub replicas: Vec<i32>,
    /// The ISR.
    pub in_sync: Vec<i32>,
    /// The leader, or a negative value for none.
    pub leader: i32,
    /// The replicas being added by a reassignment.
    pub adding: Vec<i32>,
    /// Whether a reassignment is in progress.
    pub moving: bool,
    /// The log size, or 0 if unknown.
    pub bytes: u64,
}

impl Load {
    /// Builds the state from a metadata image. `lost` lists the brokers that have been down too long, `reported`
    /// returns a partition's size by topic id and index, and `free` returns a broker's free disk space.
    pub fn of(
        image: &MetadataImage,
        settings: &BalanceSettings,
        lost: &BTreeSet<i32>,
        reported: impl Fn(&goatq_protocol::Uuid, i32) -> u64,
        free: impl Fn(i32) -> Option<u64>,
    ) -> Self {
        let maintained = in_maintenance(&image.configs);
        let brokers = image.brokers.iter().map(|broker| {
            let standing = match () {
                () if settings.drain.contains(&broker.id) => PlacementStatus::Drained,
                () if lost.contains(&broker.id) => PlacementStatus::Lost,
                () if !broker.may_lead() || maintained.contains(&broker.id) => PlacementStatus::Away,
                () if broker.is_cordoned() => PlacementStatus::Cordoned,
                () => PlacementStatus::Serving,
            };
            (broker.id, BrokerLoad { rack: broker.rack.clone(), standing, free_bytes: free(broker.id) })
        });
        // Recoverable topics take part only for as long as they must leave a broker.
        let must_leave = |id: &i32| settings.drain.contains(id) || lost.contains(id);
        let topics = image.topics.all().filter(|topic| {
            !topic.is_deleted() || topic.partitions.iter().any(|partition| partition.replicas.iter().any(must_leave))
        });
        let partitions = topics.flat_map(|topic| {
            let reported = &reported;
            (0..).zip(&topic.partitions).map(move |(number, partition)| PartitionLoad {
                topic: topic.name.clone(),
                partition: number,
                replicas: partition.target_replicas(),
                in_sync: partition.isr.clone(),
                leader: partition.leader,
                adding: partition.adding_replicas.clone(),
                moving: partition.is_reassigning(),
                bytes: reported(&topic.id, number),
            })
        });
        Load { brokers: brokers.collect(), partitions: partitions.collect() }
    }

    fn status(&self, broker: i32) -> PlacementStatus {
        self.brokers.get(&broker).map_or(PlacementStatus::Lost, |broker| broker.standing)
    }

    /// Returns whether any reassignment is in progress.
    pub fn is_moving(&self) -> bool {
        self.partitions.iter().any(|partition| partition.moving)
    }
}

/// The goals that a plan pursues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goals {
    /// Only move replicas off lost and drained brokers.
    Repair,
    /// Also put a replica in the topic's leader rack first, where that moves no data.
    LeaderRacks,
    /// Also balance racks, replicas, bytes and leaders.
    Even,
}

/// Bounds of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum partitions changed.
    pub changes: usize,
    /// Maximum incoming replicas per broker, including those already in progress.
    pub per_broker: usize,
    /// Tolerated difference in counts between brokers, as a percentage of the mean. A difference of one is always
    /// tolerated.
    pub spread_percent: usize,
    /// The same tolerance for bytes.
    pub bytes_percent: u64,
    /// A difference of up to this many bytes is always tolerated.
    pub bytes_floor: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { changes: 1_000, per_broker: 10, spread_percent: 5, bytes_percent: 20, bytes_floor: 256 << 20 }
    }
}

impl Limits {
    /// Limits for showing the full plan at once.
    pub const UNBOUNDED: Limits = Limits {
        changes: 1_000_000,
        per_broker: usize::MAX,
        spread_percent: 5,
        bytes_percent: 20,
        bytes_floor: 256 << 20,
    };
}

/// Why a partition is reassigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// A broker has been down too long or was unregistered.
    Lost(i32),
    /// A broker is being drained.
    Drained(i32),
    /// Replicas share a rack, and another rack has none.
    Racks,
    /// One broker has more replicas than another.
    Replicas {
        /// The broker with more replicas, and its count.
        most: (i32, usize),
        /// The broker with fewer replicas, and its count.
        least: (i32, usize),
    },
    /// One broker has more bytes than another.
    Bytes {
        /// The broker with more data, and its bytes.
        most: (i32, u64),
        /// The broker with less data, and its bytes.
        least: (i32, u64),
    },
    /// One broker is the preferred leader of more partitions than another.
    Leaders {
        /// The broker with more preferred leaderships, and its count.
        most: (i32, usize),
        /// The broker with fewer preferred leaderships, and its count.
        least: (i32, usize),
    },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Lost(id) => write!(f, "broker {id} is lost"),
            Reason::Drained(id) => write!(f, "broker {id} is drained"),
            Reason::Racks => write!(f, "its replicas share a rack, and another rack has none"),
            Reason::Replicas { most, least } => {
                write!(f, "broker {} has {} replicas, broker {} has {}", most.0, most.1, least.0, least.1)
            }
            Reason::Bytes { most, least } => {
                let mib = |bytes: u64| bytes >> 20;
                let more = mib(most.1);
                let less = mib(least.1);
                write!(f, "broker {} has {more} MiB, broker {} has {less} MiB", most.0, least.0)
            }
            Reason::Leaders { most, least } => {
                let (most, more) = most;
                write!(
                    f,
                    "broker {most} is the preferred leader of {more} partitions, broker {} of {}",
                    least.0, least.1
                )
            }
        }
    }
}

/// A planned reassignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaChange {
    /// Topic.
    pub topic: ByteString,
    /// Partition index.
    pub partition: i32,
    /// The current replicas.
    pub from: Vec<i32>,
    /// The target replicas in order of preference; as many as in `from`.
    pub to: Vec<i32>,
    /// The reason for the change.
    pub(crate) reason: Reason,
    /// Bytes that each new replica must fetch.
    pub bytes: u64,
}

impl ReplicaChange {
    /// Returns whether the change only reorders the replicas.
    pub fn is_order(&self) -> bool {
        self.from.iter().all(|replica| self.to.contains(replica))
    }
}

/// The planner's output.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The reassignments, at most one per partition.
    pub changes: Vec<ReplicaChange>,
    /// Partitions, by topic and index, that should move but cannot because no broker can take them or they have no
    /// leader.
    pub stuck: Vec<(ByteString, i32, Reason)>,
}

/// Plans the next steps toward the goals, trusting every serving broker with room for a replica. Deterministic.
pub fn plan(load: &Load, goals: Goals, limits: &Limits) -> Plan {
    plan_with_racks(load, &LeaderRacks::default(), goals, limits)
}

/// Like [`plan`], for a cluster whose topics may prefer a rack for their leaders.
pub(crate) fn plan_with_racks(load: &Load, leader_racks: &LeaderRacks, goals: Goals, limits: &Limits) -> Plan {
    let mut state = State::new(load, leader_racks, None, limits);
    pursue(&mut state, goals);
    state.plan()
}

/// Plans only the moves that the safeguards allow. Also returns why further ones are held back.
pub fn plan_safely(
    load: &Load,
    leader_racks: &LeaderRacks,
    safeguards: &Safeguards,
    goals: Goals,
    limits: &Limits,
) -> (Plan, Vec<Hold>) {
    let mut state = State::new(load, leader_racks, Some(safeguards), limits);
    pursue(&mut state, goals);
    let plan = state.plan();
    // What is held back is what the planner would go on to do without the safeguards.
    state.overruled = Some(Vec::new());
    pursue(&mut state, goals);
    (plan, state.overruled.unwrap_or_default())
}

fn pursue(state: &mut State<'_>, goals: Goals) {
    repair::evacuate_brokers(state);
    if goals == Goals::LeaderRacks {
        leader_racks::move_leaders(state, goals);
    }
    if goals == Goals::Even {
        state.when_steady(repair::spread_over_racks);
        leader_racks::move_leaders(state, goals);
        state.when_steady(rebalance::replicas);
        state.when_steady(rebalance::bytes);
        state.when_steady(rebalance::leaders);
    }
}
