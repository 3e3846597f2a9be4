//! Tiered storage with replicas: new ones, elections, lost disks and stores that are not shared.

use goatq_integration::cluster::{Cluster, partition, wait_for_brokers};

use super::*;

/// Starts three nodes whose store is `name` in `folder`, and creates the topic. Also returns its replicas.
fn start(folder: &Path, name: &str, replicas: i32) -> (Cluster, Cli, Vec<i32>) {
    let url = format!("remote.log.storage.url={}/{name}", folder.display());
    let cluster = Cluster::start_with(3, &[&QUICK[1..], &[url.as_str(), "min.insync.replicas=1"]].concat()).unwrap();
    cluster.nodes.iter().for_each(|node| wait_for_brokers(node, 3).unwrap());
    let cli =
        Cli { flags: format!("--wait 60s -b {}", Vec::from_iter(cluster.nodes.iter().map(Node::bootstrap)).join(",")) };
    cli.ok(&format!("{CREATE} -r {replicas}"));
    let replicas = wait_until("the topic", || partition(&cluster.nodes[0], "t", 0)).unwrap().replica_nodes;
    (cluster, cli, replicas)
}

/// Returns the leader, once that is a running node.
fn leader(cluster: &mut Cluster) -> &mut Node {
    let id = wait_until("a leader", || {
        let id = partition(cluster.any()?, "t", 0)?.map(|found| found.leader_id);
        Ok(id.filter(|id| *id > 0 && cluster.node(*id).pid().is_some()))
    });
    cluster.node(id.unwrap())
}

#[test]
fn a_new_replica_copies_no_remote_record_but_knows_their_producers() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, _) = start(store.path(), "shared", 1);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let recent = i32::try_from(now / 10_000).unwrap();
    let producer = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..Default::default() };
    write(leader(&mut cluster), 0..4);
    assert_eq!(write_batch(leader(&mut cluster), recent, producer.clone()), 4);
    wait_for_local_start(leader(&mut cluster), 6);
    cli.ok("topic alter t -r 3 -y");
    for node in &cluster.nodes {
        assert_eq!(metric(node, "kafka_server_brokertopicmetrics_replicationbytesin_total"), 0);
    }
    cluster.nodes.iter_mut().for_each(|node| node.kill().and_then(|()| node.restart()).unwrap());
    cluster.nodes.iter().for_each(wait_ready);
    wait_for(Some(3), || partition(&cluster.nodes[0], "t", 0).unwrap().map(|found| found.isr_nodes.len()));
    let first = partition(&cluster.nodes[0], "t", 0).unwrap().unwrap().replica_nodes[0];
    cluster.node(first).terminate().unwrap();
    assert_eq!(write_batch(leader(&mut cluster), recent, producer), 4, "a retry is a duplicate");
    assert_eq!(cli.ok(CONSUME), numbers(0..4) + &numbers(recent..recent + 2));
}

#[test]
fn an_unclean_election_and_a_lost_quorum_keep_the_remote_records() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 2);
    let (ahead, behind) = (replicas[0], replicas[1]);
    write(leader(&mut cluster), 0..2);
    cluster.node(behind).terminate().unwrap();
    write(leader(&mut cluster), 2..8);
    wait_for_local_start(cluster.node(ahead), 8);
    cli.ok("topic alter t -c local.retention.bytes=-2 -c remote.log.copy.disable=true");
    assert_eq!(write_batch(cluster.node(ahead), 100, BatchOptions::default()), 8);
    cluster.node(ahead).terminate().unwrap();
    cluster.node(behind).restart().unwrap();
    wait_for(Some(behind), || {
        cli.output("cluster unclean --elect", b"");
        partition(cluster.any().ok()?, "t", 0).ok()?.map(|found| found.leader_id)
    });
    write(cluster.node(behind), 8..12);
    cluster.node(ahead).restart().unwrap();
    wait_for(12, || list_offset(&cluster.nodes[ahead as usize - 1], LATEST_TIMESTAMP).0);
    assert_eq!(cli.ok(CONSUME), numbers(0..12));

    cluster.node(ahead).terminate().unwrap();
    for id in (1..=3).filter(|id| *id != ahead) {
        cluster.node(id).kill().unwrap();
    }
    let recovered = cluster.node(ahead).command(&["cluster", "recover"]).unwrap().arg("--execute").output().unwrap();
    assert!(recovered.status.success(), "{recovered:?}");
    cluster.node(ahead).restart().unwrap();
    assert_eq!(cli.ok(CONSUME), numbers(0..12));
}

#[test]
fn a_leader_that_lacks_remote_records_knows_their_producers() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 2);
    let ahead = replicas[0];
    let behind = replicas[1];
    let recent = i32::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() / 10_000).unwrap();
    let producer = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..Default::default() };
    write(leader(&mut cluster), 0..2);
    cluster.node(behind).terminate().unwrap();
    assert_eq!(write_batch(leader(&mut cluster), recent, producer.clone()), 2);
    wait_for_local_start(cluster.node(ahead), 4);
    cluster.node(ahead).terminate().unwrap();
    cluster.node(behind).restart().unwrap();
    wait_for(Some(behind), || {
        cli.output("cluster unclean --elect", b"");
        partition(cluster.any().ok()?, "t", 0).ok()?.map(|found| found.leader_id)
    });
    assert_eq!(write_batch(cluster.node(behind), recent, producer), 2, "a retry is a duplicate");
}

#[test]
fn nodes_that_do_not_share_their_directory_keep_their_records() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, _) = start(store.path(), "{id}", 3);
    write(leader(&mut cluster), 0..6);
    cli.shows("cluster doctor", "all nodes must share one remote.log.storage.url");
    assert!(files(store.path(), "segment").is_empty());
    cluster.nodes.iter().for_each(|node| assert_eq!(list_offset(node, EARLIEST_LOCAL_TIMESTAMP).0, 0));
}

#[test]
fn a_follower_uploads_a_lost_object_that_only_it_has() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 2);
    write(leader(&mut cluster), 0..2);
    wait_for_local_start(cluster.node(replicas[1]), 2);
    cli.ok("topic alter t -c local.retention.bytes=-2");
    write(leader(&mut cluster), 2..6);
    wait_for(3, || list_offset(&cluster.nodes[replicas[0] as usize - 1], LATEST_TIERED_TIMESTAMP).0);
    // The leader deletes its copy while the follower is down.
    cluster.node(replicas[1]).terminate().unwrap();
    cli.ok("topic alter t -c local.retention.bytes=0");
    wait_for_local_start(cluster.node(replicas[0]), 6);
    std::fs::remove_file(&files(store.path(), "segment")[1]).unwrap();
    cli.shows("cluster doctor", "t-0 at offset 2 to 3");

    cluster.node(replicas[1]).restart().unwrap();
    wait_for_local_start(cluster.node(replicas[1]), 6);
    wait_for(0, || metric(&cluster.nodes[replicas[0] as usize - 1], "goatq_remote_damaged_objects"));
    assert_eq!(cli.ok(CONSUME), numbers(0..6));
}

#[test]
fn a_replica_without_a_leader_reads_an_object_before_it_deletes_its_copy() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 2);
    cli.ok("cluster config set remote.log.check.bytes.per.second=0");
    cli.ok("topic alter t -c local.retention.bytes=-2");
    write(leader(&mut cluster), 0..4);
    wait_for(1, || list_offset(&cluster.nodes[replicas[0] as usize - 1], LATEST_TIERED_TIMESTAMP).0);
    // The follower leaves the ISR first, so it cannot lead when it returns.
    for id in [replicas[1], replicas[0]] {
        assert!(cluster.node(id).terminate().unwrap().success());
    }
    super::damage::flip_first_batch(&files(store.path(), "segment")[0]);
    cluster.node(replicas[1]).restart().unwrap();
    wait_for(Some(-1), || Some(partition(cluster.any().ok()?, "t", 0).ok()??.leader_id));
    cli.ok("topic alter t -c local.retention.bytes=0");
    let follower = &cluster.nodes[replicas[1] as usize - 1];
    wait_for(true, || follower.log().contains("uploaded a lost or damaged remote object again"));
}

#[test]
fn an_added_broker_copies_only_what_the_store_lacks_and_then_serves_all() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 1);
    cli.ok("topic alter t -c local.retention.bytes=-2");
    cli.ok("cluster config set follower.fetch.last.tiered.offset.enable=true");
    write(cluster.node(replicas[0]), 0..12);
    wait_for(9, || list_offset(&cluster.nodes[replicas[0] as usize - 1], LATEST_TIERED_TIMESTAMP).0);
    assert_eq!(list_offset(cluster.node(replicas[0]), EARLIEST_LOCAL_TIMESTAMP).0, 0);
    let last_segment = files(&cluster.node(replicas[0]).data().join("t-0"), "log").pop().unwrap();

    let url = format!("remote.log.storage.url={}/shared", store.path().display());
    let added = cluster.start_controller(4, &[&QUICK[1..], &[url.as_str()]].concat()).unwrap();
    cli.ok("cluster wait --brokers 4");
    cli.ok("cluster move t --to 4");
    assert_eq!(list_offset(&added, EARLIEST_LOCAL_TIMESTAMP).0, 10);
    assert!(last_segment.ends_with("00000000000000000010.log"));
    let copied = metric(&added, "kafka_server_brokertopicmetrics_replicationbytesin_total");
    assert!((1..150).contains(&copied), "one batch, not {copied} bytes");
    write(&added, 12..14);
    assert_eq!(cli.ok(CONSUME), numbers(0..14));
}

#[test]
fn a_new_replica_copies_from_its_leader_if_the_store_fails() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 1);
    cli.ok("topic alter t -c local.retention.bytes=-2");
    cli.ok("cluster config set follower.fetch.last.tiered.offset.enable=true");
    write(cluster.node(replicas[0]), 0..6);
    wait_for(3, || list_offset(&cluster.nodes[replicas[0] as usize - 1], LATEST_TIERED_TIMESTAMP).0);
    std::fs::rename(store.path().join("shared"), store.path().join("unmounted")).unwrap();
    cli.ok("topic alter t -r 3 -y");
    cluster.nodes.iter().for_each(|node| assert_eq!(list_offset(node, EARLIEST_LOCAL_TIMESTAMP).0, 0));
}

#[test]
fn tiering_stays_on_while_a_replica_lacks_records_that_another_has() {
    let store = tempfile::tempdir().unwrap();
    let (mut cluster, cli, replicas) = start(store.path(), "shared", 1);
    cli.ok("topic alter t -c local.retention.bytes=-2");
    cli.ok("cluster config set follower.fetch.last.tiered.offset.enable=true");
    write(cluster.node(replicas[0]), 0..6);
    wait_for(3, || list_offset(&cluster.nodes[replicas[0] as usize - 1], LATEST_TIERED_TIMESTAMP).0);
    cli.ok("topic alter t -r 3 -y");
    let turn_off = "topic alter t -c remote.storage.enable=false -c remote.log.delete.on.disable=true";
    let remedy = "topic trim t --partitions 0 --before 4";
    cli.fails(turn_off, 1, remedy);
    cli.ok(&format!("{remedy} --yes"));
    wait_for(true, || cli.output(turn_off, b"").status.success());
    assert_eq!(cli.ok(CONSUME), numbers(4..6));
}
