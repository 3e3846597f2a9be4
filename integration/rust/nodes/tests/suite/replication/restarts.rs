//! What an orchestrator relies on in a rolling restart: signals, readiness, turns to stop, and stale names.

use std::process::{Command, Stdio};

use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, partition, wait_for_brokers, wait_until};
use goatq_integration::node::{Node, binary};
use rustix::process::{Pid, Signal, kill_process};

use crate::replication::support::{await_isr_size, cluster};

fn await_log(node: &Node, text: &str, count: usize) {
    wait_until(text, || Ok((node.log().matches(text).count() >= count).then_some(()))).unwrap();
}

fn await_readyz(node: &Node, text: &str) {
    wait_until(text, || Ok(node.get("/readyz")?.contains(text).then_some(()))).unwrap();
}

#[test]
fn a_broker_serves_until_the_other_replica_is_back_unless_all_are_stopping() {
    let mut cluster = cluster(&["controlled.shutdown.max.wait.ms=600000"]);
    assert!(cluster.node(1).terminate().unwrap().success());
    cluster.node(2).signal(Signal::TERM).unwrap();
    await_log(cluster.node(2), "serving until these brokers are in sync", 1);
    await_isr_size(&cluster.nodes, 2);
    await_readyz(cluster.node(2), "200 OK");

    cluster.node(1).restart().unwrap();
    await_log(cluster.node(2), r#""message":"stopped""#, 1);
    assert!(cluster.node(2).terminate().unwrap().success());
    assert!(!cluster.node(2).log().contains("stopping although"));
    cluster.node(2).restart().unwrap();
    await_isr_size(&cluster.nodes, 3);

    (1..=2).for_each(|id| cluster.node(id).signal(Signal::TERM).unwrap());
    assert!(cluster.node(3).terminate().unwrap().success());
    await_log(cluster.node(1), r#""message":"stopped""#, 2);
}

#[test]
fn the_last_brokers_serve_until_one_that_was_down_is_back() {
    let mut cluster = cluster(&["controlled.shutdown.max.wait.ms=600000"]);
    assert!(cluster.node(1).terminate().unwrap().success());
    // Brokers that stop within ten seconds count as one stop.
    let stopped = tokio::time::Instant::now();
    wait_until("the stop is over", || Ok((stopped.elapsed().as_secs() >= 13).then_some(()))).unwrap();
    for id in 2..=3 {
        cluster.node(id).signal(Signal::TERM).unwrap();
        await_log(cluster.node(id), "serving until these brokers are in sync", 1);
    }
    (2..=3).for_each(|id| await_readyz(cluster.node(id), "200 OK"));
    cluster.node(1).restart().unwrap();
    let logs = || cluster.nodes[1].log() + &cluster.nodes[2].log();
    wait_until("one has stopped", || Ok(logs().contains(r#""message":"stopped""#).then_some(()))).unwrap();
    assert!(!logs().contains("stopping although"));
}

#[test]
fn a_node_without_a_quorum_waits_for_it_unless_it_is_the_last() {
    let mut cluster = cluster(&[]);
    assert!(cluster.node(1).terminate().unwrap().success());
    await_isr_size(&cluster.nodes, 2);
    cluster.node(3).signal(Signal::STOP).unwrap();
    cluster.node(2).signal(Signal::TERM).unwrap();
    await_log(cluster.node(2), "waiting for the metadata quorum to hand over", 1);
    cluster.node(3).signal(Signal::CONT).unwrap();
    await_log(cluster.node(2), r#""message":"stopped""#, 1);
    assert!(cluster.node(2).terminate().unwrap().success());
    await_isr_size(&cluster.nodes, 1);

    assert!(cluster.node(3).terminate().unwrap().success());
    assert!(cluster.node(3).log().contains("stopping without a handover"));
    assert!(cluster.node(3).data().join(".kafka_cleanshutdown").exists());
}

#[test]
fn the_last_node_does_not_wait_for_a_broker_that_stopped_without_a_quorum() {
    let mut cluster = cluster(&[]);
    assert!(cluster.node(1).terminate().unwrap().success());
    await_isr_size(&cluster.nodes, 2);
    cluster.node(2).signal(Signal::KILL).unwrap();
    assert!(cluster.node(3).terminate().unwrap().success());
    assert!(cluster.node(3).log().contains("stopping without a handover"));
}

#[test]
fn a_node_that_waits_for_the_quorum_stops_cleanly() {
    let mut cluster = Cluster::start(3).unwrap();
    await_readyz(cluster.node(1), "200 OK");
    assert!(cluster.node(1).terminate().unwrap().success());
    (2..=3).for_each(|id| cluster.node(id).kill().unwrap());
    let node = cluster.node(1);
    let marker = node.data().join(".kafka_cleanshutdown");
    let before = std::fs::read(&marker).unwrap();
    node.restart().unwrap();
    await_readyz(node, "starting: registration");
    assert!(node.terminate().unwrap().success());
    assert_eq!(std::fs::read(&marker).unwrap(), before);
}

#[test]
fn a_dedicated_controller_is_ready_only_with_a_quorum() {
    let mut cluster = Cluster::start(3).unwrap();
    wait_for_brokers(cluster.node(1), 3).unwrap();
    let voters = cluster.node(1).command(&[]).unwrap();
    let listeners = voters.get_args().filter_map(|argument| argument.to_str()?.split_once(",CONTROLLER://"));
    let listener = listeners.map(|(_, address)| format!("listeners=CONTROLLER://{address}")).next().unwrap();
    (1..=3).for_each(|id| cluster.node(id).kill().unwrap());
    let mut serve = cluster.node(1).command(&["serve"]).unwrap();
    serve.args(["--set", "process.roles=controller", "--set", &listener]);
    let _controller = Process(serve.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    await_readyz(cluster.node(1), "waiting for a metadata quorum");
    assert!(cluster.node(1).get("/readyz").unwrap().starts_with("HTTP/1.1 503"));
    cluster.node(2).restart().unwrap();
    await_readyz(cluster.node(1), "200 OK");
}

#[test]
fn nodes_reach_a_broker_whose_name_does_not_resolve_yet() {
    let mut cluster = Cluster::start(3).unwrap();
    let mut broker = cluster.start_broker(4, CLUSTER_ID).unwrap();
    wait_for_brokers(&broker, 4).unwrap();
    broker.terminate().unwrap();
    // The resolver rejects a label of this length without a query.
    let name = format!("{}.invalid:{}", "a".repeat(64), broker.address().port());
    broker.restart_with(&format!("advertised.listeners=PLAINTEXT://{name}")).unwrap();
    await_readyz(&broker, "200 OK");
    wait_until("a topic", || Ok((create_topic(&broker, "moved", 4, 4)?.0 == 0).then_some(()))).unwrap();
    let led = || (0..4).filter_map(|index| partition(&broker, "moved", index).ok()?).find(|found| found.leader_id == 4);
    let await_isr = |size| wait_until("the ISR", || Ok(led().filter(|found| found.isr_nodes.len() == size))).unwrap();
    cluster.node(1).terminate().unwrap();
    await_isr(3);
    cluster.node(1).restart().unwrap();
    await_isr(4);
}

/// The kernel discards a signal to process 1 unless it has a handler.
#[test]
fn a_command_that_is_process_1_ends_on_sigterm() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--pid", "--kill-child"]).arg(binary().unwrap());
    unshare.args(["cluster", "wait", "-b", &silent.local_addr().unwrap().to_string()]);
    let mut container = Process(unshare.spawn().unwrap());
    let _connection = wait_until("the command has connected", || Ok(silent.accept().ok())).unwrap();
    let children = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", container.0.id())).unwrap();
    kill_process(Pid::from_raw(children.trim().parse().unwrap()).unwrap(), Signal::TERM).unwrap();
    assert_eq!(wait_until("the command has ended", || Ok(container.0.try_wait()?)).unwrap().code(), Some(143));
}

/// Killed on drop.
struct Process(std::process::Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
