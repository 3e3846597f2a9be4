//! Voters lose their disks: one rejoins by itself, two need `goatq cluster recover`.

use std::process::{Command, Output};

use goatq_integration::client;
use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, partition, quorum, wait_for_brokers, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::{Node, binary};
use goatq_integration::workload::{Writer, read_all};

use crate::replication::identity::await_refusal;
use crate::replication::support::{PARTITIONS, TOPIC, assert_replicas_equal, await_isr_size, cluster};

/// Makes every listener of a test node a controller listener.
const DEDICATED: [&str; 2] = ["process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT"];

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

pub(super) fn recover(node: &Node, flags: &[&str]) -> Output {
    node.command(&["cluster", "recover"]).unwrap().args(flags).output().unwrap()
}

fn status(node: &Node) -> Output {
    Command::new(binary().unwrap()).args(["cluster", "status", "-b", &node.bootstrap()]).output().unwrap()
}

fn health_reports(node: &Node, problem: &str) {
    for path in ["/healthz", "/readyz"] {
        wait_until(problem, || Ok(node.get(path)?.contains(problem).then_some(()))).unwrap();
    }
}

fn replace_disks(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(|node| node.kill().unwrap());
    for node in nodes {
        std::fs::remove_dir_all(node.data()).unwrap();
        node.restart().unwrap();
    }
}

fn all_vote_with_their_disks(cluster: &Cluster) {
    for node in &cluster.nodes {
        wait_until("the node votes with its disk", || {
            let identity = std::fs::read_to_string(node.data().join("meta.properties"))?;
            let voters = quorum(node)?.current_voters;
            Ok(voters.iter().any(|voter| identity.contains(&voter.replica_directory_id.to_string())).then_some(()))
        })
        .unwrap();
    }
    await_isr_size(&cluster.nodes, 3);
}

/// By default, a replica that has crashed cannot tell alone whether it has all committed records.
pub(crate) fn elect_crashed_survivor(survivor: &Node) {
    goatq(survivor, "cluster wait --brokers 1");
    // The command fails while a partition's only replica is on a node that has not registered again.
    let elect = || {
        let (succeeded, output) = crate::mirror::goatq(survivor, "cluster unclean --elect");
        anyhow::ensure!(succeeded, "{output}");
        Ok(Some(()))
    };
    wait_until("every partition has a leader", elect).unwrap();
}

#[test]
fn recover_brings_back_everything_the_survivor_held() {
    let mut cluster = cluster(&[]);
    assert_eq!(create_topic(&cluster.nodes[0], "single", 3, 1).unwrap().0, 0);
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    writer.wait_for_acks(1_000).unwrap();
    let mut ledger = Ledger::default();
    writer.finish().unwrap().iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
    all_vote_with_their_disks(&cluster);

    replace_disks(&mut cluster.nodes[..1]);
    all_vote_with_their_disks(&cluster);
    cluster.node(1).terminate().unwrap();
    assert!(text(&recover(cluster.node(1), &["--execute"])).contains("the quorum is not lost"));
    cluster.node(1).restart().unwrap();
    all_vote_with_their_disks(&cluster);

    replace_disks(&mut cluster.nodes[1..]);
    health_reports(&cluster.nodes[0], "no metadata quorum: node 1 cannot reach a majority");
    cluster.nodes[1..].iter().for_each(|node| health_reports(node, "goatq cluster recover"));
    let report = status(cluster.node(1));
    assert!(!report.status.success() && text(&report).contains("no metadata quorum"), "{}", text(&report));
    assert!(!recover(cluster.node(1), &["--execute"]).status.success(), "the node is still running");

    cluster.node(1).kill().unwrap();
    let plan = text(&recover(cluster.node(1), &[]));
    assert!(plan.contains("Node 2 runs without a metadata log") && plan.contains("4 of 6 partitions"), "{plan}");
    assert_eq!(plan.matches("  - single-").count(), 2, "{plan}");
    let recovered = recover(cluster.node(1), &["--execute"]);
    assert!(recovered.status.success(), "{}", text(&recovered));
    assert!(text(&recovered).contains("goatq cluster unclean --elect"));
    cluster.node(1).restart().unwrap();
    elect_crashed_survivor(&cluster.nodes[0]);
    all_vote_with_their_disks(&cluster);
    health_reports(cluster.node(1), "200 OK");
    assert!(status(cluster.node(2)).status.success());
    ledger.read_all(read_all(&client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap()).unwrap();
    assert_replicas_equal(&mut cluster);
}

#[test]
fn the_doctor_reports_what_a_crashed_survivor_may_not_have_synced() {
    let mut cluster = cluster(&["log.durability=fsync"]);
    for durability in ["page-cache", "fsync-majority"] {
        goatq(&cluster.nodes[0], &format!("topic create {durability} -p 1 -r 3 -c durability={durability}"));
        goatq(&cluster.nodes[0], &format!("topic produce {durability} --value kept"));
    }
    all_vote_with_their_disks(&cluster);
    cluster.node(1).kill().unwrap();
    replace_disks(&mut cluster.nodes[1..]);
    let recovered = wait_until("the command succeeds", || {
        let output = recover(cluster.node(1), &["--execute"]);
        anyhow::ensure!(output.status.success(), "{}", text(&output));
        Ok(Some(text(&output)))
    });
    assert!(recovered.unwrap().contains("page-cache-0: records from offset 1 on"));
    cluster.node(1).restart().unwrap();
    let reports = wait_until("the doctor reports both partitions", || {
        let (_, output) = crate::mirror::goatq(&cluster.nodes[0], "cluster doctor");
        let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_reported = |topic| words.contains(&format!("{topic}-0 may have lost records on node 1"));
        anyhow::ensure!(is_reported("page-cache") && is_reported("fsync-majority"), "{output}");
        Ok(Some(words))
    });
    assert_eq!(reports.unwrap().matches("may have been lost").count(), 2, "`fsync` has synced every record");
}

#[test]
fn a_second_node_with_a_running_voters_id_is_refused() {
    let cluster = cluster(&[]);
    all_vote_with_their_disks(&cluster);
    await_refusal(cluster.start_controller(3, &[]));
    all_vote_with_their_disks(&cluster);
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
}

#[test]
fn the_broker_of_an_active_controller_that_has_lost_its_broker_role_is_fenced() {
    let mut cluster = Cluster::start(1).unwrap();
    let broker = cluster.start_broker(2, CLUSTER_ID).unwrap();
    goatq(&broker, "cluster wait --brokers 2 --healthy");
    goatq(&broker, "topic create shared -p 2 -r 2");
    cluster.node(1).kill().unwrap();
    cluster.node(1).restart_with_all(&DEDICATED).unwrap();
    wait_for_brokers(&broker, 1).unwrap();
    for index in 0..2 {
        assert_eq!(partition(&broker, "shared", index).unwrap().unwrap().leader_id, 2);
    }
}

/// Three dedicated controllers, of which the first is stopped and has missed a topic, and two brokers that hold it.
fn brokers_ahead_of_the_survivor() -> (Cluster, [Node; 2]) {
    let mut cluster = Cluster::start_with(3, &DEDICATED).unwrap();
    let brokers = [4, 5].map(|id| cluster.start_broker(id, CLUSTER_ID).unwrap());
    goatq(&brokers[0], "cluster wait --brokers 2 --healthy");
    cluster.node(1).terminate().unwrap();
    goatq(&brokers[0], "topic create late -p 1 -r 2");
    goatq(&brokers[0], "topic produce late --value kept");
    (cluster, brokers)
}

#[track_caller]
pub(super) fn goatq(node: &Node, line: &str) -> String {
    let flags = ["-b", &node.bootstrap(), "--wait", "2m"];
    let output = Command::new(binary().unwrap()).args(line.split(' ')).args(flags).output().unwrap();
    assert!(output.status.success(), "{line}: {}", text(&output));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn recover_continues_from_the_newer_metadata_of_a_broker() {
    let (mut cluster, mut brokers) = brokers_ahead_of_the_survivor();
    brokers[1].terminate().unwrap();
    replace_disks(&mut cluster.nodes[1..]);
    let refusal = text(&recover(cluster.node(1), &["--execute"]));
    assert!(refusal.contains("broker 5 does not respond and may have newer metadata"), "{refusal}");
    brokers[1].restart().unwrap();
    let recovered = wait_until("broker 5 responds", || {
        let output = recover(cluster.node(1), &["--execute"]);
        anyhow::ensure!(output.status.success(), "{}", text(&output));
        Ok(Some(text(&output)))
    });
    assert!(recovered.unwrap().contains("continues from the newer metadata of node 4"));
    cluster.node(1).restart().unwrap();
    goatq(&brokers[0], "cluster wait --brokers 2 --healthy");
    goatq(&brokers[0], "topic produce late --value more");
    assert_eq!(goatq(&brokers[1], "topic consume late -e"), "kept\nmore\n");
}

#[test]
fn a_broker_that_recover_left_behind_rejoins_with_its_partitions() {
    let mut cluster = Cluster::start_with(3, &DEDICATED).unwrap();
    let mut broker = cluster.start_broker(4, CLUSTER_ID).unwrap();
    goatq(&broker, "topic create early -p 1 -r 1");
    goatq(&broker, "topic produce early --value kept");
    goatq(&broker, "cluster wait --healthy");
    wait_until("every voter has the topic", || {
        let seen = quorum(&broker)?;
        Ok(seen.current_voters.iter().all(|voter| voter.log_end_offset >= seen.high_watermark).then_some(()))
    })
    .unwrap();
    cluster.node(1).terminate().unwrap();
    goatq(&broker, "topic alter early -c retention.ms=-1");
    broker.terminate().unwrap();
    replace_disks(&mut cluster.nodes[1..]);
    let recovered = recover(cluster.node(1), &["--execute", "--without", "4"]);
    assert!(recovered.status.success(), "{}", text(&recovered));
    cluster.node(1).restart().unwrap();

    // The broker may stop before it is seen to listen.
    broker.restart().ok();
    wait_until("it is refused", || Ok(broker.log().contains("move only __cluster_metadata-0").then_some(()))).unwrap();
    broker.kill().unwrap();
    for name in ["__cluster_metadata-0", ".goatq-metadata"] {
        std::fs::rename(broker.data().join(name), broker.data().with_file_name(name)).unwrap();
    }
    broker.restart().unwrap();
    goatq(&broker, "topic produce early --value more");
    assert_eq!(goatq(&broker, "topic consume early -e"), "kept\nmore\n");
}

#[test]
fn recover_continues_from_the_intact_part_of_the_only_metadata_log() {
    let mut node = Node::start(&[]).unwrap();
    goatq(&node, "topic create early -p 1");
    goatq(&node, "topic produce early --value kept");
    goatq(&node, "topic create damaged -p 1");
    node.terminate().unwrap();
    let file = node.data().join("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&file).unwrap();
    let position = bytes.windows(7).position(|bytes| bytes == b"damaged").unwrap();
    bytes[position] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let refusal = text(&node.command(&["serve"]).unwrap().output().unwrap());
    assert!(refusal.contains(file.to_str().unwrap()) && refusal.contains("goatq cluster recover"), "{refusal}");
    let report = text(&recover(&node, &["--execute"]));
    assert!(report.contains("later metadata changes are lost"), "{report}");
    node.restart().unwrap();
    assert_eq!(goatq(&node, "topic consume early -e"), "kept\n");
}
