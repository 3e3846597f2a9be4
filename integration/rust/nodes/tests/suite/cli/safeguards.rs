//! The server refuses administrative operations that the cluster would not survive.

use goatq_integration::cluster::{CLUSTER_ID, send_request, wait_for_brokers};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_configs::{AlterConfigsRequest, AlterConfigsResource};
use goatq_protocol::message::{DeleteTopicsRequest, UnregisterBrokerRequest};

use super::cluster::start_cluster;
use super::*;

#[test]
fn internal_topics_keep_their_partitions_and_records() {
    let (node, cli) = start();
    cli.ok("topic produce t --value one");
    assert_eq!(cli.ok("topic consume t -e -g g"), "one\n");
    cli.fails("topic alter __consumer_offsets --partitions 9 -y", 1, "groups would lose their offsets");
    for change in ["-c cleanup.policy=delete", "-c cleanup.policy=compact,delete"] {
        cli.fails(&format!("topic alter __consumer_offsets {change} -y"), 1, "needs cleanup.policy=compact");
    }
    cli.fails("topic create __transaction_state -c cleanup.policy=delete", 1, "needs cleanup.policy=compact");
    cli.ok("topic create __transaction_state");
    assert!(cli.ok("topic describe __transaction_state").contains("compact"));
    cli.ok("topic alter __consumer_offsets -c segment.ms=3600000");
    let delete = DeleteTopicsRequest { topic_names: vec!["__consumer_offsets".into()], ..Default::default() };
    assert_eq!(send_request(&node, &delete, 5).unwrap().responses[0].error_code, ErrorCode::PolicyViolation.code());
    assert_eq!(cli.ok("topic consume t -e -g g"), "");
}

#[test]
fn configs_that_stop_the_cluster_are_refused() {
    let (_node, cli) = start();
    cli.fails("cluster config set max.connections=0", 1, "would lock out");
    cli.fails("cluster drain --from-id 0", 1, "drains every broker");
    cli.ok("topic create t");
}

#[test]
fn membership_changes_need_working_nodes_and_a_move_stops_no_writes() {
    let (mut cluster, cli) = start_cluster(&["min.insync.replicas=2"]);
    let _broker = cluster.start_broker(4, CLUSTER_ID).unwrap();
    cli.ok("cluster wait --brokers 4");
    cli.fails("cluster add-voter 4 CONTROLLER://127.0.0.1:1", 1, "only a broker");

    cli.ok("topic create t -p 1 -r 1");
    cli.ok("cluster move t --to 1");
    let unregistered = send_request(&cluster.nodes[0], &UnregisterBrokerRequest { broker_id: 1 }, 0).unwrap();
    assert!(unregistered.error_message.unwrap().contains("only in-sync replica of t-0"));

    cluster.node(3).kill().unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    // The new replica does not count for min.insync.replicas, so the write below succeeds.
    cli.ok("cluster move t --to 1,3 --no-wait");
    cli.fails("cluster remove-voter 2 -y", 1, "would be no majority");
    cli.ok("topic produce t --value still");
    cli.ok("cluster remove-voter 3 -y");
}

#[test]
fn a_unix_time_is_no_offset() {
    let (_node, cli) = start();
    cli.ok("topic produce t --value v");
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for time in [now - 7 * 86_400, now * 1000] {
        cli.fails(&format!("topic trim t --before {time} -y"), 2, &format!("@{time}"));
        cli.fails(&format!("group reset-offsets g --topic t --to {time} -y"), 2, &format!("@{time}"));
    }
    assert!(cli.ok("topic trim t --before 999999 -y").contains("Trimmed"));
}

#[test]
fn a_queues_topic_keeps_its_protection_when_a_tool_removes_undeclared_configs() {
    let (node, cli) = start();
    cli.ok("queue create jobs -p 1");
    cli.ok("topic create unread -p 1 -c queue.enable=true");
    let remove_all = |topic: &str| {
        let resources =
            vec![AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs: Vec::new() }];
        let response = send_request(&node, &AlterConfigsRequest { resources, validate_only: false }, 1).unwrap();
        response.responses[0].error_code
    };
    assert_eq!(remove_all("jobs"), ErrorCode::PolicyViolation.code());
    assert_eq!(remove_all("unread"), 0);
    cli.ok("topic alter jobs --delete-config queue.strict.headers");
    cli.fails("topic alter jobs --delete-config queue.enable", 1, "waiting jobs");
    cli.ok("topic alter jobs -c queue.enable=false");
    assert_eq!(remove_all("jobs"), 0);
}
