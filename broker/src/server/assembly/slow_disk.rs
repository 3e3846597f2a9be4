//! Finds log directories whose disk is slow. It only reports them: no leadership or ISR depends on the result.
//!
//! Latency alone would blame a sound disk under saturation, because the weakest replica holds the whole queue. But a
//! saturated device completes requests all the time. A slow one *pauses*: it has requests in flight and completes none.
//! The kernel's counters show that, whichever process made the requests.
//!
//! They are read while a probe runs, so the result does not depend on whether the topics sync.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::replica::stall::write_probe;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log_dir::LogDir;
use tokio::time::{Instant, sleep, timeout};

use super::device::{Device, Requests};

/// The rest between two probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the counters are read during a probe. On a sound disk, the probe ends before the first reading.
const TICK: Duration = Duration::from_millis(10);
/// About ten seeks of a hard disk, and half of a write to a degraded cloud volume.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const WINDOW: Duration = Duration::from_secs(60);
/// A disk is slow once pauses affect this much of the window, and until they affect less than half as much.
const SLOW_TIME: Duration = Duration::from_secs(12);
/// The most time that one probe stands for, so that a single long pause is not enough.
const MAX_PROBE_WEIGHT: Duration = Duration::from_secs(3);

/// The probes of the last [`WINDOW`] that met a pause. There is at most one for each [`PROBE_INTERVAL`].
#[derive(Default)]
struct Pauses {
    /// When each probe ended, and the time that it stands for.
    recent: VecDeque<(Instant, Duration)>,
    is_slow: bool,
}

impl Pauses {
    fn on_probe(&mut self, longest_pause: Duration, now: Instant) {
        self.recent.retain(|(ended, _)| now.duration_since(*ended) < WINDOW);
        if longest_pause >= MIN_PAUSE {
            self.recent.push_back((now, (PROBE_INTERVAL + longest_pause).min(MAX_PROBE_WEIGHT)));
        }
        let affected: Duration = self.recent.iter().map(|(_, weight)| *weight).sum();
        self.is_slow = affected >= if self.is_slow { SLOW_TIME / 2 } else { SLOW_TIME };
    }
}

/// Keeps the directory's verdict current. Returns at once if the kernel has no counters for its disk.
pub(super) async fn watch(dir: Arc<LogDir>, offload: Offload) {
    let device = Device::of(dir.path(), offload);
    if device.requests().is_none() {
        return;
    }
    let mut journal_device = None;
    let mut pauses = Pauses::default();
    loop {
        sleep(PROBE_INTERVAL).await;
        let stall = dir.health().stall();
        // An idle disk is left alone, unless it has yet to show that it has recovered.
        if !stall.take_has_appends() && pauses.recent.is_empty() {
            continue;
        }
        let mut pause = longest_pause(probe(&dir, dir.path().to_owned(), offload), || device.requests()).await;
        if let Some(folder) = dir.commit().journal().and_then(|journal| journal.external_dir()) {
            let device = journal_device.get_or_insert_with(|| Device::of(folder, offload));
            pause = pause.max(longest_pause(probe(&dir, folder.to_owned(), offload), || device.requests()).await);
        }
        pauses.on_probe(pause, Instant::now());
        stall.set_slow(pauses.is_slow);
    }
}

async fn probe(dir: &LogDir, folder: PathBuf, offload: Offload) {
    // The job may outlive the node, and must not keep the directory locked.
    let disk = dir.disk().clone();
    // An error is a response too. The logs report a full or failed disk.
    let _response = offload.run(move || write_probe(&*disk, &folder)?.sync_now()).await;
}

/// Runs a probe, and returns the device's longest pause meanwhile. Time is counted in ticks, so a pause of the whole
/// machine counts as one tick.
async fn longest_pause(probe: impl Future<Output = ()>, read: impl Fn() -> Option<Requests>) -> Duration {
    let mut probe = pin!(probe);
    let mut previous: Option<Requests> = None;
    let mut pause = Duration::ZERO;
    let mut longest = Duration::ZERO;
    while timeout(TICK, &mut probe).await.is_err() {
        let current = read();
        let is_paused =
            previous.zip(current).is_some_and(|(old, new)| old.in_flight > 0 && old.completed == new.completed);
        pause = if is_paused { pause + TICK } else { Duration::ZERO };
        longest = longest.max(pause);
        previous = current;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Probes a modeled disk for four minutes, and returns the seconds at which the verdict changes. The functions get
    /// the time in milliseconds.
    async fn changes(latency_ms: fn(u64) -> u64, requests: fn(u64) -> Requests) -> Vec<u64> {
        let origin = Instant::now();
        let now_ms = || u64::try_from(origin.elapsed().as_millis()).unwrap();
        let mut pauses = Pauses::default();
        let mut changes = Vec::new();
        while now_ms() < 240_000 {
            sleep(PROBE_INTERVAL).await;
            let probe = sleep(Duration::from_millis(latency_ms(now_ms())));
            let was_slow = pauses.is_slow;
            pauses.on_probe(longest_pause(probe, || Some(requests(now_ms()))).await, Instant::now());
            if pauses.is_slow != was_slow {
                changes.push(now_ms() / 1000);
            }
        }
        changes
    }

    fn completes_nothing(_ms: u64) -> Requests {
        Requests { in_flight: 1, completed: 0 }
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_with_slow_writes_is_reported_until_it_has_recovered() {
        let commits = |ms| Requests { in_flight: 2, completed: ms / 200 };
        let changes = changes(|ms| if ms < 60_000 { 215 } else { 1 }, commits).await;
        assert!(matches!(changes[..], [10..25, 100..120]), "{changes:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_pauses_are_one_lasting_report() {
        let changes = changes(|ms| 2000_u64.saturating_sub(ms % 8000), completes_nothing).await;
        assert!(matches!(changes[..], [24..45]), "{changes:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_saturated_disk_and_a_starved_process_are_not_reported() {
        assert!(changes(|_| 3000, |ms| Requests { in_flight: 64, completed: ms / 80 }).await.is_empty());
        assert!(changes(|_| 3000, |_| Requests { in_flight: 0, completed: 0 }).await.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_hard_disk_one_long_pause_and_occasional_short_ones_are_not_reported() {
        assert!(changes(|_| 60, completes_nothing).await.is_empty());
        assert!(changes(|ms| 40_000_u64.saturating_sub(ms), completes_nothing).await.is_empty());
        assert!(changes(|ms| if ms % 10_000 < 1000 { 300 } else { 1 }, completes_nothing).await.is_empty());
    }
}
