//! `goatq cluster`: the procedures of docs/operate/operations.md.

use std::process::Stdio;

use goatq_integration::cluster::{CLUSTER_ID, Cluster};
use serde_json::json;

use super::*;

/// Free space depends on the machine.
const DOCTOR: &str = "cluster doctor --ignore disks";

pub(super) fn start_cluster(settings: &[&str]) -> (Cluster, Cli) {
    let cluster = Cluster::start_with(3, &[&SMALL[..], &["balancer.mode=off"], settings].concat()).unwrap();
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait --brokers 3");
    (cluster, cli)
}

#[test]
fn the_remedies_of_doctor_clear_its_findings() {
    let (mut cluster, cli) = start_cluster(&["offsets.topic.replication.factor=1"]);
    cli.ok("topic create t -p 3 -r 1");
    cli.ok("topic consume t -e -g g");
    assert_eq!(cli.shows(DOCTOR, "CRITICAL replication-factor: internal topics have one replica"), Some(7));
    cli.shows(DOCTOR, "`goatq topic alter __consumer_offsets --replication-factor 3`");
    cli.ok("topic alter __consumer_offsets t --replication-factor 3");
    assert_eq!(cli.shows(DOCTOR, "No risks found."), Some(0));
    cli.ok("cluster config set min.insync.replicas=1");
    cli.shows(DOCTOR, "only one copy: __consumer_offsets, t");
    cli.ok("cluster config set min.insync.replicas=2");
    assert_eq!(cli.shows(DOCTOR, "No risks found."), Some(0));

    cli.ok("topic create fragile -p 3 -r 1");
    cli.ok("topic alter t -c min.insync.replicas=3");
    cluster.node(3).kill().unwrap();
    for text in ["brokers are down: 3", "no leader: fragile-", "reject acks=all writes", "voters do not respond: 3"] {
        cli.shows(DOCTOR, text);
    }
    cli.shows("topic list", "1 offline");
    cli.shows("cluster unclean --json", r#""topic": "fragile""#);
    cli.fails("cluster wait --healthy --wait 0", 1, "timed out waiting for 7 offline or under-replicated");
    cluster.node(3).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    cli.ok("cluster elect-leaders");
    assert_eq!(cli.json("cluster status")["not_preferred"], 0);
    cli.fails("topic alter t -r 2", 2, "--yes");
    cli.ok("topic alter t -r 2 -y");
    cli.shows("topic list", "t 3 2");
}

#[test]
fn internal_topics_get_replicas_as_brokers_join() {
    let settings = [&SMALL[..], &["share.coordinator.state.topic.replication.factor=1"]].concat();
    let cluster = Cluster::start_with(1, &settings).unwrap();
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait");
    cli.ok("queue create jobs");
    cli.ok("topic create t");
    let producer = open_transaction(&cluster.nodes[0], "t", "early");
    let _second = cluster.start_broker(2, CLUSTER_ID).unwrap();
    let _third = cluster.start_broker(3, CLUSTER_ID).unwrap();
    cli.shows("topic describe __transaction_state --json", r#""min.insync.replicas", "value": "2""#);
    for row in ["__consumer_offsets 3 3", "__transaction_state 1 3", "__share_group_state 1 1", " t 1 1"] {
        cli.shows("topic list --internal", row);
    }
    producer.commit_transaction(CLIENT_TIMEOUT).unwrap();
}

#[test]
fn a_node_joins_is_drained_and_leaves() {
    let (cluster, cli) = start_cluster(&[]);
    let (mut fourth, mut fifth) =
        (cluster.start_controller(4, &[]).unwrap(), cluster.start_broker(5, CLUSTER_ID).unwrap());
    cli.ok("cluster wait --brokers 5");
    let log = fourth.log();
    let listener = log.split_whitespace().find(|word| word.starts_with("CONTROLLER://")).unwrap();
    for (line, voters) in
        [(format!("add-voter 4 {listener}"), json!([1, 2, 3, 4])), ("remove-voter 4 -y".into(), json!([1, 2, 3]))]
    {
        for _ in 0..2 {
            cli.ok(&format!("cluster {line}"));
            assert_eq!(cli.json("cluster status")["quorum"]["voters"], voters);
        }
    }
    cli.ok("topic create t -r 2");
    cli.pipe("topic produce t", numbers(0..100));
    cli.ok("cluster move t:0 --to 5,4");
    cli.fails("cluster unregister 5 -y", 1, "broker 5 has 1 replica");
    assert_eq!(cli.json("cluster drain --from-id 4")["stuck"], json!([]));
    cli.fails("cluster unregister 5 -y --wait 0", 1, "waiting for broker 5 to be stopped");
    fifth.terminate().unwrap();

    let replicas = || cli.json("topic describe t")["partitions"][0]["replicas"].as_array().unwrap().clone();
    cli.ok("cluster move t --to 5,1 --no-wait");
    assert!(replicas().contains(&json!(5)));
    cli.ok("cluster move t --cancel");
    assert!(!replicas().contains(&json!(5)));

    cli.ok("cluster maintenance 5 --no-wait");
    let mut leaving = cli.command("cluster drain 4 5 --unregister -y").stdout(Stdio::null()).spawn().unwrap();
    fourth.terminate().unwrap();
    assert!(leaving.wait().unwrap().success());
    cli.ok("cluster unregister 4 5 -y");
    assert_eq!(cli.json("cluster maintenance"), json!({ "maintenance": [] }));
    assert_eq!(cli.json("cluster unregister --from-id 4 -y"), json!({ "unregistered": [] }));
    assert_eq!(cli.ok("topic consume t -e"), numbers(0..100));

    let _replacement = cluster.start_broker(5, CLUSTER_ID).unwrap();
    cli.ok("topic create wide -r 4 --wait 2m");
}

#[test]
fn replicas_move_between_directories() {
    let root = tempfile::tempdir().unwrap();
    let dirs = ["a", "b"].map(|name| root.path().join(name));
    let node = Node::start(&[&format!("log.dirs={},{}", dirs[0].display(), dirs[1].display()), "node.id=1"]).unwrap();
    let cli = Cli::of(&node);
    cli.ok("topic produce t --value kept --wait 2m");
    for dir in [&dirs[0], &dirs[1]] {
        cli.ok(&format!("cluster move t --broker 1 --log-dir {}", dir.display()));
        assert!(dir.join("t-0").exists());
    }
    cli.fails("cluster move t --broker 1 --log-dir /elsewhere", 5, "log.dirs");
    assert_eq!(cli.ok("topic consume t -e"), "kept\n");
    cli.ok("cluster config set --broker 1 log.retention.ms=1234567890");
    cli.shows("cluster config list --broker 1", "log.retention.ms broker 1234567890");
    cli.ok("cluster config delete --broker 1 log.retention.ms");
    assert!(!cli.ok("cluster config list --broker 1 --all").contains("123456"));
}

#[test]
fn only_hanging_transactions_are_aborted() {
    let (mut node, cli) = start();
    cli.ok("topic create t -c retention.ms=-1");
    let _open = open_transaction(&node, "t", "open");
    cli.ok("topic produce t --value blocked");
    assert_eq!(cli.json("cluster abort-transactions t -y"), json!([]));
    node.terminate().unwrap();
    std::fs::remove_dir_all(node.data().join("__transaction_state-0")).unwrap();
    node.restart().unwrap();
    cli.ok("cluster wait");
    let skip = "cluster skip-lost __transaction_state:0 --offsets 0-1";
    cli.shows(DOCTOR, skip);
    cli.ok(&format!("{skip} -y"));
    cli.shows(DOCTOR, "t-0 at offset 0 Run `goatq cluster abort-transactions t`");
    cli.fails("cluster abort-transactions t", 2, "--yes");
    cli.fails("topic consume t -e --wait 1s", 1, "offset 0 of t-0 is still open");
    cli.ok("cluster abort-transactions t -y");
    assert_eq!(cli.ok("topic consume t -e --read-committed"), "blocked\n");
}

#[test]
fn produce_writes_each_line_once_while_its_leader_dies() {
    let (mut cluster, cli) = start_cluster(&[]);
    cli.ok("topic create t -r 3");
    let leader = cli.json("topic describe t")["partitions"][0]["leader"].as_i64().unwrap() as i32;
    let (doomed, survivor) = (Cli::of(cluster.node(leader)), Cli::of(cluster.node(leader % 3 + 1)));
    let mut producer =
        doomed.command("topic produce t --wait 2m").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    // The first half exceeds the pipe's capacity, so the producer is at work when the write returns.
    producer.stdin.as_ref().unwrap().write_all(numbers(0..30_000).as_bytes()).unwrap();
    cluster.node(leader).kill().unwrap();
    producer.stdin.take().unwrap().write_all(numbers(30_000..60_000).as_bytes()).unwrap();
    assert!(producer.wait().unwrap().success());
    assert!(survivor.ok("topic consume t -e") == numbers(0..60_000));
}
