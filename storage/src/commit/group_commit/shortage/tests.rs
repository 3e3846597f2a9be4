use super::*;

const MB: f64 = 1e6;
const OVERLOAD: f64 = 1e5;
/// The size of a frame or of a write of write-back, as far as a disk counts operations.
const LARGE_BYTES: f64 = 256e3;
/// A commit to a file repeats a block, and shares the file system's sync with others.
const COMMIT_EXTRA_BYTES: f64 = 5e3;
const COMMIT_OPERATIONS: f64 = 1.2;

#[derive(Clone, Copy)]
enum Disk {
    /// MB/s and operations a second, as separate limits.
    Flash(f64, f64),
    /// 200 MB/s, and 8 ms for each seek.
    Hard,
}

const NVME: Disk = Disk::Flash(2000.0, 50_000.0);
const GP3: Disk = Disk::Flash(125.0, 3000.0);

impl Disk {
    fn journal_rate(self) -> f64 {
        match self {
            Disk::Flash(megabytes, operations) => (megabytes * MB).min(operations * LARGE_BYTES) / 2.0,
            Disk::Hard => MB / (1.0 / 200.0 + 0.008) / 2.0,
        }
    }

    fn file_rate(self, commit_bytes: f64) -> f64 {
        let bytes = commit_bytes + COMMIT_EXTRA_BYTES;
        let seconds = match self {
            Disk::Flash(megabytes, operations) => (bytes / megabytes / MB).max(COMMIT_OPERATIONS / operations),
            Disk::Hard => bytes / 200.0 / MB + COMMIT_OPERATIONS * 0.008,
        };
        commit_bytes / seconds
    }
}

#[derive(Debug, Default)]
struct Outcome {
    mean_rate: f64,
    route_changes: u32,
}

/// Offers MB/s from producers whose requests in flight hold `commit_bytes` for each log.
fn run(shortage: &mut Shortage, disk: Disk, offered: f64, commit_bytes: f64, seconds: u32) -> Outcome {
    let mut outcome = Outcome::default();
    for second in 0..seconds {
        let was_short = shortage.is_short_of_bandwidth();
        let variation = [1.0, 1.04, 0.96][second as usize % 3];
        let limit = variation * if was_short { disk.file_rate(commit_bytes) } else { disk.journal_rate() };
        let rate = limit.min(offered * MB);
        shortage.traffic = match was_short {
            true => Traffic { bypassed_bytes: rate, small_commits: (rate / commit_bytes) as u32, ..Traffic::default() },
            false => Traffic { frame_bytes: rate, written_back_bytes: rate, ..Traffic::default() },
        };
        let writes = if !was_short && offered * MB >= limit { SegmentWrites::Queued } else { SegmentWrites::Running };
        shortage.advance(shortage.updated + WINDOW, writes);
        outcome.mean_rate += rate / f64::from(seconds);
        outcome.route_changes += u32::from(was_short != shortage.is_short_of_bandwidth());
    }
    outcome
}

#[test]
fn a_saturated_disk_settles_on_the_better_route() {
    for disk in [NVME, GP3, Disk::Flash(1000.0, 3000.0), Disk::Hard] {
        for commit_bytes in [12e3, 16e3, 48e3, 100e3] {
            let outcome = run(&mut Shortage::default(), disk, OVERLOAD, commit_bytes, 3600);
            let best = disk.journal_rate().max(disk.file_rate(commit_bytes));
            assert!(outcome.mean_rate > 0.98 * best && outcome.route_changes < 40, "{outcome:?}, best {best}");
        }
    }
}

#[test]
fn the_route_follows_the_load() {
    let shortage = &mut Shortage::default();
    assert_eq!(run(shortage, GP3, 50.0, 48e3, 600).route_changes, 0, "a light load stays in the journal");
    for (offered, commit_bytes, is_short) in
        [(100.0, 48e3, true), (20.0, 48e3, false), (100.0, 48e3, true), (100.0, 12e3, false), (100.0, 48e3, true)]
    {
        run(shortage, GP3, offered, commit_bytes, 20);
        assert_eq!(shortage.is_short_of_bandwidth(), is_short, "{offered} MB/s, {commit_bytes} bytes");
    }
}

#[test]
fn a_stall_is_no_shortage_and_a_faster_disk_ends_one() {
    let shortage = &mut Shortage::default();
    run(shortage, GP3, 100.0, 48e3, 1);
    assert_eq!(run(shortage, NVME, 100.0, 48e3, 10).route_changes, 0);
    assert_eq!(run(shortage, GP3, 100.0, 48e3, 10).route_changes, 1);
    assert_eq!(run(shortage, NVME, 100.0, 48e3, 120).route_changes, 1);
}

#[test]
fn an_attempt_begins_with_few_logs() {
    let shortage = &mut Shortage::default();
    assert_eq!(shortage.bypass_room(), BypassRoom::NONE);
    run(shortage, GP3, 96.0, 48e3, 2);
    assert_eq!(shortage.bypass_room().logs, MIN_LOGS);
    run(shortage, GP3, 96.0, 48e3, 1);
    assert_eq!(shortage.bypass_room().logs, 500);
}

#[test]
fn small_commits_return_to_the_journal_when_large_ones_take_the_disk() {
    let shortage = &mut Shortage::default();
    run(shortage, GP3, 96.0, 48e3, 20);
    for (large, is_short) in [(40.0, true), (110.0, true), (110.0, false)] {
        shortage.traffic =
            Traffic { large_bytes: large * MB, bypassed_bytes: (115.0 - large) * MB, ..Traffic::default() };
        shortage.advance(shortage.updated + WINDOW, SegmentWrites::Idle);
        assert_eq!(shortage.is_short_of_bandwidth(), is_short);
    }
}

#[test]
fn old_appends_do_not_make_a_log_busy() {
    let mut recent = RecentBytes::default();
    recent.add(800);
    assert_eq!([0, 1, 3, 1000].map(|window| recent.as_of(window)), [800, 400, 100, 0]);
}
