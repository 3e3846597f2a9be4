//! Opens logs on a thread of their own, so that the applier can go on without them if their disk is slow or hangs.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use goatq_runtime::threads::offload::Offload;
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LogDir, LogRequest, OpenLogError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::plan::PartitionKey;

/// How often the waiting applier checks whether the directory has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long an image waits for a directory's new logs, or for a rename. Leader changes and ACLs wait behind it.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_millis(500);

type OpenedLog = Result<Arc<Log>, OpenLogError>;
type OpenedLogs = Vec<OpenedLog>;

/// A thread that opens logs in one directory.
struct Call {
    dir: Arc<LogDir>,
    keys: Vec<PartitionKey>,
    results: Receiver<OpenedLogs>,
}

/// Opens the logs of a node. Only the applier calls it.
#[derive(Default)]
pub(super) struct Opener {
    /// At most one call per directory, by the directory's index.
    running: Mutex<BTreeMap<usize, Call>>,
    /// The results that the applier has yet to take.
    opened: Mutex<BTreeMap<PartitionKey, OpenedLog>>,
    /// A starting node waits for its logs however long their recovery takes.
    pub(super) has_started: AtomicBool,
    /// Notified when a call ends.
    pub(super) finished: Arc<Notify>,
}

impl Opener {
    /// Opens the logs that have no result yet, unless the directory is stalled or busy with an earlier call.
    pub(super) fn open_logs(
        &self,
        (dir_index, dir): (usize, &Arc<LogDir>),
        mut requests: Vec<(PartitionKey, LogRequest)>,
        now_ms: i64,
        offload: Offload,
    ) {
        if !self.collect(dir_index, Duration::ZERO) || dir.health().stall().is_stalled() {
            return;
        }
        requests.retain(|(key, _)| !self.opened.lock().contains_key(key));
        if requests.is_empty() {
            return;
        }
        let (keys, requests): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        if offload == Offload::Threads
            && let Ok(results) = self.start(dir.clone(), requests.clone(), now_ms)
        {
            self.running.lock().insert(dir_index, Call { dir: dir.clone(), keys, results });
            if self.has_started.load(Ordering::Relaxed) {
                self.collect(dir_index, DISK_TIMEOUT);
            } else {
                self.finish_unless_stalled();
            }
        } else {
            self.opened.lock().extend(keys.into_iter().zip(open_or_find(dir, requests, now_ms)));
        }
    }

    /// Takes a log's result. Without one, the caller must ask [`Self::open_logs`] again later.
    pub(super) fn take(&self, key: &PartitionKey) -> Option<OpenedLog> {
        self.opened.lock().remove(key)
    }

    /// Waits for the call that opens this log and drops its result, before the log is renamed or removed.
    pub(super) fn forget(&self, key: &PartitionKey) {
        self.wait_for(key, Duration::MAX);
        self.opened.lock().remove(key);
    }

    /// Waits for the call that opens this log, if there is one. Returns false if it is still running.
    pub(super) fn wait_for(&self, key: &PartitionKey, timeout: Duration) -> bool {
        let opens_it = |call: &Call| call.keys.iter().any(|it| it.index == key.index && it.id == key.id);
        let busy = self.running.lock().iter().find(|(_, call)| opens_it(call)).map(|(index, _)| *index);
        busy.is_none_or(|dir_index| self.collect(dir_index, timeout))
    }

    /// Waits until each call has ended or its directory has stalled.
    pub(super) fn finish_unless_stalled(&self) {
        let dirs: Vec<_> = self.running.lock().iter().map(|(index, call)| (*index, call.dir.clone())).collect();
        for (dir_index, dir) in dirs {
            while !dir.health().stall().is_stalled() && !self.collect(dir_index, STALL_CHECK_INTERVAL) {}
        }
    }

    /// Waits for a directory's call and keeps its results. Returns false if it is still running.
    fn collect(&self, dir_index: usize, timeout: Duration) -> bool {
        let Some(call) = self.running.lock().remove(&dir_index) else { return true };
        match call.results.recv_timeout(timeout) {
            Err(RecvTimeoutError::Timeout) => {
                self.running.lock().insert(dir_index, call);
                false
            }
            results => {
                self.opened.lock().extend(call.keys.into_iter().zip(results.unwrap_or_default()));
                true
            }
        }
    }

    fn start(&self, dir: Arc<LogDir>, requests: Vec<LogRequest>, now_ms: i64) -> io::Result<Receiver<OpenedLogs>> {
        let (sender, receiver) = channel();
        let finished = self.finished.clone();
        let open = move || {
            let work = dir.health().stall().begin_work();
            let opened = open_or_find(&dir, requests, now_ms);
            drop(work);
            // The directory's lock must not outlive the node.
            drop(dir);
            drop(sender.send(opened));
            finished.notify_one();
        };
        std::thread::Builder::new().name("log-open".to_owned()).spawn(open).map(|_| receiver)
    }
}

/// Opens the logs, except for those that a failed removal has left open.
fn open_or_find(dir: &LogDir, requests: Vec<LogRequest>, now_ms: i64) -> OpenedLogs {
    let find = |request: &LogRequest| {
        dir.log(&request.topic, request.partition).filter(|log| log.topic_id() == request.topic_id)
    };
    let found: Vec<_> = requests.iter().map(find).collect();
    let results = dir.open_logs(requests, now_ms).into_iter().zip(found);
    results.map(|(opened, found)| found.map_or(opened, Ok)).collect()
}
