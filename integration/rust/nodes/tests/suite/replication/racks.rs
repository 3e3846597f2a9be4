//! Consumers fetch from the replica in their own rack (KIP-392).

use goatq_integration::client;
use goatq_integration::cluster::{create_topic, send_request, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_integration::workload::{Writer, read_all};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};

use crate::mirror::succeeds;
use crate::replication::support::{PARTITIONS, TOPIC, await_isr_size, cluster, finish, leader, metric};

/// Puts each broker in its own rack.
pub(crate) const RACKS: &str = "broker.rack=rack-{id}";
const NO_REPLICA: i32 = -1;

fn bytes_out(node: &Node) -> u64 {
    metric(node, &format!("kafka_server_brokertopicmetrics_bytesout_total{{topic=\"{TOPIC}\"}}"))
}

#[test]
fn consumers_read_from_the_replica_in_their_rack() {
    let cluster = cluster(&[RACKS]);
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    writer.wait_for_acks(3_000).unwrap();
    let before: Vec<_> = cluster.nodes.iter().map(bytes_out).collect();
    let mut config = client::config_of(&cluster.nodes);
    config.set("client.rack", "rack-2");
    let mut ledger = Ledger::default();
    let records = read_all(&config, TOPIC, PARTITIONS).unwrap();
    assert!(records.len() >= 3_000);
    ledger.read_all(records).unwrap();
    let after: Vec<_> = cluster.nodes.iter().map(bytes_out).collect();
    let read: Vec<_> = after.iter().zip(&before).map(|(after, before)| after - before).collect();
    assert!(read[1] > 0 && read[0] == 0 && read[2] == 0, "bytes read from each broker: {read:?}");
    // Leaders serve consumers whose rack has no replica.
    config.set("client.rack", "rack-9");
    assert!(read_all(&config, TOPIC, PARTITIONS).unwrap().len() >= 3_000);
    assert!(bytes_out(&cluster.nodes[0]) > after[0] || bytes_out(&cluster.nodes[2]) > after[2]);
    let factor_one = wait_until("another topic", || {
        let (code, _) = create_topic(&cluster.nodes[0], "single", 3, 1)?;
        Ok((code == 0 || code == ErrorCode::TopicAlreadyExists.code()).then_some(()))
    });
    factor_one.unwrap();
    await_isr_size(&cluster.nodes, 3);
    finish(cluster, writer);
}

/// Returns a request that opens a session for partition 0, by a consumer in the rack of a broker.
fn fetch_beside(broker: i32) -> FetchRequest {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    FetchRequest {
        rack_id: format!("rack-{broker}").into(),
        session_epoch: 0,
        topics: vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }],
        ..Default::default()
    }
}

#[track_caller]
fn await_redirection(node: &Node, request: &FetchRequest, replica: i32) {
    wait_until(&format!("the preferred replica is {replica}"), || {
        let partition = send_request(node, request, 12)?.responses.remove(0).partitions.remove(0);
        Ok((partition.error_code == 0 && partition.preferred_read_replica == replica).then_some(()))
    })
    .unwrap();
}

/// Leaves a consumer in a long poll whose session has nothing to report. Returns a function that waits for the replica
/// that the response prefers.
fn park(follower: &Node, id: i32) -> impl FnOnce() -> i32 + use<> {
    await_redirection(follower, &fetch_beside(id), NO_REPLICA);
    let mut peer = Peer::connect(follower.address()).unwrap();
    let session_id = peer.call(&fetch_beside(id), 12).unwrap().session_id;
    let next = FetchRequest {
        session_id,
        session_epoch: 1,
        topics: Vec::new(),
        max_wait_ms: 300_000,
        min_bytes: 1,
        ..fetch_beside(id)
    };
    peer.send(1, &next, 12).unwrap();
    move || {
        peer.read_response::<FetchResponse>(1, 12).unwrap().unwrap().responses[0].partitions[0].preferred_read_replica
    }
}

#[test]
fn a_follower_sends_its_consumers_back_in_maintenance_and_without_its_leader() {
    let mut cluster = cluster(&[RACKS]);
    let leader = leader(&cluster.nodes[0], 0);
    let follower = leader % 3 + 1;
    let request = fetch_beside(follower);
    await_redirection(cluster.node(leader), &request, follower);
    await_redirection(cluster.node(leader), &fetch_beside(leader), NO_REPLICA);

    let preferred = park(cluster.node(follower), follower);
    succeeds(cluster.node(leader), &format!("cluster maintenance {follower}"));
    assert_eq!(preferred(), leader);
    await_redirection(cluster.node(leader), &request, NO_REPLICA);
    let without_rack = FetchRequest { rack_id: "".into(), ..request.clone() };
    await_redirection(cluster.node(follower), &without_rack, NO_REPLICA);
    succeeds(cluster.node(leader), &format!("cluster maintenance {follower} --end"));
    await_redirection(cluster.node(leader), &request, follower);

    // Without a quorum, the follower's metadata stays as it is.
    let preferred = park(cluster.node(follower), follower);
    for id in [follower % 3 + 1, leader] {
        cluster.node(id).kill().unwrap();
    }
    assert_eq!(preferred(), leader);
}

#[test]
fn a_follower_outside_the_isr_takes_no_consumers() {
    let mut cluster = cluster(&[RACKS, "replica.fetch.max.bytes=1024"]);
    let leader = leader(&cluster.nodes[0], 0);
    let follower = leader % 3 + 1;
    let request = fetch_beside(follower);
    succeeds(cluster.node(leader), "cluster config set leader.replication.throttled.rate=1");
    succeeds(cluster.node(leader), &format!("topic alter {TOPIC} -c leader.replication.throttled.replicas=*"));
    cluster.node(follower).terminate().unwrap();
    await_redirection(cluster.node(leader), &request, NO_REPLICA);
    for _ in 0..5 {
        succeeds(cluster.node(leader), &format!("topic produce {TOPIC} -p 0 --value {}", "x".repeat(2_000)));
    }
    cluster.node(follower).restart().unwrap();
    succeeds(cluster.node(follower), "cluster wait --brokers 3");
    await_redirection(cluster.node(follower), &request, leader);

    succeeds(
        cluster.node(leader),
        &format!("topic alter {TOPIC} --delete-config leader.replication.throttled.replicas"),
    );
    await_redirection(cluster.node(follower), &request, NO_REPLICA);
    await_redirection(cluster.node(leader), &request, follower);
}

#[test]
fn the_leader_selector_keeps_consumers_on_the_leader() {
    let mut cluster = cluster(&[RACKS, "replica.selector.class=org.apache.kafka.common.replica.LeaderSelector"]);
    let leader = leader(&cluster.nodes[0], 0);
    succeeds(cluster.node(leader), &format!("topic produce {TOPIC} -p 0 --value a"));
    let response = send_request(cluster.node(leader), &fetch_beside(leader % 3 + 1), 12).unwrap();
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.preferred_read_replica, partition.high_watermark), (NO_REPLICA, 1));
}
