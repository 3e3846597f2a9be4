//! Randomized test: consumers start, leave and crash while the log stalls, rejects writes and fails over. Some use the
//! classic protocol, so the group migrates back and forth. No partition may ever have two owners, and once the faults
//! stop, the remaining consumers must share all partitions evenly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::assignment::AssignmentSettings;
use goatq_metadata::image::MetadataImage;
use proptest::prelude::*;

use super::super::error::GroupError;
use super::super::request::{
    ConsumerHeartbeat, ConsumerLeave, GroupRequest, GroupResponse, HeartbeatResult, LeavingMember, TopicFilter,
};
use super::super::shard::GroupShard;
use super::super::state::partitions::Partitions;
use super::classic_client::ClassicClient;
use crate::runtime::log::WriteError;
use crate::runtime::testing::{PendingResponse, TestShard};

pub(super) const GROUP: &str = "g";
const CLIENTS: usize = 4;
pub(super) const HEARTBEAT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(250);
/// Longer than any test run, because a member evicted for being slow would not find out immediately.
pub(super) const REBALANCE_MS: i32 = 3_600_000;

#[derive(Debug, Clone)]
enum Action {
    /// Starts a client, on the classic protocol if the flag is set. Odd-numbered clients are static members.
    Start(usize, bool),
    /// Stops a client without leaving the group.
    Crash(usize),
    Leave(usize),
    /// Sets how long a client takes to revoke partitions.
    Slow(usize, u16),
    /// Adds this many partitions to topic `t`.
    Grow(i32),
    Advance(u16),
    StallLog(bool),
    FailWrites(bool),
    Reload,
}

fn action() -> impl Strategy<Value = Action> {
    let client = 0..CLIENTS;
    prop_oneof![
        6 => (client.clone(), any::<bool>()).prop_map(|(client, classic)| Action::Start(client, classic)),
        2 => client.clone().prop_map(Action::Crash),
        3 => client.clone().prop_map(Action::Leave),
        2 => (client, 0_u16..9_000).prop_map(|(client, ms)| Action::Slow(client, ms)),
        1 => (1..4).prop_map(Action::Grow),
        8 => (1_u16..12_000).prop_map(Action::Advance),
        1 => any::<bool>().prop_map(Action::StallLog),
        1 => any::<bool>().prop_map(Action::FailWrites),
        1 => Just(Action::Reload),
    ]
}

/// A model of Kafka's KIP-848 consumer.
struct Client {
    number: usize,
    id: ByteString,
    epoch: i32,
    owned: Partitions,
    /// The assignment being reconciled, and the time at which revocation completes.
    goal: Option<(Partitions, Duration)>,
    revoke_delay: Duration,
    /// Whether the next heartbeat is a full one.
    full: bool,
    /// Whether the next heartbeat reports the owned partitions.
    report_owned: bool,
    response: Option<PendingResponse<GroupResponse>>,
    next: Duration,
}

impl Client {
    fn new(number: usize, id: usize) -> Self {
        Self {
            number,
            id: format!("m{id}").into(),
            epoch: 0,
            owned: Partitions::new(),
            goal: None,
            revoke_delay: Duration::ZERO,
            full: true,
            report_owned: true,
            response: None,
            next: Duration::ZERO,
        }
    }

    fn instance(&self) -> Option<ByteString> {
        (self.number % 2 == 1).then(|| format!("i{}", self.number).into())
    }

    fn poll(&mut self, sim: &mut Simulation) {
        let now = sim.shard.now.monotonic;
        if let Some(response) = &mut self.response {
            match response.try_recv() {
                Ok(Ok(GroupResponse::ConsumerHeartbeat(result))) => self.on_response(result, now),
                // The heartbeat's outcome is unknown.
                Ok(_) => self.full = true,
                Err(_) => return,
            }
            self.response = None;
        }
        if let Some((goal, _)) = self.goal.take_if(|(_, ready)| *ready <= now) {
            (self.owned, self.report_owned, self.next) = (goal, true, now);
        }
        if self.next <= now {
            self.next = now + HEARTBEAT;
            let heartbeat = self.heartbeat(sim);
            self.response = Some(sim.shard.call(GroupRequest::ConsumerHeartbeat(heartbeat)));
        }
    }

    fn on_response(&mut self, result: Result<HeartbeatResult, GroupError>, now: Duration) {
        match result {
            Ok(reply) => {
                self.epoch = reply.epoch;
                if let Some(goal) = reply.assignment {
                    self.goal = Some((goal, now + self.revoke_delay));
                }
            }
            Err(GroupError::UnreleasedInstance) => self.full = true,
            Err(_) => {
                (self.epoch, self.full, self.goal) = (0, true, None);
                self.owned.clear();
            }
        }
    }

    fn heartbeat(&mut self, sim: &Simulation) -> ConsumerHeartbeat {
        // Defer full heartbeats while revoking.
        let full = self.epoch == 0 || (self.goal.is_none() && std::mem::take(&mut self.full));
        // Do not report owned partitions while revoking.
        let report_owned = (std::mem::take(&mut self.report_owned) || full) && (self.goal.is_none() || self.epoch == 0);
        ConsumerHeartbeat {
            group: GROUP.into(),
            member: self.id.clone(),
            epoch: self.epoch,
            instance: self.instance(),
            rack: None,
            client_id: "c".into(),
            client_host: "/host".into(),
            rebalance_timeout_ms: full.then_some(REBALANCE_MS),
            topics: full.then(|| vec!["t".into(), "u".into()]),
            pattern: None,
            describable: TopicFilter::default(),
            assignor: None,
            classic: None,
            owned: report_owned.then(|| self.owned.clone()),
            timeouts: super::TIMEOUTS,
            assignment: sim.assignment,
            image: sim.metadata.clone(),
        }
    }
}

pub(super) struct Simulation {
    pub(super) shard: TestShard<GroupShard>,
    pub(super) metadata: Arc<MetadataImage>,
    partitions: i32,
    pub(super) started: usize,
    pub(super) assignment: AssignmentSettings,
}

/// A client of either protocol.
enum AnyClient {
    Consumer(Client),
    Classic(ClassicClient),
}

impl AnyClient {
    fn owned(&self) -> &Partitions {
        match self {
            Self::Consumer(client) => &client.owned,
            Self::Classic(client) => &client.owned,
        }
    }

    fn poll(&mut self, sim: &mut Simulation) {
        match self {
            Self::Consumer(client) => client.poll(sim),
            Self::Classic(client) => client.poll(sim),
        }
    }

    fn leave(self) -> GroupRequest {
        let group = GROUP.into();
        match self {
            Self::Consumer(client) => {
                let instance = client.instance();
                let is_temporary = instance.is_some();
                GroupRequest::ConsumerLeave(ConsumerLeave { group, member: client.id, instance, is_temporary })
            }
            Self::Classic(client) => {
                let leaving = LeavingMember { instance: client.instance(), member: client.id, reason: None };
                GroupRequest::Leave { group, members: vec![leaving] }
            }
        }
    }
}

struct Chaos {
    sim: Simulation,
    clients: BTreeMap<usize, AnyClient>,
    /// Whether classic protocol clients revoke cooperatively.
    cooperative: bool,
}

impl Chaos {
    fn new(cooperative: bool, assignment: AssignmentSettings) -> Self {
        let shard = super::shard(super::rules());
        let mut sim = Simulation { shard, metadata: Arc::default(), partitions: 5, started: 0, assignment };
        sim.update_metadata();
        Self { sim, clients: BTreeMap::new(), cooperative }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Start(number, classic) => {
                self.sim.started += 1;
                self.clients.entry(number).or_insert_with(|| match classic {
                    true => AnyClient::Classic(ClassicClient::new(number, self.cooperative)),
                    false => AnyClient::Consumer(Client::new(number, self.sim.started)),
                });
            }
            Action::Crash(number) => drop(self.clients.remove(&number)),
            Action::Leave(number) => {
                if let Some(client) = self.clients.remove(&number) {
                    drop(self.sim.shard.call(client.leave()));
                }
            }
            Action::Slow(number, ms) => {
                let revoke_delay = Duration::from_millis(ms.into());
                match self.clients.get_mut(&number) {
                    Some(AnyClient::Consumer(client)) => client.revoke_delay = revoke_delay,
                    Some(AnyClient::Classic(client)) => client.revoke_delay = revoke_delay,
                    None => {}
                }
            }
            Action::Grow(by) => {
                self.sim.partitions += by;
                self.sim.update_metadata();
            }
            Action::Advance(ms) => self.advance(Duration::from_millis(ms.into())),
            Action::StallLog(held) => self.sim.shard.log.stall_commits(held),
            Action::FailWrites(refused) => self.sim.shard.log.fail_appends(refused.then_some(WriteError::Storage)),
            Action::Reload => self.sim.shard.reload(),
        }
        self.sim.shard.tick();
        super::check_replay(&self.sim.shard);
    }

    fn advance(&mut self, by: Duration) {
        let until = self.sim.shard.now.monotonic + by;
        while self.sim.shard.now.monotonic < until {
            for client in self.clients.values_mut() {
                client.poll(&mut self.sim);
            }
            self.check_ownership();
            // A job takes up to three seconds.
            if self.sim.shard.now.monotonic.as_secs().is_multiple_of(4) {
                self.sim.shard.run_jobs();
            }
            self.sim.shard.advance(POLL.min(until - self.sim.shard.now.monotonic));
        }
    }

    /// Checks that no partition has two owners, and returns all owned partitions.
    fn check_ownership(&self) -> BTreeSet<(u8, i32)> {
        let mut used = BTreeSet::new();
        for (number, client) in &self.clients {
            for (topic, partitions) in client.owned() {
                for partition in partitions {
                    let first = used.insert((topic.0[15], *partition));
                    assert!(first, "partition {partition} of {topic:?} has two owners; the second is client {number}");
                }
            }
        }
        used
    }

    fn check_convergence(&mut self) {
        self.act(Action::StallLog(false));
        self.act(Action::FailWrites(false));
        self.advance(Duration::from_secs(120));
        let machine = self.sim.shard.machine();
        let (consumers, classic) = (machine.consumers.get(GROUP), machine.groups.get(GROUP));
        let consumers = consumers.map(|group| (group.state().name(), group.member_count()));
        let Some((state, members)) = classic.map(|group| (group.state.name(), group.member_count())).or(consumers)
        else {
            assert!(self.clients.is_empty(), "clients are running but the group does not exist");
            return;
        };
        assert_eq!(members, self.clients.len());
        assert_eq!(state, if members == 0 { "Empty" } else { "Stable" });
        if members == 0 {
            return;
        }
        let is_classic = self.clients.values().all(|client| matches!(client, AnyClient::Classic(_)));
        assert_eq!(classic.is_some(), is_classic, "the group type must match its members' protocols");
        let all = usize::try_from(self.sim.partitions + 2).expect("not negative");
        assert_eq!(self.check_ownership().len(), all, "every partition must have an owner");
        for (number, client) in &self.clients {
            let owned = client.owned().values().map(BTreeSet::len).sum::<usize>();
            let share = all / self.clients.len();
            assert!(
                (share..=all.div_ceil(self.clients.len())).contains(&owned),
                "client {number} owns {owned} of {all} partitions"
            );
        }
    }
}

impl Simulation {
    fn update_metadata(&mut self) {
        let topics = [("t".to_owned(), self.partitions), ("u".to_owned(), 2)];
        self.metadata = super::metadata(&topics, self.metadata.changed_index + 1);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_partition_has_exactly_one_owner(
        cooperative in any::<bool>(),
        interval in (0_u64..3).prop_map(Duration::from_secs),
        offloads in any::<bool>(),
        actions in prop::collection::vec(action(), 1..60),
    ) {
        let mut chaos = Chaos::new(cooperative, AssignmentSettings { interval, offloads });
        for action in actions {
            chaos.act(action);
        }
        chaos.check_convergence();
    }
}
