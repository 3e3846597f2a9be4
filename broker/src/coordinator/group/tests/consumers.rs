//! Randomized test: consumers start, leave and crash while the log stalls, rejects writes and fails over. Some use the
//! classic protocol, so the group migrates back and forth. No partition may ever have two owners, and once the faults
//! stop, the remaining consumers must share all partitions evenly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use proptest::prelude::*;

use super::super::consumer::Partitions;
use super::super::error::GroupError;
use super::super::request::{
    ConsumerHeartbeat, ConsumerLeave, GroupRequest, GroupResponse, Heard, LeavingMember, TopicFilter,
};
use super::super::shard::GroupShard;
use super::classic_client::ClassicClient;
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::testing::{TestAnswer, TestShard};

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
    Vanish(usize),
    Leave(usize),
    /// Sets how long a client takes to revoke partitions.
    Slow(usize, u16),
    /// Adds this many partitions to topic `t`.
    Grow(i32),
    Advance(u16),
    Hold(bool),
    Refuse(bool),
    Reload,
}

fn action() -> impl Strategy<Value = Action> {
    let client = 0..CLIENTS;
    prop_oneof![
        6 => (client.clone(), any::<bool>()).prop_map(|(client, classic)| Action::Start(client, classic)),
        2 => client.clone().prop_map(Action::Vanish),
        3 => client.clone().prop_map(Action::Leave),
        2 => (client, 0_u16..9_000).prop_map(|(client, ms)| Action::Slow(client, ms)),
        1 => (1..4).prop_map(Action::Grow),
        8 => (1_u16..12_000).prop_map(Action::Advance),
        1 => any::<bool>().prop_map(Action::Hold),
        1 => any::<bool>().prop_map(Action::Refuse),
        1 => Just(Action::Reload),
    ]
}

/// A model of Kafka's KIP-848 consumer.
struct Client {
    number: usize,
    id: ByteString,
    epoch: i32,
    uses: Partitions,
    /// The assignment being reconciled, and the time at which revocation completes.
    goal: Option<(Partitions, Duration)>,
    slowness: Duration,
    /// Whether the next heartbeat is a full one.
    full: bool,
    /// Whether the next heartbeat reports the owned partitions.
    news: bool,
    answer: Option<TestAnswer<GroupResponse>>,
    next: Duration,
}

impl Client {
    fn new(number: usize, id: usize) -> Self {
        Self {
            number,
            id: format!("m{id}").into(),
            epoch: 0,
            uses: Partitions::new(),
            goal: None,
            slowness: Duration::ZERO,
            full: true,
            news: true,
            answer: None,
            next: Duration::ZERO,
        }
    }

    fn instance(&self) -> Option<ByteString> {
        (self.number % 2 == 1).then(|| format!("i{}", self.number).into())
    }

    fn poll(&mut self, world: &mut World) {
        let now = world.shard.now.monotonic;
        if let Some(answer) = &mut self.answer {
            match answer.try_recv() {
                Ok(Ok(GroupResponse::ConsumerHeartbeat(result))) => self.hear(result, now),
                // The heartbeat's outcome is unknown.
                Ok(_) => self.full = true,
                Err(_) => return,
            }
            self.answer = None;
        }
        if let Some((goal, _)) = self.goal.take_if(|(_, ready)| *ready <= now) {
            (self.uses, self.news, self.next) = (goal, true, now);
        }
        if self.next <= now {
            self.next = now + HEARTBEAT;
            self.answer = Some(world.shard.call(GroupRequest::ConsumerHeartbeat(self.heartbeat(&world.metadata))));
        }
    }

    fn hear(&mut self, result: Result<Heard, GroupError>, now: Duration) {
        match result {
            Ok(heard) => {
                self.epoch = heard.epoch;
                if let Some(goal) = heard.assignment {
                    self.goal = Some((goal, now + self.slowness));
                }
            }
            Err(GroupError::UnreleasedInstance) => self.full = true,
            Err(_) => {
                (self.epoch, self.full, self.goal) = (0, true, None);
                self.uses.clear();
            }
        }
    }

    fn heartbeat(&mut self, metadata: &Arc<MetadataImage>) -> ConsumerHeartbeat {
        // Defer full heartbeats while revoking.
        let full = self.epoch == 0 || (self.goal.is_none() && std::mem::take(&mut self.full));
        // Do not report owned partitions while revoking.
        let news = (std::mem::take(&mut self.news) || full) && (self.goal.is_none() || self.epoch == 0);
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
            held: news.then(|| self.uses.clone()),
            times: super::TIMES,
            image: metadata.clone(),
        }
    }
}

pub(super) struct World {
    pub(super) shard: TestShard<GroupShard>,
    pub(super) metadata: Arc<MetadataImage>,
    partitions: i32,
    pub(super) started: usize,
}

/// A client of either protocol.
enum Party {
    Consumer(Client),
    Classic(ClassicClient),
}

impl Party {
    fn uses(&self) -> &Partitions {
        match self {
            Self::Consumer(client) => &client.uses,
            Self::Classic(client) => &client.uses,
        }
    }

    fn poll(&mut self, world: &mut World) {
        match self {
            Self::Consumer(client) => client.poll(world),
            Self::Classic(client) => client.poll(world),
        }
    }

    fn leave(self) -> GroupRequest {
        let group = GROUP.into();
        match self {
            Self::Consumer(client) => {
                let instance = client.instance();
                let returns = instance.is_some();
                GroupRequest::ConsumerLeave(ConsumerLeave { group, member: client.id, instance, returns })
            }
            Self::Classic(client) => {
                let leaving = LeavingMember { instance: client.instance(), member: client.id, reason: None };
                GroupRequest::Leave { group, members: vec![leaving] }
            }
        }
    }
}

struct Chaos {
    world: World,
    clients: BTreeMap<usize, Party>,
    /// Whether classic protocol clients revoke cooperatively.
    cooperative: bool,
}

impl Chaos {
    fn new(cooperative: bool) -> Self {
        let shard = super::shard(super::rules());
        let mut world = World { shard, metadata: Arc::default(), partitions: 5, started: 0 };
        world.look_around();
        Self { world, clients: BTreeMap::new(), cooperative }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Start(number, classic) => {
                self.world.started += 1;
                self.clients.entry(number).or_insert_with(|| match classic {
                    true => Party::Classic(ClassicClient::new(number, self.cooperative)),
                    false => Party::Consumer(Client::new(number, self.world.started)),
                });
            }
            Action::Vanish(number) => drop(self.clients.remove(&number)),
            Action::Leave(number) => {
                if let Some(client) = self.clients.remove(&number) {
                    drop(self.world.shard.call(client.leave()));
                }
            }
            Action::Slow(number, ms) => {
                let slowness = Duration::from_millis(ms.into());
                match self.clients.get_mut(&number) {
                    Some(Party::Consumer(client)) => client.slowness = slowness,
                    Some(Party::Classic(client)) => client.slowness = slowness,
                    None => {}
                }
            }
            Action::Grow(by) => {
                self.world.partitions += by;
                self.world.look_around();
            }
            Action::Advance(ms) => self.advance(Duration::from_millis(ms.into())),
            Action::Hold(held) => self.world.shard.log.hold(held),
            Action::Refuse(refused) => self.world.shard.log.refuse(refused.then_some(WriteError::Storage)),
            Action::Reload => self.world.shard.reload(),
        }
        self.world.shard.turn();
        super::check_replay(&self.world.shard);
    }

    fn advance(&mut self, by: Duration) {
        let until = self.world.shard.now.monotonic + by;
        while self.world.shard.now.monotonic < until {
            for client in self.clients.values_mut() {
                client.poll(&mut self.world);
            }
            self.check_use();
            self.world.shard.advance(POLL.min(until - self.world.shard.now.monotonic));
        }
    }

    /// Checks that no partition has two owners, and returns all owned partitions.
    fn check_use(&self) -> BTreeSet<(u8, i32)> {
        let mut used = BTreeSet::new();
        for (number, client) in &self.clients {
            for (topic, partitions) in client.uses() {
                for partition in partitions {
                    let first = used.insert((topic.0[15], *partition));
                    assert!(first, "partition {partition} of {topic:?} has two owners; the second is client {number}");
                }
            }
        }
        used
    }

    fn check_it_settles(&mut self) {
        self.act(Action::Hold(false));
        self.act(Action::Refuse(false));
        self.advance(Duration::from_secs(120));
        let machine = self.world.shard.machine();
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
        let is_classic = self.clients.values().all(|client| matches!(client, Party::Classic(_)));
        assert_eq!(classic.is_some(), is_classic, "the group type must match its members' protocols");
        let all = usize::try_from(self.world.partitions + 2).expect("not negative");
        assert_eq!(self.check_use().len(), all, "every partition must have an owner");
        for (number, client) in &self.clients {
            let uses = client.uses().values().map(BTreeSet::len).sum::<usize>();
            let share = all / self.clients.len();
            assert!(
                (share..=all.div_ceil(self.clients.len())).contains(&uses),
                "client {number} owns {uses} of {all} partitions"
            );
        }
    }
}

impl World {
    fn look_around(&mut self) {
        let topics = [("t".to_owned(), self.partitions), ("u".to_owned(), 2)];
        self.metadata = super::metadata(&topics, self.metadata.changed_index + 1);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_partition_is_used_twice_and_none_is_left(
        cooperative in any::<bool>(),
        actions in prop::collection::vec(action(), 1..60),
    ) {
        let mut chaos = Chaos::new(cooperative);
        for action in actions {
            chaos.act(action);
        }
        chaos.check_it_settles();
    }
}
