//! A model of Kafka's classic protocol consumer. It computes the assignment when it is the leader, and revokes
//! partitions either eagerly before joining or cooperatively after syncing (KIP-429).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, OwnedPartition, decode_versioned,
    encode_versioned,
};

use super::super::consumer::Partitions;
use super::super::error::GroupError;
use super::super::request::{
    GroupRequest, GroupResponse, HeartbeatRequest, JoinRequest, Joined, JoinedMember, Protocol, SyncRequest,
};
use super::consumers::{GROUP, HEARTBEAT, REBALANCE_MS, World};
use crate::coordinator::runtime::testing::TestAnswer;

const SESSION_MS: i32 = 45_000;

/// A client's protocol state.
enum Stage {
    /// Joins at the given time, after any eager revocation.
    Out(Duration),
    Joining(TestAnswer<GroupResponse>),
    Syncing(TestAnswer<GroupResponse>),
    /// Revoking partitions. Owns only this assignment from the given time.
    Letting(Partitions, Duration),
    /// Has its assignment, and heartbeats next at the given time.
    In(Duration),
}

pub(super) struct ClassicClient {
    number: usize,
    pub(super) id: ByteString,
    pub(super) uses: Partitions,
    pub(super) slowness: Duration,
    cooperative: bool,
    generation: i32,
    /// The metadata index this client last assigned for as leader.
    led: Option<i64>,
    stage: Stage,
}

impl ClassicClient {
    pub(super) fn new(number: usize, cooperative: bool) -> Self {
        Self {
            number,
            id: ByteString::new(),
            uses: Partitions::new(),
            slowness: Duration::ZERO,
            cooperative,
            generation: -1,
            led: None,
            stage: Stage::Out(Duration::ZERO),
        }
    }

    pub(super) fn instance(&self) -> Option<ByteString> {
        (self.number % 2 == 1).then(|| format!("i{}", self.number).into())
    }

    pub(super) fn poll(&mut self, world: &mut World) {
        let now = world.shard.now.monotonic;
        match &mut self.stage {
            Stage::Out(at) if *at <= now => self.join(world),
            Stage::Joining(answer) => match answer.try_recv() {
                Ok(Ok(GroupResponse::Join(Ok(joined)))) => self.sync(world, &joined),
                Ok(Ok(GroupResponse::Join(Err(refused)))) if refused.error == GroupError::MemberIdRequired => {
                    self.id = refused.member;
                    self.stage = Stage::Out(now);
                }
                Ok(Ok(GroupResponse::Join(Err(refused)))) => self.out(refused.error, now),
                Ok(_) => self.stage = Stage::Out(now),
                Err(_) => {}
            },
            Stage::Syncing(answer) => match answer.try_recv() {
                Ok(Ok(GroupResponse::Sync(Ok(synced)))) => {
                    let goal = read(&synced.assignment);
                    let loses =
                        self.uses.iter().any(|(topic, all)| goal.get(topic).is_none_or(|new| !all.is_subset(new)));
                    if loses {
                        self.stage = Stage::Letting(goal, now + self.slowness);
                    } else {
                        (self.uses, self.stage) = (goal, Stage::In(now + HEARTBEAT));
                    }
                }
                Ok(Ok(GroupResponse::Sync(Err(error)))) => self.out(error, now),
                Ok(_) => self.stage = Stage::Out(now),
                Err(_) => {}
            },
            Stage::Letting(goal, at) if *at <= now => {
                self.uses = std::mem::take(goal);
                self.stage = Stage::Out(now);
            }
            Stage::In(_) if self.led.is_some_and(|led| led != world.metadata.changed_index) => {
                self.out(GroupError::RebalanceInProgress, now);
            }
            Stage::In(next) if *next <= now => {
                *next = now + HEARTBEAT;
                let (member, instance) = (self.id.clone(), self.instance());
                let (generation, image) = (self.generation, world.metadata.clone());
                let request = HeartbeatRequest { group: GROUP.into(), member, instance, generation, image };
                let mut answer = world.shard.call(GroupRequest::Heartbeat(request));
                if let Ok(Ok(GroupResponse::Heartbeat(Err(error)))) = answer.try_recv() {
                    self.out(error, now);
                }
            }
            Stage::Out(_) | Stage::Letting(..) | Stage::In(_) => {}
        }
    }

    /// Schedules a rejoin, dropping any partitions and member id that the error invalidates.
    fn out(&mut self, error: GroupError, now: Duration) {
        let goes_on = matches!(error, GroupError::RebalanceInProgress | GroupError::Loading | GroupError::NotAvailable);
        if !goes_on {
            self.uses.clear();
        }
        if matches!(error, GroupError::UnknownMember | GroupError::FencedInstance) {
            self.id = ByteString::new();
        }
        let slow = goes_on && !self.cooperative && !self.uses.is_empty();
        self.stage = Stage::Out(if slow { now + self.slowness } else { now });
    }

    fn join(&mut self, world: &mut World) {
        if !self.cooperative {
            self.uses.clear();
        }
        self.led = None;
        world.started += 1;
        let owned = self
            .uses
            .iter()
            .map(|(id, all)| OwnedPartition { topic: name(world, id), partitions: all.iter().copied().collect() });
        let said = ConsumerProtocolSubscription {
            topics: vec!["t".into(), "u".into()],
            owned_partitions: owned.collect(),
            ..Default::default()
        };
        let metadata = encode_versioned(&said, 3).expect("short names fit");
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
            new_member: format!("old{}", world.started).into(),
            two_steps: true,
            skips_assignment: true,
            image: world.metadata.clone(),
        };
        self.stage = Stage::Joining(world.shard.call(GroupRequest::Join(request)));
    }

    fn sync(&mut self, world: &mut World, joined: &Joined) {
        (self.id, self.generation) = (joined.member.clone(), joined.generation);
        let leads = joined.leader == joined.member;
        // A leader that skips assignment does not know which metadata the existing assignment used.
        self.led = leads.then_some(if joined.skip_assignment { -1 } else { world.metadata.changed_index });
        let assignments = match leads && !joined.skip_assignment {
            true => lead(&joined.members, &world.metadata),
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
            image: world.metadata.clone(),
        };
        self.stage = Stage::Syncing(world.shard.call(GroupRequest::Sync(request)));
    }
}

fn name(world: &World, id: &goatq_protocol::Uuid) -> ByteString {
    world.metadata.topics.by_id(id).expect("topics are never deleted").name.clone()
}

/// Assigns partitions round-robin, withholding those that another member still owns.
fn lead(members: &[JoinedMember], metadata: &Arc<MetadataImage>) -> Vec<(ByteString, Bytes)> {
    let mut owners: BTreeMap<(ByteString, i32), &ByteString> = BTreeMap::new();
    for member in members {
        let (_, said): (_, ConsumerProtocolSubscription) =
            decode_versioned(member.metadata.clone()).expect("test clients send valid subscriptions");
        for topic in said.owned_partitions {
            owners.extend(
                topic.partitions.into_iter().map(|partition| ((topic.topic.clone(), partition), &member.member)),
            );
        }
    }
    let topics = metadata.topics.iter().map(|topic| (topic.name.clone(), topic.partition_count()));
    let topics: BTreeMap<ByteString, i32> = topics.collect();
    let places = topics.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (topic.clone(), partition)));
    let mut assigned: BTreeMap<&ByteString, BTreeMap<ByteString, BTreeSet<i32>>> =
        members.iter().map(|member| (&member.member, BTreeMap::new())).collect();
    for (place, member) in places.zip(members.iter().cycle()) {
        let is_free = owners.get(&place).is_none_or(|owner| **owner == member.member);
        if let Some(assigned) = assigned.get_mut(&member.member).filter(|_| is_free) {
            assigned.entry(place.0).or_default().insert(place.1);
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
    topics.map(|one| (super::topic_id(&one.topic), one.partitions.into_iter().collect())).collect()
}
