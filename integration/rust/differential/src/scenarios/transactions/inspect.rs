//! Read-only requests that show what transactions have left behind.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::message::describe_producers::TopicRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchResponse, FetchTopic};
use goatq_protocol::message::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use goatq_protocol::message::{
    DescribeProducersRequest, DescribeTransactionsRequest, FetchRequest, ListTransactionsRequest, OffsetFetchRequest,
};

use super::{PARTITIONS, UNASSIGNED_ID, partition_index};
use crate::{ADMIN, Client, Sequence, Topic};

pub(super) fn describe_transactions(s: &Sequence, client: Client, id: &ByteString) -> Result<()> {
    let mut transactional_ids = vec![id.clone()];
    transactional_ids.extend(s.several(0..2, || s.pick(&["".into(), s.name("unknown")])));
    s.check(client, &DescribeTransactionsRequest { transactional_ids })
}

pub(super) fn list_transactions(s: &Sequence, client: Client, producer_id: i64) -> Result<()> {
    let states = ["Empty", "Ongoing", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence", "ongoing", ""];
    let patterns = ["", ".*", ".*V[12]", "V1", "(?i).*mixed", r".*\QV2\E", "(", "a)(b"];
    let request = ListTransactionsRequest {
        state_filters: s.several(0..3, || s.pick(&states).into()),
        producer_id_filters: s.several(0..2, || s.mostly(producer_id, &[-1, UNASSIGNED_ID])),
        duration_filter: s.pick(&[-1, -1, i64::MIN, 3_600_000, i64::MAX]),
        transactional_id_pattern: s.chance(70).then(|| s.pick(&patterns).into()),
    };
    s.check(client, &request)
}

pub(super) fn describe_producers(s: &Sequence, client: Client, topic: &Topic) -> Result<()> {
    let name = s.mostly(topic.name.clone(), &["".into(), s.name("a b"), s.name("unknown")]);
    let topics = vec![TopicRequest { name, partition_indexes: vec![partition_index(s)] }];
    s.check(client, &DescribeProducersRequest { topics })
}

pub(super) fn fetch_offsets(s: &Sequence, topic: &Topic) -> Result<()> {
    let partition_indexes = (0..PARTITIONS).collect();
    let topics = vec![OffsetFetchRequestTopics { name: topic.name.clone(), partition_indexes, ..Default::default() }];
    let topics = s.chance(70).then_some(topics);
    let groups = vec![OffsetFetchRequestGroup { group_id: s.name("g"), topics, ..Default::default() }];
    s.request(ADMIN, 8, &OffsetFetchRequest { groups, require_stable: s.chance(50), ..Default::default() }).check()
}

/// Compares the records, aborted transactions and last stable offsets that a `read_committed` consumer gets.
pub(super) fn fetch_committed(s: &Sequence, topic: &Topic) -> Result<()> {
    let partition = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let partitions = (0..PARTITIONS).map(partition).collect();
    let topics = vec![FetchTopic { topic: topic.name.clone(), topic_id: topic.id, partitions }];
    let request = FetchRequest { isolation_level: 1, topics, ..Default::default() };
    s.request(ADMIN, s.version::<FetchRequest>(), &request).normalize(trim_aborted).eventually().check()
}

/// Depending on its offset index, Kafka also lists aborted transactions that start after the returned records.
/// It orders them by their markers, and goatQ by their first offsets.
fn trim_aborted(response: &mut FetchResponse) {
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let end = partition.last_stable_offset;
        if let Some(aborted) = &mut partition.aborted_transactions {
            aborted.retain(|aborted| aborted.first_offset < end);
            aborted.sort_by_key(|aborted| aborted.first_offset);
        }
    }
}
