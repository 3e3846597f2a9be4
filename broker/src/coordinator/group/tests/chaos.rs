//! Randomized test: members start, leave, crash and change subscriptions while the log stalls, rejects writes and fails
//! over. Once the faults stop, the remaining members must quickly form a stable group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use proptest::prelude::*;

use super::super::error::GroupError;
use super::super::request::{
    GroupRequest, GroupResponse, HeartbeatRequest, JoinRequest, LeavingMember, Protocol, SyncRequest,
};
use super::super::shard::GroupShard;
use super::super::state::GroupState;
use super::show;
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::testing::{TestAnswer, TestShard};

const GROUP: &str = "g";
const CLIENTS: usize = 5;
const SESSION: Duration = Duration::from_secs(6);
const REBALANCE: Duration = Duration::from_secs(20);
const HEARTBEAT: Duration = Duration::from_secs(2);
/// The client poll interval.
const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Clone)]
enum Action {
    /// Starts a client. Even-numbered clients are dynamic members and odd-numbered ones are static.
    Start(usize),
    /// Stops a client without LeaveGroup.
    Vanish(usize),
    Leave(usize),
    /// Rejoins with different metadata.
    Change(usize),
    /// Skips SyncGroup after the next join.
    Forget(usize),
    Advance(u16),
    Hold(bool),
    Refuse(bool),
    Reload,
}

fn action() -> impl Strategy<Value = Action> {
    let client = 0..CLIENTS;
    prop_oneof![
        6 => client.clone().prop_map(Action::Start),
        3 => client.clone().prop_map(Action::Vanish),
        2 => client.clone().prop_map(Action::Leave),
        2 => client.clone().prop_map(Action::Change),
        2 => client.prop_map(Action::Forget),
        8 => (1_u16..12_000).prop_map(Action::Advance),
        1 => any::<bool>().prop_map(Action::Hold),
        1 => any::<bool>().prop_map(Action::Refuse),
        1 => Just(Action::Reload),
    ]
}

/// A client's protocol state.
enum Stage {
    /// Needs to join.
    Out,
    Joining(TestAnswer<GroupResponse>),
    Syncing(i32, TestAnswer<GroupResponse>),
    /// Has a generation and an assignment, and heartbeats next at the given time.
    In(i32, Bytes, Duration),
}

struct Client {
    number: usize,
    id: ByteString,
    stage: Stage,
    /// Counts changes of metadata.
    version: usize,
    forgets: bool,
}

impl Client {
    fn instance(&self) -> Option<ByteString> {
        (self.number % 2 == 1).then(|| format!("i{}", self.number).into())
    }

    fn poll(&mut self, world: &mut World) {
        match &mut self.stage {
            Stage::Out => self.join(world),
            Stage::Joining(answer) => match answer.try_recv() {
                Ok(Ok(GroupResponse::Join(Ok(joined)))) => {
                    self.id = joined.member.clone();
                    let leads = !joined.members.is_empty() && !joined.skip_assignment;
                    let members = joined.members.iter().filter(|_| leads);
                    let assign = |member: &ByteString| Bytes::from(format!("{member} in {}", joined.generation));
                    let assignments = members.map(|one| (one.member.clone(), assign(&one.member))).collect();
                    if std::mem::take(&mut self.forgets) {
                        self.stage = Stage::In(joined.generation, Bytes::new(), world.shard.now.monotonic);
                    } else {
                        self.sync(world, joined.generation, assignments);
                    }
                }
                Ok(Ok(GroupResponse::Join(Err(refused)))) => {
                    self.id = match refused.error {
                        GroupError::MemberIdRequired => refused.member,
                        GroupError::UnknownMember | GroupError::FencedInstance => ByteString::new(),
                        _ => self.id.clone(),
                    };
                    self.stage = Stage::Out;
                }
                Ok(_) => self.stage = Stage::Out,
                Err(_) => {}
            },
            Stage::Syncing(generation, answer) => match answer.try_recv() {
                Ok(Ok(GroupResponse::Sync(Ok(synced)))) => {
                    self.stage = Stage::In(*generation, synced.assignment, world.shard.now.monotonic + HEARTBEAT);
                }
                Ok(Ok(GroupResponse::Sync(Err(error)))) => self.out(error),
                Ok(_) => self.stage = Stage::Out,
                Err(_) => {}
            },
            Stage::In(generation, _, next) if *next <= world.shard.now.monotonic => {
                *next = world.shard.now.monotonic + HEARTBEAT;
                let (generation, group) = (*generation, GROUP.into());
                let (member, instance) = (self.id.clone(), self.instance());
                let request = HeartbeatRequest { group, member, instance, generation, image: Arc::default() };
                let mut answer = world.shard.call(GroupRequest::Heartbeat(request));
                if let Ok(Ok(GroupResponse::Heartbeat(Err(error)))) = answer.try_recv() {
                    self.out(error);
                }
            }
            Stage::In(..) => {}
        }
    }

    fn out(&mut self, error: GroupError) {
        if matches!(error, GroupError::UnknownMember | GroupError::FencedInstance) {
            self.id = ByteString::new();
        }
        self.stage = Stage::Out;
    }

    fn join(&mut self, world: &mut World) {
        world.members += 1;
        let ms = |duration: Duration| i32::try_from(duration.as_millis()).expect("short");
        let metadata = show::subscription(&format!("t{}", self.version));
        let request = JoinRequest {
            group: GROUP.into(),
            member: self.id.clone(),
            instance: self.instance(),
            client_id: format!("c{}", self.number).into(),
            client_host: "/host".into(),
            session_timeout_ms: ms(SESSION),
            rebalance_timeout_ms: ms(REBALANCE),
            protocol_type: "consumer".into(),
            protocols: vec![Protocol { name: "range".into(), metadata }],
            new_member: format!("m{}", world.members).into(),
            two_steps: self.number < 3,
            skips_assignment: true,
            image: Arc::default(),
        };
        self.stage = Stage::Joining(world.shard.call(GroupRequest::Join(request)));
    }

    fn sync(&mut self, world: &mut World, generation: i32, assignments: Vec<(ByteString, Bytes)>) {
        let request = SyncRequest {
            group: GROUP.into(),
            member: self.id.clone(),
            instance: self.instance(),
            generation,
            protocol_type: None,
            protocol: None,
            assignments,
            image: Arc::default(),
        };
        self.stage = Stage::Syncing(generation, world.shard.call(GroupRequest::Sync(request)));
    }
}

struct World {
    shard: TestShard<GroupShard>,
    members: usize,
}

struct Chaos {
    world: World,
    clients: BTreeMap<usize, Client>,
}

impl Chaos {
    fn new() -> Self {
        let world = World { shard: super::shard(super::rules()), members: 0 };
        Self { world, clients: BTreeMap::new() }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Start(number) => {
                let fresh = Client { number, id: ByteString::new(), stage: Stage::Out, version: 0, forgets: false };
                self.clients.entry(number).or_insert(fresh);
            }
            Action::Vanish(number) => drop(self.clients.remove(&number)),
            Action::Leave(number) => {
                if let Some(client) = self.clients.remove(&number) {
                    let leaving =
                        LeavingMember { member: client.id.clone(), instance: client.instance(), reason: None };
                    let request = GroupRequest::Leave { group: GROUP.into(), members: vec![leaving] };
                    drop(self.world.shard.call(request));
                }
            }
            Action::Change(number) => {
                if let Some(client) = self.clients.get_mut(&number) {
                    client.version += 1;
                    client.stage = Stage::Out;
                }
            }
            Action::Forget(number) => {
                if let Some(client) = self.clients.get_mut(&number) {
                    client.forgets = true;
                }
            }
            Action::Advance(ms) => self.advance(Duration::from_millis(ms.into())),
            Action::Hold(held) => self.world.shard.log.hold(held),
            Action::Refuse(refused) => self.world.shard.log.refuse(refused.then_some(WriteError::Storage)),
            Action::Reload => self.reload(),
        }
        self.world.shard.turn();
        super::check_replay(&self.world.shard);
    }

    /// Fails over to a new coordinator. As in Kafka, it does not know which members have yet to sync and will not evict
    /// them. Clients that skipped SyncGroup therefore send it now, as real clients do immediately.
    fn reload(&mut self) {
        self.world.shard.reload();
        for client in self.clients.values_mut() {
            if let Stage::In(generation, assignment, _) = &client.stage
                && assignment.is_empty()
            {
                client.sync(&mut self.world, *generation, Vec::new());
            }
        }
    }

    fn advance(&mut self, by: Duration) {
        let until = self.world.shard.now.monotonic + by;
        while self.world.shard.now.monotonic < until {
            for client in self.clients.values_mut() {
                client.poll(&mut self.world);
            }
            self.world.shard.advance(POLL.min(until - self.world.shard.now.monotonic));
        }
    }

    /// Checks that the group stabilizes within twice the rebalance timeout after the last fault.
    fn check_it_settles(&mut self) {
        self.act(Action::Hold(false));
        self.act(Action::Refuse(false));
        self.clients.values_mut().for_each(|client| client.forgets = false);
        self.advance(2 * REBALANCE);
        super::check_replay(&self.world.shard);
        let Some(group) = self.world.shard.machine().groups.get(GROUP) else {
            assert!(self.clients.is_empty(), "clients are running but the group does not exist");
            return;
        };
        if self.clients.is_empty() {
            assert_eq!(group.state, GroupState::Empty);
            return;
        }
        assert_eq!(group.state, GroupState::Stable, "not stable after twice the rebalance timeout");
        let members: Vec<_> = group.members().map(|member| member.id.clone()).collect();
        assert_eq!(members.len(), self.clients.len(), "group members do not match the running clients");
        assert!(group.leader.as_ref().is_some_and(|leader| members.contains(leader)), "the leader is not a member");
        for client in self.clients.values() {
            let Stage::In(generation, assignment, _) = &client.stage else {
                panic!("client {} has not joined", client.number)
            };
            assert_eq!(*generation, group.generation, "client {} is in a different generation", client.number);
            assert!(!assignment.is_empty(), "client {} has no assignment", client.number);
            let known = group.member(&client.id).map(|member| &member.assignment);
            assert_eq!(
                known,
                Some(assignment),
                "client {} has a different assignment than the coordinator",
                client.number
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn whoever_is_left_forms_a_stable_group(actions in prop::collection::vec(action(), 1..60)) {
        let mut chaos = Chaos::new();
        for action in actions {
            chaos.act(action);
        }
        chaos.check_it_settles();
    }
}

/// Regression test for a case the property test found, in which a client that skipped SyncGroup waited forever.
#[test]
fn who_has_not_asked_before_the_coordinator_moves_asks_the_next_one() {
    let mut chaos = Chaos::new();
    for action in [Action::Start(1), Action::Start(4), Action::Forget(4), Action::Advance(6001), Action::Reload] {
        chaos.act(action);
    }
    chaos.check_it_settles();
}
