//! A metric with Kafka's name has Kafka's meaning.

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::mirror::succeeds;

/// Waits until a series, given with its labels, has an expected value.
#[track_caller]
fn expect(node: &Node, series: &str, is_expected: impl Fn(f64) -> bool) {
    wait_until(series, || {
        let text = node.get("/metrics")?;
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse::<f64>().ok());
        anyhow::ensure!(value.is_some_and(&is_expected), "the value is {value:?}");
        Ok(Some(()))
    })
    .unwrap();
}

/// Sends one record to the topic `t`, and returns the size of its batch.
fn produce(node: &Node, timestamp: i64, key: Option<&[u8]>, value: &[u8]) -> f64 {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp, key, value: Some(value), headers: &[] }).unwrap();
    let batch = builder.build().unwrap();
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.clone().into()) }];
    let topic_data = vec![TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
    send_request(node, &ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() }, 9).unwrap();
    batch.len() as f64
}

#[test]
fn a_waiting_fetch_is_not_queued_and_a_quota_shows() {
    let node = Node::start(&["quota.window.num=101"]).unwrap();
    succeeds(&node, "quota set --user ANONYMOUS producer_byte_rate=100");
    succeeds(&node, "topic create t -p 1");
    expect(&node, "kafka_server_kafkaserver_brokerstate", |state| state == 3.0);

    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let fetch = FetchRequest { min_bytes: 1, max_bytes: 1 << 20, max_wait_ms: 300_000, topics, ..Default::default() };
    let mut consumer = Peer::connect(node.address()).unwrap();
    consumer.send(1, &fetch, 4).unwrap();
    expect(&node, "goatq_requests_in_flight", |requests| requests == 1.0);
    expect(&node, "kafka_network_requestchannel_requestqueuesize", |size| size == 0.0);

    produce(&node, 1_000, None, &[0; 12_000]);
    for (request, expected) in [("Fetch", 1.0), ("FetchConsumer", 1.0), ("FetchFollower", 0.0)] {
        let series = format!("kafka_network_requestmetrics_totaltimems_count{{request=\"{request}\"}}");
        expect(&node, &series, |count| count == expected);
    }
    expect(&node, r#"kafka_server_produce_byte_rate{user="ANONYMOUS",client_id=""}"#, |rate| rate > 100.0);
    expect(&node, r#"kafka_server_produce_throttle_time{user="ANONYMOUS",client_id=""}"#, |ms| ms >= 20_000.0);
    expect(&node, r#"kafka_network_requestmetrics_throttletimems_mean{request="Produce"}"#, |ms| ms >= 20_000.0);
    expect(&node, r#"kafka_log_logflushstats_logflushrateandtimems{quantile="0.999"}"#, |ms| ms > 0.0);
}

#[test]
fn an_open_transaction_shows_until_it_ends() {
    const LAG: &str = r#"kafka_cluster_partition_laststableoffsetlag{topic="t",partition="0"}"#;
    const LATE: &str = "kafka_server_replicamanager_partitionswithlatetransactionscount";
    let node = Node::start(&[]).unwrap();
    succeeds(&node, "topic create t -p 1 -c retention.ms=-1");
    let producer: BaseProducer = client::config(&node).set("transactional.id", "open").create().unwrap();
    producer.init_transactions(CLIENT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    let record = || BaseRecord::<str, str>::to("t").payload("value");
    // The timestamp of the last record decides whether a transaction is late.
    for (record, lag, late) in [(record(), 1.0, 0.0), (record().timestamp(1_000), 2.0, 1.0)] {
        producer.send(record).unwrap();
        producer.flush(CLIENT_TIMEOUT).unwrap();
        expect(&node, LAG, |found| found == lag);
        expect(&node, LATE, |found| found == late);
    }
    producer.commit_transaction(CLIENT_TIMEOUT).unwrap();
    expect(&node, LAG, |lag| lag == 0.0);
    expect(&node, LATE, |late| late == 0.0);
    expect(&node, r#"kafka_server_brokertopicmetrics_messagesin_total{topic="t"}"#, |with_marker| with_marker == 3.0);
}

#[test]
fn a_compacted_topic_shows_its_refusals_and_its_backlog() {
    let node = Node::start(&["log.cleaner.backoff.ms=10"]).unwrap();
    let configs = "-c cleanup.policy=compact -c segment.ms=1 -c max.message.bytes=1000 -c compression.type=gzip";
    succeeds(&node, &format!("topic create t -p 1 -c min.cleanable.dirty.ratio=1 {configs}"));
    let key = Some(b"key".as_slice());
    let accepted = produce(&node, 1_000, key, &[0; 500]) + produce(&node, 9_000, key, &[0; 500]);
    let too_large = produce(&node, 9_000, key, &[0; 2_000]);
    produce(&node, 9_000, None, b"no key");
    for (name, expected) in [
        ("bytesin", accepted),
        ("bytesrejected", too_large),
        ("failedproducerequests", 1.0),
        ("invalidoffsetorsequencerecords", 0.0),
        ("producemessageconversions", 2.0),
    ] {
        expect(&node, &format!("kafka_server_brokertopicmetrics_{name}_total{{topic=\"t\"}}"), |it| it == expected);
    }
    expect(&node, "kafka_log_logcleanermanager_max_dirty_percent", |percent| percent == 100.0);
}
