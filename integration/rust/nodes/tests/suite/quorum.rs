//! A cluster of real processes: any node serves any request, the cluster survives the loss of the active controller,
//! and foreign nodes are rejected.

use std::collections::BTreeSet;

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, metadata, quorum, wait_for_brokers, wait_until};
use goatq_integration::node::{DEFAULT_COORDINATORS, Node, free_port};
use goatq_integration::peer::Peer;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_quorum::DescribeQuorumPartition;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

/// Creates a topic, tolerating a lost response to an earlier attempt.
fn create(node: &Node, name: &str) {
    wait_until("a topic is created", || {
        let (code, message) = create_topic(node, name, 6, 1)?;
        let done = code == 0 || code == ErrorCode::TopicAlreadyExists.code();
        assert!(done || ErrorCode::from_code(code).is_some_and(|code| code.is_retriable()), "{code} {message:?}");
        Ok(done.then_some(()))
    })
    .unwrap();
}

fn has_topic(node: &Node, name: &str) -> anyhow::Result<Option<()>> {
    let topics = metadata(node)?.topics;
    Ok(topics.iter().any(|topic| topic.name.as_deref() == Some(name)).then_some(()))
}

/// Waits until the quorum knows the directory id of every voter.
fn await_directory_ids(node: &Node) -> DescribeQuorumPartition {
    wait_until("the directory ids of all voters are known", || {
        let state = quorum(node)?;
        let known = state.current_voters.iter().all(|voter| !voter.replica_directory_id.is_zero());
        Ok((known && state.current_voters.len() == 3).then_some(state))
    })
    .unwrap()
}

#[test]
fn three_nodes_form_a_cluster() {
    let cluster = Cluster::start_with(3, &DEFAULT_COORDINATORS).unwrap();
    for node in &cluster.nodes {
        wait_for_brokers(node, 3).unwrap();
    }
    for (node, name) in cluster.nodes.iter().zip(["one", "two", "three"]) {
        assert_eq!(create_topic(node, name, 6, 1).unwrap(), (0, None));
        // The topic is visible immediately on the node that handled the request.
        has_topic(node, name).unwrap().unwrap();
        wait_until("all nodes know the topic", || {
            cluster.nodes.iter().map(|node| has_topic(node, name)).collect::<anyhow::Result<Option<Vec<_>>>>()
        })
        .unwrap();
    }
    let (code, message) = create_topic(&cluster.nodes[0], "too-wide", 1, 4).unwrap();
    assert_eq!(code, ErrorCode::InvalidReplicationFactor.code());
    assert!(message.unwrap().contains("A replication factor of 4 needs 4 brokers"));

    let response = metadata(&cluster.nodes[1]).unwrap();
    let topic = response.topics.iter().find(|topic| topic.name.as_deref() == Some("one")).unwrap();
    let leaders: BTreeSet<_> = topic.partitions.iter().map(|partition| partition.leader_id).collect();
    assert_eq!(leaders, BTreeSet::from([1, 2, 3]), "partitions are spread over the brokers");

    for node in &cluster.nodes {
        let state = await_directory_ids(node);
        let voters: Vec<_> = state.current_voters.iter().map(|voter| voter.replica_id).collect();
        assert_eq!(voters, [1, 2, 3]);
        let majority = state.current_voters.iter().filter(|voter| voter.log_end_offset >= state.high_watermark).count();
        assert!(majority >= 2, "{state:?}");
        wait_until("Metadata reports the active controller", || {
            Ok((metadata(node)?.controller_id == quorum(node)?.leader_id).then_some(()))
        })
        .unwrap();
    }
    produce_and_consume(&cluster.nodes[0]);
}

/// librdkafka's admin requests time out if its first responses name no controller. The quorum also learns its directory
/// ids at this time, which must fail no request.
#[test]
fn clients_create_topics_while_a_cluster_starts() {
    let cluster = Cluster::start(3).unwrap();
    let client = |number, node| {
        let response = metadata(node).unwrap();
        assert!(response.brokers.iter().any(|broker| broker.node_id == response.controller_id), "{response:?}");
        let epoch = wait_until("a leader", || quorum(node).map(Some)).unwrap().leader_epoch;
        for attempt in 0..10 {
            let result = create_topic(node, &format!("early-{number}-{attempt}"), 1, 1).unwrap();
            // Only an election, as on a busy machine, may leave the outcome unknown.
            assert!(result == (0, None) || await_directory_ids(node).leader_epoch > epoch, "{result:?}");
        }
    };
    std::thread::scope(|scope| {
        for (number, node) in (0..9).zip(cluster.nodes.iter().cycle()) {
            scope.spawn(move || client(number, node));
        }
    });
}

/// Checks that clients bootstrapped from one broker can produce to and consume from all of them.
fn produce_and_consume(node: &Node) {
    let producer: BaseProducer = client::config(node).set("enable.idempotence", "true").create().unwrap();
    let values: BTreeSet<_> = (0..60).map(|n| format!("value {n}")).collect();
    for value in &values {
        producer.send(BaseRecord::to("one").key(value).payload(value)).unwrap();
    }
    producer.flush(CLIENT_TIMEOUT).unwrap();
    let mut config = client::config(node);
    config.set("group.id", "readers").set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["one"]).unwrap();
    let read = |_| String::from_utf8(client::next(&consumer).unwrap().payload().unwrap().to_vec()).unwrap();
    assert_eq!((0..60).map(read).collect::<BTreeSet<_>>(), values);
}

#[test]
fn cluster_survives_loss_of_the_active_controller() {
    let mut cluster = Cluster::start(3).unwrap();
    for node in &cluster.nodes {
        wait_for_brokers(node, 3).unwrap();
    }
    create(&cluster.nodes[0], "before");
    let leader = wait_until("a leader", || quorum(&cluster.nodes[0]).map(Some)).unwrap().leader_id;
    let victim = usize::try_from(leader).unwrap() - 1;
    cluster.nodes[victim].kill().unwrap();
    let alive: Vec<_> = (0..3).filter(|at| *at != victim).collect();
    for at in &alive {
        create(&cluster.nodes[*at], &format!("after-{at}"));
    }
    // The dead broker disappears from Metadata responses.
    wait_for_brokers(&cluster.nodes[alive[0]], 2).unwrap();
    let now = wait_until("a new leader", || quorum(&cluster.nodes[alive[0]]).map(Some)).unwrap();
    assert_ne!(now.leader_id, leader);

    cluster.nodes[victim].restart().unwrap();
    wait_for_brokers(&cluster.nodes[alive[0]], 3).unwrap();
    for at in &alive {
        wait_until("the restarted node has caught up", || has_topic(&cluster.nodes[victim], &format!("after-{at}")))
            .unwrap();
    }
    wait_until("all voters have the same log end offset", || {
        let state = quorum(&cluster.nodes[victim])?;
        let ends: BTreeSet<_> = state.current_voters.iter().map(|voter| voter.log_end_offset).collect();
        Ok((ends == BTreeSet::from([state.high_watermark])).then_some(()))
    })
    .unwrap();
    create(&cluster.nodes[victim], "again");

    // A controlled shutdown does not wait for the session to expire: when the process exits, its partitions have new
    // leaders or are known to be offline.
    let status = cluster.nodes[victim].terminate().unwrap();
    assert!(status.success(), "{status}");
    create(&cluster.nodes[alive[1]], "in-order");
}

#[test]
fn brokers_join_and_foreign_nodes_are_rejected() {
    let cluster = Cluster::start(3).unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    let broker = cluster.start_broker(4, CLUSTER_ID).unwrap();
    wait_for_brokers(&cluster.nodes[0], 4).unwrap();
    create(&broker, "by-a-broker");
    let state = wait_until("the broker is a caught-up observer", || {
        let state = quorum(&broker)?;
        let caught_up = state.observers.iter().any(|observer| observer.log_end_offset >= state.high_watermark);
        Ok(caught_up.then_some(state))
    })
    .unwrap();
    assert_eq!(state.observers.iter().map(|observer| observer.replica_id).collect::<Vec<_>>(), [4]);

    let foreign_node = cluster.start_broker(5, "sheep-sheep-sheep-sheg").unwrap();
    wait_until("the foreign node logs why it was rejected", || {
        Ok(foreign_node.log().contains("INCONSISTENT_CLUSTER_ID").then_some(()))
    })
    .unwrap();
    wait_until("the cluster logs the rejection", || {
        Ok(cluster.nodes.iter().any(|node| node.log().contains("quorum handshake rejected")).then_some(()))
    })
    .unwrap();

    let brokers: BTreeSet<_> =
        metadata(&cluster.nodes[0]).unwrap().brokers.iter().map(|broker| broker.node_id).collect();
    assert!(!brokers.contains(&5), "{brokers:?}");
}

/// Builds an inter-node frame, as an unauthenticated peer could send it.
fn inter_node_frame(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let size = i32::try_from(10 + body.len()).unwrap();
    let head = [&size.to_be_bytes()[..], &key.to_be_bytes(), &version.to_be_bytes(), &[0, 0, 0, 1, 0xff, 0xff]];
    [&head.concat()[..], body].concat()
}

#[test]
fn controller_listener_rejects_unauthenticated_peers() {
    let port = free_port().unwrap();
    let node = Node::start_with_listener(Some(&format!("CONTROLLER://127.0.0.1:{port}")), &[]).unwrap();
    wait_for_brokers(&node, 1).unwrap();
    let frames = [
        // An append, a vote, a snapshot chunk and a command, each before the handshake.
        inter_node_frame(30_001, 0, &[1; 40]),
        inter_node_frame(30_002, 0, &[0; 40]),
        inter_node_frame(30_004, 0, &[0xff; 40]),
        inter_node_frame(30_006, 0, b"CreateTopics"),
        // An invalid handshake, an unknown version and an unknown API key.
        inter_node_frame(30_000, 0, &[0xff; 60]),
        inter_node_frame(30_000, 1, &[0; 60]),
        inter_node_frame(32_767, 0, &[]),
        // Produce, which controllers do not serve; a client id longer than its frame; an oversized frame.
        inter_node_frame(0, 9, &[0; 20]),
        [&[0, 0, 0, 10, 0x75, 0x30, 0, 0, 0, 0, 0, 1, 0x7f, 0xff][..]].concat(),
        [&i32::MAX.to_be_bytes()[..], &[0; 64]].concat(),
    ];
    for frame in frames {
        let mut peer = Peer::connect(([127, 0, 0, 1], port).into()).unwrap();
        peer.write(&frame).unwrap();
        assert_eq!(peer.receive().unwrap(), None, "{frame:?}");
    }
    // Client listeners reject inter-node API keys.
    let mut peer = Peer::connect(node.address()).unwrap();
    peer.write(&inter_node_frame(30_000, 0, &[0; 60])).unwrap();
    assert_eq!(peer.receive().unwrap(), None);
    assert_eq!(create_topic(&node, "alive", 1, 1).unwrap(), (0, None));
}
