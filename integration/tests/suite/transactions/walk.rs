//! The transaction scenarios, which record each response in a transcript.

use std::net::SocketAddr;
use std::time::Duration;

use goatq_integration::cluster::wait_until;
use goatq_integration::peer::Peer;
use goatq_protocol::message::ListTransactionsRequest;
use goatq_protocol::message::create_topics::{CreatableTopic, CreateTopicsRequest};
use goatq_protocol::message::find_coordinator::FindCoordinatorRequest;
use goatq_protocol::message::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use goatq_protocol::message::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};

use super::producer::{GROUP, Producer, TOPIC, send_request};

/// One line per response.
struct Transcript(String);

impl Transcript {
    fn line(&mut self, label: &str, outcome: &str) {
        self.0.push_str(&format!("{label}: {outcome}\n"));
    }
}

pub(crate) fn walk(address: SocketAddr) -> String {
    prepare(address);
    let mut transcript = Transcript(String::new());
    transaction_v1(address, &mut transcript);
    offsets(address, &mut transcript);
    transaction_v2(address, &mut transcript);
    timeouts(address, &mut transcript);
    fencing(address, &mut transcript);
    invalid_requests(address, &mut transcript);
    after_timeout(address, &mut transcript);
    transcript.0
}

/// Creates the topic and waits for the coordinators.
pub(crate) fn prepare(address: SocketAddr) {
    let topic =
        CreatableTopic { name: TOPIC.into(), num_partitions: 2, replication_factor: 1, ..CreatableTopic::default() };
    send_request(address, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }, 7);
    for (key_type, key) in [(0, GROUP), (1, "old"), (1, "new"), (1, "slow")] {
        let request = FindCoordinatorRequest { key: key.into(), key_type, ..FindCoordinatorRequest::default() };
        while send_request(address, &request, 3).error_code != 0 {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// Returns a partition's last stable offset and high watermark.
pub(crate) fn end_offsets(address: SocketAddr, partition_index: i32) -> String {
    let end = |isolation_level| {
        let partition = ListOffsetsPartition { partition_index, timestamp: -1, ..ListOffsetsPartition::default() };
        let topic = ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition] };
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics: vec![topic], ..Default::default() };
        send_request(address, &request, 6).topics[0].partitions[0].offset
    };
    format!("{} of {}", end(1), end(0))
}

/// Fetches the group's committed offset with `require_stable`.
fn committed(address: SocketAddr) -> String {
    let topic = OffsetFetchRequestTopics { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() };
    let group = OffsetFetchRequestGroup { group_id: GROUP.into(), topics: Some(vec![topic]), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..OffsetFetchRequest::default() };
    let found = send_request(address, &request, 8).groups[0].topics[0].partitions[0].clone();
    format!("{} ({})", found.committed_offset, found.error_code)
}

/// A producer that keeps its epoch across transactions, as librdkafka does.
fn transaction_v1(address: SocketAddr, transcript: &mut Transcript) {
    let mut old = Producer::new(address, "old");
    transcript.line("an unused id", &old.describe());
    transcript.line("a commit before InitProducerId", &old.end(3, true));
    transcript.line("begin", &old.init(false));
    transcript.line("a commit of nothing", &old.end(3, true));
    transcript.line("an abort of nothing", &old.end(3, false));
    transcript.line("records before the partition", &old.produce(9, 0, 0, true));
    transcript.line("the same, version 11", &old.produce(11, 0, 0, true));
    transcript.line("partitions, one of which is not there", &old.add(3, &[0, 7]));
    transcript.line("a partition", &old.add(3, &[0]));
    transcript.line("it again", &old.add(3, &[0]));
    transcript.line("it again, version 0", &old.add(0, &[0]));
    transcript.line("its records", &old.produce(9, 0, 0, true));
    transcript.line("records of another partition", &old.produce(9, 1, 0, true));
    transcript.line("a plain batch in the transaction", &old.produce(9, 0, 1, false));
    transcript.line("state", &old.describe());
    transcript.line("ends of the partition", &end_offsets(address, 0));
    transcript.line("commit", &old.end(3, true));
    transcript.line("state", &old.describe());
    transcript.line("commit again", &old.end(3, true));
    transcript.line("abort what was committed", &old.end(3, false));
    transcript.line("ends of the partition", &end_offsets(address, 0));
    transcript.line("records after the end", &old.produce(9, 0, 1, true));
    let mut zombie = old.clone();
    transcript.line("the next transaction", &old.add(3, &[0]));
    transcript.line("its records", &old.produce(9, 0, 1, true));
    transcript.line("a second producer begins", &old.init(false));
    transcript.line("ends of the partition", &end_offsets(address, 0));
    transcript.line("the first one goes on", &zombie.add(3, &[0]));
    transcript.line("the first one goes on, version 1", &zombie.add(1, &[0]));
    transcript.line("the first one writes", &zombie.produce(9, 0, 2, true));
    transcript.line("the first one commits", &zombie.end(3, true));
    transcript.line("the first one commits, version 1", &zombie.end(1, true));
    transcript.line("the first one reinitializes", &zombie.init(true));
    transcript.line("the second one reinitializes", &old.init(true));
    old.producer_id += 1_000;
    transcript.line("an unknown producer id", &old.add(3, &[0]));
    transcript.line("its commit", &old.end(3, true));
}

/// Transactional offset commits.
fn offsets(address: SocketAddr, transcript: &mut Transcript) {
    let mut old = Producer::new(address, "old");
    old.init(false);
    transcript.line("offsets before the group", &old.commit_offset(3, -1, 5));
    transcript.line("the group", &old.add_offsets(3));
    transcript.line("its offset", &old.commit_offset(3, -1, 5));
    transcript.line("committed", &committed(address));
    transcript.line("abort", &old.end(3, false));
    old.describe();
    transcript.line("committed", &committed(address));
    transcript.line("the group", &old.add_offsets(3));
    transcript.line("an offset of a generation that was not", &old.commit_offset(3, 4, 6));
    transcript.line("its offset", &old.commit_offset(3, -1, 7));
    transcript.line("commit", &old.end(3, true));
    old.describe();
    transcript.line("committed", &committed(address));
}

/// A producer whose epoch is bumped after each transaction, like Kafka's Java client.
fn transaction_v2(address: SocketAddr, transcript: &mut Transcript) {
    let mut new = Producer::new(address, "new");
    transcript.line("begin", &new.init(false));
    transcript.line("records of a new partition", &new.produce(12, 1, 0, true));
    transcript.line("more of them", &new.produce(12, 1, 1, true));
    transcript.line("an offset", &new.commit_offset(5, -1, 9));
    transcript.line("ends of the partition", &end_offsets(address, 1));
    let mut late = new.clone();
    transcript.line("commit", &new.end(5, true));
    transcript.line("state", &new.describe());
    transcript.line("committed", &committed(address));
    transcript.line("ends of the partition", &end_offsets(address, 1));
    transcript.line("records that come late", &late.produce(12, 1, 2, true));
    transcript.line("an offset that comes late", &late.commit_offset(5, -1, 10));
    transcript.line("the same commit again", &late.end(5, true));
    transcript.line("a commit of nothing", &new.end(5, true));
    transcript.line("an abort of nothing", &new.end(5, false));
    transcript.line("state", &new.describe());
    transcript.line("the next transaction", &new.produce(12, 1, 0, true));
    transcript.line("abort", &new.end(5, false));
    transcript.line("state", &new.describe());
    transcript.line("ends of the partition", &end_offsets(address, 1));
    transcript.line("reinitialize", &new.init(true));
}

/// Transaction timeouts, for both kinds of producer.
fn timeouts(address: SocketAddr, transcript: &mut Transcript) {
    let mut slow = Producer { timeout_ms: 500, ..Producer::new(address, "slow") };
    transcript.line("begin, with little time", &slow.init(false));
    transcript.line("records", &slow.produce(12, 1, 0, true));
    transcript.line("after that time", &slow.time_out());
    transcript.line("records that come late", &slow.produce(12, 1, 1, true));
    let mut other = slow.clone();
    transcript.line("commit", &other.end(5, true));
    transcript.line("abort", &slow.end(5, false));
    transcript.line("the next transaction", &slow.produce(12, 1, 0, true));
    transcript.line("abort", &slow.end(5, false));
    transcript.line("state", &slow.describe());
    let mut slow = Producer { timeout_ms: 500, ..Producer::new(address, "slow") };
    transcript.line("begin, and keep the epoch", &slow.init(false));
    transcript.line("a partition", &slow.add(3, &[1]));
    transcript.line("after that time", &slow.time_out());
    transcript.line("commit", &slow.end(3, true));
    transcript.line("abort", &slow.end(3, false));
    transcript.line("reinitialize", &slow.init(true));
    transcript.line("begin as another", &slow.init(false));
}

/// A producer is fenced by another with a newer or older client.
fn fencing(address: SocketAddr, transcript: &mut Transcript) {
    let mut new = Producer::new(address, "new");
    transcript.line("begin", &new.init(false));
    transcript.line("records", &new.produce(12, 1, 0, true));
    let mut second = Producer::new(address, "new");
    transcript.line("a second producer begins", &second.init(false));
    transcript.line("the first one aborts", &new.clone().end(5, false));
    transcript.line("the first one commits", &new.end(5, true));
    let mut older = second;
    transcript.line("an older client begins", &older.init(false));
    transcript.line("its partition", &older.add(3, &[1]));
    transcript.line("abort", &older.end(3, false));
    transcript.line("state", &older.describe());
    // If the second producer aborted now, Kafka 4.3 would give it the older client's epoch. goatQ fences it.
}

/// Requests that clients should not send: which error wins, and what they leave behind.
fn invalid_requests(address: SocketAddr, transcript: &mut Transcript) {
    let mut producer = Producer::new(address, "invalid");
    producer.init(false);
    let on_topic = |topic| Producer { topic, ..producer.clone() };
    transcript.line("add an internal topic", &on_topic("__transaction_state").add(3, &[0]));
    transcript.line("offset of an unknown topic", &on_topic("unknown").commit_offset(5, -1, 1));
    transcript
        .line("offset of the empty group id", &Producer { group: "", ..producer.clone() }.commit_offset(5, -1, 1));
    let unnamed = Producer { id: "", ..producer.clone() };
    transcript.line("offset with an empty transactional id", &unnamed.commit_offset(5, -1, 1));
    transcript.line("records with an empty transactional id", &unnamed.produce(12, 1, 0, true));
    let mut mixed = producer.produce_request(0, 0, true);
    let mut other = Producer { epoch: 1, ..producer.clone() }.produce_request(1, 0, true);
    mixed.topic_data[0].partition_data.append(&mut other.topic_data[0].partition_data);
    transcript.line("two epochs in one request", &producer.send_produce(&mixed, 12));
    transcript.line("state", &producer.describe());
    transcript.line("first batch not at sequence 0", &producer.produce(12, 0, 1, true));
    let (before, mut peer) = (end_offsets(address, 0), Peer::connect(address).unwrap());
    let mut unacknowledged = producer.produce_request(0, 0, true);
    unacknowledged.acks = 0;
    peer.send(1, &unacknowledged, 12).unwrap();
    let after =
        wait_until("the batch is appended", || Ok(Some(end_offsets(address, 0)).filter(|after| *after != before)));
    transcript.line("first batch with acks=0", &after.unwrap());
    transcript.line("plain batch out of sequence", &producer.produce(12, 0, 5, false));
    let mut anonymous = producer.produce_request(0, 1, true);
    anonymous.transactional_id = None;
    transcript.line("records without the transactional id", &producer.send_produce(&anonymous, 12));
    transcript.line("abort", &producer.end(5, false));
    let state_filters = ["Dead", "PrepareEpochFence", "Odd", "Odd"].map(Into::into).to_vec();
    let listed = send_request(address, &ListTransactionsRequest { state_filters, ..Default::default() }, 1);
    transcript
        .line("unknown state filters", &format!("{:?} {:?}", listed.unknown_state_filters, listed.transaction_states));
}

/// A producer recovers from a timeout with InitProducerId (KIP-360).
fn after_timeout(address: SocketAddr, transcript: &mut Transcript) {
    let mut slow = Producer { timeout_ms: 500, ..Producer::new(address, "recovering") };
    slow.init(false);
    slow.add(3, &[1]);
    transcript.line("timed out", &slow.time_out());
    transcript.line("abort, version 5", &slow.clone().end(5, false));
    transcript.line("init with the previous epoch", &slow.init(true));
    transcript.line("state", &slow.describe());
}
