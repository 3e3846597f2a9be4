//! The format level, and directories that releases left after kill -9 (`integration/suites/upgrade/make_fixture.py`).

use std::process::Command;

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{Cluster, metadata, send_request, wait_until};
use goatq_integration::node::{Node, binary};
use goatq_integration::workload::{read_all, value};
use goatq_protocol::message::DescribeUserScramCredentialsRequest;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use crate::data_safety::support::{assert_undamaged, metric, strays, wait_ready, while_stopped};

const FORMAT_LEVEL: &str = "goatq_format_level";

pub(crate) fn start_on_fixture(release: &str) -> Node {
    let folder = tempfile::tempdir().unwrap();
    let archive = format!("{}/../../support/testdata/{release}-killed.tar.gz", env!("CARGO_MANIFEST_DIR"));
    assert!(Command::new("tar").args(["-xzf", &archive]).current_dir(&folder).status().unwrap().success());
    let settings = [
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        r#"sasl.jaas.config=ScramLoginModule required username="admin" password="first";"#,
        // The fixture ages.
        "offsets.retention.minutes=2147483647",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    let node = Node::start_in(folder, &settings).unwrap();
    wait_ready(&node);
    node
}

/// Runs `goatq cluster upgrade` and checks its status and output.
fn upgrade(node: &Node, arguments: &[&str], succeeds: bool, expected: &str) {
    let mut command = Command::new(binary().unwrap());
    let output = command.args(["cluster", "upgrade", "-b", &node.bootstrap()]).args(arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() == succeeds && text.contains(expected), "{text}");
}

fn first_partition(topic: &str) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    list
}

fn assert_whole(node: &Node) {
    let expected = (0..2).flat_map(|partition| (0..200_u32).map(move |n| ((partition, n.into()), n.into())));
    assert_eq!(read_all(&client::config(node), "orders", 2).unwrap(), expected.collect::<Vec<_>>());
    let consumer: BaseConsumer =
        client::config(node).set("group.id", "billing").set("enable.auto.commit", "false").create().unwrap();
    wait_until("the group has its offset", || {
        let committed = consumer.committed_offsets(first_partition("orders"), CLIENT_TIMEOUT)?;
        Ok((committed.elements()[0].offset() == Offset::Offset(42)).then_some(()))
    })
    .unwrap();
    // 2 was aborted, and 4 was in an open transaction.
    consumer.assign(&first_partition("payments")).unwrap();
    assert_eq!([(); 3].map(|()| value(&client::next(&consumer).unwrap()).unwrap()), [1, 3, 5]);
    assert!(metadata(node).unwrap().topics.iter().all(|topic| topic.name.as_deref() != Some("deleted")));
    assert!(strays(&node.data()).is_empty());
    // The bootstrap user was deleted, and is still configured.
    let users = send_request(node, &DescribeUserScramCredentialsRequest { users: None }, 0).unwrap().results;
    assert_eq!(users.iter().map(|result| &*result.user).collect::<Vec<_>>(), ["ada"]);
    assert_undamaged(node);
}

#[test]
fn data_of_a26beba_opens_whole_at_the_lowest_served_level() {
    let mut node = start_on_fixture("a26beba");
    let producer: BaseProducer = client::config(&node).set("transactional.id", "payer").create().unwrap();
    producer.init_transactions(CLIENT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), str>::to("payments").payload("5")).unwrap();
    producer.commit_transaction(CLIENT_TIMEOUT).unwrap();
    assert_whole(&node);

    upgrade(&node, &["--level", "99"], false, "supports levels 5 to 6");
    upgrade(&node, &["--dry-run"], true, "an unset min.insync.replicas becomes 2");
    for level in [5, 6] {
        upgrade(&node, &["--level", &level.to_string()], true, if level == 5 { "nothing to do" } else { "Raised" });
        while_stopped(&mut node, || {});
        assert_eq!(metric(&node, FORMAT_LEVEL), level);
        assert_eq!(std::fs::read_to_string(node.data().join(".goatq-format")).unwrap(), format!("{level}\n"));
        assert_whole(&node);
    }
    upgrade(&node, &["--level", "1"], false, "cannot be lowered");
}

#[test]
fn a_new_cluster_gets_the_newest_level() {
    for node in &Cluster::start(3).unwrap().nodes {
        wait_ready(node);
        assert_eq!(metric(node, FORMAT_LEVEL), metric(node, "goatq_format_level_supported"));
    }
}

/// Release 0.3 writes the journal of 0.2. Releases 0.4 and 0.6 write that of 0.5.
#[test]
fn the_journal_of_each_release_replays() {
    for release in ["a26beba", "65933ad", "54e47ec", "27fb5789"] {
        let node = start_on_fixture(release);
        assert!(node.log().contains("replayed journal"), "{release}: {}", node.log());
        assert_undamaged(&node);
        if release != "65933ad" {
            assert_eq!(read_all(&client::config(&node), "orders", 2).unwrap().len(), 400, "{release}");
        }
    }
}
