//! Gives a leadership that ends by plan to the follower that has the most of its records.
//!
//! A follower stays in the ISR for `replica.lag.time.max.ms` after it has stalled. If it led, the others would truncate
//! what it lacks, although producers with `acks=1` have their acknowledgements.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision};
use crate::{
    balance::in_maintenance,
    election::ElectionType,
    image::{NO_LEADER, PartitionImage},
    record::{MetadataRecord, PartitionChangeRecord},
};

/// Why a leadership is handed over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverCause {
    /// A stop, maintenance or a reassignment. Any in-sync replica may take over.
    #[default]
    Departure,
    /// An operator has asked for the preferred replica.
    OperatorElection,
    /// The controller restores the preferred replica by itself.
    AutomaticElection,
}

impl HandoverCause {
    /// Whether the leader stays if its successor lacks acknowledged records.
    pub fn keeps_leader(self, has_complete_follower: bool) -> bool {
        match self {
            Self::Departure => false,
            Self::OperatorElection => has_complete_follower,
            Self::AutomaticElection => true,
        }
    }
}

/// A leader's report of a drain that has ended before its records were committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncompleteDrain {
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader_epoch: i32,
    /// Each follower, with the end offset of what it has of the records that were written before the drain.
    pub ends: Vec<(i32, i64)>,
    /// Whether the leader [stays](HandoverCause::keeps_leader), and takes records again.
    pub keeps_leader: bool,
}

impl IncompleteDrain {
    fn end_of(&self, follower: i32) -> Option<i64> {
        self.ends.iter().find(|(id, _)| *id == follower).map(|(_, end)| *end)
    }

    /// Whether a member of the ISR has records that the successor lacks.
    pub fn has_longer_follower(&self, successor: i32, isr: &[i32]) -> bool {
        isr.iter().any(|id| self.end_of(*id) > self.end_of(successor))
    }
}

/// A request with the reports of the drains before it. Its JSON extends that of the request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AfterDrain<R> {
    #[serde(flatten)]
    pub request: R,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drains: Vec<IncompleteDrain>,
}

impl<C: Command> Command for AfterDrain<C> {
    type Response = C::Response;
    const IS_URGENT: bool = C::IS_URGENT;

    fn decide(self, cx: &mut Context<'_>) -> Decision<C::Response> {
        let mut decision = self.request.decide(cx);
        let drains: BTreeMap<_, _> = self.drains.iter().map(|it| ((it.topic_id, it.partition), it)).collect();
        for record in &mut decision.records {
            if let MetadataRecord::PartitionChange(change) = record
                && let Some(drain) = drains.get(&(change.topic_id, change.partition_id))
                && let Some(leader) = better_successor(cx, change, drain)
            {
                change.leader = leader;
            }
        }
        decision
    }
}

/// Returns a member of the new ISR that has more records than the one that the change elects. The usual rules choose
/// among those that have the most.
fn better_successor(cx: &Context<'_>, change: &PartitionChangeRecord, drain: &IncompleteDrain) -> Option<i32> {
    let topic = cx.image.topics.any_by_id(&change.topic_id)?;
    let before = topic.partition(change.partition_id)?;
    if before.leader_epoch != drain.leader_epoch || change.leader < 0 || change.leader == before.leader {
        return None;
    }
    let end_of = |id: i32| drain.end_of(id);
    let isr = change.isr.as_ref().unwrap_or(&before.isr);
    // Brokers in maintenance would otherwise pass the leadership back and forth.
    let excluded = if isr.contains(&before.leader) { in_maintenance(&cx.image.configs) } else { BTreeSet::new() };
    let may_lead =
        |id: i32| isr.contains(&id) && cx.image.brokers.may_lead(id) && !before.is_lost(id) && !excluded.contains(&id);
    let longest = isr.iter().copied().filter(|id| may_lead(*id)).filter_map(end_of).max();
    if longest <= end_of(change.leader) {
        return None;
    }
    let vacant = PartitionImage { leader: NO_LEADER, isr: isr.clone(), ..before.clone() };
    let mut election = cx.change(topic, change.partition_id, &vacant);
    election.elect(|id| may_lead(id) && end_of(id) == longest, ElectionType::Any);
    Some(election.leader()).filter(|leader| *leader != NO_LEADER)
}
