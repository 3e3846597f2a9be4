//! The workload's topics, their configs and write patterns.

use anyhow::{Context, ensure};
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use goatq_protocol::message::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use goatq_protocol::message::metadata::{MetadataRequest, MetadataRequestTopic};
use goatq_protocol::{ErrorCode, Uuid};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{COMMIT_TOPIC, Load, Target};
use crate::crash_image::history::Cleanup;

const CREATE_TOPICS: i16 = 7;
const DELETE_TOPICS: i16 = 6;
const METADATA: i16 = 12;
/// Number of distinct transient topic names.
pub(super) const NAMES: usize = 4;

/// A topic and how it is written to.
#[derive(Debug)]
pub(super) struct TopicSpec {
    pub(super) name: String,
    pub(super) partitions: i32,
    pub(super) cleanup: Cleanup,
    /// Relative probability of being chosen.
    pub(super) weight: u32,
    configs: &'static [(&'static str, &'static str)],
    /// Maximum partitions per request.
    spread: i32,
    /// One in this many batches is large; 0 for none.
    large_one_in: u32,
}

impl TopicSpec {
    /// Picks the partitions and record sizes of one request.
    pub(super) fn draw(&self, topic: Uuid, serial: u32, rng: &mut StdRng) -> Vec<(Target, Vec<u32>)> {
        let count = rng.random_range(1..=self.spread.min(self.partitions));
        let first = rng.random_range(0..self.partitions);
        let keyed = self.cleanup == Cleanup::Compacted;
        let one = |n| {
            let partition = (first + n) % self.partitions;
            (Target { topic, serial, partition, keyed }, self.sizes(rng))
        };
        (0..count).map(one).collect()
    }

    fn sizes(&self, rng: &mut StdRng) -> Vec<u32> {
        let (records, bytes) = match rng.random_range(0..20) {
            _ if self.large_one_in > 0 && rng.random_ratio(1, self.large_one_in) => {
                (rng.random_range(8..60), 4_000..12_000)
            }
            0..3 => (rng.random_range(5..50), 100..1_500),
            _ => (rng.random_range(1..5), 0..300),
        };
        (0..records).map(|_| rng.random_range(bytes.clone())).collect()
    }
}

/// Returns the topics that are never deleted.
pub(super) fn permanent(wide_partitions: i32) -> Vec<TopicSpec> {
    let spec = |name: &str, partitions, cleanup, weight, configs, spread, large_one_in| {
        let name = name.to_owned();
        TopicSpec { name, partitions, cleanup, weight, configs, spread, large_one_in }
    };
    const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");
    const FAST_DELETE: (&str, &str) = ("file.delete.delay.ms", "500");
    vec![
        spec(COMMIT_TOPIC, 3, Cleanup::Never, 3, &[], 3, 40),
        spec("many", wide_partitions, Cleanup::Never, 4, &[], 40, 0),
        spec("ticking", 3, Cleanup::Never, 2, &[("segment.ms", "200")], 2, 0),
        spec("cut", 2, Cleanup::DeleteRecords, 2, &[SMALL_SEGMENTS, FAST_DELETE], 1, 8),
        spec("aged", 2, Cleanup::Retention, 2, &[SMALL_SEGMENTS, FAST_DELETE, ("retention.bytes", "2097152")], 1, 8),
        spec(
            "compacted",
            3,
            Cleanup::Compacted,
            3,
            &[
                ("cleanup.policy", "compact"),
                ("min.cleanable.dirty.ratio", "0.01"),
                ("segment.ms", "300"),
                SMALL_SEGMENTS,
                FAST_DELETE,
            ],
            3,
            100,
        ),
    ]
}

/// Returns a transient topic. Names repeat after [`NAMES`] topics.
pub(super) fn transient(number: usize, partitions: i32) -> TopicSpec {
    TopicSpec {
        name: format!("passing-{}", number % NAMES),
        partitions,
        cleanup: Cleanup::Never,
        weight: 0,
        configs: &[],
        spread: 3,
        large_one_in: 20,
    }
}

/// Creates the topic and returns its id.
pub(super) fn create(load: &Load, spec: &TopicSpec) -> anyhow::Result<Uuid> {
    let configs =
        spec.configs.iter().map(|&(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let topic = CreatableTopic {
        name: spec.name.as_str().into(),
        num_partitions: spec.partitions,
        replication_factor: 1,
        configs: configs.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false };
    loop {
        let response = load.request(&request, CREATE_TOPICS)?;
        let topic = response.topics.first().context("empty response")?;
        if topic.error_code == 0 {
            return Ok(topic.topic_id);
        }
        // The node was killed before it responded to an earlier attempt.
        if topic.error_code == ErrorCode::TopicAlreadyExists.code() {
            return id_of(load, &spec.name);
        }
        let retriable = [ErrorCode::RequestTimedOut, ErrorCode::NotController];
        let retriable = retriable.iter().any(|error| error.code() == topic.error_code);
        ensure!(retriable, "{}: error {}: {:?}", spec.name, topic.error_code, topic.error_message);
    }
}

fn id_of(load: &Load, name: &str) -> anyhow::Result<Uuid> {
    let topic = MetadataRequestTopic { name: Some(name.into()), ..MetadataRequestTopic::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
    let topic = load.request(&request, METADATA)?.topics.pop().context("empty response")?;
    ensure!(topic.error_code == 0, "{name}: error {}", topic.error_code);
    Ok(topic.topic_id)
}

/// Deletes the topic.
pub(super) fn delete(load: &Load, topic_id: Uuid) -> anyhow::Result<()> {
    let topics = vec![DeleteTopicState { name: None, topic_id }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 30_000, ..DeleteTopicsRequest::default() };
    loop {
        let response = load.request(&request, DELETE_TOPICS)?;
        let code = response.responses.first().context("empty response")?.error_code;
        // The id is unknown if the node deleted the topic but was killed before responding.
        if [ErrorCode::None, ErrorCode::UnknownTopicId].iter().any(|known| known.code() == code) {
            return Ok(());
        }
        let retriable = [ErrorCode::RequestTimedOut, ErrorCode::NotController];
        ensure!(retriable.iter().any(|error| error.code() == code), "deletion: error {code}");
    }
}
