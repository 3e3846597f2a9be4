//! Copies of truncated records: durable, bounded in number, and removed once the log has moved past them.

use goatq_protocol::record::BatchOptions;
use goatq_storage::{
    config::LogConfig,
    io::{Disk, read_small_file},
};

use super::bench::{Bench, End, batch, batches_of, dir};

fn append(bench: &Bench, records: usize) {
    for _ in 0..records {
        bench.append(batch(BatchOptions::default(), 1_000, &[(None, Some("value"))])).unwrap();
    }
    bench.sync();
}

#[test]
fn truncated_records_survive_a_power_cut() {
    for seed in 0..20 {
        let bench = Bench::new(seed, LogConfig::default());
        append(&bench, 5);
        let before = bench.read_all(1 << 20);
        assert_eq!(bench.log.save_before_truncation(5).unwrap(), None);
        let file = bench.log.save_before_truncation(2).unwrap().unwrap();
        bench.log.truncate_to(2).unwrap();
        let bench = bench.reopen(End::Crash).unwrap();
        assert_eq!(bench.read_all(1 << 20), before[..2]);
        assert_eq!(batches_of(&[read_small_file(&bench.disk, &file, 1 << 20).unwrap().into()]), before[2..]);
    }
}

#[test]
fn copies_are_bounded_and_expire_with_the_log() {
    let bench = Bench::new(1, LogConfig::default());
    let first_offsets = || -> Vec<i64> {
        bench.log.expire_truncated().unwrap();
        bench.disk.list(&dir().join("truncated")).unwrap().iter().map(|file| file.name[..20].parse().unwrap()).collect()
    };
    for offset in 0..20 {
        append(&bench, 1);
        bench.log.save_before_truncation(offset).unwrap();
        bench.log.save_diverged(offset).unwrap();
    }
    assert_eq!(bench.disk.list(&dir().join("diverged")).unwrap().len(), 20, "acknowledged records all stay");
    assert_eq!(first_offsets(), Vec::from_iter(4..20));
    bench.log.advance_start_offset(18, 20).unwrap();
    assert_eq!(first_offsets(), [18, 19]);
}
