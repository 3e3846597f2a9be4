//! Bit rot in one node's closed segments: committed records stay readable, and the node repairs its replicas from the
//! others.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use goatq_integration::client;
use goatq_integration::cluster::{Cluster, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_integration::workload::{Writer, read_all};
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::record::split;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::replication::lost_disks::goatq;
use crate::replication::racks::RACKS;
use crate::replication::support::{
    PARTITIONS, TOPIC, assert_replicas_equal, await_isr_size, cluster, metric, partition_metadata, segments,
};

const VICTIM: i32 = 2;
/// Position of a batch's length field, which counts the bytes after it.
const LENGTH_AT: u64 = 8;
const EPOCH_AT: u64 = 12;
const RECORDS_AT: u64 = 65;
/// A Fetch version that uses topic names.
const FETCH_VERSION: i16 = 12;
/// A segment size that keeps the middle clear of the last 16 KiB. The broker reads those to verify the indexes on first
/// access, which puts them in the page cache, and cached bytes are sent without a CRC check.
const MIN_SEGMENT_BYTES: u64 = 64 << 10;
/// Rolls a segment after 39 index entries, which are at least 4 KiB apart. The size of a segment that rolls by time
/// would depend on the machine's load, and `log.segment.bytes` is at least 1 MiB.
const ROLL_BY_SIZE: &str = "log.index.size.max.bytes=480";

/// Flips a bit on disk in the batch in the middle of a segment, and returns that batch's base offset. Uses the batch's
/// last byte, because the CRC does not cover the whole header.
fn corrupt_middle_batch(segment: &Path) -> i64 {
    let file = OpenOptions::new().read(true).write(true).open(segment).unwrap();
    let (middle, mut end) = (file.metadata().unwrap().len() / 2, 0);
    let (mut offset, mut length) = ([0; 8], [0; 4]);
    while end <= middle {
        file.read_exact_at(&mut offset, end).unwrap();
        file.read_exact_at(&mut length, end + LENGTH_AT).unwrap();
        end += LENGTH_AT + 4 + u64::from(u32::from_be_bytes(length));
    }
    let mut byte = [0];
    file.read_exact_at(&mut byte, end - 1).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], end - 1).unwrap();
    file.sync_all().unwrap();
    evict_from_page_cache(segment);
    i64::from_be_bytes(offset)
}

/// Evicts a file from the page cache.
fn evict_from_page_cache(segment: &Path) {
    let file = OpenOptions::new().read(true).open(segment).unwrap();
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
}

/// Fetches each partition at the given offset from this node, whether or not it is the leader.
fn read_from(node: &Node, offsets: &[i64]) -> anyhow::Result<()> {
    let partitions = (0..).zip(offsets).map(|(partition, &fetch_offset)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    });
    let topics = vec![FetchTopic { topic: TOPIC.into(), partitions: partitions.collect(), ..FetchTopic::default() }];
    let request =
        FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 50 << 20, topics, ..FetchRequest::default() };
    let response = Peer::connect(node.address())?.request(&request, FETCH_VERSION)?.context("closed")?;
    anyhow::ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

/// Produces until the victim has `min_segments` segments per partition, the first holding at least `bytes`. Returns the
/// running writer and the victim's log directory.
fn write_segments(cluster: &mut Cluster, min_segments: usize, bytes: u64) -> (Writer, PathBuf) {
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    let data = cluster.node(VICTIM).data();
    wait_until("several segments", || {
        writer.wait_for_acks(100)?;
        let per_partition: Vec<_> = (0..PARTITIONS).map(|index| segments(&data, index)).collect();
        let enough = per_partition.iter().all(|files| files.len() >= min_segments);
        Ok((enough && per_partition.iter().all(|files| files[0].metadata().is_ok_and(|found| found.len() >= bytes)))
            .then_some(()))
    })
    .unwrap();
    (writer, data)
}

#[test]
fn corrupt_segments_are_repaired_from_replicas() {
    let mut cluster = cluster(&[RACKS, ROLL_BY_SIZE, "min.insync.replicas=2"]);
    let (writer, data) = write_segments(&mut cluster, 2, MIN_SEGMENT_BYTES);
    let mut ledger = Ledger::default();
    writer.finish().unwrap().iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
    assert!(cluster.node(VICTIM).terminate().unwrap().success());
    let corrupted: Vec<_> = (0..PARTITIONS).map(|index| corrupt_middle_batch(&segments(&data, index)[0])).collect();
    cluster.node(VICTIM).restart().unwrap();
    await_isr_size(&cluster.nodes, 3);
    let mut config = client::config_of(&cluster.nodes);
    config.set("client.rack", format!("rack-{VICTIM}"));
    let repaired = || metric(&cluster.nodes[1], "goatq_replication_healed_logs_total");
    ledger.read_all(read_all(&config, TOPIC, PARTITIONS).unwrap()).unwrap();
    // The leaders may have served all of those reads, so fetch from the victim directly.
    wait_until("every corrupt segment is repaired", || {
        (0..PARTITIONS).for_each(|index| evict_from_page_cache(&segments(&data, index)[0]));
        read_from(&cluster.nodes[1], &corrupted)?;
        // A read that started before the repair finished may report the segment again.
        Ok((repaired() >= corrupted.len() as u64).then_some(()))
    })
    .unwrap_or_else(|error| {
        panic!("{error:#}; {} repaired; log of node {VICTIM}:\n{}", repaired(), cluster.nodes[1].log())
    });
    ledger.read_all(read_all(&config, TOPIC, PARTITIONS).unwrap()).unwrap();
    assert_replicas_equal(&mut cluster);
}

/// After a kill, recovery treats the corruption as the end of the log and truncates there. The replica logs the loss
/// and fetches the records again.
#[test]
fn truncated_replica_logs_the_loss_and_catches_up() {
    // Corruption below a saved high watermark would stay for a repair.
    let rare_checkpoints = "replica.high.watermark.checkpoint.interval.ms=3600000";
    let mut cluster = cluster(&["log.roll.ms=300", "min.insync.replicas=2", rare_checkpoints]);
    let (writer, data) = write_segments(&mut cluster, 4, 0);
    cluster.node(VICTIM).kill().unwrap();
    // The first segments predate the journal, so journal replay will not restore them.
    for index in 0..PARTITIONS {
        corrupt_middle_batch(&segments(&data, index)[0]);
    }
    cluster.node(VICTIM).restart().unwrap();
    wait_until("the node logs the loss for every partition", || {
        let logged = cluster
            .node(VICTIM)
            .log()
            .matches(
                "possible data loss: acknowledged records may be missing from the end of the log; marking this replica \
         as incomplete",
            )
            .count();
        Ok((logged >= usize::try_from(PARTITIONS)?).then_some(()))
    })
    .unwrap();
    let mut ledger = Ledger::default();
    writer.finish().unwrap().iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
    await_isr_size(&cluster.nodes, 3);
    ledger.read_all(read_all(&client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap()).unwrap();
    assert_replicas_equal(&mut cluster);
}

/// Returns the position of each batch by its base offset.
fn batch_positions(segment: &Path) -> anyhow::Result<BTreeMap<i64, u64>> {
    let mut positions = BTreeMap::new();
    let mut position = 0;
    for batch in split(&std::fs::read(segment)?.into()) {
        let batch = batch?;
        anyhow::ensure!(positions.insert(batch.header().base_offset, position).is_none(), "an offset is repeated");
        position += batch.size() as u64;
    }
    Ok(positions)
}

/// Writes each list of keys as a batch, and waits until compaction has left the batches at `kept`. Then moves the batch
/// at `from` to `to` on one replica, which must restore it.
fn assert_moved_batch_is_repaired(batches: &[&str], kept: &[i64], from: i64, to: i64) {
    let mut cluster = Cluster::start_with(3, &["log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=0"]).unwrap();
    goatq(&cluster.nodes[0], "cluster wait --brokers 3");
    let compacted = "-c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0";
    goatq(&cluster.nodes[0], &format!("topic create {TOPIC} -p 1 -r 3 {compacted}"));
    // Compaction would keep the empty batch of an idempotent producer.
    let mut config = client::config_of(&cluster.nodes);
    let producer: BaseProducer = config.set("enable.idempotence", "false").set("linger.ms", "200").create().unwrap();
    for keys in batches.iter().chain(&["active"]) {
        for key in keys.split(' ') {
            producer.send(BaseRecord::to(TOPIC).key(key).payload("value")).unwrap();
        }
        while producer.in_flight_count() > 0 {
            producer.poll(Duration::from_millis(10));
        }
    }
    let await_batches = |node: &Node| {
        wait_until("the first segment has the batches that compaction keeps", || {
            let segment = segments(&node.data(), 0).into_iter().next().context("no segment")?;
            let positions = batch_positions(&segment)?;
            anyhow::ensure!(positions.keys().eq(kept), "{positions:?}");
            Ok(Some((segment, positions[&from])))
        })
    };
    let found: Vec<_> = cluster.nodes.iter().map(|node| await_batches(node).unwrap()).collect();
    let (segment, position) = &found[1];
    assert!(cluster.node(VICTIM).terminate().unwrap().success());
    let file = OpenOptions::new().write(true).open(segment).unwrap();
    file.write_all_at(&to.to_be_bytes(), *position).unwrap();
    cluster.node(VICTIM).restart().unwrap();

    wait_until("the replicas are intact", || {
        let (is_intact, output) = crate::mirror::goatq(&cluster.nodes[0], "cluster verify");
        anyhow::ensure!(is_intact, "{output}");
        Ok(Some(()))
    })
    .unwrap();
    await_batches(&cluster.nodes[1]).unwrap();
}

/// The moved batch passes every check, and leaves a hole that the other replicas' batch overlaps.
#[test]
fn a_last_batch_that_has_moved_partly_into_a_gap_is_repaired() {
    assert_moved_batch_is_repaired(&["a", "b", "b c"], &[0, 2], 2, 1);
}

/// The other replicas' batch fits the hole, so the replica would have it twice.
#[test]
fn a_last_batch_that_has_moved_wholly_into_a_gap_is_repaired() {
    assert_moved_batch_is_repaired(&["a", "b", "b"], &[0, 2], 2, 1);
}

/// The batch that it overlaps would exactly fill the gap before it, and so takes the blame.
#[test]
fn a_batch_that_has_moved_onto_the_one_before_it_is_repaired() {
    assert_moved_batch_is_repaired(&["a", "b", "b c", "d", "e"], &[0, 2, 4, 5], 4, 3);
}

/// Starts a cluster in which brokers 1 and 2 have committed four batches.
fn two_replicas() -> Cluster {
    let mut cluster = Cluster::start_with(3, &["min.insync.replicas=2"]).unwrap();
    goatq(&cluster.nodes[2], "cluster wait --brokers 3");
    goatq(&cluster.nodes[2], &format!("topic create {TOPIC} -p 1 -r 2"));
    goatq(&cluster.nodes[2], &format!("cluster move {TOPIC}:0 --to 1,2"));
    for value in ["a", "b", "c", "d"] {
        goatq(&cluster.nodes[2], &format!("topic produce {TOPIC} --value {value}"));
    }
    wait_until("the follower has saved its high watermark", || {
        let saved = std::fs::read_to_string(cluster.node(2).data().join("replication-offset-checkpoint"))?;
        Ok(saved.contains(&format!("{TOPIC} 0 4")).then_some(()))
    })
    .unwrap();
    cluster
}

/// Stops both replicas of four batches. Gives the leader's last three a later epoch, and flips a byte of the second of
/// those. The follower cannot join the ISR before the leader has taken its copy.
fn damage_later_epoch(byte: u64, stop_follower: impl Fn(&mut Node)) -> Cluster {
    let mut cluster = two_replicas();
    let folder = cluster.node(1).data().join(format!("{TOPIC}-0"));
    stop_follower(cluster.node(2));
    await_isr_of_first(&cluster.nodes[2], &[1]);
    stop(cluster.node(1));

    let segment = folder.join("00000000000000000000.log");
    let positions = batch_positions(&segment).unwrap();
    let content = std::fs::read(&segment).unwrap();
    let epoch = split(&content.clone().into()).next().unwrap().unwrap().header().partition_leader_epoch;
    let file = OpenOptions::new().write(true).open(&segment).unwrap();
    for offset in 1..4 {
        file.write_all_at(&(epoch + 1).to_be_bytes(), positions[&offset] + EPOCH_AT).unwrap();
    }
    std::fs::write(folder.join("leader-epoch-checkpoint"), format!("0\n2\n{epoch} 0\n{} 1\n", epoch + 1)).unwrap();
    let flipped = positions[&2] + byte;
    file.write_all_at(&[content[flipped as usize] ^ 1], flipped).unwrap();
    cluster.node(1).restart().unwrap();
    cluster.node(2).restart().unwrap();
    cluster
}

fn await_isr_of_first(node: &Node, expected: &[i32]) {
    wait_until("the ISR has changed", || {
        let mut isr = partition_metadata(node, 0)?.isr_nodes;
        isr.sort_unstable();
        anyhow::ensure!(isr == expected, "{isr:?}");
        Ok(Some(()))
    })
    .unwrap();
}

/// A producer has sent the batches to both leaders. The follower does not know that any is committed.
#[test]
fn a_corrupt_batch_is_repaired_from_a_duplicate_of_an_earlier_epoch() {
    let cluster = damage_later_epoch(RECORDS_AT, |follower| {
        follower.kill().unwrap();
        std::fs::remove_file(follower.data().join("replication-offset-checkpoint")).unwrap();
    });
    await_isr_of_first(&cluster.nodes[2], &[1, 2]);
    assert_eq!(goatq(&cluster.nodes[2], &format!("topic consume {TOPIC} -e")), "a\nb\nc\nd\n");
}

fn stop(node: &mut Node) {
    assert!(node.terminate().unwrap().success());
}

/// The follower is in the ELR, but its disk may be a copy from before the histories forked.
#[test]
fn a_replica_outside_the_isr_supplies_no_other_batch_of_another_epoch() {
    const CRC_AT: u64 = 17;
    let cluster = damage_later_epoch(CRC_AT, stop);
    let refusal = "its copy of offset 2 is not yet known to be committed";
    wait_until("the leader refuses the copy", || {
        let (_, report) = crate::mirror::goatq(&cluster.nodes[2], "cluster doctor");
        anyhow::ensure!(report.contains(refusal) || cluster.nodes[0].log().contains(refusal), "{report}");
        Ok(Some(()))
    })
    .unwrap();
}

#[test]
fn a_missing_folder_is_no_loss_of_a_topic_that_was_created_again() {
    let mut cluster = Cluster::start_with(3, &[]).unwrap();
    let create = format!("topic create {TOPIC} -p 1 -r 3");
    goatq(&cluster.nodes[0], "cluster wait --brokers 3");
    goatq(&cluster.nodes[0], &create);
    goatq(&cluster.nodes[0], &format!("topic produce {TOPIC} --value a"));
    stop(cluster.node(VICTIM));
    let data = cluster.node(VICTIM).data();
    let checkpoint = std::fs::read_to_string(data.join("recovery-point-offset-checkpoint")).unwrap();
    assert!(checkpoint.contains(&format!("{TOPIC} 0 1")), "{checkpoint}");
    std::fs::remove_dir_all(data.join(format!("{TOPIC}-0"))).unwrap();
    goatq(&cluster.nodes[0], &format!("topic delete {TOPIC} --yes"));
    goatq(&cluster.nodes[0], &create);
    cluster.node(VICTIM).restart().unwrap();
    await_isr_of_first(&cluster.nodes[0], &[1, 2, 3]);
    assert_eq!(metric(cluster.node(VICTIM), "goatq_replication_short_logs_total"), 0);
}

#[test]
fn a_repair_corrects_the_negative_epoch_of_its_source() {
    let mut cluster = two_replicas();
    let [damaged, source] = [1, 2].map(|id| cluster.node(id).data().join(format!("{TOPIC}-0")));
    let segment = |folder: &Path| folder.join("00000000000000000000.log");
    let write = |folder: &Path, position, bytes: &[u8]| {
        OpenOptions::new().write(true).open(segment(folder)).unwrap().write_all_at(bytes, position).unwrap();
    };
    // The source stops last, and so stays in the ISR. Without its epoch file, it cannot notice its own corruption.
    stop(cluster.node(1));
    stop(cluster.node(2));
    let original = std::fs::read(segment(&damaged)).unwrap();
    write(&damaged, RECORDS_AT, &[!original[RECORDS_AT as usize]]);
    write(&source, EPOCH_AT, &[0x80]);
    std::fs::remove_file(source.join("leader-epoch-checkpoint")).unwrap();
    cluster.node(2).restart().unwrap();
    cluster.node(1).restart().unwrap();
    wait_until("the segment is as it was", || Ok((std::fs::read(segment(&damaged))? == original).then_some(())))
        .unwrap();
}

/// Broker 3 might know the batch's epoch, but consumers should not wait for it.
#[test]
fn a_follower_corrects_an_epoch_by_itself_if_the_leader_lacks_the_batch() {
    let mut cluster = Cluster::start_with(3, &["min.insync.replicas=2", "auto.leader.rebalance.enable=false"]).unwrap();
    goatq(&cluster.nodes[0], "cluster wait --brokers 3");
    goatq(&cluster.nodes[0], &format!("topic create {TOPIC} -p 1 -r 3"));
    for value in ["a", "b", "c"] {
        goatq(&cluster.nodes[0], &format!("topic produce {TOPIC} --value {value}"));
    }
    // After a restart the records are on the disk, and in no cache.
    for id in [1, 2] {
        stop(cluster.node(id));
        cluster.node(id).restart().unwrap();
        await_isr_of_first(&cluster.nodes[2], &[1, 2, 3]);
    }
    stop(cluster.node(3));
    await_isr_of_first(&cluster.nodes[0], &[1, 2]);
    let leader = partition_metadata(&cluster.nodes[0], 0).unwrap().leader_id;
    for (node, id) in cluster.nodes.iter().zip([1, 2]) {
        let segment = node.data().join(format!("{TOPIC}-0/00000000000000000000.log"));
        let position = batch_positions(&segment).unwrap()[&1] + if id == leader { RECORDS_AT } else { EPOCH_AT };
        OpenOptions::new().write(true).open(segment).unwrap().write_all_at(&[0x80], position).unwrap();
    }
    let (_, report) = crate::mirror::goatq(&cluster.nodes[0], &format!("cluster verify {TOPIC}"));
    assert!(!report.contains("has a good copy"), "{report}");
    let repairs = |node| metric(node, "goatq_replication_healed_logs_total");
    wait_until("both are repaired", || Ok(cluster.nodes[..2].iter().all(|node| repairs(node) > 0).then_some(())))
        .unwrap();
    assert_eq!(goatq(&cluster.nodes[0], &format!("topic consume {TOPIC} -e")), "a\nb\nc\n");
}
