//! The default retention of dead-letter topics, in a cluster and in its copies.

use goatq_integration::cluster::send_request;
use goatq_protocol::message::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use serde_json::json;

use super::*;
use crate::data_safety::upgrade::start_on_fixture;

const QUICK: [&str; 4] = [
    "log.retention.check.interval.ms=100",
    "log.initial.task.delay.ms=0",
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=50",
];
const ENABLE: &str = "errors.deadletterqueue.group.enable";

fn start_with(settings: &[&str]) -> (Node, Cli) {
    let node = Node::start(&[&SMALL[..], &QUICK, settings].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

/// Starts a node at format level 5.
fn start_before_the_default() -> (Node, Cli) {
    let mut node = start_on_fixture("a26beba");
    node.terminate().unwrap();
    node.restart_with_all(&QUICK).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

#[test]
fn below_level_6_a_brokers_own_retention_warns_of_the_loss() {
    let (_node, cli) = start_before_the_default();
    let (_, warnings) = cli.both("cluster config set log.retention.ms=2s --broker 1 --dry-run");
    assert!(warnings.contains("On broker 1, every topic without a value of its own loses"), "{warnings}");
}

/// Returns the value and the source of `retention.bytes` and of `retention.ms`.
fn limits(node: &Node, topic: &str) -> Vec<(String, i8)> {
    let configuration_keys = Some(vec!["retention.bytes".into(), "retention.ms".into()]);
    let resources = vec![DescribeConfigsResource { resource_type: 2, resource_name: topic.into(), configuration_keys }];
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let configs = send_request(node, &request, 4).unwrap().results.remove(0).configs;
    configs.into_iter().map(|config| (config.value.unwrap().to_string(), config.config_source)).collect()
}

fn by_default() -> (String, i8) {
    ("-1".to_owned(), 5)
}

fn own(value: &str) -> (String, i8) {
    (value.to_owned(), 1)
}

impl Cli {
    fn add_letters(&self, values: &str, total: usize) {
        self.pipe("topic produce jobs -H goatq-ttl-ms=0", values);
        self.shows("queue list", &format!("jobs jobs 0 0 0 0 {total} "));
    }

    fn await_emptied(&self, topic: &str) {
        let is_emptied = || {
            let partition = &self.json(&format!("topic describe {topic}"))["partitions"][0];
            Ok((partition["start_offset"] == partition["end_offset"]).then_some(()))
        };
        wait_until(&format!("retention has emptied {topic}"), is_emptied).unwrap();
    }

    /// Waits until retention has had a whole round since the call.
    fn await_retention(&self, control_topic: &str) {
        for _ in 0..2 {
            self.ok(&format!("topic produce {control_topic} --value v"));
            self.await_emptied(control_topic);
        }
    }
}

#[test]
fn letters_outlast_the_defaults_until_their_topic_has_a_limit() {
    let (node, cli) = start_with(&["log.retention.ms=1"]);
    cli.ok("cluster config set log.retention.bytes=0 -y");
    cli.ok("topic create plain -p 1");
    cli.ok("queue create jobs -p 1");
    cli.add_letters("a\n", 1);
    cli.await_retention("plain");
    assert_eq!(limits(&node, "dlq.jobs"), [by_default(), by_default()]);

    // As Terraform does with a config that nobody has declared.
    cli.ok(&format!("topic alter dlq.jobs --delete-config {ENABLE} -y"));
    cli.await_retention("plain");
    assert_eq!(cli.ok("topic consume dlq.jobs -e"), "a\n");

    cli.ok("topic alter dlq.jobs -c retention.ms=1 -y");
    assert_eq!(limits(&node, "dlq.jobs"), [by_default(), own("1")]);
    cli.await_emptied("dlq.jobs");
}

#[test]
fn a_tiered_topic_keeps_its_letters_in_the_store() {
    let (_node, cli) = start_with(&["log.retention.ms=1", "log.retention.bytes=0"]);
    let tiered = "-p 1 -c remote.storage.enable=true -c local.retention.bytes=0";
    cli.ok(&format!("topic create plain {tiered}"));
    cli.ok(&format!("topic create dlq.jobs {tiered}"));
    cli.ok("queue create jobs -p 1");
    cli.add_letters("a\n", 1);
    cli.await_retention("plain");
    assert_eq!(cli.ok("topic consume dlq.jobs -e"), "a\n");
}

#[test]
fn an_sqs_queue_has_the_ordinary_defaults() {
    let (node, cli) = start_with(&["log.retention.ms=1"]);
    cli.ok(&format!("topic create failed -p 1 -c {ENABLE}=true"));
    cli.ok("topic produce failed --value v");
    assert_eq!(limits(&node, "failed")[1], by_default());
    cli.ok("queue create failed --from end -c queue.sqs.created.ms=1");
    assert_eq!(limits(&node, "failed")[1], ("1".to_owned(), 4));
    cli.await_emptied("failed");
}

#[test]
fn running_partitions_keep_their_letters_once_the_level_rises() {
    let (node, cli) = start_before_the_default();
    cli.ok("cluster config set log.retention.ms=1 -y");
    cli.ok("topic create plain -p 1");
    cli.ok(&format!("topic create dlq.jobs -p 1 -c {ENABLE}=true"));
    cli.await_retention("dlq.jobs");
    assert_eq!(limits(&node, "dlq.jobs")[1], ("1".to_owned(), 3));
    cli.ok("cluster upgrade -y");
    cli.ok("topic produce dlq.jobs --value kept");
    cli.await_retention("plain");
    assert_eq!(cli.ok("topic consume dlq.jobs -e"), "kept\n");
}

#[test]
fn the_doctor_counts_the_letters_that_were_not_redriven() {
    // Every topic is then described as unlimited by default.
    let (_node, cli) = start_with(&["log.retention.hours=-1"]);
    let findings = || {
        let all: Value = serde_json::from_slice(&cli.output("cluster doctor --json", b"").stdout).unwrap();
        let own = all.as_array().unwrap().iter().filter(|finding| finding["check"] == "dead-letters");
        own.map(|finding| finding["summary"].clone()).collect::<Value>()
    };
    cli.ok("queue create jobs -p 1");
    assert_eq!(findings(), json!([]));
    cli.add_letters("a\nb\n", 2);
    assert_eq!(findings(), json!(["queues have dead letters that were not redriven: 2 in dlq.jobs"]));
    cli.ok("queue redrive jobs");
    assert_eq!(findings(), json!([]));

    cli.ok("queue purge jobs -y");
    cli.add_letters("c\n", 3);
    assert_eq!(findings(), json!(["queues have dead letters that were not redriven: 1 in dlq.jobs"]));
    let trim = "topic trim dlq.jobs --partitions 0 --before 2";
    cli.shows("cluster doctor", &format!("keeps 2 redriven dead letter(s). To free their space, run `goatq {trim}`"));
    cli.ok(&format!("{trim} -y"));
    assert_eq!(cli.ok("topic consume dlq.jobs -e"), "c\n");
}

#[test]
fn a_copy_derives_the_default_or_else_gets_it_as_a_config() {
    let (source, from) = start_with(&["log.retention.ms=1", "log.retention.bytes=0"]);
    let folder = tempfile::tempdir().unwrap();
    from.ok("queue create jobs -p 1");
    from.add_letters("a\n", 1);
    from.ok(&format!("backup create {}", folder.path().display()));
    let mirror = format!("mirror create m --source {} --topics dlq.jobs", source.bootstrap());
    let restore = format!("backup restore {} --topics dlq.jobs --include configs", folder.path().display());
    for line in [mirror.clone(), format!("{mirror} --pin-defaults"), restore] {
        let current = (start_with(&["log.retention.bytes=5000"]), [by_default(), by_default()]);
        let earlier = start_before_the_default();
        earlier.1.ok("cluster config set log.retention.bytes=5000 -y");
        for ((node, cli), expected) in [current, (earlier, [own("-1"), own("-1")])] {
            cli.ok(&line);
            cli.shows("topic consume dlq.jobs -e", "a");
            assert_eq!(limits(&node, "dlq.jobs"), expected, "{line}");
            assert!(!cli.ok("cluster config list").contains("-1"), "{line}");
        }
    }
}
