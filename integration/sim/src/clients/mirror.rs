//! The clients of a mirror run: an operator, and a producer that gives the source compaction gaps.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use goatq_metadata::decide::mirrors::CreateMirror;
use goatq_metadata::record::{MirrorRecord, SourceProperty};
use goatq_protocol::message::describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, ShareOffsetsGroup};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Message;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::fail_back::{REVOKED_USER, set_user};
use goatq_traffic::client::Client;
use goatq_traffic::group::{committed, coordinator};
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::{BEST_EFFORT_TOPIC, LOAD, Shared, TXN_TOPIC, committer, creator, random_sleep, share_consumer};

const COMPACTED_TOPIC: &str = "compacted";
/// The topics that the mirror copies.
pub(crate) const TOPICS: [&str; 4] = [LOAD, TXN_TOPIC, BEST_EFFORT_TOPIC, COMPACTED_TOPIC];

#[derive(Message)]
#[message(key = Envelope, versions = "10000", flexible = "10000+")]
struct MirrorRequest {
    json: Bytes,
}

#[derive(Message)]
#[message(key = Envelope, versions = "10000", flexible = "10000+")]
struct MirrorResponse {
    json: Bytes,
}

/// Creates a mirror and promotes it on request.
#[derive(Default)]
pub(crate) struct MirrorOperator {
    /// The nodes of the cluster that holds the mirror.
    nodes: Vec<i32>,
    pub(crate) is_promoted: Cell<bool>,
    /// What the checks before the promotion reported as missing.
    pub(crate) gaps: RefCell<String>,
    /// Set by the simulation to promote the mirror: `true` for a forced promotion.
    pub(crate) promote: Cell<Option<bool>>,
    /// After the promotion, the offsets of the committer's group and of the share group.
    pub(crate) offsets: Cell<Option<[GroupOffset; 2]>>,
}

/// Where a group is in the first partition of the load.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupOffset {
    pub(crate) copied: i64,
    /// `None` after a forced promotion.
    pub(crate) original: Option<i64>,
}

impl MirrorOperator {
    pub(crate) fn new(nodes: Vec<i32>) -> Self {
        Self { nodes, ..Self::default() }
    }

    async fn client(&self, shared: &Shared) -> Client {
        Client::once_ready(shared, StdRng::seed_from_u64(shared.seed)).await.with_nodes(self.nodes.clone())
    }

    /// Mirrors the topics that match a pattern from the cluster at `source`.
    pub(crate) async fn run(&self, shared: &Shared, source: String, topics: String) {
        let mut client = self.client(shared).await;
        random_sleep(&mut client.rng, 3_000).await;
        let (source, topics) = (source.into(), topics.into());
        let properties = vec![SourceProperty { key: "goatq.copy".into(), value: "users".into() }];
        let mirror = MirrorRecord {
            name: "m".into(),
            source,
            properties,
            topics,
            groups: ".*".into(),
            ..MirrorRecord::default()
        };
        let create = json!({ "create": CreateMirror { mirror, replace: true, validate_only: false } });
        while call(shared, &mut client, &create).await["Ok"].is_null() {}
        set_user(&mut Client::new(shared, StdRng::seed_from_u64(shared.seed)), REVOKED_USER, true).await;
        while self.promote.get().is_none() {
            random_sleep(&mut client.rng, 100).await;
        }
        self.promote_now(shared, self.promote.get() == Some(true)).await;
    }

    pub(crate) async fn promote_now(&self, shared: &Shared, force: bool) {
        let mut client = self.client(shared).await;
        for accept_gaps in [false, true] {
            let promote =
                json!({ "promote": { "name": "m", "force": force, "dry_run": false, "accept_gaps": accept_gaps } });
            loop {
                let result = call(shared, &mut client, &promote).await["Ok"].take();
                if result["promoted"] == true {
                    return self.is_promoted.set(true);
                }
                if !accept_gaps && result["gaps"].as_array().is_some_and(|gaps| !gaps.is_empty()) {
                    self.gaps.replace(result["gaps"].to_string());
                    break;
                }
            }
        }
    }

    /// Waits for the promotion and sets [`Self::offsets`].
    pub(crate) async fn read_offsets(&self, shared: &Shared) {
        let mut client = self.client(shared).await;
        while !self.is_promoted.get() {
            random_sleep(&mut client.rng, 100).await;
        }
        let mut committed = GroupOffset { copied: group_offset(&mut client, committer::GROUP).await, original: None };
        let mut start = GroupOffset { copied: start_offset(&mut client).await, original: None };
        if self.promote.get() != Some(true) {
            let mut source = Client::new(shared, client.rng);
            committed.original = Some(group_offset(&mut source, committer::GROUP).await);
            start.original = Some(start_offset(&mut source).await);
        }
        self.offsets.set(Some([committed, start]));
    }
}

/// Returns the result of a call to a random node, or null without a response.
pub(super) async fn call(shared: &Shared, client: &mut Client, call: &Json) -> Json {
    random_sleep(&mut client.rng, 300).await;
    let (node, request) = (client.random_node(), MirrorRequest { json: call.to_string().into() });
    let response = client.request_within(Duration::from_secs(8), node, &request, 10_000).await;
    let result: Json =
        response.ok().and_then(|response| serde_json::from_slice(&response.json).ok()).unwrap_or_default();
    shared.history.borrow_mut().trace.note(shared.now(), format_args!("mirror call at {node}: {result}"));
    result
}

pub(super) async fn group_offset(client: &mut Client, group: &'static str) -> i64 {
    loop {
        let node = coordinator(client, group).await;
        match committed(client, node, group, (LOAD, 0)).await {
            Some(offset) => return offset,
            None => random_sleep(&mut client.rng, 200).await,
        }
    }
}

/// Returns the share group's start offset in the first partition of the load, or -1.
async fn start_offset(client: &mut Client) -> i64 {
    let groups = vec![ShareOffsetsGroup { group_id: share_consumer::GROUP.into(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    loop {
        let node = coordinator(client, share_consumer::GROUP).await;
        if let Ok(response) = client.request(node, &request, 0).await
            && let [group] = &response.groups[..]
            && group.error_code == 0
        {
            let load = group.topics.iter().filter(|topic| topic.topic_name == LOAD);
            match load.flat_map(|topic| &topic.partitions).find(|partition| partition.partition_index == 0) {
                None => return -1,
                Some(partition) if partition.error_code == 0 => return partition.start_offset,
                Some(_) => {}
            }
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

/// Writes records that compaction keeps, among many that it removes.
pub(crate) async fn produce_compacted(shared: Rc<Shared>) {
    let mut client = Client::new(&shared, StdRng::seed_from_u64(!shared.seed));
    let configs = [("cleanup.policy", "compact".to_owned()), ("min.cleanable.dirty.ratio", "0".to_owned())];
    creator::create(&shared, &mut client, (COMPACTED_TOPIC, &configs), 1).await;
    let target = (COMPACTED_TOPIC.to_owned(), 0);
    for number in (0..).take_while(|_| !shared.draining()) {
        random_sleep(&mut client.rng, 100).await;
        let value = Value { producer: 2_000, number };
        shared.history.borrow_mut().best_effort.entry(target.clone()).or_default().insert(value);
        let bytes = value.to_bytes();
        let key = if client.rng.random_bool(0.2) { &bytes[..] } else { b"k" };
        // A lost record is lost for the mirror too.
        try_produce(&shared, &mut client, &target, key).await;
    }
}

/// Sends one record, whose key is also its value.
pub(super) async fn try_produce(shared: &Shared, client: &mut Client, target: &PartitionKey, key: &[u8]) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let record = NewRecord { timestamp: shared.env.wall_ms(), key: Some(key), value: Some(key), headers: &[] };
    builder.push(record).expect("a small record always fits");
    let records = Some(builder.build().expect("a small batch always encodes").into());
    let partition_data = vec![PartitionProduceData { index: target.1, records }];
    let topic_data = vec![TopicProduceData { name: target.0.as_str().into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 1_000, topic_data, ..ProduceRequest::default() };
    if let Some(leader) = client.leader(target).await {
        let _ = client.request(leader.node, &request, 9).await;
        client.invalidate_leader(target);
    }
}
