//! `cluster doctor` and `cluster status` name the node at fault, whichever node they ask.

use std::net::{TcpListener, TcpStream};

use rustix::process::Signal;

use super::cluster::start_cluster;
use super::*;

/// The open-file limit at which a node starts.
const LIMIT: usize = 512;

#[test]
fn a_hung_node_is_named_and_no_recovery_is_suggested() {
    let (cluster, cli) = start_cluster(&[]);
    cli.ok("topic create t -r 3");
    cluster.nodes[2].signal(Signal::STOP).unwrap();
    assert_eq!(cli.shows("cluster status", "voters do not respond: 3"), Some(0));
    assert_eq!(cli.shows("cluster doctor", "brokers are down: 3"), Some(7));
    assert!(!String::from_utf8_lossy(&cli.output("cluster doctor", b"").stdout).contains("recover"));
}

#[test]
fn addresses_that_do_not_lead_to_their_broker_are_named() {
    let (cluster, cli) = start_cluster(&[]);
    let (mute, other_cluster) = (TcpListener::bind("127.0.0.1:0").unwrap(), Node::start(&[]).unwrap());
    let addresses = [mute.local_addr().unwrap(), cluster.nodes[1].address(), other_cluster.address()];
    let start = |(id, address)| {
        cluster.start_controller(id, &[&format!("advertised.listeners=PLAINTEXT://{address}")]).unwrap()
    };
    let _nodes: Vec<_> = (4..).zip(addresses).map(start).collect();
    cli.ok("cluster wait --brokers 6");
    let findings: Value = serde_json::from_slice(&cli.output("cluster doctor --json", b"").stdout).unwrap();
    let found: Vec<_> = findings.as_array().unwrap().iter().filter(|finding| finding["check"] == "addresses").collect();
    for (id, reason) in [(4, "does not respond"), (5, "leads to node 2"), (6, "leads to cluster")] {
        let names = |summary: &str| summary.contains(&format!("reach broker {id} at")) && summary.contains(reason);
        assert!(found.iter().any(|finding| names(finding["summary"].as_str().unwrap())), "{findings}");
    }
}

#[test]
fn a_node_that_runs_out_of_descriptors_is_named() {
    let mut node = Node::start(&["node.id=7"]).unwrap();
    node.kill().unwrap();
    node.restart_with_open_files(LIMIT).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait --wait 1m");
    let open = || std::fs::read_dir(format!("/proc/{}/fd", node.pid().unwrap())).unwrap().count();
    let connections: Vec<_> = (0..LIMIT / 2).map(|_| TcpStream::connect(node.address()).unwrap()).collect();
    // The node accepts in order, so it has accepted them all when it responds on a later connection.
    cli.ok("cluster wait --wait 1m");
    let limit = Some(open() as u64 * 6 / 5);
    let pid = rustix::process::Pid::from_raw(node.pid().unwrap().cast_signed());
    let limit = rustix::process::Rlimit { current: limit, maximum: limit };
    rustix::process::prlimit(pid, rustix::process::Resource::Nofile, limit).unwrap();
    cli.shows("cluster doctor", "descriptors: node 7 reports: file descriptors are running out");
    assert!(node.get("/readyz").unwrap().contains("degraded: file descriptors"));
    drop(connections);
    wait_until("the problem ends", || Ok((!cli.ok("cluster status").contains("descriptors")).then_some(()))).unwrap();
}
