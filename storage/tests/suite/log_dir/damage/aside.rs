//! No repair, recovery, clean-up or move destroys an intact batch that it cannot place.

use goatq_storage::io::replace_file;
use goatq_storage::log::{LossKind, LossReport, Thinning};

use super::*;

/// Returns the content of each file that is set aside.
pub(super) fn contents(disk: &SimDisk, folder: &Path) -> Vec<Vec<u8>> {
    let files = disk.list(folder).unwrap().into_iter().filter(|entry| entry.name.ends_with(".aside"));
    files.map(|entry| disk.inspect(&folder.join(entry.name)).unwrap()).collect()
}

fn bytes(batches: &[Batch]) -> Vec<u8> {
    batches.iter().flat_map(|batch| batch.to_bytes()).collect()
}

/// Merges offsets 0 to 11 into the first segment, and leaves outdated segments with these offsets.
fn merged(outdated: &[(usize, usize)]) -> (SimDisk, Vec<Batch>) {
    let (disk, good) = written();
    [4, 8].into_iter().for_each(|base| disk.remove_file(&segment(base)).unwrap());
    for &(first, end) in outdated.iter().chain(&[(0, 12)]) {
        replace_file(&disk, &segment(first as i64), &bytes(&good[first..end])).unwrap();
    }
    (disk, good)
}

#[test]
fn a_merged_segment_needs_no_other_copy_to_replace_outdated_ones() {
    for outdated in [&[(4, 6)][..], &[(8, 12)], &[(4, 8), (8, 9)]] {
        let (disk, good) = merged(outdated);
        let (_dir, log) = open_log(&disk);
        log.verify_files().unwrap();
        log.set_aside_covered().unwrap();
        assert!(log.inspect(0).unwrap().is_empty() && !log.is_damaged() && unreadable(&log, &good).is_empty());
        let disk = disk.crash();
        let (_dir, log) = open_log(&disk);
        assert!(unreadable(&log, &good).is_empty() && log.log_end_offset() == END);
        let reports = outdated.iter().map(|(first, _)| LossReport::at(LossKind::SetAside, *first as i64));
        assert_eq!(log.loss_reports(), Vec::from_iter(reports));
        log.acknowledge_losses().unwrap();
        let disk = disk.crash();
        assert_eq!(open_log(&disk).1.loss_reports(), []);
        let kept = outdated.iter().map(|&(first, end)| bytes(&good[first..end]));
        assert_eq!(contents(&disk, log.dir()), Vec::from_iter(kept));
    }
}

#[test]
fn a_damaged_merged_segment_keeps_what_an_outdated_one_hides() {
    let (disk, good) = merged(&[(4, 6)]);
    disk.flip_bit(&segment(0), 65, 0).unwrap();
    let (_dir, log) = open_log(&disk);
    log.verify_files().unwrap();
    repair(&log, &good, Some(6));
    assert_eq!(contents(&disk.crash(), log.dir()), [bytes(&good[4..12])]);
}

#[test]
fn neither_the_cleaner_nor_retention_drops_what_an_outdated_segment_hides() {
    let thin: fn(&Arc<Log>) =
        |log| assert!(log.thin(0..4, &Thinning::new(&|record| record.offset == 1, 0, END)).unwrap().is_none());
    let trim: fn(&Arc<Log>) = |log| {
        log.advance_start_offset(5, END).and_then(|_| log.retain(0, END)).unwrap();
    };
    for clean in [thin, trim] {
        let (disk, good) = merged(&[(4, 6)]);
        let (_dir, log) = open_log(&disk);
        clean(&log);
        assert_eq!(disk.inspect(&segment(0)).unwrap(), bytes(&good[..12]));
        assert!(log.is_damaged());
    }
}

#[test]
fn an_outdated_swap_file_does_not_replace_a_longer_segment() {
    let (disk, good) = merged(&[]);
    replace_file(&disk, &segment(0).with_extension("log.swap"), &bytes(&good[..8])).unwrap();
    let (_dir, log) = open_log(&disk);
    assert!(unreadable(&log, &good).is_empty());
    assert_eq!(log.loss_reports(), [LossReport::at(LossKind::SetAside, 0)]);
}

#[test]
fn a_segment_under_a_wrong_name_is_set_aside() {
    let (disk, good) = written();
    disk.rename(&segment(4), &segment(8)).unwrap();
    let (_dir, log) = open_log(&disk);
    log.verify_files().unwrap();
    repair(&log, &good, Some(4));
    assert_eq!(contents(&disk, log.dir()), [bytes(&good[4..8])]);
}

#[test]
fn recovery_keeps_the_batches_after_the_corruption_and_so_does_a_move() {
    let (disk, good) = written();
    disk.remove_file(&Path::new(DIR).join(".kafka_cleanshutdown")).unwrap();
    replace_file(&disk, &Path::new(DIR).join("recovery-point-offset-checkpoint"), b"0\n1\nt 0 0\n").unwrap();
    disk.flip_bit(&segment(8), BATCH_BYTES + 65, 0).unwrap();
    let (dir, log) = open_log(&disk);
    assert_eq!((log.log_end_offset(), log.loss_reports().len()), (9, 2));
    dir.keep_set_aside("t", 0, || Uuid([5; 16])).unwrap();
    dir.delete_logs(&[("t", 0)], 0, || Uuid([6; 16])).unwrap();
    let disk = disk.crash();
    let dir = open(&disk);
    dir.maintain(0).unwrap();
    let folder = dir.left_behind().remove(0);
    assert_eq!(contents(&disk, &folder), [bytes(&good[10..12]), bytes(&good[12..])]);
    assert_eq!((disk.list(&folder).unwrap().len(), dir.quarantined()[0].topic_id), (4, None));
}

#[test]
fn a_repair_starts_only_with_room() {
    let (disk, good) = written();
    disk.flip_bit(&segment(4), 65, 0).unwrap();
    disk.set_capacity(10_000_000);
    let (dir, log) = open_log(&disk);
    log.suspect(4);
    log.inspect(0).unwrap();
    let space = dir.health().check_space().unwrap();
    let filler = Path::new(DIR).join("filler");
    replace_file(&disk, &filler, &vec![1; (space.available - 2 * config().reserve.on(space)) as usize]).unwrap();
    let refusal = log.begin_repair(4, 0).unwrap_err().to_string();
    assert!(refusal.contains("needs 280 bytes") && dir.health().has_space_for(0), "{refusal}");
    disk.remove_file(&filler).unwrap();
    repair(&log, &good, None);
    assert!(unreadable(&log, &good).is_empty());
}
