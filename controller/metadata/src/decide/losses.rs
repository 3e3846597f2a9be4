//! Reports from a restarted broker about replicas that lost acknowledged records.
//!
//! At registration, a broker sends each directory's incarnation history ([`super::brokers::IncarnationHistory`]), which
//! applies to all replicas in that directory. Opening the logs can reveal more: a log may end before its acknowledged
//! offset, for example after a bit flip followed by a crash. The broker reports such replicas while it is still fenced,
//! before it may lead.

use std::collections::BTreeSet;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{
    Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST,
    brokers::{UnknownBroker, registered},
};
use crate::{election::RestartState, record::MetadataRecord};

/// A replica whose log ends, or may end, before the offset it acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShortReplica {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition: i32,
    /// Whether records are known to be lost.
    pub certain: bool,
}

impl ShortReplica {
    /// Returns the replica's state after the restart.
    pub fn restart_state(&self) -> RestartState {
        if self.certain { RestartState::Unknown } else { RestartState::Torn }
    }
}

/// A broker's report of replicas that lost records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportLosses {
    /// The broker.
    pub id: i32,
    /// The broker epoch.
    pub epoch: i64,
    /// The replicas. Entries past the first 10,000 must be sent again; partitions not assigned to the broker are
    /// ignored.
    pub replicas: Vec<ShortReplica>,
}

impl Command for ReportLosses {
    type Response = Result<(), UnknownBroker>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        if let Err(unknown) = registered(cx.image, self.id, self.epoch) {
            return Decision::unchanged(Err(unknown));
        }
        let alive = |replica: i32| cx.image.brokers.may_lead(replica);
        let others = |replica: i32| replica != self.id && alive(replica);
        let mut seen = BTreeSet::new();
        let mut records: Vec<MetadataRecord> = Vec::new();
        for short in self.replicas.into_iter().take(MAX_PARTITIONS_PER_REQUEST) {
            let Some(topic) = cx.image.topics.any_by_id(&short.topic_id) else { continue };
            let Some(partition) = topic.partition(short.partition) else { continue };
            if !seen.insert((short.topic_id, short.partition)) || !partition.replicas.contains(&self.id) {
                continue;
            }
            let change = cx.change(topic, short.partition, partition);
            let change = change.restarted(self.id, short.restart_state(), others).ready(alive).completed(alive);
            records.extend(change.records(topic, short.partition));
        }
        Decision { records, response: Ok(()) }
    }
}
