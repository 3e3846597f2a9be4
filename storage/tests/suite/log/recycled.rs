//! Recovery of the `.log.recycled` files that earlier versions leave after a crash.

use std::io::IoSlice;

use goatq_protocol::record::{Batch, BatchOptions};
use goatq_storage::{
    config::LogConfig,
    io::{Disk, OpenMode},
};

use super::bench::{Bench, End, batch, dir};

/// Batches from offset 1 on. Stale batches differ from the segment's own only in their value.
fn batches(values: &[&str]) -> Vec<Batch> {
    let options = |base_offset| BatchOptions { base_offset, partition_leader_epoch: 0, ..BatchOptions::default() };
    (1..).zip(values).map(|(offset, value)| batch(options(offset), 1_000, &[(None, Some(value))])).collect()
}

fn write(bench: &Bench, extension: &str, bytes: impl Iterator<Item = u8>) {
    let file = bench.disk.open(&dir().join(format!("{:020}.{extension}", 1)), OpenMode::CreateNew).unwrap();
    file.write_at(&[IoSlice::new(&bytes.collect::<Vec<u8>>())], 0).unwrap();
    file.sync_now().unwrap();
    bench.disk.sync_dir(&dir()).unwrap();
}

#[test]
fn only_batches_in_both_the_file_and_the_manifest_are_recovered() {
    // Content of the file, entries in the manifest, recovery point, recovered batches.
    let cases = [
        (["old", "old", "old", "old"], None, 0, 0),
        (["new", "new", "old", "old"], Some(2), 0, 2),
        (["new", "new", "old", "old"], Some(2), 3, 2),
        (["new", "new", "new", "old"], Some(2), 0, 2),
        (["new", "old", "new", "new"], Some(4), 2, 1),
    ];
    for (seed, (stored, listed, recovery_point, recovered)) in (0..50).zip(cases.into_iter().cycle()) {
        let mut bench = Bench::new(seed, LogConfig::default());
        bench.append(batch(BatchOptions::default(), 1_000, &[(None, Some("first"))])).unwrap();
        bench.checkpoint();
        bench.checkpoints.recovery_points.lock().insert("t-0".to_owned(), recovery_point);
        write(&bench, "log.recycled", batches(&stored).iter().flat_map(Batch::to_bytes));
        let own = batches(&["new"; 4]);
        if let Some(listed) = listed {
            let size = own[0].size() as u32;
            let entries = (0..listed).zip(&own).flat_map(|(at, batch)| [at * size, size, batch.header().crc, at]);
            write(&bench, "told", entries.flat_map(u32::to_be_bytes));
        }
        for _ in 0..2 {
            bench = bench.reopen(End::Crash).unwrap();
            assert_eq!(bench.read_all(1 << 20)[1..], own[..recovered], "{stored:?}");
            assert!(!bench.files().iter().any(|(name, _)| name.ends_with(".recycled") || name.ends_with(".told")));
        }
        assert_eq!(bench.append(own[0].clone()).unwrap().base_offset, 1 + recovered as i64);
    }
}
