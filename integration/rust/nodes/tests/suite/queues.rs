//! Work queues at the wire level. `integration/suites/queues` tests them with stock clients.

mod dead_letters;
mod empty_batches;
mod keeping;
mod memory;
mod produce;
mod retention;
mod workers;

use std::time::{SystemTime, UNIX_EPOCH};

use goatq_integration::cluster::{partition, send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};
use goatq_protocol::message::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use goatq_protocol::message::{CreateTopicsRequest, FetchRequest, FindCoordinatorRequest, ProduceRequest};
use goatq_protocol::record::{BatchBuilder, BatchOptions, Limits, NewRecord, RecordHeader, split};
use goatq_protocol::{ErrorCode, Uuid};

use crate::groups::shares::{GROUP, rewind};

const TOPIC: &str = "jobs";

/// Splits `name=value` pairs that spaces separate.
fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split(' ').filter_map(|pair| pair.split_once('='))
}

/// Creates a topic with one partition.
fn create(node: &Node, name: &str, replicas: &[i32], configs: &str) {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() }],
        configs: pairs(configs)
            .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
            .collect(),
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..Default::default() };
    wait_until("the topic is created", || {
        let result = send_request(node, &request, 7)?.topics.remove(0);
        anyhow::ensure!([0, ErrorCode::TopicAlreadyExists.code()].contains(&result.error_code), "{result:?}");
        Ok(Some(()))
    })
    .unwrap();
}

/// Starts [`GROUP`] at offset 0 of [`TOPIC`], and returns the topic's id.
fn subscribe(nodes: &[Node]) -> Uuid {
    let mut nodes = nodes.iter().cycle();
    wait_until("the coordinator has initialized the share partition", || {
        let node = nodes.next().unwrap();
        send_request(node, &FindCoordinatorRequest { key: GROUP.into(), ..Default::default() }, 0)?;
        let topics = send_request(node, &rewind(TOPIC), 0)?.responses;
        Ok(topics.iter().find(|topic| topic.partitions[0].error_code == 0).map(|topic| topic.topic_id))
    })
    .unwrap()
}

/// Creates an empty queue on node 1, for its metrics.
pub(crate) fn create_idle_queue(nodes: &[Node]) {
    create(&nodes[0], TOPIC, &[1], "queue.enable=true");
    subscribe(nodes);
}

fn leader<'a>(nodes: &'a [Node], topic: &str) -> &'a Node {
    let leads = |(id, node): &(i32, &Node)| {
        node.pid().is_some() && matches!(partition(node, topic, 0), Ok(Some(found)) if found.leader_id == *id)
    };
    wait_until("a leader", || Ok((1..).zip(nodes).find(leads))).unwrap().1
}

/// Builds a request for [`TOPIC`]. Each record is a word, which is its key and value, followed by its headers.
fn request(options: BatchOptions, records: &[&str]) -> ProduceRequest {
    let timestamp = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let mut batch = BatchBuilder::new(options);
    for record in records {
        let header = |(key, value): (&str, &str)| RecordHeader {
            key: key.to_owned().into(),
            value: Some(value.to_owned().into()),
        };
        let (word, headers) = (record.split(' ').next().map(str::as_bytes), Vec::from_iter(pairs(record).map(header)));
        batch.push(NewRecord { timestamp, key: word, value: word, headers: &headers }).unwrap();
    }
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into()) }];
    let topic_data = vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }];
    ProduceRequest { acks: -1, timeout_ms: 15_000, topic_data, ..Default::default() }
}

fn try_produce(nodes: &[Node], request: &ProduceRequest) -> PartitionProduceResponse {
    send_request(leader(nodes, TOPIC), request, 12).unwrap().responses.remove(0).partition_responses.remove(0)
}

/// Retries until the batch is acknowledged, and returns its base offset.
fn produce_with(nodes: &[Node], options: BatchOptions, records: &[&str]) -> i64 {
    let request = request(options, records);
    wait_until("the batch is acknowledged", || {
        let response = try_produce(nodes, &request);
        anyhow::ensure!(response.error_code == 0, "{response:?}");
        Ok(Some(response.base_offset))
    })
    .unwrap()
}

fn produce(nodes: &[Node], records: &[&str]) -> i64 {
    produce_with(nodes, BatchOptions::default(), records)
}

/// Returns the records of a topic, aborted ones too, in the form that [`request`] takes.
fn read(nodes: &[Node], topic: &str) -> Vec<(i64, String)> {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let request = FetchRequest {
        topics: vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let fetched = send_request(leader(nodes, topic), &request, 12).unwrap().responses.remove(0).partitions.remove(0);
    let batches = split(&fetched.records.unwrap_or_default().into_bytes())
        .map(Result::unwrap)
        .filter(|batch| !batch.header().is_control());
    let records = batches.flat_map(|batch| batch.records(Limits::default())).map(Result::unwrap).map(|record| {
        assert_eq!(record.key, record.value);
        let mut text = record.value.unwrap_or_default().escape_ascii().to_string();
        for RecordHeader { key, value } in record.headers {
            text += &format!(" {}={}", key.escape_ascii(), value.unwrap().escape_ascii());
        }
        (record.offset, text)
    });
    records.collect()
}

/// Waits until the samples of [`TOPIC`] in a metric have this sum.
#[track_caller]
fn await_metric(nodes: &[Node], name: &str, expected: u32) {
    wait_until(&format!("{name} is {expected}"), || {
        let text: String = nodes
            .iter()
            .filter(|node| node.pid().is_some())
            .map(|node| node.get("/metrics"))
            .collect::<Result<_, _>>()?;
        let samples: Vec<_> = text
            .lines()
            .filter(|line| line.starts_with(name) && line.contains(&format!("topic=\"{TOPIC}\"")))
            .collect();
        let sum: f64 = samples.iter().map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum();
        anyhow::ensure!(!samples.is_empty() && sum == f64::from(expected), "{samples:?}");
        Ok(Some(()))
    })
    .unwrap();
}

fn restart_all(nodes: &mut [Node]) {
    nodes.iter_mut().filter(|node| node.pid().is_some()).for_each(|node| node.kill().unwrap());
    nodes.iter_mut().for_each(|node| node.restart().unwrap());
}
