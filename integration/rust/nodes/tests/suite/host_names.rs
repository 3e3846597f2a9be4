//! Nodes whose host names stop resolving. Each test gives them an `/etc` of its own, and they ask no name server.

use std::fs;
use std::path::Path;

use goatq_integration::cluster::{CLUSTER_ID, create_topic, metadata, wait_for_brokers, wait_until};
use goatq_integration::node::{Node, free_port, with_etc};
use goatq_launcher::{Process, last_lines};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::Signal;

use crate::mirror::{fails, goatq, succeeds};

const OVERRIDES: &str = "max.connections.per.ip.overrides";

struct Names(tempfile::TempDir);

impl Names {
    fn new(hosts: &str) -> Self {
        let names = Self(tempfile::tempdir().unwrap());
        fs::write(names.etc().join("nsswitch.conf"), "hosts: files\n").unwrap();
        names.set(hosts);
        names
    }

    fn etc(&self) -> &Path {
        self.0.path()
    }

    fn set(&self, hosts: &str) {
        fs::write(self.etc().join("next"), format!("{hosts}\n")).unwrap();
        fs::rename(self.etc().join("next"), self.etc().join("hosts")).unwrap();
    }

    /// Makes every later lookup wait for good, on a pipe without a writer.
    fn hang(&self) {
        mknodat(CWD, self.etc().join("next"), FileType::Fifo, Mode::RUSR, 0).unwrap();
        fs::rename(self.etc().join("next"), self.etc().join("hosts")).unwrap();
    }
}

fn lookup_threads(node: &Node) -> usize {
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid().unwrap())).unwrap();
    threads.flatten().filter(|it| fs::read_to_string(it.path().join("comm")).is_ok_and(|it| it == "lookup\n")).count()
}

/// Only the name lets a client in.
#[test]
fn a_name_with_a_connection_limit_keeps_its_addresses_and_blocks_no_change() {
    let names = Names::new("");
    let settings = ["max.connections.per.ip=0", &format!("{OVERRIDES}=app.test:100")];
    let mut node = Node::start_with_etc(names.etc(), None, &settings).unwrap();
    wait_until("the log names it", || Ok(node.log().contains("does not resolve, and matches no client").then_some(())))
        .unwrap();
    metadata(&node).unwrap_err();
    names.set("127.0.0.1 app.test\n127.0.0.9 new.test");
    wait_for_brokers(&node, 1).unwrap();

    names.set("127.0.0.9 new.test");
    succeeds(&node, "cluster config set message.max.bytes=5000000");
    fails(&node, &format!("cluster config set {OVERRIDES}=app.test:100,typo.test:1"), "cannot resolve typo.test");
    succeeds(&node, &format!("cluster config set {OVERRIDES}=app.test:200,new.test:1"));
    let finding = format!("app.test in {OVERRIDES} does not resolve, and keeps its last addresses");
    wait_until("the doctor names it", || Ok(goatq(&node, "cluster doctor").1.contains(&finding).then_some(())))
        .unwrap();

    names.hang();
    succeeds(&node, "cluster config set log.retention.ms=999999999");
    let shown = succeeds(&node, "config show");
    assert!(shown.contains("5000000") && shown.contains("999999999"), "{shown}");
    wait_until("a lookup hangs", || Ok((lookup_threads(&node) > 0).then_some(()))).unwrap();
    assert!(node.terminate().unwrap().success());
}

#[test]
fn a_broker_finds_its_controller_again_while_lookups_fail_or_hang() {
    // Connections come from 127.0.0.1, so only the name leads to the controller.
    let names = Names::new("127.0.0.2 controller.test");
    let port = free_port().unwrap();
    let cluster = [format!("cluster.id={CLUSTER_ID}"), format!("controller.quorum.voters=1@controller.test:{port}")];
    let listener = format!("CONTROLLER://127.0.0.2:{port}");
    let settings = [&*cluster[0], &cluster[1], "node.id=1"];
    let mut controller = Node::start_with_etc(names.etc(), Some(&listener), &settings).unwrap();
    let settings = [&*cluster[0], &cluster[1], "node.id=2", "process.roles=broker"];
    let mut broker = Node::start_with_etc(names.etc(), None, &settings).unwrap();
    wait_for_brokers(&broker, 2).unwrap();
    for topic in ["denied", "hanging"] {
        if topic == "denied" {
            names.set("")
        } else {
            names.hang()
        }
        controller.kill().unwrap();
        controller.restart().unwrap();
        wait_until("the broker has the controller create a topic", || {
            create_topic(&broker, topic, 1, 1)?;
            let topics = metadata(&broker)?.topics;
            Ok(topics.iter().any(|found| found.name.as_deref() == Some(topic)).then_some(()))
        })
        .unwrap();
    }
    assert_eq!(lookup_threads(&broker), 1);
    assert!(broker.terminate().unwrap().success());
}

#[test]
fn a_start_that_waits_for_the_name_of_its_listener_says_so_and_obeys_sigterm() {
    let names = Names::new("");
    names.hang();
    let folder = tempfile::tempdir().unwrap();
    let settings = ["listeners=PLAINTEXT://localhost:0", "http.listener=127.0.0.1:0"];
    let serve = goatq_launcher::command(goatq_launcher::binary().unwrap(), &["serve"], settings);
    let mut command = with_etc(names.etc(), serve);
    command.current_dir(folder.path());
    let log = folder.path().join("log");
    let mut node = Process::spawn(command, &log).unwrap();
    wait_until("the node says why it waits", || {
        Ok(last_lines(&log).contains("waiting for the name server").then_some(()))
    })
    .unwrap();
    node.signal(Signal::TERM).unwrap();
    assert!(wait_until("the node exits", || Ok(node.exit_status())).unwrap().success());
}
