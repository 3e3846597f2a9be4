//! Decides whether a broker may take a replica, and whether the cluster is steady enough to be evened out.
//!
//! Headroom is a share of the space that the broker's logs can use, and not of the disk. Small partitions therefore
//! still move on a large disk that other programs have mostly filled.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::defaults::Stricter;
use super::{Load, PartitionLoad, PlacementStatus, Reason};

/// What a broker says about its fitness for more replicas. What it omits does not count against it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerProfile {
    /// The free space above the reserves, in the directories that take new replicas.
    pub usable_bytes: Option<u64>,
    /// The same for the directory that gets the next replica.
    pub next_dir_bytes: Option<u64>,
    /// The replicas for which it has file descriptors.
    pub max_replicas: Option<usize>,
    /// Its values of the keys in [`super::defaults`].
    pub defaults: BTreeMap<String, String>,
    /// The names of its client listeners.
    pub listeners: Option<BTreeSet<String>>,
    pub has_object_store: Option<bool>,
    /// The running brokers that it cannot reach.
    pub unreachable: BTreeSet<i32>,
}

impl BrokerProfile {
    /// Sets aside the space that replicas need which have yet to catch up.
    pub fn set_aside(&mut self, bytes: u64) {
        for free in [&mut self.usable_bytes, &mut self.next_dir_bytes].into_iter().flatten() {
            *free = free.saturating_sub(bytes);
        }
    }
}

/// Who wants a replica to move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// The balancer, which moves nothing when in doubt.
    Automatic,
    /// An operator, whose drain goes on unless it would cost records or writes.
    Drain,
}

impl Need {
    pub(super) fn of(reason: &Reason) -> Self {
        if matches!(reason, Reason::Drained(_)) { Need::Drain } else { Need::Automatic }
    }

    /// Returns the space that must stay free beside logs of this size: a fifth or a twentieth of both together.
    pub(super) fn headroom(self, log_bytes: u64) -> u64 {
        match self {
            Need::Automatic => log_bytes / 4,
            Need::Drain => log_bytes / 19,
        }
    }
}

/// What a broker will host once the moves in flight and those planned so far are complete.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hosted {
    pub(super) replicas: usize,
    pub(super) bytes: u64,
    /// The part of `bytes` that this plan adds.
    pub(super) planned_bytes: u64,
}

/// Why moves are held back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub broker: i32,
    pub cause: Cause,
}

/// What is the matter with the broker of a [`Hold`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    Unreported,
    Space,
    Descriptors,
    UnreachableFrom(i32),
    UnreachableByClient,
    NoListener(String),
    StricterThan(i32, Stricter),
    NoObjectStore,
    NoRack,
    Away,
}

impl Hold {
    pub fn remedy(&self) -> &'static str {
        match self.cause {
            Cause::Unreported => "Wait for its report, which takes a minute at most.",
            Cause::Space => "Add space or brokers, or place replicas yourself with `goatq cluster move`.",
            Cause::Descriptors => "Raise its limit on open files.",
            Cause::UnreachableFrom(_) => "Check the network between them, and the inter-broker listener's address.",
            Cause::UnreachableByClient => "Check its advertised.listeners and the firewall.",
            Cause::NoListener(_) => "Give every broker the same listener names.",
            Cause::StricterThan(..) => "Give both brokers the same default, or set the config on the topics.",
            Cause::NoObjectStore => "Give every broker the same remote.log.storage.url.",
            Cause::NoRack => "Set broker.rack on every broker.",
            Cause::Away => "Start it, end its maintenance, or drain it.",
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} ", self.broker)?;
        match &self.cause {
            Cause::Unreported => write!(f, "has not reported its free space and partition sizes yet"),
            Cause::Space => write!(f, "would have too little free disk space"),
            Cause::Descriptors => write!(f, "would have too few file descriptors"),
            Cause::UnreachableFrom(other) => write!(f, "cannot be reached by broker {other}"),
            Cause::UnreachableByClient => write!(f, "does not respond at its advertised address"),
            Cause::NoListener(name) => write!(f, "lacks the listener {name}, which other brokers have"),
            Cause::StricterThan(other, Stricter { key, value, other_value }) => write!(
                f,
                "would delete or refuse records: its default for {key} is {value}, and broker {other} has {other_value}"
            ),
            Cause::NoObjectStore => write!(f, "has no object store, but other brokers have one"),
            Cause::NoRack => write!(f, "has no broker.rack, but other brokers have one"),
            Cause::Away => write!(f, "is down or in maintenance"),
        }
    }
}

/// The facts beyond a [`Load`] that tell whether a move is safe.
#[derive(Debug)]
pub struct Safeguards {
    pub(super) profiles: BTreeMap<i32, BrokerProfile>,
    /// The configs that each topic sets itself.
    overrides: BTreeMap<String, BTreeMap<String, String>>,
    /// The defaults in which the first broker is stricter than the second.
    stricter: BTreeMap<(i32, i32), Vec<Stricter>>,
    /// For a broker, one that serves and cannot reach it. A fenced or drained reporter may be the one at fault.
    unreachable_from: BTreeMap<i32, i32>,
    /// The brokers that a command cannot reach, and whose defaults it therefore does not know.
    pub unreachable_by_client: BTreeSet<i32>,
}

impl Safeguards {
    /// Takes the profiles of the running brokers that have reported, with the moves in flight set aside.
    pub fn new(
        load: &Load,
        profiles: BTreeMap<i32, BrokerProfile>,
        overrides: BTreeMap<String, BTreeMap<String, String>>,
    ) -> Self {
        let mut stricter = BTreeMap::new();
        let mut unreachable_from = BTreeMap::new();
        for (id, own) in &profiles {
            for (other_id, other) in profiles.iter().filter(|(_, other)| other.defaults != own.defaults) {
                stricter.insert((*id, *other_id), Stricter::between(&own.defaults, &other.defaults));
            }
            if matches!(load.status(*id), PlacementStatus::Serving | PlacementStatus::Cordoned) {
                unreachable_from.extend(own.unreachable.iter().map(|target| (*target, *id)));
            }
        }
        Self { profiles, overrides, stricter, unreachable_from, unreachable_by_client: BTreeSet::new() }
    }

    /// Tests whether a broker may take a replica of the partition.
    pub(super) fn may_take(
        &self,
        load: &Load,
        partition: &PartitionLoad,
        broker: i32,
        hosted: Hosted,
        need: Need,
    ) -> Result<(), Hold> {
        let hold = |cause| Err(Hold { broker, cause });
        let Some(profile) = self.profiles.get(&broker) else { return hold(Cause::Unreported) };
        self.keeps_records(partition, broker)?;
        if profile.unreachable.contains(&partition.leader) {
            return Err(Hold { broker: partition.leader, cause: Cause::UnreachableFrom(broker) });
        }
        let added = hosted.planned_bytes.saturating_add(partition.bytes);
        let needed = added.saturating_add(need.headroom(hosted.bytes.saturating_add(partition.bytes)));
        if profile.usable_bytes.is_some_and(|free| free <= needed)
            || profile.next_dir_bytes.is_some_and(|free| free <= added)
        {
            return hold(Cause::Space);
        }
        if need == Need::Drain {
            return Ok(());
        }
        self.is_reachable(partition, broker)?;
        if profile.max_replicas.is_some_and(|max| hosted.replicas >= max) {
            return hold(Cause::Descriptors);
        }
        let leader_has_store = self.profiles.get(&partition.leader).and_then(|leader| leader.has_object_store);
        if leader_has_store == Some(true) && profile.has_object_store == Some(false) {
            return hold(Cause::NoObjectStore);
        }
        let lacks_rack = |id: &i32| load.brokers.get(id).is_some_and(|broker| broker.rack.is_none());
        if lacks_rack(&broker) && !partition.replicas.iter().any(lacks_rack) {
            return hold(Cause::NoRack);
        }
        Ok(())
    }

    /// Tests whether one of the partition's replicas may become its preferred leader.
    pub(super) fn may_lead(&self, partition: &PartitionLoad, broker: i32) -> Result<(), Hold> {
        self.keeps_records(partition, broker)?;
        self.is_reachable(partition, broker)
    }

    fn keeps_records(&self, partition: &PartitionLoad, broker: i32) -> Result<(), Hold> {
        for id in [broker, partition.leader] {
            if self.unreachable_by_client.contains(&id) {
                return Err(Hold { broker: id, cause: Cause::UnreachableByClient });
            }
            if !self.profiles.contains_key(&id) {
                return Err(Hold { broker: id, cause: Cause::Unreported });
            }
        }
        let topic: &str = &partition.topic;
        for other in partition.replicas.iter().chain(&partition.in_sync) {
            let mut defaults = self.stricter.get(&(broker, *other)).into_iter().flatten();
            if let Some(default) = defaults.find(|default| default.governs(topic, self.overrides.get(topic))) {
                return Err(Hold { broker, cause: Cause::StricterThan(*other, default.clone()) });
            }
        }
        Ok(())
    }

    /// Tests whether the other brokers and the partition's clients can connect to a broker.
    fn is_reachable(&self, partition: &PartitionLoad, broker: i32) -> Result<(), Hold> {
        if let Some(reporter) = self.unreachable_from.get(&broker) {
            return Err(Hold { broker, cause: Cause::UnreachableFrom(*reporter) });
        }
        let listeners = |id: i32| self.profiles.get(&id)?.listeners.as_ref();
        let lacked =
            listeners(partition.leader).zip(listeners(broker)).and_then(|(used, own)| used.difference(own).next());
        lacked.map_or(Ok(()), |name| Err(Hold { broker, cause: Cause::NoListener(name.clone()) }))
    }

    /// Finds a sign that the cluster is halfway through a change. A broker without replicas holds up no other.
    pub(super) fn unfinished_change(&self, load: &Load, has_replicas: impl Fn(i32) -> bool) -> Option<Hold> {
        let staying = load.brokers.iter();
        let staying =
            staying.filter(|(_, it)| !matches!(it.standing, PlacementStatus::Lost | PlacementStatus::Drained));
        let has_racks = staying.clone().any(|(_, broker)| broker.rack.is_some());
        staying.filter(|(id, _)| has_replicas(**id)).find_map(|(id, broker)| {
            let cause = match () {
                () if broker.standing == PlacementStatus::Away => Cause::Away,
                () if has_racks && broker.rack.is_none() => Cause::NoRack,
                () if !self.profiles.contains_key(id) => Cause::Unreported,
                () => return None,
            };
            Some(Hold { broker: *id, cause })
        })
    }
}
