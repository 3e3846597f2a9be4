//! Detects log directories whose disk hangs.
//!
//! Work that takes long proves nothing, because it may be large. It only starts a *probe*: a small write and its sync.
//! A directory is *stalled* while a probe is overdue, and *suspended* until its probes have been on time for twice the
//! timeout; [`StallDetector`] has that rule. A suspended directory that works again keeps its leaderships and places in
//! the ISR, and takes those that a partition needs it to.
//!
//! A write to a frozen file system can block a network thread before the stall is known. That thread's connections and
//! fetchers then fail the partitions in every directory, so its connections are ended and all directories suspended.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::stall::{StallDetector, StallLimits};
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_storage::io::{Disk, DiskFile, OpenMode};
use goatq_storage::log_dir::LogDir;
use tokio::runtime::Handle;

/// The time between two samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_FILE: &str = ".goatq-probe";

/// A directory or a network thread.
struct Probed {
    rule: StallDetector,
    /// A timeout of 0 turns the probes off.
    is_enabled: bool,
    /// A probe holds a clone for as long as it runs.
    running: Arc<()>,
}

impl Probed {
    fn new(timeout: Duration) -> Self {
        let samples = u32::try_from(timeout.as_millis().div_ceil(SAMPLE_INTERVAL.as_millis())).unwrap_or(u32::MAX);
        let timeout = SAMPLE_INTERVAL * samples;
        let rule = StallDetector::new(StallLimits { timeout, probation: timeout * 2, ..StallLimits::default() });
        Self { rule, is_enabled: samples > 0, running: Arc::default() }
    }

    /// Returns the token for a probe, if one is to start.
    fn sample(&mut self, has_old_work: bool) -> Option<Arc<()>> {
        let is_probing = Arc::strong_count(&self.running) > 1;
        self.rule.tick(SAMPLE_INTERVAL, is_probing);
        (self.is_enabled && !is_probing && (has_old_work || self.rule.is_suspended())).then(|| self.running.clone())
    }
}

/// Watches a node's directories and network threads.
pub struct StallWatch {
    dirs: Vec<(Arc<LogDir>, Probed)>,
    /// By the number of the network thread.
    threads: Vec<Probed>,
    workers: Arc<Workers>,
    background: Background,
    /// The runtime whose blocking threads write the probes, unless blocking work runs inline.
    pool: Option<Handle>,
}

impl StallWatch {
    /// `timeout` is `log.dir.stall.timeout.ms`. The probes run on `background`.
    pub fn new(
        dirs: Vec<Arc<LogDir>>,
        timeout: Duration,
        workers: Arc<Workers>,
        (background, offload): (Background, Offload),
    ) -> Self {
        let dirs = dirs.into_iter().map(|dir| (dir, Probed::new(timeout))).collect();
        let threads = (0..workers.count()).map(|_| Probed::new(timeout)).collect();
        Self { dirs, threads, workers, background, pool: (offload == Offload::Threads).then(Handle::current) }
    }

    /// Updates the state of every directory. Call it every [`SAMPLE_INTERVAL`]. `are_busy` says for each directory
    /// whether its device has completed a write since the last call.
    pub fn sample(&mut self, are_busy: &[bool]) {
        debug_assert_eq!(are_busy.len(), self.dirs.len());
        let mut any_old_work = false;
        for ((dir, probed), is_busy) in self.dirs.iter_mut().zip(are_busy) {
            probed.rule.set_busy(*is_busy);
            let has_old_work = dir.health().stall().has_old_work();
            any_old_work |= has_old_work;
            if let Some(token) = probed.sample(has_old_work) {
                let probe = probe(dir.clone(), self.pool.clone());
                // An error is a response too. The logs report a full or failed disk.
                self.background.spawn(async move { drop((probe.await, token)) });
            }
        }
        let any_stalled = self.dirs.iter().any(|(_, probed)| probed.rule.is_overdue());
        for (worker, probed) in self.threads.iter_mut().enumerate() {
            if let Some(token) = probed.sample(any_old_work && self.workers.are_threads()) {
                self.workers.spawn_on(worker, async move { drop(token) });
            }
            self.workers.sockets(worker).set_blocked(any_stalled && probed.rule.is_overdue());
        }
        let suspends_all = self.blocks_network_threads();
        let is_any_blocked = any_stalled && self.threads.iter().any(|probed| probed.rule.is_overdue());
        for (dir, Probed { rule, .. }) in &self.dirs {
            dir.health().stall().set_resumed(!rule.is_overdue() && !is_any_blocked);
            dir.health().stall().set_stalled(rule.is_overdue());
            dir.health().stall().set_suspended(rule.is_suspended() || suspends_all);
        }
    }

    /// Returns the directories that are suspended because of their own disk.
    pub fn suspended(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.dirs.iter().filter(|(_, probed)| probed.rule.is_suspended()).map(|(dir, _)| dir)
    }

    /// Returns whether a network thread has stalled along with a disk.
    pub fn blocks_network_threads(&self) -> bool {
        self.threads.iter().any(|probed| probed.rule.is_suspended()) && self.suspended().next().is_some()
    }
}

async fn probe(dir: Arc<LogDir>, pool: Option<Handle>) -> io::Result<()> {
    let probed = probe_folder(dir.clone(), dir.path().to_owned(), pool.clone()).await;
    match dir.commit().journal().and_then(|journal| journal.external_dir()) {
        Some(folder) => probe_folder(dir.clone(), folder.to_owned(), pool).await.and(probed),
        None => probed,
    }
}

async fn probe_folder(dir: Arc<LogDir>, folder: PathBuf, pool: Option<Handle>) -> io::Result<()> {
    let write = move || write_probe(&**dir.disk(), &folder);
    let file = match pool {
        Some(pool) => pool.spawn_blocking(write).await?,
        None => write(),
    };
    file?.sync().await
}

/// Writes the folder's probe file, and returns it for the sync. Blocks.
pub fn write_probe(disk: &dyn Disk, folder: &Path) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.open(&folder.join(PROBE_FILE), OpenMode::Create)?;
    file.write_at(&[IoSlice::new(b"\n")], 0).map(|()| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples a busy disk whose probes take these numbers of samples. Returns `S` for each sample at which it is
    /// stalled, `s` if it is only suspended, and `.` otherwise.
    fn states(timeout_ms: u64, probes: &[u32]) -> String {
        let mut probed = Probed::new(Duration::from_millis(timeout_ms));
        let mut states = String::new();
        let mut probe = None;
        for is_probing in probes.iter().flat_map(|samples| (0..=*samples).map(|sample| sample > 0)) {
            probe = probe.filter(|_| is_probing);
            let started = probed.sample(true);
            assert_eq!(started.is_some(), !is_probing);
            probe = probe.or(started);
            states.push(if probed.rule.is_overdue() {
                'S'
            } else if probed.rule.is_suspended() {
                's'
            } else {
                '.'
            });
        }
        states
    }

    #[test]
    fn a_slow_disk_is_not_stalled() {
        assert_eq!(states(1500, &[2, 2, 2]), ".........");
    }

    #[test]
    fn a_disk_stays_suspended_until_it_has_been_well_for_twice_the_timeout() {
        assert_eq!(states(1000, &[3, 0, 0, 0, 0]), "..SSsss.");
        assert_eq!(states(1000, &[2, 2, 2]), "..SssSssS");
    }

    #[test]
    fn an_idle_disk_is_not_probed_and_a_timeout_of_zero_probes_nothing() {
        assert!(Probed::new(Duration::from_secs(5)).sample(false).is_none());
        assert!(Probed::new(Duration::ZERO).sample(true).is_none());
    }
}
