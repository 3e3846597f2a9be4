//! Which logs a node deletes, quarantines and restores.

use goatq_integration::cluster::{CLUSTER_ID, Cluster, partition, wait_for_brokers, wait_until};
use goatq_integration::node::{Node, free_port};

use crate::data_safety::support::{copy, count, delete, fill, metric, strays, tree, wait_ready, while_stopped};

const QUARANTINED: &str = "goatq_log_dir_quarantined_logs";

#[test]
fn the_backup_of_a_deleted_topic_is_quarantined() {
    let mut node = Node::start(&[]).unwrap();
    let (data, log, backup) = (node.data(), node.data().join("t-0"), node.data().with_file_name("backup"));
    fill(&node, "t", 1);
    while_stopped(&mut node, || copy(&log, &backup));
    delete(&node, "t");
    assert!(strays(&data).is_empty());

    while_stopped(&mut node, || copy(&backup, &log));
    assert!(node.log().contains("quarantined a log"));
    // Copied in while the node runs, before a new topic takes the name.
    copy(&backup, &log);
    let records = fill(&node, "t", 1);
    assert_eq!(count(&node, "t"), records);
    // Copied over the new topic's log, whose loss must not go unnoticed.
    while_stopped(&mut node, || copy(&backup, &log));
    assert!(node.log().contains("acknowledged records may be missing"));
    delete(&node, "t");
    while_stopped(&mut node, || {});

    assert_eq!((strays(&data).len(), metric(&node, QUARANTINED)), (3, 3));
    assert!(strays(&data).iter().all(|stray| tree(stray) == tree(&backup)));
    strays(&data).iter().try_for_each(std::fs::remove_dir_all).unwrap();
    wait_until("the metric follows", || Ok((metric(&node, QUARANTINED) == 0).then_some(()))).unwrap();
}

#[test]
fn a_log_that_old_metadata_lacks_returns_with_the_current_metadata() {
    let root = tempfile::tempdir().unwrap();
    let [metadata, old, current] = ["metadata", "old", "current"].map(|name| root.path().join(name));
    let mut node = Node::start(&[&format!("metadata.log.dir={}", metadata.display())]).unwrap();
    while_stopped(&mut node, || copy(&metadata, &old));
    let topic = "t".repeat(249);
    let records = fill(&node, &topic, 1);
    while_stopped(&mut node, || {
        copy(&metadata, &current);
        copy(&old, &metadata);
    });
    while_stopped(&mut node, || {});
    assert_eq!(strays(&node.data()).len(), 1);
    while_stopped(&mut node, || copy(&current, &metadata));
    assert_eq!((count(&node, &topic), strays(&node.data()).len()), (records, 0));
}

#[test]
fn duplicates_and_future_copies_without_a_source_are_quarantined() {
    let root = tempfile::tempdir().unwrap();
    let mut dirs = ["a", "b"].map(|name| root.path().join(name));
    let mut node = Node::start(&[&format!("log.dirs={0}/a,{0}/b", root.path().display())]).unwrap();
    let records = fill(&node, "t", 1);
    dirs.sort_by_key(|dir| dir.join("t-0").exists());
    let [other, home] = dirs;
    while_stopped(&mut node, || {
        copy(&home.join("t-0"), &other.join("t-0"));
        copy(&home.join("t-0"), &other.join(format!("t-1.{:032x}-future", 7)));
    });
    while_stopped(&mut node, || {});
    assert_eq!((count(&node, "t"), strays(&home).len(), strays(&other).len()), (records, 0, 2));
}

#[test]
fn a_topic_deleted_while_a_node_was_down_is_deleted_there() {
    let mut cluster = Cluster::start(3).unwrap();
    wait_for_brokers(cluster.node(1), 3).unwrap();
    fill(cluster.node(1), "t", 3);
    let [first, _, third] = &mut cluster.nodes[..] else { unreachable!() };
    assert!(third.data().join("t-0").exists());
    while_stopped(third, || delete(first, "t"));
    assert!(!third.data().join("t-0").exists() && strays(&third.data()).is_empty());
}

#[test]
fn a_broker_with_a_new_metadata_disk_rejoins_with_its_logs() {
    let (root, port) = (tempfile::tempdir().unwrap(), free_port().unwrap());
    let (cluster_id, voters) =
        (format!("cluster.id={CLUSTER_ID}"), format!("controller.quorum.voters=1@127.0.0.1:{port}"));
    let voter =
        Node::start_with_listener(Some(&format!("CONTROLLER://127.0.0.1:{port}")), &[&cluster_id, &voters]).unwrap();
    let metadata = root.path().join("metadata");
    let metadata_dir = format!("metadata.log.dir={}", metadata.display());
    let mut broker = Node::start(&["node.id=2", "process.roles=broker", &cluster_id, &voters, &metadata_dir]).unwrap();
    wait_ready(&broker);
    let records = fill(&voter, "t", 2);
    let witness = broker.data().join("t-0/witness");
    while_stopped(&mut broker, || {
        std::fs::write(&witness, "").unwrap();
        std::fs::remove_dir_all(&metadata).unwrap();
    });
    wait_until("both are in sync", || Ok(partition(&broker, "t", 0)?.filter(|found| found.isr_nodes.len() == 2)))
        .unwrap();
    assert!(witness.exists() && strays(&broker.data()).is_empty());
    assert_eq!(count(&broker, "t"), records);
}
