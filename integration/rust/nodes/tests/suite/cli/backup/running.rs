//! Records that are deleted while a backup runs.

use std::process::{Child, Stdio};

use super::*;

const QUICK: [&str; 6] = [
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=50",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=50",
    "log.segment.delete.delay.ms=0",
    "log.retention.ms=-1",
];
const FIVE: &str = "0:0,1:1,2:2,3:3,4:4,";

/// Writes five records, each in a segment of its own.
fn fill(node: &Node, topic: &str, configs: &str) {
    Cli::of(node).ok(&format!("topic create {topic} -c segment.ms=1000{configs}"));
    let producer: BaseProducer = client::config(node).create().unwrap();
    for offset in 0..5 {
        let value = offset.to_string();
        producer.send(BaseRecord::<(), _>::to(topic).payload(&value).timestamp((offset + 1) * 10_000)).unwrap();
        producer.flush(CLIENT_TIMEOUT).unwrap();
    }
}

fn wait_for_deletion(node: &Node, topic: &str) {
    let first = node.data().join(format!("{topic}-0/{:020}.log", 0));
    wait_until("the first segment is deleted", || Ok((!first.exists()).then_some(()))).unwrap();
}

/// A backup that a quota keeps at a compacted topic, before it copies the others.
struct Throttled(Option<Child>);

impl Throttled {
    fn start(node: &Node, arguments: &str) -> Self {
        let (cli, producer) =
            (Cli::of(node), client::config(node).set("batch.num.messages", "1").create::<BaseProducer>().unwrap());
        cli.ok("topic create slow -c cleanup.policy=compact");
        for key in 0..100 {
            producer.send(BaseRecord::to("slow").key(&key.to_string()).payload(&[b'x'; 1000])).unwrap();
        }
        producer.flush(CLIENT_TIMEOUT).unwrap();
        cli.ok("quota set --client-id backup consumer_byte_rate=1000");
        let mut command = cli.command(&format!("backup create {arguments} -X client.id=backup --wait 1m"));
        let backup = Self(Some(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()));
        wait_until("the backup has its time", || Ok(node.log().contains("exported metadata").then_some(()))).unwrap();
        backup
    }

    fn finish(mut self, cli: &Cli) -> Output {
        cli.ok("quota set --client-id backup consumer_byte_rate=1000000000 --wait 1m");
        self.0.take().unwrap().wait_with_output().unwrap()
    }
}

impl Drop for Throttled {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

#[test]
fn a_backup_has_what_deletions_and_retention_remove_meanwhile() {
    let (node, (_dir, at)) = (Node::start(&[&QUICK[..], &SMALL].concat()).unwrap(), location());
    let (cli, store) = (Cli::of(&node), node.data().join("remote-storage"));
    cli.ok("cluster wait");
    ["trimmed", "expired", "excluded"].iter().for_each(|topic| fill(&node, topic, ""));
    fill(&node, "tiered", " -c remote.storage.enable=true -c local.retention.bytes=0");
    wait_for_deletion(&node, "tiered");
    cli.ok("topic trim trimmed --before 1 -y");

    let backup = Throttled::start(&node, &format!("{at} --exclude-topics excluded"));
    cli.ok("topic alter expired -c retention.ms=1");
    for topic in ["trimmed", "tiered", "excluded"] {
        cli.ok(&format!("topic trim {topic} --before end -y"));
        assert_eq!(records(&cli, topic), "");
    }
    wait_for_deletion(&node, "excluded");
    let output = backup.finish(&cli);
    assert!(output.status.success(), "{output:?}");
    for (topic, expected) in [("trimmed", &FIVE[4..]), ("expired", FIVE), ("tiered", FIVE)] {
        cli.ok(&format!("backup restore {at} --topic {topic} --rename-to {topic}2 -c remote.storage.enable=false"));
        assert_eq!(records(&cli, &format!("{topic}2")), expected, "{topic}");
    }
    wait_for_deletion(&node, "expired");
    wait_until("the objects are deleted", || Ok(segments(&store).is_empty().then_some(()))).unwrap();
}

#[test]
fn a_backup_names_the_offsets_that_a_restarted_broker_did_not_hold() {
    let ((mut node, cli), (_dir, at)) = (start(), location());
    fill(&node, "t", " -c retention.ms=-1");
    let backup = Throttled::start(&node, &at);
    cli.ok("topic trim t --before 3 -y");
    while_stopped(&mut node, || {});
    let output = backup.finish(&cli);
    let is_named = String::from_utf8_lossy(&output.stderr).contains("t-0: offsets 0 to 2 were deleted");
    assert!(is_named && !output.status.success(), "{output:?}");
    assert_eq!(cli.json(&format!("backup list {at}")), json!([]));
    cli.ok(&format!("backup create {at}"));
    cli.ok(&format!("backup restore {at} --topic t --rename-to copy"));
    assert_eq!(records(&cli, "copy"), "3:3,4:4,");
}
