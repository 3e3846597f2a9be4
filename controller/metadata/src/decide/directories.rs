//! Log directory state: online and cordoned directories, and replica-to-directory assignments (KIP-858, KIP-1066).
//!
//! A broker with one directory needs none of this. A broker with several chooses a directory for each new replica and
//! reports it ([`AssignDirectories`]). When a directory fails ([`ReportDirectories`]), its replicas go offline and the
//! broker continues with the other directories. They stay offline until the broker assigns them to an online directory.

use std::collections::BTreeSet;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{
    Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST,
    brokers::{UnknownBroker, partition_changes, registered},
};
use crate::{
    election::RestartState,
    image::{BrokerImage, LOST_DIRECTORY},
    record::{BrokerChangeRecord, MetadataRecord},
};

/// A broker's report of its log directory state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportDirectories {
    /// The broker.
    pub id: i32,
    /// The broker epoch.
    pub epoch: i64,
    /// The online directories. A directory that was offline at registration cannot return until the broker
    /// re-registers.
    pub online: Vec<Uuid>,
    /// The online directories that accept no new replicas.
    pub cordoned: Vec<Uuid>,
}

impl ReportDirectories {
    /// Whether the report changes the broker's registration.
    pub fn differs_from(&self, broker: &BrokerImage) -> bool {
        broker.log_dirs.iter().any(|known| !self.online.contains(known)) || broker.cordoned_dirs != self.cordoned
    }
}

impl Command for ReportDirectories {
    type Response = Result<(), UnknownBroker>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let broker = match registered(cx.image, self.id, self.epoch) {
            Ok(broker) => broker,
            Err(unknown) => return Decision::unchanged(Err(unknown)),
        };
        if !self.differs_from(broker) {
            return Decision::unchanged(Ok(()));
        }
        let (remaining, lost): (Vec<Uuid>, Vec<Uuid>) =
            broker.log_dirs.iter().partition(|known| self.online.contains(known));
        let record = BrokerChangeRecord {
            broker_id: self.id,
            broker_epoch: self.epoch,
            log_dirs: (!lost.is_empty()).then_some(remaining),
            cordoned_dirs: (broker.cordoned_dirs != self.cordoned).then_some(self.cordoned),
            ..BrokerChangeRecord::default()
        };
        let mut records: Vec<MetadataRecord> = vec![record.into()];
        if !lost.is_empty() {
            let id = self.id;
            let alive = |replica: i32| cx.image.brokers.may_lead(replica);
            records.extend(partition_changes(cx, id, |change, _| {
                change.directories_lost(id, &lost, alive).completed(alive)
            }));
        }
        Decision { records, response: Ok(()) }
    }
}

/// A broker's assignment of replicas to its log directories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignDirectories {
    /// The broker.
    pub id: i32,
    /// The broker epoch.
    pub epoch: i64,
    /// The assignments. Entries past the first 10,000 must be sent again; partitions not assigned to the broker are
    /// ignored.
    pub replicas: Vec<PlacedReplica>,
}

/// The log directory assignment of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedReplica {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition: i32,
    /// The directory.
    pub directory: Uuid,
    /// Whether the broker created an empty log because it found none. If the replica's previous directory failed, it
    /// has lost all its records.
    pub anew: bool,
}

impl Command for AssignDirectories {
    type Response = Result<(), UnknownBroker>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let broker = match registered(cx.image, self.id, self.epoch) {
            Ok(broker) => broker,
            Err(unknown) => return Decision::unchanged(Err(unknown)),
        };
        let alive = |replica: i32| cx.image.brokers.may_lead(replica);
        let others = |replica: i32| replica != self.id && alive(replica);
        let mut seen = BTreeSet::new();
        let mut records: Vec<MetadataRecord> = Vec::new();
        for placed in self.replicas.into_iter().take(MAX_PARTITIONS_PER_REQUEST) {
            let PlacedReplica { topic_id, partition: index, directory, anew } = placed;
            let Some(topic) = cx.image.topics.any_by_id(&topic_id) else { continue };
            let Some(partition) = topic.partition(index) else { continue };
            if !seen.insert((topic_id, index)) || !partition.replicas.contains(&self.id) {
                continue;
            }
            let change = cx.change(topic, index, partition);
            let change = if !broker.log_dirs.contains(&directory) {
                change.in_directory(self.id, LOST_DIRECTORY).offline(self.id, alive)
            } else if anew && partition.is_lost(self.id) {
                change.in_directory(self.id, directory).restarted(self.id, RestartState::Unknown, others).ready(alive)
            } else {
                change.in_directory(self.id, directory).ready(alive)
            };
            let change = change.completed(alive);
            records.extend(change.records(topic, index));
        }
        Decision { records, response: Ok(()) }
    }
}
