//! The scheduler on modeled disks, in simulated time.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

const MIB: u64 = 1 << 20;

/// Operations pass one queue, and then take the latency. Times are in seconds.
#[derive(Clone, Copy, Debug)]
struct Model {
    bandwidth: f64,
    seek: f64,
    latency: f64,
}

const NVME: Model = Model { bandwidth: 3e9, seek: 0.0, latency: 0.0002 };
const VOLUME: Model = Model { bandwidth: 125e6, seek: 0.0, latency: 0.001 };
const FAR_VOLUME: Model = Model { bandwidth: 300e6, seek: 0.0, latency: 0.02 };
const HARD_DISK: Model = Model { bandwidth: 180e6, seek: 0.008, latency: 0.0001 };

/// Repeats one operation, with a pause in between.
#[derive(Clone, Copy)]
struct Client {
    class: IoClass,
    bytes: u64,
    pause: f64,
}

const PRODUCER: Client = Client { class: IoClass::Commit, bytes: 4096, pause: 0.02 };

fn flood(class: IoClass) -> Vec<Client> {
    vec![Client { class, bytes: MIB, pause: 0.0 }; 32]
}

#[derive(Debug, Default)]
struct Outcome {
    /// Each class's part of the disk's time.
    shares: [f64; IoClass::BULK.len() + 1],
    median_commit_ms: f64,
}

/// Runs 10 s on one disk and 20 s on another, and measures the last 10.
fn run([first, second]: [Model; 2], clients: &[Client]) -> Outcome {
    let mut rng = StdRng::seed_from_u64(1);
    let mut queue = Queue::default();
    let mut events = BTreeMap::from_iter((0..clients.len()).map(|client| ((Duration::ZERO, client), None)));
    let mut free_at = 0.0_f64;
    let mut outcome = Outcome::default();
    let mut latencies = Vec::new();
    while let Some(((now, client), finished)) = events.pop_first().filter(|((now, _), _)| now.as_secs() < 30) {
        if let Some(started) = finished {
            queue.finish(started, Some(now));
            events.insert(
                (now + Duration::from_secs_f64(clients[client].pause * rng.random_range(0.5..1.5)), client),
                None,
            );
        } else {
            queue.submit(clients[client].class, clients[client].bytes, client);
        }
        let disk = if now.as_secs() < 10 { first } else { second };
        while let Some((started, client)) = queue.start_next(now) {
            let Client { class, bytes, .. } = clients[client];
            let busy = disk.seek + bytes as f64 / disk.bandwidth;
            free_at = free_at.max(now.as_secs_f64()) + busy;
            let end = Duration::from_secs_f64(free_at + disk.latency * rng.random_range(0.8..1.2));
            events.insert((end, client), Some(started));
            if now.as_secs() >= 20 {
                outcome.shares[class as usize] += busy / 10.0;
                latencies.extend((class == IoClass::Commit).then(|| end - now));
            }
        }
    }
    latencies.sort();
    Outcome { median_commit_ms: latencies.get(latencies.len() / 2).map_or(0.0, |it| it.as_secs_f64() * 1e3), ..outcome }
}

#[test]
fn consumers_fill_the_disk_and_commits_stay_fast_also_after_the_disk_changes() {
    let clients = [flood(IoClass::Consumer), vec![PRODUCER]].concat();
    for before in [NVME, VOLUME, FAR_VOLUME, HARD_DISK] {
        for (disk, most_ms) in [(NVME, 6.0), (VOLUME, 10.0), (FAR_VOLUME, 35.0), (HARD_DISK, 30.0)] {
            let outcome = run([before, disk], &clients);
            let used: f64 = outcome.shares.iter().sum();
            assert!(used > 0.8 && outcome.median_commit_ms < most_ms, "{before:?}, then {disk:?}: {outcome:?}");
        }
    }
}

#[test]
fn without_commits_consumers_get_the_whole_disk() {
    for disk in [NVME, VOLUME, FAR_VOLUME, HARD_DISK] {
        let outcome = run([disk; 2], &flood(IoClass::Consumer));
        assert!(outcome.shares[IoClass::Consumer as usize] > 0.95, "{disk:?}: {outcome:?}");
    }
}

#[test]
fn commits_come_first_and_no_class_starves() {
    let clients = Vec::from_iter(IoClass::BULK.into_iter().chain([IoClass::Commit]).flat_map(flood));
    // One operation of each class already takes half of the time that commits may queue at a hard disk.
    for (disk, least) in [(NVME, 0.6), (VOLUME, 0.6), (FAR_VOLUME, 0.6), (HARD_DISK, 0.5)] {
        let Outcome { shares, .. } = run([disk; 2], &clients);
        assert!(shares[IoClass::Commit as usize] > least && shares.iter().all(|it| *it > 0.03), "{disk:?}: {shares:?}");
    }
}

#[test]
fn commits_fill_a_slow_disk_without_a_long_queue_at_it() {
    let slow = Model { bandwidth: 10e6, ..VOLUME };
    for before in [NVME, slow] {
        let outcome = run([before, slow], &flood(IoClass::Commit));
        assert!(outcome.shares[IoClass::Commit as usize] > 0.95 && outcome.median_commit_ms < 400.0, "{outcome:?}");
    }
}

#[test]
fn one_slow_commit_hardly_lowers_the_limit() {
    let mut limit = limit::CommitLimit::default();
    for (commit_bytes, ms) in [(8 * MIB, 10), (MIB, 1000)] {
        limit.on_commit(MIB, limit::Load { commit_bytes, bulk_bytes: 0 }, Duration::from_millis(ms), Duration::ZERO);
    }
    assert!((15 * MIB..16 * MIB).contains(&limit.bytes()), "{limit:?}");
}

#[test]
fn followers_outweigh_consumers() {
    let Outcome { shares, .. } = run([NVME; 2], &[flood(IoClass::Consumer), flood(IoClass::Follower)].concat());
    let ratio = shares[IoClass::Follower as usize] / shares[IoClass::Consumer as usize];
    assert!((1.5..2.5).contains(&ratio), "{shares:?}");
}

#[test]
fn a_reader_that_is_not_polled_or_has_left_delays_no_other() {
    let io = ScheduledIo { scheduler: Arc::default(), class: IoClass::Consumer };
    let mut task = Box::pin(io.scheduler.run(Box::new(|| Duration::ZERO)));
    let read = || io.read(1 << 20, Box::pin(async { Ok(Bytes::from_static(b"paid")) }));
    let _stalled = read();
    drop(io.read(1 << 20, Box::pin(std::future::pending())));
    let last = read();
    assert_eq!(io.scheduler.waiting_bulk(), 2);
    (0..5).for_each(|_| assert!(task.as_mut().now_or_never().is_none()));
    assert_eq!(last.now_or_never().unwrap().unwrap(), "paid");
    drop(task);
    assert_eq!(read().now_or_never().unwrap().unwrap(), "paid");
}
