//! Opens logs on a thread of their own, so that the applier can go on without them if their disk hangs.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use goatq_runtime::threads::offload::Offload;
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LogDir, LogRequest, OpenLogError};
use parking_lot::Mutex;

/// How often the waiting applier checks whether the directory has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

type OpenedLogs = Vec<Result<Arc<Log>, OpenLogError>>;

/// Opens the logs of a node.
#[derive(Default)]
pub(super) struct Opener {
    /// The call that was left behind in each stalled directory, by the directory's index.
    abandoned: Mutex<BTreeMap<usize, Receiver<OpenedLogs>>>,
}

impl Opener {
    /// Like [`LogDir::open_logs`], but returns `None` if the directory stalls. A later call returns the same logs.
    pub(super) fn open_logs(
        &self,
        (dir_index, dir): (usize, &Arc<LogDir>),
        requests: Vec<LogRequest>,
        now_ms: i64,
        offload: Offload,
    ) -> Option<OpenedLogs> {
        let earlier = self.abandoned.lock().remove(&dir_index);
        if let Some(earlier) = earlier {
            self.wait(dir_index, dir, earlier)?;
        }
        if dir.health().stall().is_stalled() {
            return None;
        }
        let started = (offload == Offload::Threads).then(|| start(dir.clone(), requests.clone(), now_ms));
        match started {
            Some(Ok(call)) => self.wait(dir_index, dir, call),
            _ => Some(open_or_find(dir, requests, now_ms)),
        }
    }

    /// Waits for the calls that were left behind, before logs are renamed or removed.
    pub(super) fn finish_abandoned(&self) {
        let abandoned = std::mem::take(&mut *self.abandoned.lock());
        abandoned.into_values().for_each(|call| drop(call.recv()));
    }

    fn wait(&self, dir_index: usize, dir: &LogDir, call: Receiver<OpenedLogs>) -> Option<OpenedLogs> {
        let _work = dir.health().stall().begin_work();
        while !dir.health().stall().is_stalled() {
            match call.recv_timeout(STALL_CHECK_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => {}
                result => return result.ok(),
            }
        }
        self.abandoned.lock().insert(dir_index, call);
        None
    }
}

fn start(dir: Arc<LogDir>, requests: Vec<LogRequest>, now_ms: i64) -> io::Result<Receiver<OpenedLogs>> {
    let (sender, receiver) = channel();
    let open = move || {
        let opened = open_or_find(&dir, requests, now_ms);
        // The directory's lock must not outlive the node.
        drop(dir);
        drop(sender.send(opened));
    };
    std::thread::Builder::new().name("log-open".to_owned()).spawn(open).map(|_| receiver)
}

/// Opens the logs, except for those that an abandoned call has opened.
fn open_or_find(dir: &LogDir, requests: Vec<LogRequest>, now_ms: i64) -> OpenedLogs {
    let find = |request: &LogRequest| {
        let log = dir.log(&request.topic, request.partition).filter(|log| log.topic_id() == request.topic_id)?;
        log.reconfigure(request.config.clone());
        Some(log)
    };
    let found: Vec<_> = requests.iter().map(find).collect();
    let results = dir.open_logs(requests, now_ms).into_iter().zip(found);
    results.map(|(opened, found)| found.map_or(opened, Ok)).collect()
}
