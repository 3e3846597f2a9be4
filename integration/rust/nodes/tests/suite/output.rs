//! What operators read: consumer lag and labels in `/metrics`, and commands whose output cannot be written.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::process::Command;

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{
    CLUSTER_ID, Cluster, create_topic, partition, send_request, wait_for_brokers, wait_until,
};
use goatq_integration::node::{Node, binary, free_port};
use goatq_integration::peer::Peer;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use goatq_protocol::message::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use goatq_protocol::message::{FindCoordinatorRequest, MetadataRequest, OffsetCommitRequest};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};

fn produce(node: &Node, topic: &str, partition: i32, records: usize) {
    let producer: BaseProducer = client::config(node).set("enable.idempotence", "true").create().unwrap();
    for _ in 0..records {
        producer.send(BaseRecord::<str, str>::to(topic).partition(partition).payload("value")).unwrap();
    }
    producer.flush(CLIENT_TIMEOUT).unwrap();
}

/// Commits one offset for each partition, from partition 0 on.
fn commit(coordinator: &Node, group: &str, topic: &str, offsets: &[i64]) {
    let partitions = (0..).zip(offsets).map(|(partition_index, offset)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: *offset,
        ..Default::default()
    });
    let topics =
        vec![OffsetCommitRequestTopic { name: topic.into(), partitions: partitions.collect(), ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    wait_until("the offsets are committed", || {
        send_request(
            coordinator,
            &FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..Default::default() },
            4,
        )?;
        let response = send_request(coordinator, &request, 8)?;
        Ok(response.topics[0].partitions.iter().all(|partition| partition.error_code == 0).then_some(()))
    })
    .unwrap();
}

/// Scrapes until the metrics contain all of `lines`.
fn metrics_with(node: &Node, lines: &[&str]) -> String {
    wait_until(&lines.join(", "), || {
        Ok(Some(node.get("/metrics")?).filter(|text| lines.iter().all(|line| text.lines().any(|found| found == *line))))
    })
    .unwrap()
}

#[test]
fn lag_counts_readable_records_on_all_brokers_and_is_omitted_when_unknown() {
    let cluster =
        Cluster::start_with(1, &["offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1"]).unwrap();
    let coordinator = &cluster.nodes[0];
    wait_for_brokers(coordinator, 1).unwrap();
    create_topic(coordinator, "local", 2, 1).unwrap();
    produce(coordinator, "local", 0, 5);
    commit(coordinator, "g", "local", &[0, -1]);
    let mut other = cluster.start_broker(2, CLUSTER_ID).unwrap();
    wait_for_brokers(coordinator, 2).unwrap();
    create_topic(coordinator, "spread", 2, 1).unwrap();
    for index in 0..2 {
        let is_remote = partition(coordinator, "spread", index).unwrap().unwrap().leader_id == 2;
        produce(coordinator, "spread", index, if is_remote { 110 } else { 30 });
    }
    commit(coordinator, "g", "spread", &[10, 10]);
    let local = r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="local"} 5"#;
    let totals = [
        r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="spread"} 120"#,
        r#"kafka_consumergroup_group_sum_lag{group="g"} 125"#,
        r#"kafka_consumergroup_group_max_lag{group="g"} 100"#,
        r#"redpanda_kafka_consumer_group_lag_sum{redpanda_group="g"} 125"#,
    ];
    metrics_with(coordinator, &totals);
    // Each leader deletes the first 25 records of its partition, 15 of which the group has not read.
    let partitions = (0..2).map(|partition_index| DeleteRecordsPartition { partition_index, offset: 25 }).collect();
    let topics = vec![DeleteRecordsTopic { name: "spread".into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 30_000 };
    for leader in [coordinator, &other] {
        send_request(leader, &request, 2).unwrap();
    }
    metrics_with(coordinator, &[r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="spread"} 90"#]);
    other.kill().unwrap();
    let text =
        metrics_with(coordinator, &[local, r#"goatq_consumergroup_lag_unknown_partitions{consumergroup="g"} 1"#]);
    for (series, _) in totals.iter().filter_map(|line| line.split_once(' ')) {
        assert!(!text.contains(series), "{series} would be too low");
    }
}

#[test]
fn group_labels_are_bounded_distinct_and_escaped() {
    let node = Node::start(&[]).unwrap();
    create_topic(&node, "t", 1, 1).unwrap();
    let (long, longest_kept) = (format!("x{}", "é".repeat(15_000)), "k".repeat(255));
    for group in [&format!("{long}1"), &format!("{long}2"), &longest_kept, "a\"b\\c\nd"] {
        commit(&node, group, "t", &[0]);
    }
    let text = metrics_with(&node, &[r#"kafka_consumergroup_members{consumergroup="a\"b\\c\nd"} 0"#]);
    assert!(text.contains(&longest_kept));
    assert_eq!(text.lines().find(|line| line.len() > 400), None);
    let series: BTreeSet<_> = text.lines().filter(|line| line.starts_with("kafka_consumergroup_members{")).collect();
    assert_eq!(series.len(), 4, "{series:?}");
}

fn goatq(args: &[&str]) -> Command {
    let mut command = Command::new(binary().unwrap());
    command.args(args).env_clear();
    command
}

fn into_closed_pipe(args: &[&str]) -> Command {
    let (reader, pipe) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = goatq(args);
    command.stdout(pipe.try_clone().unwrap()).stderr(pipe);
    command
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_status() {
    let node = Node::start(&[]).unwrap();
    produce(&node, "t", 0, 1);
    let (server, segment) = (node.bootstrap(), node.data().join("t-0/00000000000000000000.log"));
    let commands: [&[&str]; 13] = [
        &["completions", "bash"],
        &["version"],
        &["--help"],
        &["config", "list"],
        &["config", "check"],
        &["config", "explain", "log.dirs"],
        &["config", "explain", "no.such.key"],
        &["log", "dump", "--records", segment.to_str().unwrap()],
        &["cluster", "status", "-b", &server],
        &["cluster", "status", "--json", "-b", &server],
        &["cluster", "unclean", "-b", &server],
        &["cluster", "balance", "--dry-run", "-b", &server],
        &["cluster", "drain", "1", "--dry-run", "-b", &server],
    ];
    for args in commands {
        let expected = goatq(args).output().unwrap().status.code();
        assert!(matches!(expected, Some(0 | 1)), "{args:?}: {expected:?}");
        assert_eq!(into_closed_pipe(args).status().unwrap().code(), expected, "{args:?}");
    }
}

#[test]
fn a_node_serves_while_its_output_is_closed() {
    let (data, port) = (tempfile::tempdir().unwrap(), free_port().unwrap());
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    let mut command = into_closed_pipe(&["serve", "--set", &listeners, "--set", "http.listener=127.0.0.1:0"]);
    let mut node = command.current_dir(data.path()).spawn().unwrap();
    let served = wait_until("the node responds", || {
        Peer::connect(([127, 0, 0, 1], port).into())?.request(&MetadataRequest::default(), 12)
    });
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    assert_eq!(node.wait().unwrap().code(), Some(0));
    served.unwrap();
}

/// Returns a pipe that is full of empty lines.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut pipe) = std::io::pipe().unwrap();
    fcntl_setfl(&pipe, OFlags::NONBLOCK).unwrap();
    while pipe.write(b"\n").is_ok() {}
    fcntl_setfl(&pipe, OFlags::empty()).unwrap();
    (reader, pipe)
}

#[test]
fn a_node_starts_serves_and_stops_while_nobody_reads_its_output() {
    let data = tempfile::tempdir().unwrap();
    let port = free_port().unwrap();
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    let (_reader, pipe) = full_pipe();
    let mut command = goatq(&["serve", "--set", &listeners, "--set", "http.listener=127.0.0.1:0"]);
    command.current_dir(data.path()).env("GOATQ_LOG", "debug").stdout(pipe.try_clone().unwrap()).stderr(pipe);
    let mut node = command.spawn().unwrap();
    let served = wait_until("the node creates a topic", || {
        let created = goatq(&["topic", "create", "t", "-b", &format!("127.0.0.1:{port}")]).output()?;
        Ok(created.status.success().then_some(()))
    });
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    let status = wait_until("the node exits", || Ok(node.try_wait()?));
    node.kill().unwrap();
    served.unwrap();
    assert_eq!(status.unwrap().code(), Some(0));
}

#[test]
fn the_error_of_a_failed_start_waits_for_a_reader_but_not_for_long() {
    let start = |pipe| goatq(&["serve", "--set", "node.id=none"]).stderr(pipe).spawn().unwrap();
    let (_reader, pipe) = full_pipe();
    let mut unread = start(pipe);
    let (reader, pipe) = full_pipe();
    let mut read = start(pipe);
    let text: String = BufReader::new(reader).lines().map(Result::unwrap).collect();
    assert!(text.starts_with("goatq: invalid configuration") && text.contains("node.id"), "{text}");
    for node in [&mut read, &mut unread] {
        assert_eq!(wait_until("the node exits", || Ok(node.try_wait()?)).unwrap().code(), Some(1));
    }
}

#[test]
fn a_full_disk_on_standard_output_fails_the_command() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let output = goatq(&["config", "list"]).stdout(full).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot write to standard output"), "{output:?}");
}

#[test]
fn completion_scripts_include_nested_subcommands_and_flags() {
    for shell in ["bash", "zsh", "fish"] {
        let script = String::from_utf8(goatq(&["completions", shell]).output().unwrap().stdout).unwrap();
        assert!(script.contains("drain") && script.contains("dry-run"), "{shell}: {script}");
    }
    assert_eq!(goatq(&["completions", "cmd"]).output().unwrap().status.code(), Some(2));
}
