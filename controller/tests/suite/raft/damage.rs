//! Damaged metadata files are repaired without the loss of a change, or the error names the file and the remedy.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use goatq_storage::io::{Disk, OpenMode, read_small_file, sim::SimDisk};
use tokio::time::{sleep, timeout};

use crate::raft::{
    quorum::{NODES, Quorum, number},
    support::directory_id,
};

const DIR: &str = "/data/__cluster_metadata-0";
const SEGMENT: &str = ".log";
const SNAPSHOT: &str = ".checkpoint";
const STATE: &str = "quorum-state.bin";
const OBSERVER: u64 = 9;
/// Simulated time in which any election would have finished.
const SETTLE: Duration = Duration::from_secs(30);
/// The last value that is set before the damage. Two snapshots and some entries precede it.
const LAST: u32 = 44;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Damage {
    FlippedBit,
    ZeroedBlock,
    Truncation,
    Deletion,
    OlderCopy,
    ReadError,
}
use Damage::*;

fn newest(disk: &SimDisk, suffix: &str) -> PathBuf {
    let files = disk.list(Path::new(DIR)).unwrap();
    Path::new(DIR).join(&files.iter().rfind(|file| file.name.ends_with(suffix)).unwrap().name)
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    read_small_file(disk, path, 1 << 24).unwrap()
}

fn damage(disk: &SimDisk, older: &SimDisk, suffix: &str, damage: Damage) {
    let path = newest(disk, suffix);
    let mut bytes = read(disk, &path);
    let len = bytes.len();
    match damage {
        FlippedBit if suffix == STATE => [40, 552].into_iter().for_each(|at| bytes[at] ^= 1),
        FlippedBit => bytes[len - 150] ^= 1,
        ZeroedBlock => bytes[len.saturating_sub(1_024)..].fill(0),
        Truncation => bytes.truncate(len / 16),
        OlderCopy => bytes = read(older, &newest(older, suffix)),
        Deletion => return disk.remove_file(&path).unwrap(),
        ReadError => return disk.make_unreadable(&path, len as u64 - 150..len as u64).unwrap(),
    }
    disk.overwrite(&path, &bytes).unwrap();
}

/// Returns a quorum at [`LAST`], and copies of its disks from an earlier term.
async fn prepared(voters: u64, with_observer: bool) -> (Quorum, Vec<(u64, SimDisk)>) {
    let mut quorum = Quorum::of(voters).await;
    if with_observer {
        quorum.start_node(OBSERVER).await;
    }
    let mut older = Vec::new();
    for value in 1..=LAST {
        quorum.set(value).await;
        if value == LAST / 2 {
            quorum.agree_on(value).await;
            sleep(Duration::from_millis(10)).await;
            older = quorum.network.nodes.lock().keys().map(|node| (*node, quorum.copy_disk(*node))).collect();
            let leader = quorum.leader().await;
            quorum.node(leader).resign(SETTLE).await;
            quorum.stop(leader).await;
            quorum.start_node(leader).await;
        }
    }
    quorum.agree_on(LAST).await;
    (quorum, older)
}

fn reports(quorum: &Quorum, node: u64, text: &str) -> bool {
    quorum.node(node).problems().iter().any(|problem| problem.contains(text))
}

/// Checks that no change is lost, that the quorum works, and that the files of `nodes` are intact.
async fn assert_repaired(quorum: &mut Quorum, nodes: &[u64]) {
    timeout(SETTLE, quorum.agree_on(LAST)).await.unwrap();
    let works = async {
        quorum.set(100).await;
        while nodes.iter().any(|node| reports(quorum, *node, "is restoring")) {
            sleep(Duration::from_millis(100)).await;
        }
        quorum.agree_on(100).await;
    };
    timeout(SETTLE, works).await.unwrap();
    for &node in nodes {
        quorum.stop(node).await;
        quorum.start_node(node).await;
        assert_eq!(quorum.node(node).verify_storage().await, [""; 0]);
    }
    timeout(SETTLE, quorum.agree_on(100)).await.unwrap();
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Leader,
    Follower,
    Observer,
    All,
}

async fn run_case(voters: u64, victim: Victim, is_running: bool, file: &str, kind: Damage) {
    println!("{voters} voters, {victim:?}, running: {is_running}, {file}, {kind:?}");
    let (mut quorum, mut older) = prepared(voters, victim == Victim::Observer).await;
    let leader = quorum.leader().await;
    older.retain(|(node, _)| match victim {
        Victim::Leader => *node == leader,
        Victim::Follower => *node == leader % voters + 1,
        Victim::Observer => *node == OBSERVER,
        Victim::All => true,
    });
    let nodes: Vec<_> = older.iter().map(|(node, _)| *node).collect();
    for (node, older) in &older {
        if !is_running {
            quorum.stop(*node).await;
        }
        damage(&quorum.disks[node], older, file, kind);
    }
    let has_no_copy = victim == Victim::All && !is_running && file == SEGMENT;
    // The older snapshot and the log replace a deleted one, and nothing shows that it existed.
    let is_noticed = is_running || (file, kind) != (SNAPSHOT, Deletion);
    for &node in &nodes {
        if !is_running && let Err(error) = quorum.try_start(node, directory_id(number(node))).await {
            let error = error.to_string();
            assert!(has_no_copy && voters == 1, "{error}");
            return assert!(error.contains(".log") && error.contains("goatq cluster recover"), "{error}");
        }
        let findings = quorum.node(node).verify_storage().await;
        assert_eq!(findings.iter().any(|finding| finding.contains(file)), is_noticed, "{findings:?}");
        assert!(!findings.iter().any(|finding| finding.contains("cannot check")), "{findings:?}");
    }
    if has_no_copy {
        sleep(SETTLE).await;
        assert!(nodes.iter().all(|node| quorum.node(*node).status().leader.is_none() && reports(&quorum, *node, file)));
    } else {
        assert_repaired(&mut quorum, &nodes).await;
        assert_eq!(reports(&quorum, nodes[0], "__cluster_metadata.damaged.1"), is_noticed);
    }
}

/// The number of voters, and whose files are damaged.
const VICTIMS: [(u64, Victim); 7] = [
    (3, Victim::Leader),
    (3, Victim::Follower),
    (3, Victim::All),
    (2, Victim::Leader),
    (2, Victim::Follower),
    (1, Victim::Observer),
    (1, Victim::All),
];

/// Applies each kind of damage to each kind of file, on a victim that changes from one to the next. With
/// `GOATQ_ALL_VICTIMS=1`, it tries each on every victim, which takes two minutes.
fn run_table(is_running: bool) {
    let count = if std::env::var_os("GOATQ_ALL_VICTIMS").is_some() { VICTIMS.len() } else { 1 };
    let mut victims = VICTIMS.into_iter().cycle();
    for file in [SEGMENT, SNAPSHOT, STATE] {
        for kind in [FlippedBit, ZeroedBlock, Truncation, Deletion, OlderCopy, ReadError] {
            for (voters, victim) in victims.by_ref().take(count) {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
                runtime.unwrap().block_on(run_case(voters, victim, is_running, file, kind));
            }
        }
    }
}

#[test]
fn each_damage_on_a_stopped_node() {
    run_table(false);
}

#[test]
fn each_damage_on_a_running_node() {
    run_table(true);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_voter_elects_no_voter_that_lacks_a_committed_change() {
    for kind in [Some(FlippedBit), Some(Truncation), None] {
        let mut quorum = Quorum::start().await;
        quorum.set(1).await;
        quorum.agree_on(1).await;
        quorum.stop(3).await;
        for value in LAST - 3..=LAST {
            quorum.set(value).await;
        }
        quorum.agree_on(LAST).await;
        quorum.stop(1).await;
        quorum.stop(2).await;
        let disk = &quorum.disks[&2];
        match kind {
            Some(kind) => damage(disk, disk, SEGMENT, kind),
            None => disk.remove_dir_all(Path::new(DIR)).unwrap(),
        }
        // The limits must outlast a restart.
        quorum.start_node(2).await;
        quorum.crash(2).await;
        quorum.start_node(2).await;
        quorum.start_node(3).await;
        sleep(SETTLE).await;
        assert!([2, 3].iter().all(|node| quorum.node(*node).status().leader != Some(number(*node))), "{kind:?}");
        quorum.start_node(1).await;
        assert_repaired(&mut quorum, &NODES).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_intact_voter_restores_two_that_know_where_their_logs_ended() {
    let (mut quorum, older) = prepared(3, false).await;
    for (node, older) in &older[1..] {
        quorum.stop(*node).await;
        damage(&quorum.disks[node], older, SEGMENT, FlippedBit);
    }
    quorum.stop(1).await;
    for node in NODES {
        quorum.start_node(node).await;
    }
    assert_repaired(&mut quorum, &NODES).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_repairs_the_damage_that_replication_meets() {
    for (file, kind) in [(SEGMENT, Truncation), (SEGMENT, ReadError), (SNAPSHOT, FlippedBit), (SNAPSHOT, Deletion)] {
        println!("{file}, {kind:?}");
        let (mut quorum, older) = prepared(1, false).await;
        // Once the log is purged, a new node needs the snapshot.
        for value in (1..=LAST).filter(|_| file == SNAPSHOT) {
            quorum.set(value).await;
        }
        quorum.stop(1).await;
        quorum.start_node(1).await;
        damage(&quorum.disks[&1], &older[0].1, file, kind);
        quorum.start_node(OBSERVER).await;
        assert_repaired(&mut quorum, &[1, OBSERVER]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn flips_that_no_crc_covers_are_found_at_the_start() {
    let mut quorum = Quorum::of(1).await;
    quorum.set(1).await;
    quorum.set(2).await;
    quorum.stop(1).await;
    let intact = quorum.disks[&1].clone();
    let path = newest(&intact, SEGMENT);
    intact.open(&newest(&intact, STATE), OpenMode::Write).unwrap().sync_now().unwrap();
    let mut position = 0;
    for batch in goatq_protocol::record::split(&read(&intact, &path).into()) {
        // The offset, the length, the leader epoch and the magic byte.
        for byte in position..position + 17 {
            quorum.set_disk(1, intact.crash_image());
            quorum.disks[&1].flip_bit(&path, byte, 0).unwrap();
            let error = quorum.try_start(1, directory_id(1)).await.unwrap_err().to_string();
            assert!(error.contains(".log is corrupt"), "byte {byte}: {error}");
        }
        position += batch.unwrap().size() as u64;
    }
}
