//! A run: one pass at full speed that a command has asked for. It waits for repairs and checks their results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use goatq_rpc::scrub::{RunProgress, ScrubStatus};
use goatq_runtime::backoff::ExponentialBackoff;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::read::Directory;
use super::scan::{Scan, Scanner};
use super::{Finding, FindingKind, ReplicaId, Scrubber, Selection};

/// The most runs in progress, and the most including those that have ended.
const MAX_ACTIVE_RUNS: usize = 4;
const MAX_RUNS: usize = 256;
/// A run is dropped this long after the last request for it.
const LEASE: Duration = Duration::from_secs(30);
/// How long a run retries a failing repair or comparison. It covers a leader change.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(100, 2_000);
const METADATA_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Run {
    selection: Selection,
    /// The replica that wins a tie.
    pub(super) source: Option<i32>,
    pub(super) progress: Mutex<RunProgress>,
    /// What the run could not resolve.
    findings: Mutex<BTreeMap<ReplicaId, Finding>>,
    repaired_before: u64,
    polled_at: Mutex<Duration>,
}

impl Scrubber {
    /// Starts a run and returns its status, or `None` if there are too many.
    pub fn start_run(self: &Arc<Self>, id: i64, selection: Selection, source: Option<i32>) -> Option<ScrubStatus> {
        let run = Arc::new(Run {
            selection,
            source,
            progress: Mutex::default(),
            findings: Mutex::default(),
            repaired_before: self.totals().repaired,
            polled_at: Mutex::new(self.now()),
        });
        let mut runs = self.runs.lock();
        let active = runs.values().filter(|run| !run.progress.lock().is_done).count();
        if active >= MAX_ACTIVE_RUNS || runs.len() >= MAX_RUNS || runs.contains_key(&id) {
            return None;
        }
        runs.insert(id, run.clone());
        drop(runs);
        let scrubber = self.clone();
        self.parts.background.spawn(async move {
            let expired = async || {
                while scrubber.now() < *run.polled_at.lock() + LEASE {
                    sleep(BACKOFF.max).await;
                }
            };
            tokio::select! {
                biased;
                () = scrubber.verify(&run) => expired().await,
                () = expired() => {}
            }
            scrubber.runs.lock().remove(&id);
        });
        self.poll_run(id)
    }

    /// Returns the status of a run, and keeps it alive. The findings are included once it is done.
    pub fn poll_run(&self, id: i64) -> Option<ScrubStatus> {
        let run = self.runs.lock().get(&id)?.clone();
        *run.polled_at.lock() = self.now();
        let mut progress = run.progress.lock().clone();
        let status = if progress.is_done { self.result(&run.selection, &run.findings.lock()) } else { self.totals() };
        progress.repaired = status.repaired.saturating_sub(run.repaired_before);
        Some(ScrubStatus { run: Some(progress), ..status })
    }

    async fn verify(&self, run: &Run) {
        // One snapshot, so that a replica that moves between directories is not missed.
        let mut selected = vec![Vec::new(); self.dirs.len()];
        for partition in &self.selected(&run.selection) {
            let index = self.dirs.iter().position(|dir| dir.holds(partition)).unwrap_or(0);
            if let Some(ids) = selected.get_mut(index) {
                ids.push(ReplicaId::of(partition));
                run.progress.lock().replicas += 1;
            }
        }
        let metadata = async {
            if run.selection == Selection::default() && timeout(METADATA_TIMEOUT, self.check_metadata()).await.is_err()
            {
                *self.metadata_problems.lock() = vec!["its disk does not respond".to_owned()];
            }
        };
        let dirs = self.dirs.iter().zip(&selected).map(|(dir, ids)| self.verify_directory(run, dir, ids));
        join(join_all(dirs), metadata).await;
        run.progress.lock().is_done = true;
    }

    async fn verify_directory(&self, run: &Run, dir: &Directory, ids: &[ReplicaId]) {
        let mut scanner = Scanner::new(self, Some(run));
        let mut open = BTreeMap::new();
        for id in ids {
            open.extend(self.check_files(*id).await.map(|finding| (*id, finding)));
        }
        for id in ids {
            let mut scan = Scan::new(*id, 0..i64::MAX);
            scan.finding = open.remove(id);
            while scanner.step(&mut scan).await {}
            if self.partition(*id).is_some_and(|partition| partition.is_under_repair()) {
                scan.finding.get_or_insert(Finding { offset: 0, kind: FindingKind::Damaged, since: self.now() });
            }
            self.record(*id, scan.finding.clone());
            open.extend(scan.finding.map(|finding| (*id, finding)));
            run.progress.lock().checked_replicas += 1;
        }
        self.resolve(run, &mut open).await;
        let is_complete = !open.values().any(|finding| matches!(finding.kind, FindingKind::Unchecked(_)));
        if is_complete && run.selection == Selection::default() {
            dir.checkpoint.lock().completed_ms = Some(self.parts.clock.wall_ms());
        }
        run.findings.lock().append(&mut open);
        self.save(dir).await;
    }

    /// Revisits findings until they are gone, need an operator, or have not moved for [`RETRY_TIMEOUT`].
    async fn resolve(&self, run: &Run, open: &mut BTreeMap<ReplicaId, Finding>) {
        let mut advanced_at = self.now();
        let mut backoff = BACKOFF;
        let mut may_resolve = !open.is_empty();
        while may_resolve && self.now() < advanced_at + RETRY_TIMEOUT {
            sleep(backoff.next_delay()).await;
            may_resolve = false;
            let mut scanner = Scanner::new(self, Some(run));
            for (id, finding) in std::mem::take(open) {
                let Some(partition) = self.partition(id) else { continue };
                let repair = partition.repair_status();
                let is_repairing = partition.is_under_repair() && repair.error.is_none() && repair.lost.is_empty();
                let is_usable = self.directory_of(&partition).and_then(Directory::check_usable).is_ok();
                let next = scanner.revisit(id, &finding).await;
                if (is_repairing && is_usable) || next.as_ref().is_none_or(|next| next.offset > finding.offset) {
                    advanced_at = self.now();
                }
                self.record(id, next.clone());
                let Some(next) = next else { continue };
                may_resolve |= repair.lost.is_empty() && !matches!(next.kind, FindingKind::Tie(_));
                open.insert(id, next);
            }
        }
    }
}
