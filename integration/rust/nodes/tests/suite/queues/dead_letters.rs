//! Dead letters, and the figures that show them.

use goatq_integration::cluster::wait_for_brokers;
use goatq_integration::peer::Peer;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::{IncrementalAlterConfigsRequest, ShareAcknowledgeRequest, ShareFetchRequest};

use super::*;
use crate::groups::shares::SMALL_INTERNAL_TOPICS;
use crate::mirror::succeeds;
use crate::security::logged_in;
use crate::security::nodes::Topology;

const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const DEPTH: &str = "goatq_queue_depth_records";
const ENABLE: &str = "errors.deadletterqueue.group.enable=true";

fn configure(node: &Node, copies: bool) {
    let configs = "errors.deadletterqueue.topic.name=dlq.jobs share.delivery.count.limit=2";
    succeeds(
        node,
        &format!("cluster config set --group {GROUP} {configs} errors.deadletterqueue.copy.record.enable={copies}"),
    );
}

/// Acquires the next record. Returns a function that acknowledges it.
pub(super) fn acquire(node: &Node, topic_id: Uuid) -> impl FnOnce(i8) + use<> {
    let mut peer = Peer::connect(node.address()).unwrap();
    let topics = vec![ShareFetchTopic { topic_id, partitions: vec![ShareFetchPartition::default()] }];
    let fetch = ShareFetchRequest {
        group_id: Some(GROUP.into()),
        member_id: Some("m".into()),
        max_records: 1,
        topics,
        ..Default::default()
    };
    let run = wait_until("a delivery", || {
        Ok(peer
            .request(&fetch, 1)?
            .and_then(|mut response| response.responses.pop()?.partitions.pop()?.acquired_records.pop()))
    })
    .unwrap();
    move |kind| {
        let batch = AcknowledgementBatch {
            first_offset: run.first_offset,
            last_offset: run.last_offset,
            acknowledge_types: vec![kind],
        };
        let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] }];
        let (topics, ShareFetchRequest { group_id, member_id, .. }) =
            (vec![AcknowledgeTopic { topic_id, partitions }], fetch);
        let request =
            ShareAcknowledgeRequest { group_id, member_id, share_session_epoch: -1, topics, ..Default::default() };
        assert_eq!(peer.request(&request, 1).unwrap().unwrap().responses[0].partitions[0].error_code, 0);
    }
}

fn letter(record: &str, offset: i64, count: i16, message: &str) -> (i64, String) {
    let context =
        format!(";topic=jobs;partition=0;offset={offset};group={GROUP};delivery.count={count};message={message}");
    (offset, record.to_owned() + &context.replace(';', " __dlq.errors."))
}

pub(super) fn describe(node: &Node) -> serde_json::Value {
    serde_json::from_str(&succeeds(node, &format!("queue describe {GROUP} --json"))).unwrap()
}

/// Sends one of goatQ's private requests, and returns the body of the response as text.
fn private_request(peer: &mut Peer, version: i16, body: &[u8]) -> String {
    let size = i32::try_from(11 + body.len()).unwrap().to_be_bytes();
    peer.write(&[&size[..], &[0, 58], &version.to_be_bytes(), &[0, 0, 0, 1, 0xff, 0xff, 0], body].concat()).unwrap();
    String::from_utf8_lossy(&peer.receive().unwrap().unwrap()[5..]).into_owned()
}

#[test]
fn dead_letters_reach_another_node_of_a_secured_cluster() {
    let topology = Topology::new("SASL_PLAINTEXT");
    let nodes = [1, 2].map(|id| topology.start_as(id, "SCRAM-SHA-512", ("node", "secret")));
    wait_for_brokers(&nodes[0], 2).unwrap();
    create(&nodes[0], TOPIC, &[1], "queue.enable=true");
    create(&nodes[0], "dlq.jobs", &[2], &format!("{ENABLE} max.message.bytes=600"));
    configure(&nodes[0], true);
    let topic_id = subscribe(&nodes);
    produce(&nodes, &["a __dlq.errors.topic=old trace=1", "b"]);
    [REJECT, RELEASE, RELEASE].into_iter().for_each(|kind| acquire(&nodes[0], topic_id)(kind));
    await_metric(&nodes, DEPTH, 0);
    let (small, large) = ("c goatq-expires-at=1", format!("{} goatq-expires-at=1", "d".repeat(600)));
    produce(&nodes, &[small, small, small, &large]);
    await_metric(&nodes, DEPTH, 0);
    let mut expected = vec![
        letter("a trace=1", 0, 1, "Offset rejected by client."),
        letter("b", 1, 2, "Offset delivery count exceeded the threshold."),
    ];
    expected.extend(
        (2..).zip([small, small, small, ""]).map(|(offset, record)| letter(record, offset, 0, "Record expired.")),
    );
    assert_eq!(read(&nodes, "dlq.jobs"), expected);
    assert_eq!(describe(&nodes[0])["dead_lettered"], 6);

    let mut without_acls = logged_in(topology.address(1), "eve");
    assert!(private_request(&mut without_acls, 10_004, &[1, 0]).contains("[]"));
    assert!(private_request(&mut without_acls, 10_006, &[]).contains("ClusterAction"));
    let listing = private_request(&mut without_acls, 10_016, &[0, 0, 0, 1, 0]);
    assert!(listing.as_bytes().starts_with(&ErrorCode::ClusterAuthorizationFailed.code().to_be_bytes()));
}

#[test]
fn a_record_stays_until_its_dead_letter_is_written() {
    let mut nodes = [Node::start(&SMALL_INTERNAL_TOPICS).unwrap()];
    create(&nodes[0], TOPIC, &[1], "queue.enable=true");
    configure(&nodes[0], false);
    let topic_id = subscribe(&nodes);
    produce(&nodes, &["a trace=1", "b goatq-delay-ms=3600000", "c"]);
    let acknowledge = acquire(&nodes[0], topic_id);
    await_metric(&nodes, "goatq_queue_in_flight_records", 1);
    acknowledge(REJECT);
    restart_all(&mut nodes);
    await_metric(&nodes, "goatq_queue_delayed_records", 1);
    await_metric(&nodes, "goatq_queue_dead_letters_failing", 1);
    for (problem, next_step) in [
        ("does not exist", "topic create dlq.jobs"),
        (
            "needs errors",
            "cluster config set errors.deadletterqueue.topic.name.prefix=dead. errors.deadletterqueue.auto.create.topics.enable=true",
        ),
        ("must start with", "topic delete dlq.jobs"),
        ("must start with", "cluster config set errors.deadletterqueue.topic.name.prefix=dlq."),
    ] {
        let queue = describe(&nodes[0]);
        assert!(queue["problems"].to_string().contains(problem) && queue["depth"] == 3, "{queue}");
        assert!(queue["oldest_age_ms"].as_i64() > Some(0), "{queue}");
        succeeds(&nodes[0], next_step);
    }
    await_metric(&nodes, DEPTH, 2);
    await_metric(&nodes, "goatq_queue_records_total", 1);
    await_metric(&nodes, "goatq_queue_dead_letters_failing", 0);
    assert_eq!(read(&nodes, "dlq.jobs"), [letter("", 0, 1, "Offset rejected by client.")]);
}

#[test]
fn the_broker_refuses_a_queue_whose_dead_letter_topic_cannot_work() {
    const NAME: &str = "errors.deadletterqueue.topic.name";
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    create(&node, TOPIC, &[1], "queue.enable=true");
    let alter = |group: &str, text: &str| {
        let config = |(name, value): (&str, &str)| AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let configs = pairs(text).map(config).collect();
        let resources = vec![AlterConfigsResource { resource_type: 32, resource_name: group.into(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let response = send_request(&node, &request, 1).unwrap().responses.remove(0);
        (response.error_code, response.error_message.unwrap_or_default())
    };
    let refuses = |group: &str, text: &str| {
        let (code, message) = alter(group, text);
        assert_eq!(code, ErrorCode::InvalidConfig.code(), "{text}");
        assert!(message.contains(&format!("Use a name such as dlq.{group}.")), "{message}");
    };
    refuses("a", &format!("queue.topics={TOPIC} {NAME}=failed"));
    assert_eq!(alter("a", &format!("{NAME}=failed")).0, 0, "Kafka accepts this for a plain share group");
    refuses("a", &format!("queue.topics={TOPIC}"));
    assert_eq!(alter("a", &format!("queue.topics={TOPIC} {NAME}=dlq.a")).0, 0);
    refuses("a", &format!("{NAME}=failed"));

    // As in SQS, another queue takes the letters. Its end does not block other changes.
    succeeds(&node, "queue create failed");
    assert_eq!(alter("a", &format!("{NAME}=failed")).0, 0);
    succeeds(&node, "queue delete failed");
    assert_eq!(alter("a", &format!("{NAME}=failed queue.ttl.ms=60000")).0, 0);
    refuses("b", &format!("queue.topics={TOPIC} {NAME}=failed"));
}

#[test]
fn a_plain_share_group_has_figures_too() {
    let nodes = [Node::start(&SMALL_INTERNAL_TOPICS).unwrap()];
    create(&nodes[0], TOPIC, &[1], "");
    let topic_id = subscribe(&nodes);
    produce(&nodes, &["a"]);
    produce(&nodes, &["b goatq-delay-ms=3600000"]);
    let figures = || ["depth", "in_flight", "delayed"].map(|name| describe(&nodes[0])[name].clone());
    let acknowledge = acquire(&nodes[0], topic_id);
    assert_eq!(figures(), [2, 1, 0]);
    acknowledge(REJECT);
    assert_eq!(figures(), [1, 0, 0]);
}
