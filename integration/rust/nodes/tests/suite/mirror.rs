//! Mirrors between two goatQ nodes, through the `goatq mirror` command. `integration/suites/migration` mirrors Kafka.

mod access;
mod defaults;
mod gaps;

use std::process::Command;

use goatq_integration::cluster::{create_topic, send_request, wait_until};
use goatq_integration::node::{Node, SHORT_SESSIONS, binary, free_port};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::*;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use serde_json::Value;

use crate::data_safety::support::{copy, delete, metric, wait_ready, while_stopped};

/// Runs a command against a node. Returns whether it succeeded, and all its output.
pub(crate) fn goatq(node: &Node, words: &str) -> (bool, String) {
    let output = Command::new(binary().unwrap())
        .args(words.split(' '))
        .args(["--yes", "-b", &node.bootstrap()])
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[track_caller]
pub(crate) fn succeeds(node: &Node, words: &str) -> String {
    let (succeeded, output) = goatq(node, words);
    assert!(succeeded, "{words}: {output}");
    output
}

#[track_caller]
pub(crate) fn fails(node: &Node, words: &str, message: &str) {
    let (succeeded, output) = goatq(node, words);
    assert!(!succeeded && output.contains(message), "{words}: {output}");
}

fn start(settings: &[&str], topics: &[&str]) -> Node {
    let node = Node::start(settings).unwrap();
    wait_ready(&node);
    topics.iter().for_each(|topic| assert_eq!(create_topic(&node, topic, 1, 1).unwrap().0, 0));
    node
}

fn create(source: &Node) -> String {
    format!("mirror create m --source {}", source.bootstrap())
}

/// Writes one record of 1970 and returns its offset.
fn write_as(node: &Node, topic: &str, value: &str, options: BatchOptions) -> Result<i64, ErrorCode> {
    let mut builder = BatchBuilder::new(options);
    builder.push(NewRecord { timestamp: 1, value: Some(value.as_bytes()), ..NewRecord::default() }).unwrap();
    let partition_data =
        vec![produce::PartitionProduceData { index: 0, records: Some(builder.build().unwrap().into()) }];
    let topic_data = vec![produce::TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 15_000, topic_data, ..Default::default() };
    let response = &send_request(node, &request, 9).unwrap().responses[0].partition_responses[0];
    if response.error_code == 0 {
        Ok(response.base_offset)
    } else {
        Err(ErrorCode::from_code(response.error_code).unwrap())
    }
}

fn write(node: &Node, topic: &str, value: &str) -> Result<i64, ErrorCode> {
    write_as(node, topic, value, BatchOptions::default())
}

/// Waits until a topic's partition has a state and an end offset, and returns its message.
fn wait_for(node: &Node, topic: &str, state: &str, end: i64) -> String {
    let reached = wait_until(&format!("{topic} is {state} at {end}"), || {
        let status: Value = serde_json::from_str(&goatq(node, "mirror status m --json").1)?;
        let mut partitions = status[0]["partitions"].as_array().into_iter().flatten();
        let found =
            partitions.find(|found| found["topic"] == topic && found["state"] == state && found["end_offset"] == end);
        Ok(Some(found.ok_or_else(|| anyhow::anyhow!("{status}"))?["message"].to_string()))
    });
    reached.unwrap()
}

fn new_producer(node: &Node) -> BatchOptions {
    let producer_id = send_request(node, &InitProducerIdRequest::default(), 1).unwrap().producer_id;
    BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() }
}

fn leader_epoch(node: &Node, topic: &str) -> i32 {
    let topics = send_request(node, &MetadataRequest { topics: None, ..Default::default() }, 12).unwrap().topics;
    topics.iter().find(|found| found.name.as_deref() == Some(topic)).unwrap().partitions[0].leader_epoch
}

const KEEP: &str = "log.retention.ms=-1";
const ONE_SHARD: &str = "offsets.topic.num.partitions=1";

#[test]
fn topics_are_read_only_until_promoted_and_then_clear_of_the_source() {
    let (mut source, node) = (start(&[KEEP], &["a", "b"]), start(&[], &[]));
    let (theirs, ours) = (new_producer(&source), new_producer(&node));
    assert_eq!(theirs.producer_id, ours.producer_id);
    assert_eq!(write_as(&source, "a", "theirs", theirs), Ok(0));
    while_stopped(&mut source, || ());
    succeeds(&node, &create(&source));
    wait_for(&node, "a", "mirroring", 1);
    assert!(metric(&node, "goatq_mirror_bytes_total") > 0);
    assert_eq!(write(&node, "a", "early"), Err(ErrorCode::PolicyViolation));
    fails(&node, "topic alter a -p 2", "read-only");
    fails(&node, "topic trim a --before end", "POLICY_VIOLATION");
    let topics = vec![add_partitions_to_txn::AddPartitionsToTxnTopic { name: "a".into(), partitions: vec![0] }];
    let added =
        send_request(&node, &AddPartitionsToTxnRequest { v3_and_below_topics: topics, ..Default::default() }, 3)
            .unwrap();
    assert_eq!(
        added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
        ErrorCode::PolicyViolation.code()
    );

    succeeds(&node, "mirror promote m --topics a");
    assert!(leader_epoch(&node, "a") > leader_epoch(&source, "a").max(1));
    assert_eq!(write_as(&node, "a", "ours", ours), Ok(1), "not a duplicate of the mirrored batch");
    assert!(new_producer(&node).producer_id >= 1 << 40);
    assert_eq!((write(&source, "a", "late"), write(&source, "b", "next")), (Ok(1), Ok(0)));
    wait_for(&node, "b", "mirroring", 1);
    fails(&node, "mirror delete m", "1 read-only topic");
    succeeds(&node, "mirror delete m --delete-topics");
    assert_eq!(succeeds(&node, "topic consume a -o start -e"), "theirs\nours\n");
    fails(&node, "topic describe b", "not found");
}

#[test]
fn truncation_and_recreation_stop_only_their_partitions() {
    let topics = ["shorter", "rewritten", "recreated", "intact"];
    let (mut source, mut node) = (start(&[KEEP], &topics), start(&[], &[]));
    topics.iter().for_each(|topic| assert_eq!(write(&source, topic, "first"), Ok(0)));
    let (data, backup) = (source.data(), source.data().with_extension("backup"));
    while_stopped(&mut source, || copy(&data, &backup));
    topics[..2].iter().for_each(|topic| assert_eq!(write(&source, topic, "lost"), Ok(1)));
    succeeds(&node, &create(&source));
    for (topic, end) in topics.iter().zip([2, 2, 1, 1]) {
        wait_for(&node, topic, "mirroring", end);
    }
    while_stopped(&mut node, || {
        while_stopped(&mut source, || copy(&backup, &data));
        delete(&source, "recreated");
        create_topic(&source, "recreated", 1, 1).unwrap();
        topics[1..].repeat(3).iter().for_each(|topic| assert!(write(&source, topic, "other").is_ok()));
    });
    assert!(wait_for(&node, "shorter", "stopped", 2).contains("ends before offset 2"));
    assert!(wait_for(&node, "rewritten", "stopped", 2).contains("at offset 1 differ"));
    assert!(wait_for(&node, "recreated", "stopped", 1).contains("created again"));
    wait_for(&node, "intact", "mirroring", 4);
    fails(&node, "mirror promote m --dry-run", "rewritten-0: the source was truncated");
    fails(&node, "cluster doctor", "the source was truncated");
    succeeds(&node, "topic delete recreated");
    wait_for(&node, "recreated", "mirroring", 3);

    source.kill().unwrap();
    while_stopped(&mut node, || ());
    wait_for(&node, "rewritten", "stopped", 2);
    fails(&node, "mirror promote m --dry-run", "source broker");
    succeeds(&node, "mirror promote m --force");
    assert_eq!(write(&node, "rewritten", "new"), Ok(2));
}

#[test]
fn only_the_source_deletes_records_until_promotion() {
    let source = start(&["log.initial.task.delay.ms=3600000"], &["old"]);
    let mut node = start(&["log.initial.task.delay.ms=0", "log.retention.check.interval.ms=50"], &["own"]);
    (0..5).for_each(|offset| assert_eq!(write(&source, "old", "v"), Ok(offset)));
    succeeds(&source, "topic trim old --before 3");
    succeeds(&node, &create(&source));
    wait_for(&node, "old", "mirroring", 5);
    node.kill().unwrap();
    node.restart().unwrap();
    wait_ready(&node);
    let records = |topic| succeeds(&node, &format!("topic consume {topic} -o start -e")).lines().count();
    let expires = |topic| wait_until("the records expire", || Ok((records(topic) == 0).then_some(()))).unwrap();
    write(&node, "own", "v").unwrap();
    expires("own");
    assert_eq!(records("old"), 2);
    succeeds(&node, "mirror promote m");
    expires("old");
}

#[test]
fn mistakes_are_named_and_credentials_stay_hidden() {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let users = "sasl.jaas.config=PlainLoginModule required user_mirror=\"s3cret-right\";";
    let source = Node::start_with_listener(
        Some(&format!("SASL_PLAINTEXT://{address}")),
        &["sasl.enabled.mechanisms=PLAIN", users, SHORT_SESSIONS],
    )
    .unwrap();
    wait_ready(&source);
    succeeds(&source, "topic create taken free");
    let node = start(&[], &["taken"]);
    let with_password = |password: &str| {
        let file = node.data().with_extension("properties");
        let login = format!("PlainLoginModule required username=\"mirror\" password=\"{password}\";");
        std::fs::write(
            &file,
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}"),
        )
        .unwrap();
        format!("mirror create m --source {address} --source-config {}", file.display())
    };
    fails(&node, &create(&node), "this cluster's id");
    fails(&node, "mirror create m --source 9092", "host:port");
    fails(&node, &format!("{} --topics (", create(&source)), "Invalid pattern");
    fails(&node, &format!("mirror create m --source {address}"), "security.protocol");
    fails(&node, &with_password("s3cret-wrong"), "uthentication");
    fails(&node, "mirror promote m", "no mirror named m");
    let create = with_password("s3cret-right");
    assert!(succeeds(&node, &create).contains("topic taken: this cluster has a topic of that name"));
    fails(&node, &create, "--replace");
    fails(&node, "mirror promote m --dry-run", "topic taken");
    succeeds(&node, &format!("{create} --replace --exclude-topics taken"));
    wait_for(&node, "free", "mirroring", 0);
    let shown = [
        succeeds(&node, "mirror status --json"),
        succeeds(&node, "mirror promote m"),
        node.get("/metrics").unwrap(),
        node.log(),
    ];
    assert!(!shown.concat().contains("s3cret"));

    let guarded = start(&["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"], &[]);
    for command in [&create, "mirror status", "mirror promote m", "mirror delete m"] {
        fails(&guarded, command, "CLUSTER_AUTHORIZATION_FAILED");
    }
}

#[test]
fn a_request_that_waits_for_a_silent_source_does_not_hold_up_a_stop() {
    let mut node = start(&[], &[]);
    let source = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    source.set_nonblocking(true).unwrap();
    let mut create = Command::new(binary().unwrap());
    create.args(["mirror", "create", "m", "--yes", "-b", &node.bootstrap(), "--source"]);
    create.arg(source.local_addr().unwrap().to_string());
    let command = std::thread::spawn(move || create.output().unwrap());
    let _connection = wait_until("the node connects to the source", || Ok(Some(source.accept()?))).unwrap();
    assert!(node.terminate().unwrap().success());
    assert!(!node.log().contains("shutdown timed out"));
    let output = command.join().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("the broker is stopping"), "{output:?}");
}

#[test]
fn a_mirror_uses_only_the_files_and_urls_that_the_broker_allows() {
    let folder = tempfile::tempdir().unwrap();
    let [listed, unlisted, config] =
        ["listed", "unlisted", "config"].map(|name| folder.path().join(name).display().to_string());
    [&listed, &unlisted].iter().for_each(|file| std::fs::write(file, "s3cret").unwrap());
    let node = start(&[&format!("mirror.allowed.credentials={listed}")], &[]);
    let refused = "must be listed in mirror.allowed.credentials";
    for (setting, message) in [
        (format!("sasl.oauthbearer.token.endpoint.url=file:{unlisted}"), refused),
        (format!("sasl.oauthbearer.token.endpoint.url=http://{}/", node.http()), refused),
        (format!("sasl.jaas.config=Krb5LoginModule required keyTab=\"{unlisted}\";"), "keyTab must be listed"),
        (format!("sasl.jaas.config=OAuthBearerLoginModule required ssl.keystore.location=\"{unlisted}\";"), refused),
        ("sasl.mechanism=gssapi".to_owned(), refused),
        (format!("ssl.keystore.location={unlisted}"), refused),
        (format!("ssl.keystore.location={listed}"), "cannot use the source's settings"),
        (format!("ssl.truststore.location={unlisted}"), "is not in PEM"),
    ] {
        std::fs::write(&config, format!("security.protocol=SSL\n{setting}")).unwrap();
        let (succeeded, output) = goatq(&node, &format!("{} --source-config {config}", create(&node)));
        assert!(!succeeded && output.contains(message) && !output.contains("s3cret"), "{setting}: {output}");
    }
}
