//! Randomized test: members start, leave, crash and change subscriptions while the log stalls, rejects writes and fails
//! over. Once the faults stop, the remaining members must quickly form a stable group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_config::group::assignment::AssignmentSettings;
use proptest::prelude::*;

use super::super::error::GroupError;
use super::super::request::{GroupRequest, GroupResponse, HeartbeatRequest, JoinRequest, LeavingMember, SyncRequest};
use super::super::shard::GroupShard;
use super::super::state::classic::{GroupState, Protocol};
use super::show;
use crate::runtime::log::WriteError;
use crate::runtime::testing::{PendingResponse, TestShard};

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
    Crash(usize),
    Leave(usize),
    /// Rejoins with different metadata.
    Change(usize),
    /// Skips SyncGroup after the next join.
    SkipSync(usize),
    Advance(u16),
    StallLog(bool),
    FailWrites(bool),
    Reload,
}

fn action() -> impl Strategy<Value = Action> {
    let client = 0..CLIENTS;
    prop_oneof![
        6 => client.clone().prop_map(Action::Start),
        3 => client.clone().prop_map(Action::Crash),
        2 => client.clone().prop_map(Action::Leave),
        2 => client.clone().prop_map(Action::Change),
        2 => client.prop_map(Action::SkipSync),
        8 => (1_u16..12_000).prop_map(Action::Advance),
        1 => any::<bool>().prop_map(Action::StallLog),
        1 => any::<bool>().prop_map(Action::FailWrites),
        1 => Just(Action::Reload),
    ]
}

/// A client's protocol state.
enum Stage {
    /// Needs to join.
    Unjoined,
    Joining(PendingResponse<GroupResponse>),
    Syncing(i32, PendingResponse<GroupResponse>),
    /// Has a generation and an assignment, and heartbeats next at the given time.
    Stable(i32, Bytes, Duration),
}

struct Client {
    number: usize,
    id: ByteString,
    stage: Stage,
    /// Counts changes of metadata.
    version: usize,
    skips_sync: bool,
}

impl Client {
    fn instance(&self) -> Option<ByteString> {
        (self.number % 2 == 1).then(|| format!("i{}", self.number).into())
    }

    fn poll(&mut self, sim: &mut Simulation) {
        match &mut self.stage {
            Stage::Unjoined => self.join(sim),
            Stage::Joining(response) => match response.try_recv() {
                Ok(Ok(GroupResponse::Join(Ok(joined)))) => {
                    self.id = joined.member.clone();
                    let is_leader = !joined.members.is_empty() && !joined.skip_assignment;
                    let members = joined.members.iter().filter(|_| is_leader);
                    let assign = |member: &ByteString| Bytes::from(format!("{member} in {}", joined.generation));
                    let assignments = members.map(|entry| (entry.member.clone(), assign(&entry.member))).collect();
                    if std::mem::take(&mut self.skips_sync) {
                        self.stage = Stage::Stable(joined.generation, Bytes::new(), sim.shard.now.monotonic);
                    } else {
                        self.sync(sim, joined.generation, assignments);
                    }
                }
                Ok(Ok(GroupResponse::Join(Err(refused)))) => {
                    self.id = match refused.error {
                        GroupError::MemberIdRequired => refused.member,
                        GroupError::UnknownMember | GroupError::FencedInstance => ByteString::new(),
                        _ => self.id.clone(),
                    };
                    self.stage = Stage::Unjoined;
                }
                Ok(_) => self.stage = Stage::Unjoined,
                Err(_) => {}
            },
            Stage::Syncing(generation, response) => match response.try_recv() {
                Ok(Ok(GroupResponse::Sync(Ok(synced)))) => {
                    self.stage = Stage::Stable(*generation, synced.assignment, sim.shard.now.monotonic + HEARTBEAT);
                }
                Ok(Ok(GroupResponse::Sync(Err(error)))) => self.on_error(error),
                Ok(_) => self.stage = Stage::Unjoined,
                Err(_) => {}
            },
            Stage::Stable(generation, _, next) if *next <= sim.shard.now.monotonic => {
                *next = sim.shard.now.monotonic + HEARTBEAT;
                let (generation, group) = (*generation, GROUP.into());
                let (member, instance) = (self.id.clone(), self.instance());
                let request = HeartbeatRequest { group, member, instance, generation, image: Arc::default() };
                let mut response = sim.shard.call(GroupRequest::Heartbeat(request));
                if let Ok(Ok(GroupResponse::Heartbeat(Err(error)))) = response.try_recv() {
                    self.on_error(error);
                }
            }
            Stage::Stable(..) => {}
        }
    }

    fn on_error(&mut self, error: GroupError) {
        if matches!(error, GroupError::UnknownMember | GroupError::FencedInstance) {
            self.id = ByteString::new();
        }
        self.stage = Stage::Unjoined;
    }

    fn join(&mut self, sim: &mut Simulation) {
        sim.members += 1;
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
            new_member: format!("m{}", sim.members).into(),
            requires_known_member_id: self.number < 3,
            assignment: AssignmentSettings::default(),
            supports_skip_assignment: true,
            image: Arc::default(),
        };
        self.stage = Stage::Joining(sim.shard.call(GroupRequest::Join(request)));
    }

    fn sync(&mut self, sim: &mut Simulation, generation: i32, assignments: Vec<(ByteString, Bytes)>) {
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
        self.stage = Stage::Syncing(generation, sim.shard.call(GroupRequest::Sync(request)));
    }
}

struct Simulation {
    shard: TestShard<GroupShard>,
    members: usize,
}

struct Chaos {
    sim: Simulation,
    clients: BTreeMap<usize, Client>,
}

impl Chaos {
    fn new() -> Self {
        let sim = Simulation { shard: super::shard(super::rules()), members: 0 };
        Self { sim, clients: BTreeMap::new() }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Start(number) => {
                let fresh =
                    Client { number, id: ByteString::new(), stage: Stage::Unjoined, version: 0, skips_sync: false };
                self.clients.entry(number).or_insert(fresh);
            }
            Action::Crash(number) => drop(self.clients.remove(&number)),
            Action::Leave(number) => {
                if let Some(client) = self.clients.remove(&number) {
                    let leaving =
                        LeavingMember { member: client.id.clone(), instance: client.instance(), reason: None };
                    let request = GroupRequest::Leave { group: GROUP.into(), members: vec![leaving] };
                    drop(self.sim.shard.call(request));
                }
            }
            Action::Change(number) => {
                if let Some(client) = self.clients.get_mut(&number) {
                    client.version += 1;
                    client.stage = Stage::Unjoined;
                }
            }
            Action::SkipSync(number) => {
                if let Some(client) = self.clients.get_mut(&number) {
                    client.skips_sync = true;
                }
            }
            Action::Advance(ms) => self.advance(Duration::from_millis(ms.into())),
            Action::StallLog(held) => self.sim.shard.log.stall_commits(held),
            Action::FailWrites(refused) => self.sim.shard.log.fail_appends(refused.then_some(WriteError::Storage)),
            Action::Reload => self.reload(),
        }
        self.sim.shard.tick();
        super::check_replay(&self.sim.shard);
    }

    /// Fails over to a new coordinator. As in Kafka, it does not know which members have yet to sync and will not evict
    /// them. Clients that skipped SyncGroup therefore send it now, as real clients do immediately.
    fn reload(&mut self) {
        self.sim.shard.reload();
        for client in self.clients.values_mut() {
            if let Stage::Stable(generation, assignment, _) = &client.stage
                && assignment.is_empty()
            {
                client.sync(&mut self.sim, *generation, Vec::new());
            }
        }
    }

    fn advance(&mut self, by: Duration) {
        let until = self.sim.shard.now.monotonic + by;
        while self.sim.shard.now.monotonic < until {
            for client in self.clients.values_mut() {
                client.poll(&mut self.sim);
            }
            self.sim.shard.advance(POLL.min(until - self.sim.shard.now.monotonic));
        }
    }

    /// Checks that the group stabilizes within twice the rebalance timeout after the last fault.
    fn check_convergence(&mut self) {
        self.act(Action::StallLog(false));
        self.act(Action::FailWrites(false));
        self.clients.values_mut().for_each(|client| client.skips_sync = false);
        self.advance(2 * REBALANCE);
        super::check_replay(&self.sim.shard);
        let Some(group) = self.sim.shard.machine().groups.get(GROUP) else {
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
            let Stage::Stable(generation, assignment, _) = &client.stage else {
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
    fn remaining_members_form_a_stable_group(actions in prop::collection::vec(action(), 1..60)) {
        let mut chaos = Chaos::new();
        for action in actions {
            chaos.act(action);
        }
        chaos.check_convergence();
    }
}

/// Regression test for a case the property test found, in which a client that skipped SyncGroup waited forever.
#[test]
fn unsynced_member_syncs_with_the_new_coordinator() {
    let mut chaos = Chaos::new();
    for action in [Action::Start(1), Action::Start(4), Action::SkipSync(4), Action::Advance(6001), Action::Reload] {
        chaos.act(action);
    }
    chaos.check_convergence();
}
