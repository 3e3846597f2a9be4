//! The settings that nodes take from the metadata.

use std::sync::Arc;

use goatq_config::layers::Dynamic;
use goatq_config::machine::Machine;
use goatq_config::settings::{Entry, Origin};
use goatq_config::{LiveConfig, Settings, table};
use goatq_metadata::decide::settings::{DURABILITY, MIN_ISR, SETTINGS};
use goatq_metadata::decide::topics::{CreateTopics, NewTopic};
use goatq_runtime::clock::SystemClock;
use goatq_storage::io::sim::SimDisk;
use tokio::net::TcpSocket;

use super::clocks::until;
use crate::server::assembly::RunningNode;
use crate::server::assembly::testing::started_with;

async fn start(settings: &[(&str, &str)], min_isr: &str, disk: &Arc<SimDisk>, seed: u8) -> RunningNode {
    let settings = [settings, &[("log.dirs", "/data"), (MIN_ISR.key, min_isr)]].concat();
    started_with(&settings, disk.clone(), Arc::new(SystemClock::new()), seed).await
}

async fn create_topic(node: &RunningNode) {
    node.node().submit(CreateTopics { topics: vec![NewTopic::named("t")], validate_only: false }).await.unwrap();
    until("the partition is open", || node.node().partitions.get("t", 0).is_some()).await;
}

fn min_isr_of_partition(node: &RunningNode) -> usize {
    node.node().partitions.get("t", 0).unwrap().config().min_insync_replicas
}

#[test]
fn the_controller_knows_the_defaults() {
    for setting in SETTINGS {
        let default = match setting.key {
            "log.retention.ms" => table::topic_key("retention.ms").unwrap().default,
            key => table::broker_key(key).unwrap().default,
        };
        assert_eq!(default, Some(setting.default));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_serves_with_its_new_value() {
    let disk = Arc::new(SimDisk::new(1));
    let settings = [("listeners", "PLAINTEXT://127.0.0.1:0")];
    let node = start(&settings, "2", &disk, 1).await;
    create_topic(&node).await;
    node.shutdown().await;
    let node = start(&settings, "1", &disk, 2).await;
    assert_eq!(min_isr_of_partition(&node), 1);
    assert_eq!(MIN_ISR.stored(&node.node().image()), Some("1"));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_overruled_until_all_brokers_agree() {
    // A bound socket reserves its port for the node that names it.
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let voters = format!("1@{}", socket.local_addr().unwrap());
    let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{}", socket.local_addr().unwrap());
    let common = [("cluster.id", "settings"), ("controller.quorum.voters", &*voters), ("node.silence.timeout.ms", "0")];
    let voter = [&common[..], &[("listeners", &*listeners), ("log.durability", "page-cache")]].concat();
    let broker = [("node.id", "2"), ("process.roles", "broker"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    let disk = Arc::new(SimDisk::new(1));
    let first = start(&voter, "2", &disk, 1).await;
    create_topic(&first).await;
    let second = start(&[common, broker].concat(), "1", &Arc::new(SimDisk::new(2)), 2).await;
    let default_of_second = || second.node().config.topic(None).min_insync_replicas;
    assert_eq!(default_of_second(), 2);
    assert_eq!(DURABILITY.stored(&second.node().image()), Some("page-cache"));
    second.node().config.with_layers(|layers| assert_eq!(layers.value(DURABILITY.key), Some("fsync")));
    first.shutdown().await;
    let first = start(&voter, "1", &disk, 3).await;
    assert_eq!(min_isr_of_partition(&first), 1);
    until("the other broker follows", || default_of_second() == 1).await;
    second.shutdown().await;
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_value_of_one_broker_deletes_earlier_than_the_stored_one() {
    let settings = [("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.retention.minutes", "60")];
    let node = start(&settings, "1", &Arc::new(SimDisk::new(1)), 1).await;
    let image = node.node().image();
    node.shutdown().await;
    for (file, dynamic, expected) in [
        (None, None, 3_600_000),
        (Some(("log.retention.ms", "1000")), None, 3_600_000),
        (Some(("log.retention.hours", "2")), None, 7_200_000),
        (None, Some("1000"), 3_600_000),
        (None, Some("-1"), -1),
    ] {
        let entry = file.map(|(name, value)| Entry { name: name.into(), value: value.into(), origin: Origin::Program });
        let other = LiveConfig::new(Settings::new(entry).unwrap(), Machine::default()).unwrap();
        other.apply_stored(&image);
        let broker = dynamic.map(|value| ("log.retention.ms".to_owned(), value.to_owned())).into_iter().collect();
        other.apply_usable(Dynamic { broker, ..Dynamic::default() });
        assert_eq!(other.overruled_retention().len(), usize::from(dynamic == Some("1000")));
        assert_eq!(other.topic(None).log.retention_ms, expected, "{file:?} {dynamic:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_its_own_cleanup_policy_deletes_only_what_both_policies_delete() {
    for (shared, own, compacts, deletes) in [
        ("delete", "compact", false, false),
        ("compact", "delete", false, false),
        ("delete", "compact,delete", false, true),
        ("compact,delete", "compact", true, false),
    ] {
        let settings = [("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.cleanup.policy", shared)];
        let node = start(&settings, "1", &Arc::new(SimDisk::new(1)), 1).await;
        let image = node.node().image();
        node.shutdown().await;
        for in_file in [true, false] {
            let line = Entry { name: "log.cleanup.policy".into(), value: own.into(), origin: Origin::Program };
            let other = LiveConfig::new(Settings::new(in_file.then_some(line)).unwrap(), Machine::default()).unwrap();
            other.apply_stored(&image);
            let broker = (!in_file).then(|| ("log.cleanup.policy".to_owned(), own.to_owned())).into_iter().collect();
            other.apply_usable(Dynamic { broker, ..Dynamic::default() });
            let policy = other.topic(None).log.cleanup_policy;
            assert_eq!(
                (policy.compact, policy.delete),
                (compacts, deletes),
                "{shared} and {own}, in a file: {in_file}"
            );
        }
    }
}
