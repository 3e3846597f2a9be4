//! Runs the scripts in `testdata/groups/*.txt`, which list one event per line followed by the expected output. After
//! every line, the live state is compared with a replay of the log.
//!
//! `REWRITE=1 cargo test` updates the expected output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_config::group::assignment::AssignmentSettings;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use goatq_runtime::resources::Holder;
use goatq_runtime::script_args::Args;
use goatq_storage::transaction::{ProducerEpoch, TxnEnd, TxnWriter};

use super::super::request::reset::ResetRequest;
use super::super::request::{
    CommitRequest, ConsumerHeartbeat, ConsumerLeave, FetchRequest, GroupRequest, GroupResponse, HeartbeatRequest,
    JoinRequest, LeavingMember, ListFilter, OffsetToCommit, SyncRequest, TopicFilter, TopicToCommit,
};
use super::super::shard::GroupShard;
use super::super::state::classic::Protocol;
use super::super::state::partitions::Partitions;
use super::{sharing, show};
use crate::runtime::log::WriteError;
use crate::runtime::testing::{PendingResponse, TestShard};

#[test]
fn scripts() {
    datadriven::walk("testdata/groups", |file| {
        let mut script = Script::new(super::rules());
        file.run(|case| match case.directive.as_str() {
            "run" => script.run(&case.input),
            other => panic!("no such directive: {other}"),
        });
    });
}

pub(super) struct Script {
    pub(super) shard: TestShard<GroupShard>,
    waiting: VecDeque<(String, PendingResponse<GroupResponse>)>,
    shown: usize,
    /// Counter for generating member ids.
    members: usize,
    /// The topics available to subscribe to.
    metadata: Arc<MetadataImage>,
}

/// Group-specific script argument parsing.
pub(super) trait GroupArgs {
    fn assignment(&self) -> AssignmentSettings;
    fn text(&self, name: &str) -> Option<ByteString>;
    fn group(&self) -> ByteString;
    fn texts(&self, name: &str) -> Vec<String>;
    /// Parses `topic/partition` items, each with an optional `:suffix`.
    fn partitions(&self, name: &str) -> Vec<(ByteString, i32, String)>;
    /// Parses `topic/partition` items, grouped by topic id.
    fn by_topic(&self, name: &str) -> Partitions;
    fn topics(&self, name: &str) -> Vec<(ByteString, Vec<i32>)>;
}

impl GroupArgs for Args {
    fn assignment(&self) -> AssignmentSettings {
        AssignmentSettings { interval: Duration::from_millis(self.or("interval", 0)), offloads: self.has("offload") }
    }

    fn text(&self, name: &str) -> Option<ByteString> {
        self.get::<String>(name).map(ByteString::from)
    }

    fn group(&self) -> ByteString {
        self.text("group").unwrap_or_else(|| "g".into())
    }

    fn texts(&self, name: &str) -> Vec<String> {
        self.list(name)
    }

    fn partitions(&self, name: &str) -> Vec<(ByteString, i32, String)> {
        let parse = |item: String| {
            let (topic_partition, rest) = item.split_once(':').unwrap_or((&item, ""));
            let (topic, partition) = topic_partition.split_once('/').expect("topic/partition");
            (topic.into(), partition.parse().expect("a partition"), rest.to_owned())
        };
        self.texts(name).into_iter().map(parse).collect()
    }

    fn by_topic(&self, name: &str) -> Partitions {
        let mut partitions = Partitions::new();
        for (topic, partition, _) in self.partitions(name) {
            partitions.entry(super::topic_id(&topic)).or_default().insert(partition);
        }
        partitions
    }

    fn topics(&self, name: &str) -> Vec<(ByteString, Vec<i32>)> {
        self.partitions(name).into_iter().map(|(topic, partition, _)| (topic, vec![partition])).collect()
    }
}

/// Converts a script's topic number to a topic id.
fn topic_id(number: u8) -> Uuid {
    let mut bytes = [0; 16];
    bytes[15] = number;
    Uuid(bytes)
}

impl Script {
    pub(super) fn new(rules: super::GroupRules) -> Self {
        Self { shard: super::shard(rules), waiting: VecDeque::new(), shown: 0, members: 0, metadata: Arc::default() }
    }

    pub(super) fn run(&mut self, input: &str) -> String {
        input.lines().flat_map(|line| self.line(line)).map(|line| line + "\n").collect()
    }

    /// Runs one script line and returns its output.
    fn line(&mut self, line: &str) -> Vec<String> {
        let (directive, args) = Args::parse(line);
        self.step(&directive, &args);
        assert!(args.unused().is_empty(), "unused arguments: {:?}", args.unused());
        self.shard.tick();
        super::check_replay(&self.shard);
        let mut lines = Vec::new();
        for batch in self.shard.log.batches_from(self.shown) {
            lines.extend(show::batch(&batch));
            self.shown += 1;
        }
        let waiting = std::mem::take(&mut self.waiting);
        for (name, mut response) in waiting {
            match response.try_recv() {
                Ok(response) => lines.push(format!("{name}: {}", show::format_response(response))),
                Err(_) => self.waiting.push_back((name, response)),
            }
        }
        lines
    }

    fn step(&mut self, directive: &str, args: &Args) {
        match directive {
            "rules" => self.change_rules(args),
            "clock" => self.shard.now.expiry_delay_ms = args.or("confirmed", true).then_some(0),
            "advance" => self.shard.advance(Duration::from_millis(args.or("ms", 0))),
            "jobs" => assert_eq!(self.shard.run_jobs(), args.or("count", 1)),
            "reload" => self.shard.reload(),
            "hold" => self.shard.log.stall_commits(true),
            "release" => self.shard.log.stall_commits(false),
            "refuse" => self.shard.log.fail_appends(Some(match args.or("with", "storage".to_owned()).as_str() {
                "too-large" => WriteError::TooLarge,
                _ => WriteError::Storage,
            })),
            "accept" => self.shard.log.fail_appends(None),
            "end-transaction" => self.end_transaction(args),
            "topics" => {
                let topics = args.texts("are").into_iter().map(|topic| {
                    let (name, partitions) = topic.split_once(':').expect("topic:partitions");
                    (name.to_owned(), partitions.parse().expect("a number"))
                });
                self.metadata = super::metadata(&topics.collect::<Vec<_>>(), self.metadata.changed_index + 1);
            }
            _ => {
                let name = args.or("as", directive.to_owned());
                let holder = Holder::new("user", &args.or("holder", String::new()));
                let request = self.request(directive, args).charged_to(holder);
                self.waiting.push_back((name, self.shard.call(request)));
            }
        }
    }

    fn change_rules(&mut self, args: &Args) {
        let mut rules = super::rules();
        rules.max_members = args.or("max-members", rules.max_members);
        rules.consumers.upgrades = !args.has("no-upgrades");
        rules.consumers.downgrades = !args.has("no-downgrades");
        rules.initial_rebalance_delay = Duration::from_millis(args.or("initial-delay", 3_000));
        let log = self.shard.log.copy();
        *self = Self { members: self.members, shown: self.shown, ..Self::new(rules) };
        self.shard.log = log;
        self.shard.reload();
    }

    fn request(&mut self, directive: &str, args: &Args) -> GroupRequest {
        let group = args.group();
        match directive {
            "join" => self.join(group, args),
            "sync" => GroupRequest::Sync(SyncRequest { image: self.metadata.clone(), ..sync(group, args) }),
            "heartbeat" => GroupRequest::Heartbeat(HeartbeatRequest {
                group,
                member: args.text("id").unwrap_or_default(),
                instance: args.text("instance"),
                generation: args.or("generation", 1),
                image: self.metadata.clone(),
            }),
            "leave" => {
                GroupRequest::Leave { group, members: args.texts("members").iter().map(|item| leaving(item)).collect() }
            }
            "commit" => GroupRequest::Commit(commit(group, args)),
            "reset" => GroupRequest::Reset(reset(group, args)),
            "fetch" => {
                let id = topic_id(args.or("topic-id", 0));
                let topics = args.topics("topics").into_iter().map(|(topic, partitions)| (topic, id, partitions));
                let topics = Some(topics.collect::<Vec<_>>()).filter(|topics| !topics.is_empty());
                let member = args.text("id").map(|id| (id, args.or("epoch", 1)));
                let client = args.text("client").map(|id| (id, "/host".into()));
                GroupRequest::Fetch(FetchRequest { group, topics, require_stable: args.has("stable"), member, client })
            }
            "delete-offsets" => GroupRequest::DeleteOffsets { group, topics: args.topics("topics") },
            "delete-groups" => GroupRequest::DeleteGroups(args.texts("groups").into_iter().map(Into::into).collect()),
            "beat" => GroupRequest::ConsumerHeartbeat(self.consumer_heartbeat(group, args)),
            "go" => GroupRequest::ConsumerLeave(ConsumerLeave {
                group,
                member: args.text("id").unwrap_or_default(),
                instance: args.text("instance"),
                is_temporary: args.has("for-a-while"),
            }),
            "evict" => GroupRequest::Evict,
            "describe-consumers" => GroupRequest::DescribeConsumers(group),
            "describe" => GroupRequest::Describe(group),
            "list" => GroupRequest::List(ListFilter {
                states: args.texts("states").into_iter().map(Into::into).collect(),
                types: args.texts("types").into_iter().map(Into::into).collect(),
            }),
            "topics-deleted" => {
                let id = topic_id(args.or("topic-id", 0));
                GroupRequest::TopicsDeleted(args.texts("topics").into_iter().map(|topic| (topic.into(), id)).collect())
            }
            _ => GroupRequest::Share(sharing::request(directive, group, args, &self.metadata)),
        }
    }

    /// Builds a consumer group heartbeat. A join sends all fields, and later heartbeats only the changes.
    fn consumer_heartbeat(&self, group: ByteString, args: &Args) -> ConsumerHeartbeat {
        let epoch = args.or("epoch", 0);
        let topics = args.has("topics").then(|| args.texts("topics").into_iter().map(Into::into).collect());
        let owned = args.has("held") || epoch == 0;
        let owned = owned.then(|| args.by_topic("held"));
        let denied = args.texts("denied");
        ConsumerHeartbeat {
            group,
            member: args.text("id").unwrap_or_default(),
            epoch,
            instance: args.text("instance"),
            rack: None,
            client_id: "c".into(),
            client_host: "/host".into(),
            rebalance_timeout_ms: (epoch == 0).then(|| args.or("rebalance", 60_000)),
            topics,
            pattern: args.text("pattern"),
            describable: TopicFilter::new(move |topic| !denied.iter().any(|name| name == topic)),
            assignor: args.text("assignor"),
            classic: None,
            owned,
            timeouts: super::TIMEOUTS,
            assignment: args.assignment(),
            image: self.metadata.clone(),
        }
    }

    fn join(&mut self, group: ByteString, args: &Args) -> GroupRequest {
        let version: i16 = args.or("version", 9);
        let member = args.text("id").unwrap_or_default();
        let client_id = args.text("client").unwrap_or_else(|| "c".into());
        let instance = args.text("instance");
        let protocol_type = args.text("type").unwrap_or_else(|| "consumer".into());
        let protocols = args.texts("protocols").into_iter().map(|offer| {
            let (name, payload) = offer.split_once(':').unwrap_or((&offer, "t"));
            let metadata = if protocol_type == *"consumer" {
                show::subscription(payload)
            } else {
                Bytes::from(payload.to_owned())
            };
            Protocol { name: name.into(), metadata }
        });
        let protocols = protocols.collect();
        if member.is_empty() {
            self.members += 1;
        }
        let new_member = format!("{}-{}", instance.as_ref().unwrap_or(&client_id), self.members).into();
        GroupRequest::Join(JoinRequest {
            assignment: args.assignment(),
            group,
            member,
            instance,
            client_id,
            client_host: "/host".into(),
            session_timeout_ms: args.or("session", 10_000),
            rebalance_timeout_ms: args.or("rebalance", 60_000),
            protocol_type,
            protocols,
            new_member,
            requires_known_member_id: version >= 4,
            supports_skip_assignment: version >= 9,
            image: self.metadata.clone(),
        })
    }

    fn end_transaction(&mut self, args: &Args) {
        let producer = ProducerEpoch { id: args.or("producer", 1), epoch: 0 };
        let committed = !args.has("abort");
        self.shard.end_transaction(&TxnEnd { producer, committed, coordinator_epoch: 0, has_later_epoch: false });
        // Transaction markers are not printed.
        self.shown += 1;
    }
}

fn sync(group: ByteString, args: &Args) -> SyncRequest {
    let assign = |item: &String| {
        let (member, assignment) = item.split_once(':').expect("member:assignment");
        (member.into(), show::assignment(assignment))
    };
    SyncRequest {
        group,
        member: args.text("id").unwrap_or_default(),
        instance: args.text("instance"),
        generation: args.or("generation", 1),
        protocol_type: args.text("type"),
        protocol: args.text("protocol"),
        assignments: args.texts("assign").iter().map(assign).collect(),
        image: Arc::default(),
    }
}

/// `id`, `id/instance` or `/instance`.
fn leaving(item: &str) -> LeavingMember {
    let (member, instance) = match item.split_once('/') {
        Some((member, instance)) => (member, Some(instance.into())),
        None => (item, None),
    };
    LeavingMember { member: member.into(), instance, reason: None }
}

fn reset(group: ByteString, args: &Args) -> ResetRequest {
    let base = |(topic, partition, offset): (_, _, String)| ((topic, partition), offset.parse().expect("an offset"));
    ResetRequest {
        commit: commit(group, args),
        bases: args.partitions("bases").into_iter().map(base).collect(),
        removes_members: args.has("remove-members"),
        consumer_session_timeout: super::TIMEOUTS.session_timeout,
    }
}

fn commit(group: ByteString, args: &Args) -> CommitRequest {
    let topic_id = topic_id(args.or("topic-id", 0));
    let topics = args.partitions("offsets").into_iter().map(|(topic, partition, rest)| {
        let (offset, metadata) = rest.split_once(':').map_or((rest.as_str(), None), |(offset, m)| (offset, Some(m)));
        let offset = offset.parse().expect("an offset");
        let metadata = metadata.map(ByteString::from);
        TopicToCommit {
            topic,
            topic_id,
            offsets: vec![OffsetToCommit { partition, offset, leader_epoch: -1, metadata }],
        }
    });
    let producer = args
        .get("producer")
        .map(|id| TxnWriter { producer: ProducerEpoch { id, epoch: args.or("epoch", 0) }, admission: None });
    CommitRequest {
        transaction: producer,
        topics: topics.collect(),
        group,
        member: args.text("id").unwrap_or_default(),
        instance: args.text("instance"),
        generation: args.or("generation", -1),
        retention_ms: args.get("retention"),
        supports_group_not_found: args.or("version", 9) >= 9,
    }
}
