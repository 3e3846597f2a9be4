use proptest::prelude::*;

use super::*;
use crate::health::Reserve;
use crate::io::sim::{Fault, SimDisk};

const DIR: &str = "/d";

fn setup() -> (SimDisk, Arc<DirHealth>) {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new(DIR)).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    let health = DirHealth::new(Arc::new(disk.clone()), Path::new(DIR), Reserve::default());
    // Loading a directory without logs creates the recovery point file.
    load_with(&disk, &health, &[]);
    (disk, health)
}

fn load(disk: &SimDisk, health: &Arc<DirHealth>) -> OffsetCheckpoints {
    load_with(disk, health, &["t-0", "u-0"])
}

fn load_with(disk: &SimDisk, health: &Arc<DirHealth>, logs: &[&str]) -> OffsetCheckpoints {
    let logs = logs.iter().map(|name| (*name).to_owned()).collect();
    OffsetCheckpoints::load(Arc::new(disk.clone()), Path::new(DIR), health.clone(), &logs).unwrap()
}

fn values(recovery_point: i64) -> CheckpointedOffsets {
    CheckpointedOffsets {
        recovery_point: Some(recovery_point),
        log_start_offset: recovery_point / 2,
        first_dirty_offset: 0,
    }
}

#[test]
fn kafka_files_round_trip() {
    let file = "0\n2\na.b-c_1 0 0\na.b-c_1 1 4711\n";
    let offsets = parse(file.as_bytes()).unwrap();
    assert_eq!(offsets, Offsets::from([("a.b-c_1-0".to_owned(), 0), ("a.b-c_1-1".to_owned(), 4711)]));
    assert!(encode(&offsets).starts_with("0\n3\na.b-c_1 0 0\na.b-c_1 1 4711\n@crc-"));
    assert_eq!(parse(b""), Ok(Offsets::new()), "Kafka creates its checkpoint files empty");
    assert_eq!(parse(b"0\n0\n"), Ok(Offsets::new()));
}

#[test]
fn corrupt_files_are_rejected_with_a_reason() {
    for (content, reason) in [
        (&b"1\n0\n"[..], "version"),
        (b"0\nmany\n", "number of lines"),
        (b"0\n2\na 0 5\n", "found 1 entries, expected 2"),
        (b"0\n0\na 0 5\n", "found 1 entries, expected 0"),
        (b"0\n1\na 0\n", "malformed line"),
        (b"0\n1\na 0 5 6\n", "malformed line"),
        (b"0\n1\na -1 5\n", "malformed line"),
        (b"0\n1\na 0 -5\n", "malformed line"),
        (b"0\n1\na 0 9223372036854775808\n", "malformed line"),
        (b"\xff", "not valid UTF-8"),
    ] {
        assert!(parse(content).unwrap_err().contains(reason), "{reason}");
    }
}

proptest! {
    #[test]
    fn files_round_trip(offsets in proptest::collection::btree_map("[a-zA-Z0-9._-]{1,20}-[1-9][0-9]{0,8}", 0..i64::MAX, 0..20)) {
        prop_assert_eq!(parse(encode(&offsets).as_bytes()), Ok(offsets));
    }

    #[test]
    fn arbitrary_bytes_never_panic(content in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = parse(&content);
    }
}

#[test]
fn written_offsets_survive_a_power_loss() {
    let (disk, health) = setup();
    let checkpoints = load(&disk, &health);
    let stamp = checkpoints.begin_round();
    checkpoints.propose("t-0", stamp, values(10));
    checkpoints.propose("gone-0", stamp, values(10));
    checkpoints.write().unwrap();
    let written = disk.counters().writes;
    checkpoints.write().unwrap();
    assert_eq!(disk.counters().writes, written, "nothing changed, nothing is written");
    let after = load(&disk.crash(), &health);
    assert_eq!(after.offsets("t-0"), values(10));
    assert_eq!(after.offsets("gone-0"), values(0), "its directory does not exist");
}

#[test]
fn a_lowered_recovery_point_is_durable_and_overrides_stale_reports() {
    let (disk, health) = setup();
    let checkpoints = load(&disk, &health);
    checkpoints.propose("t-0", checkpoints.begin_round(), values(10));
    checkpoints.write().unwrap();
    let stamp = checkpoints.begin_round();
    checkpoints.lower_recovery_point("t-0", 4).unwrap();
    assert_eq!(load(&disk.crash_image(), &health).offsets("t-0").recovery_point, Some(4));
    // This report was in flight when the log was truncated.
    checkpoints.propose("t-0", stamp, values(10));
    checkpoints.write().unwrap();
    assert_eq!(load(&disk.crash_image(), &health).offsets("t-0").recovery_point, Some(4));
    checkpoints.propose("t-0", checkpoints.begin_round(), values(6));
    checkpoints.write().unwrap();
    checkpoints.lower_recovery_point("t-0", 8).unwrap();
    assert_eq!(load(&disk.crash(), &health).offsets("t-0").recovery_point, Some(6), "lowering never raises");
}

#[test]
fn a_successor_of_the_same_name_inherits_nothing() {
    let (disk, health) = setup();
    let checkpoints = load(&disk, &health);
    let stamp = checkpoints.begin_round();
    checkpoints.propose("t-0", stamp, values(10));
    checkpoints.write().unwrap();
    let stamp = checkpoints.begin_round();
    checkpoints.forget("t-0");
    checkpoints.propose("t-0", stamp, values(12));
    assert_eq!(
        load(&disk.crash_image(), &health).offsets("t-0"),
        values(10),
        "the entry stays on disk until the next write"
    );
    checkpoints.remove_durably(&["t-0".to_owned(), "u-0".to_owned()]).unwrap();
    assert_eq!(load(&disk.crash(), &health).offsets("t-0"), values(0));
}

#[test]
fn a_failing_disk_is_noticed() {
    let (disk, health) = setup();
    let checkpoints = load(&disk, &health);
    checkpoints.propose("t-0", checkpoints.begin_round(), values(10));
    disk.set_capacity(0);
    checkpoints.write().unwrap_err();
    assert!(!health.is_poisoned(), "a full disk does not poison the directory");
    disk.set_capacity(1 << 30);
    disk.inject(Fault::FailSync(RECOVERY_POINTS.to_owned()));
    checkpoints.write().unwrap_err();
    assert!(health.is_poisoned());
}

#[test]
fn lost_recovery_points_stay_unknown_until_every_log_is_checkpointed() {
    let (disk, health) = setup();
    let file = Path::new(DIR).join(RECOVERY_POINTS);
    for corruption in [Some("0\n7\n"), None] {
        match corruption {
            Some(content) => replace_file(&disk, &file, content.as_bytes()).unwrap(),
            None => disk.remove_file(&file).unwrap(),
        }
        disk.sync_dir(Path::new(DIR)).unwrap();
        let checkpoints = load(&disk, &health);
        assert_eq!(checkpoints.offsets("t-0").recovery_point, None);
        checkpoints.propose("t-0", checkpoints.begin_round(), values(10));
        checkpoints.write().unwrap();
        let reloaded = load(&disk.crash_image(), &health);
        assert_eq!(reloaded.offsets("u-0").recovery_point, None, "u-0 must not be mistaken for a new log");
        checkpoints.propose("u-0", checkpoints.begin_round(), values(0));
        checkpoints.write().unwrap();
        let reloaded = load(&disk.crash_image(), &health);
        assert_eq!((reloaded.offsets("t-0"), reloaded.offsets("u-0")), (values(10), values(0)));
    }
}

#[test]
fn no_flipped_bit_or_truncation_changes_an_offset() {
    let offsets = Offsets::from([("t-0".to_owned(), 4711), ("t-1".to_owned(), 12)]);
    let file = encode(&offsets).into_bytes();
    for bit in 0..8 * file.len() {
        let mut flipped = file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        for mut found in [parse(&flipped), parse(&file[..=bit / 8])].into_iter().flatten() {
            found.retain(|_, offset| *offset > 0);
            assert_eq!(found, offsets, "bit {bit}");
        }
    }
}
