//! What each Fetch version gets of the empty batches that deduplication leaves.

use goatq_protocol::record::Compression;

use super::*;

const A: &str = "a goatq-message-id=a";
const MIB: i32 = 1 << 20;
/// For fetches that find records, which end the wait.
const LONG_WAIT_MS: i32 = 290_000;

fn start() -> ([Node; 1], Uuid) {
    let nodes = [Node::start(&[]).unwrap()];
    create(&nodes[0], TOPIC, &[1], "queue.enable=true");
    produce(&nodes, &[A]);
    let id = keeping::topic_id(&nodes[0]);
    (nodes, id)
}

/// Returns the base offset and the record count of each batch.
fn fetch(
    node: &Node,
    topic_id: Uuid,
    version: i16,
    fetch_offset: i64,
    max_bytes: i32,
    max_wait_ms: i32,
) -> Vec<(i64, i32)> {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: max_bytes, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.into(), topic_id, partitions }];
    let request = FetchRequest { max_wait_ms, min_bytes: 1, isolation_level: 1, topics, ..Default::default() };
    let fetched = wait_until("the node leads", || {
        Ok(send_request(node, &request, version)?.responses.remove(0).partitions.pop().filter(|it| it.error_code == 0))
    });
    let records = fetched.unwrap().records.unwrap_or_default().into_bytes();
    let batches = split(&records).map(Result::unwrap).inspect(|batch| batch.verify_crc().unwrap());
    batches.map(|batch| (batch.header().base_offset, batch.header().record_count)).collect()
}

#[test]
fn only_the_last_empty_batch_is_sent_from_memory_and_from_disk() {
    let (mut nodes, id) = start();
    produce(&nodes, &[A]);
    produce(&nodes, &[A]);
    // Too large to be copied from the page cache.
    produce(&nodes, &[&"b".repeat(20_000)]);
    produce(&nodes, &[A]);
    produce(&nodes, &[A, A]);
    let check = |node: &Node| {
        let stored = [(0, 1), (1, 0), (2, 0), (3, 1), (4, 0), (5, 0)];
        assert_eq!(fetch(node, id, 13, 0, MIB, LONG_WAIT_MS), stored);
        for version in 4..=12 {
            assert_eq!(fetch(node, id, version, 0, MIB, LONG_WAIT_MS), [(0, 1), (3, 1), (6, 0)]);
            assert_eq!(fetch(node, id, version, 1, 1, LONG_WAIT_MS), [(3, 1)]);
            let marker = Vec::from_iter((version >= 11).then_some((6, 1)));
            assert_eq!(fetch(node, id, version, 4, MIB, 20), marker);
        }
    };
    check(&nodes[0]);
    nodes[0].terminate().and_then(|_| nodes[0].restart()).unwrap();
    check(&nodes[0]);
}

#[test]
fn a_fetch_waits_for_the_record_after_the_duplicates() {
    let (nodes, id) = start();
    produce_with(&nodes, BatchOptions { compression: Compression::Gzip, ..Default::default() }, &["b", "c", A]);
    assert_eq!(fetch(&nodes[0], id, 10, 2, 1, LONG_WAIT_MS), [(1, 2)]);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| fetch(&nodes[0], id, 10, 3, 1, LONG_WAIT_MS));
        for record in [A, A, "d"] {
            produce(&nodes, &[record]);
        }
        assert_eq!(waiting.join().unwrap(), [(6, 1)]);
    });
}
