//! A model of Kafka's classic protocol consumer. It computes the assignment when it is the leader, and revokes
//! partitions either eagerly before joining or cooperatively after syncing (KIP-429).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, OwnedPartition, decode_versioned,
    encode_versioned,
};

use super::super::error::GroupError;
use super::super::request::{
    GroupRequest, GroupResponse, HeartbeatRequest, JoinRequest, Joined, JoinedMember, SyncRequest,
};
use super::super::state::classic::Protocol;
use super::super::state::partitions::Partitions;
use super::consumers::{GROUP, HEARTBEAT, REBALANCE_MS, Simulation};
use crate::runtime::testing::PendingResponse;

const SESSION_MS: i32 = 45_000;

/// A client's protocol state.
enum Stage {
    /// Joins at the given time, after any eager revocation.
    Unjoined(Duration),
    Joining(PendingResponse<GroupResponse>),
    Syncing(PendingResponse<GroupResponse>),
    /// Revoking partitions. Owns only this assignment from the given time.
    Revoking(Partitions, Duration),
    /// Has its assignment, and heartbeats next at the given time.
    Stable(Duration),
}

pub(super) struct ClassicClient {
    number: usize,
    pub(super) id: ByteString,
    pub(super) owned: Partitions,
    pub(super) revoke_delay: Duration,
    cooperative: bool,
    generation: i32,
    /// The metadata index this client last assigned for as leader.
    assigned_for: Option<i64>,
    stage: Stage,
}

impl ClassicClient {
    pub(super) fn new(number: usize, cooperative: bool) -> Self {
        Self {
            number,
            id: ByteString::new(),
            owned: Partitions::new(),
            revoke_delay: Duration::ZERO,
            cooperative,
            generation: -1,
            assigned_for: None,
            stage: Stage::Unjoined(Duration::ZERO),
        }
    }

    pub(super) fn instance(&self) -> Option<ByteString> {
        (self.number % 2 == 1).then(|| format!("i{}", self.number).into())
    }

    pub(super) fn poll(&mut self, sim: &mut Simulation) {
        let now = sim.shard.now.monotonic;
        match &mut self.stage {
            Stage::Unjoined(at) if *at <= now => self.join(sim),
            Stage::Joining(response) => match response.try_recv() {
                Ok(Ok(GroupResponse::Join(Ok(joined)))) => self.sync(sim, &joined),
                Ok(Ok(GroupResponse::Join(Err(refused)))) if refused.error == GroupError::MemberIdRequired => {
                    self.id = refused.member;
                    self.stage = Stage::Unjoined(now);
                }
                Ok(Ok(GroupResponse::Join(Err(refused)))) => self.on_error(refused.error, now),
                Ok(_) => self.stage = Stage::Unjoined(now),
                Err(_) => {}
            },
            Stage::Syncing(response) => match response.try_recv() {
                Ok(Ok(GroupResponse::Sync(Ok(synced)))) => {
                    let goal = read(&synced.assignment);
                    let loses =
                        self.owned.iter().any(|(topic, all)| goal.get(topic).is_none_or(|new| !all.is_subset(new)));
                    if loses {
                        self.stage = Stage::Revoking(goal, now + self.revoke_delay);
                    } else {
                        (self.owned, self.stage) = (goal, Stage::Stable(now + HEARTBEAT));
                    }
                }
                Ok(Ok(GroupResponse::Sync(Err(error)))) => self.on_error(error, now),
                Ok(_) => self.stage = Stage::Unjoined(now),
                Err(_) => {}
            },
            Stage::Revoking(goal, at) if *at <= now => {
                self.owned = std::mem::take(goal);
                self.stage = Stage::Unjoined(now);
            }
            Stage::Stable(_)
                if self.assigned_for.is_some_and(|assigned_for| assigned_for != sim.metadata.changed_index) =>
            {
                self.on_error(GroupError::RebalanceInProgress, now);
            }
            Stage::Stable(next) if *next <= now => {
                *next = now + HEARTBEAT;
                let (member, instance) = (self.id.clone(), self.instance());
                let (generation, image) = (self.generation, sim.metadata.clone());
                let request = HeartbeatRequest { group: GROUP.into(), member, instance, generation, image };
                let mut response = sim.shard.call(GroupRequest::Heartbeat(request));
                if let Ok(Ok(GroupResponse::Heartbeat(Err(error)))) = response.try_recv() {
                    self.on_error(error, now);
                }
            }
            Stage::Unjoined(_) | Stage::Revoking(..) | Stage::Stable(_) => {}
        }
    }

    /// Schedules a rejoin, dropping any partitions and member id that the error invalidates.
    fn on_error(&mut self, error: GroupError, now: Duration) {
        let keeps_partitions =
            matches!(error, GroupError::RebalanceInProgress | GroupError::Loading | GroupError::NotAvailable);
        if !keeps_partitions {
            self.owned.clear();
        }
        if matches!(error, GroupError::UnknownMember | GroupError::FencedInstance) {
            self.id = ByteString::new();
        }
        let slow = keeps_partitions && !self.cooperative && !self.owned.is_empty();
        self.stage = Stage::Unjoined(if slow { now + self.revoke_delay } else { now });
    }

    fn join(&mut self, sim: &mut Simulation) {
        if !self.cooperative {
            self.owned.clear();
        }
        self.assigned_for = None;
        sim.started += 1;
        let owned = self
            .owned
            .iter()
            .map(|(id, all)| OwnedPartition { topic: name(sim, id), partitions: all.iter().copied().collect() });
        let subscription = ConsumerProtocolSubscription {
            topics: vec!["t".into(), "u".into()],
            owned_partitions: owned.collect(),
            ..Default::default()
        };
        let metadata = encode_versioned(&subscription, 3).expect("short names fit");
        let request = JoinRequest {
            group: GROUP.into(),
            member: self.id.clone(),
            instance: self.instance(),
            client_id: "c".into(),
            client_host: "/host".into(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            protocol_type: "consumer".into(),
            protocols: vec![Protocol { name: "range".into(), metadata }],
            new_member: format!("old{}", sim.started).into(),
            requires_known_member_id: true,
            assignment: sim.assignment,
            supports_skip_assignment: true,
            image: sim.metadata.clone(),
        };
        self.stage = Stage::Joining(sim.shard.call(GroupRequest::Join(request)));
    }

    fn sync(&mut self, sim: &mut Simulation, joined: &Joined) {
        (self.id, self.generation) = (joined.member.clone(), joined.generation);
        let is_leader = joined.leader == joined.member;
        // A leader that skips assignment does not know which metadata the existing assignment used.
        self.assigned_for = is_leader.then_some(if joined.skip_assignment { -1 } else { sim.metadata.changed_index });
        let assignments = match is_leader && !joined.skip_assignment {
            true => assign_round_robin(&joined.members, &sim.metadata),
            false => Vec::new(),
        };
        let request = SyncRequest {
            group: GROUP.into(),
            member: self.id.clone(),
            instance: self.instance(),
            generation: joined.generation,
            protocol_type: joined.protocol_type.clone(),
            protocol: joined.protocol.clone(),
            assignments,
            image: sim.metadata.clone(),
        };
        self.stage = Stage::Syncing(sim.shard.call(GroupRequest::Sync(request)));
    }
}

fn name(sim: &Simulation, id: &goatq_protocol::Uuid) -> ByteString {
    sim.metadata.topics.by_id(id).expect("topics are never deleted").name.clone()
}

/// Assigns partitions round-robin, withholding those that another member still owns.
fn assign_round_robin(members: &[JoinedMember], metadata: &Arc<MetadataImage>) -> Vec<(ByteString, Bytes)> {
    let mut owners: BTreeMap<(ByteString, i32), &ByteString> = BTreeMap::new();
    for member in members {
        let (_, subscription): (_, ConsumerProtocolSubscription) =
            decode_versioned(member.metadata.clone()).expect("test clients send valid subscriptions");
        for topic in subscription.owned_partitions {
            owners.extend(
                topic.partitions.into_iter().map(|partition| ((topic.topic.clone(), partition), &member.member)),
            );
        }
    }
    let topics = metadata.topics.iter().map(|topic| (topic.name.clone(), topic.partition_count()));
    let topics: BTreeMap<ByteString, i32> = topics.collect();
    let all_partitions =
        topics.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (topic.clone(), partition)));
    let mut assigned: BTreeMap<&ByteString, BTreeMap<ByteString, BTreeSet<i32>>> =
        members.iter().map(|member| (&member.member, BTreeMap::new())).collect();
    for (topic_partition, member) in all_partitions.zip(members.iter().cycle()) {
        let is_free = owners.get(&topic_partition).is_none_or(|owner| **owner == member.member);
        if let Some(assigned) = assigned.get_mut(&member.member).filter(|_| is_free) {
            assigned.entry(topic_partition.0).or_default().insert(topic_partition.1);
        }
    }
    let encode = |(member, topics): (&ByteString, BTreeMap<ByteString, BTreeSet<i32>>)| {
        let topics = topics.into_iter();
        let topics = topics.map(|(topic, all)| AssignedPartition { topic, partitions: all.into_iter().collect() });
        let message = ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None };
        (member.clone(), encode_versioned(&message, 3).expect("short names fit"))
    };
    assigned.into_iter().map(encode).collect()
}

fn read(assignment: &Bytes) -> Partitions {
    if assignment.is_empty() {
        return Partitions::new();
    }
    let (_, read): (_, ConsumerProtocolAssignment) = decode_versioned(assignment.clone()).expect("a valid assignment");
    let topics = read.assigned_partitions.into_iter();
    topics.map(|entry| (super::topic_id(&entry.topic), entry.partitions.into_iter().collect())).collect()
}
