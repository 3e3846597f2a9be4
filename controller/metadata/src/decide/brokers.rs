//! Broker registration, fencing, controlled shutdown and unregistration.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision, losses::ShortReplica};
use crate::{
    election::{Change, RestartState},
    feature::KRAFT_VERSION,
    image::{BrokerImage, Endpoint, LOST_DIRECTORY, MetadataImage},
    record::{
        BrokerChangeRecord, EndpointPart, FeaturePart, MetadataRecord, RegisterBrokerRecord, UnregisterBrokerRecord,
    },
};

/// No broker is registered with that id and epoch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum UnknownBroker {
    /// The broker id is not registered.
    #[error("Broker {0} is not registered.")]
    NotRegistered(i32),
    /// The broker has re-registered with another epoch.
    #[error("Broker {id} is registered with epoch {current}, not {given}.")]
    StaleEpoch {
        /// The broker.
        id: i32,
        /// The epoch in the request.
        given: i64,
        /// The registered epoch.
        current: i64,
    },
}

/// Returns the broker's registration if it has the given epoch.
pub fn registered(image: &MetadataImage, id: i32, epoch: i64) -> Result<&BrokerImage, UnknownBroker> {
    let broker = image.brokers.get(id).ok_or(UnknownBroker::NotRegistered(id))?;
    match broker.epoch == epoch {
        true => Ok(broker),
        false => Err(UnknownBroker::StaleEpoch { id, given: epoch, current: broker.epoch }),
    }
}

/// Registers a broker incarnation. The broker loses any leadership it held before the restart. Where it is the only
/// eligible replica, it is re-elected with a new leader epoch.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RegisterBroker {
    /// `node.id`.
    pub id: i32,
    /// The broker's cluster id, or `None` if it has none yet.
    pub cluster_id: Option<ByteString>,
    /// A random id generated at process start. Registration is idempotent for the same id.
    pub incarnation: Uuid,
    /// The broker epoch that this registration expects to replace, or -1 for none. This stops a delayed request from an
    /// earlier incarnation from replacing the live one. `None` replaces any registration.
    pub replaces: Option<i64>,
    /// The advertised endpoints.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<ByteString>,
    /// Feature levels that it supports: name to (min, max).
    pub features: BTreeMap<ByteString, (i16, i16)>,
    /// Ids of the online log directories.
    pub log_dirs: Vec<Uuid>,
    /// The incarnation history of each previously used log directory.
    pub before: Vec<IncarnationHistory>,
    /// Replicas known to have lost acknowledged records. A broker that opens its logs after registering reports them
    /// later ([`super::losses::ReportLosses`]), before it may lead.
    pub losses: Vec<ShortReplica>,
    /// Whether the broker starts fenced, to be unfenced by [`ChangeBroker`] once it has caught up. A node that holds
    /// the metadata log itself has caught up by the time of the response and may start unfenced.
    pub fenced: bool,
}

/// The broker incarnations that have used a log directory (KIP-966). Kafka sends the broker epoch saved at the last
/// clean shutdown. Incarnation ids are persisted before registration, so they identify the previous process after a
/// crash as well.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncarnationHistory {
    /// The directory.
    pub directory: Uuid,
    /// Incarnation ids recorded in the directory.
    pub incarnations: Vec<Uuid>,
    /// Whether the last incarnation shut down cleanly.
    pub ended_in_order: bool,
}

/// Why a broker registration was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum RegisterBrokerError {
    /// A negative id.
    #[error("{0} is not a valid broker id.")]
    Id(i32),
    /// The request expected to replace a different registration. Either it was delayed, or the broker has stale
    /// information and must retry with the epoch in this error.
    #[error("Another incarnation of broker {id} is registered with epoch {current}.")]
    Duplicate {
        /// The broker.
        id: i32,
        /// The currently registered epoch.
        current: i64,
    },
    /// The broker belongs to another cluster.
    #[error("This is cluster {expected}; the broker belongs to {given}.")]
    Cluster {
        /// The id of this cluster.
        expected: ByteString,
        /// The broker's cluster id.
        given: ByteString,
    },
    /// The directory list is empty, or has a reserved or duplicate id.
    #[error("A broker needs at least one log directory, each with a unique id: {0}")]
    Directories(String),
    /// Another broker has this directory: a disk was moved or copied.
    #[error("Log directory {directory} is already registered by broker {other}.")]
    ForeignDirectory {
        /// The directory.
        directory: Uuid,
        /// The broker that registered it.
        other: i32,
    },
    /// The broker does not support a finalized feature level.
    #[error("The cluster has {feature} at level {level}, which the broker does not support.")]
    Feature {
        /// The feature.
        feature: ByteString,
        /// Its finalized level.
        level: i16,
    },
}

impl Command for RegisterBroker {
    /// The broker epoch.
    type Response = Result<i64, RegisterBrokerError>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        if let Err(error) = self.check(cx.image) {
            return Decision::unchanged(Err(error));
        }
        if let Some(existing) = cx.image.brokers.get(self.id)
            && (existing.incarnation == self.incarnation || self.replaces.is_some_and(|known| known != existing.epoch))
        {
            let id = self.id;
            let current = existing.epoch;
            let same = existing.incarnation == self.incarnation;
            return Decision::unchanged(same.then_some(current).ok_or(RegisterBrokerError::Duplicate { id, current }));
        }
        let epoch = cx.image.next_broker_epoch;
        let id = self.id;
        let fenced = self.fenced;
        let mut records: Vec<MetadataRecord> = vec![self.clone().into_record(epoch).into()];
        let others = |replica: i32| replica != id && cx.image.brokers.may_lead(replica);
        let alive = |replica: i32| if replica == id { !fenced } else { cx.image.brokers.may_lead(replica) };
        records.extend(partition_changes(cx, id, |change, partition_key| {
            let reported_state = self.reported_state(partition_key);
            let change = match self.restart_state(cx.image, change.directory(id)) {
                Some(RestartState::Torn) => change.crashed(id, reported_state, others),
                Some(restart_state) => change.restarted(id, restart_state.max(reported_state), others),
                None => change.in_directory(id, LOST_DIRECTORY).offline(id, others),
            };
            change.ready(alive).completed(alive)
        }));
        Decision { records, response: Ok(epoch) }
    }
}

impl RegisterBroker {
    pub fn check(&self, image: &MetadataImage) -> Result<(), RegisterBrokerError> {
        if self.id < 0 {
            return Err(RegisterBrokerError::Id(self.id));
        }
        if let Some(given) = &self.cluster_id
            && *given != image.cluster_id
        {
            return Err(RegisterBrokerError::Cluster { expected: image.cluster_id.clone(), given: given.clone() });
        }
        let mut directories = self.log_dirs.clone();
        directories.sort_unstable();
        directories.dedup();
        if directories.is_empty() || directories.len() != self.log_dirs.len() {
            return Err(RegisterBrokerError::Directories(format!(
                "{} of {} are unique",
                directories.len(),
                self.log_dirs.len()
            )));
        }
        if let Some(reserved) = directories.iter().find(|directory| directory.is_reserved()) {
            return Err(RegisterBrokerError::Directories(format!("{reserved} is reserved")));
        }
        for other in image.brokers.iter().filter(|other| other.id != self.id) {
            if let Some(directory) = other.log_dirs.iter().find(|directory| directories.contains(directory)) {
                return Err(RegisterBrokerError::ForeignDirectory { directory: *directory, other: other.id });
            }
        }
        // kraft.version concerns only controllers.
        for (feature, level) in image.features.iter().filter(|(feature, _)| ***feature != *KRAFT_VERSION) {
            let supported = self.features.get(&**feature).is_some_and(|(min, max)| (*min..=*max).contains(&level));
            if !supported {
                return Err(RegisterBrokerError::Feature { feature: feature.clone(), level });
            }
        }
        Ok(())
    }

    /// Returns how much of the previous incarnation's data a replica in `directory` still has, or `None` if the broker
    /// no longer has that directory.
    fn restart_state(&self, image: &MetadataImage, directory: Uuid) -> Option<RestartState> {
        let last = image.brokers.get(self.id);
        let registered: &[Uuid] = last.map_or(&[], |last| &last.log_dirs);
        let is_back_online = |directory: &&Uuid| !registered.contains(directory) && self.history(**directory).is_some();
        let affected: Vec<Uuid> = match directory {
            // Unassigned: the replica may be in any directory of the previous incarnation.
            Uuid::ZERO => registered.to_vec(),
            // Its directory had failed, so it may be in any directory that is back online.
            LOST_DIRECTORY => self.log_dirs.iter().filter(is_back_online).copied().collect(),
            known => self.log_dirs.iter().filter(|has| **has == known).copied().collect(),
        };
        if affected.is_empty() && !directory.is_zero() {
            return None;
        }
        // An unregistered broker may have an old copy of its disk: its last incarnation is no longer known.
        let Some(last) = last else { return Some(RestartState::Unknown) };
        let known = |directory: &Uuid| {
            self.history(*directory).filter(|histories| histories.incarnations.contains(&last.incarnation))
        };
        let histories: Option<Vec<&IncarnationHistory>> = affected.iter().map(known).collect();
        Some(match histories {
            None => RestartState::Unknown,
            Some(histories) if histories.iter().all(|histories| histories.ended_in_order) => RestartState::Complete,
            Some(_) => RestartState::Torn,
        })
    }

    /// Returns the state of a replica according to the reported log losses.
    fn reported_state(&self, partition_key: (Uuid, i32)) -> RestartState {
        let short = self.losses.iter().find(|short| (short.topic_id, short.partition) == partition_key);
        short.map_or(RestartState::Complete, ShortReplica::restart_state)
    }

    fn history(&self, directory: Uuid) -> Option<&IncarnationHistory> {
        let is_here = self.log_dirs.contains(&directory);
        self.before.iter().find(|history| is_here && history.directory == directory)
    }

    fn into_record(self, broker_epoch: i64) -> RegisterBrokerRecord {
        let endpoint = |endpoint: Endpoint| EndpointPart {
            listener: endpoint.listener,
            host: endpoint.host,
            port: endpoint.port,
            security_protocol: endpoint.security.id(),
        };
        RegisterBrokerRecord {
            broker_id: self.id,
            incarnation_id: self.incarnation,
            broker_epoch,
            endpoints: self.endpoints.into_iter().map(endpoint).collect(),
            features: self.features.into_iter().map(|(name, (min, max))| FeaturePart { name, min, max }).collect(),
            rack: self.rack,
            fenced: self.fenced,
            in_controlled_shutdown: false,
            log_dirs: self.log_dirs,
            cordoned_dirs: Vec::new(),
        }
    }
}

/// Fences or unfences a broker, or starts its controlled shutdown.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ChangeBroker {
    /// The broker.
    pub id: i32,
    /// The broker epoch.
    pub epoch: i64,
    /// The requested transition.
    pub change: BrokerChange,
}

/// A broker state transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrokerChange {
    /// The broker loses its leaderships and is hidden from clients.
    Fence,
    /// The broker may lead partitions.
    Unfence,
    /// The broker hands over its leaderships before it stops.
    ControlledShutdown,
}

impl Command for ChangeBroker {
    type Response = Result<(), UnknownBroker>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let broker = match registered(cx.image, self.id, self.epoch) {
            Ok(broker) => broker,
            Err(unknown) => return Decision::unchanged(Err(unknown)),
        };
        let mut record =
            BrokerChangeRecord { broker_id: self.id, broker_epoch: self.epoch, ..BrokerChangeRecord::default() };
        match self.change {
            BrokerChange::Fence if !broker.fenced => record.fenced = 1,
            BrokerChange::Unfence if broker.fenced => record.fenced = -1,
            BrokerChange::ControlledShutdown if !broker.in_controlled_shutdown => record.in_controlled_shutdown = 1,
            _ => return Decision::unchanged(Ok(())),
        }
        let id = self.id;
        let mut records: Vec<MetadataRecord> = vec![record.into()];
        let others = |replica: i32| replica != id && cx.image.brokers.may_lead(replica);
        if self.change == BrokerChange::Unfence {
            let alive = |replica: i32| {
                if replica == id { !broker.in_controlled_shutdown } else { cx.image.brokers.may_lead(replica) }
            };
            records.extend(partition_changes(cx, id, |change, _| change.ready(alive).completed(alive)));
        } else {
            records.extend(partition_changes(cx, id, |change, _| change.offline(id, others).completed(others)));
        }
        Decision { records, response: Ok(()) }
    }
}

/// Unregisters a decommissioned broker. Its replicas stay assigned to it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct UnregisterBroker {
    /// The broker.
    pub id: i32,
}

impl Command for UnregisterBroker {
    type Response = Result<(), UnknownBroker>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let id = self.id;
        let Some(broker) = cx.image.brokers.get(id) else {
            return Decision::unchanged(Err(UnknownBroker::NotRegistered(id)));
        };
        let mut records: Vec<MetadataRecord> =
            vec![UnregisterBrokerRecord { broker_id: id, broker_epoch: broker.epoch }.into()];
        records.extend(super::maintenance::end(cx.image, id));
        let others = |replica: i32| replica != id && cx.image.brokers.may_lead(replica);
        records.extend(partition_changes(cx, id, |change, _| change.offline(id, others).completed(others)));
        Decision { records, response: Ok(()) }
    }
}

/// Applies `change` to every partition with a replica on `broker` and returns the resulting records. `change` receives
/// the topic id and partition index.
pub(super) fn partition_changes(
    cx: &Context<'_>,
    broker: i32,
    change: impl for<'a> Fn(Change<'a>, (Uuid, i32)) -> Change<'a>,
) -> Vec<MetadataRecord> {
    changes_on(cx, &[broker], change)
}

/// Like [`partition_changes`], for the partitions with a replica on any of `brokers`.
pub(super) fn changes_on(
    cx: &Context<'_>,
    brokers: &[i32],
    change: impl for<'a> Fn(Change<'a>, (Uuid, i32)) -> Change<'a>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in cx.image.topics.all() {
        let affected = (0..).zip(&topic.partitions).filter(|(_, it)| it.replicas.iter().any(|id| brokers.contains(id)));
        let mut begin = None;
        for (index, partition) in affected {
            let unchanged = begin.get_or_insert_with(|| cx.changes_of(topic))(index, partition);
            let change = change(unchanged, (topic.id, index));
            records.extend(change.records(topic, index));
        }
    }
    records
}
