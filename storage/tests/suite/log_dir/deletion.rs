//! Tests deleting a log while its checkpoint is being written.

use std::{
    path::Path,
    sync::{Arc, mpsc},
    time::Duration,
};

use goatq_protocol::Uuid;
use goatq_storage::{io::sim::SimDisk, log_dir::LogDir};
use parking_lot::Mutex;

use super::{
    DIR, append, config,
    hooked_disk::{Change, HookedDisk},
    request,
};

/// The channels on which a segment sync signals that it has started, and then waits to continue.
type Gate = (mpsc::Sender<()>, mpsc::Receiver<()>);

/// Creates a simulated disk whose next sync of a `.log` file waits at the gate.
fn gated_disk(gate: Arc<Mutex<Option<Gate>>>) -> HookedDisk {
    HookedDisk::new(SimDisk::new(1), move |change, path| {
        let is_log = path.extension().is_some_and(|extension| extension == "log");
        let gate = if change == Change::Sync && is_log { gate.lock().take() } else { None };
        if let Some((started_tx, resume)) = gate {
            started_tx.send(()).unwrap();
            resume.recv().unwrap();
        }
    })
}

#[test]
fn deletion_waits_for_a_running_checkpoint() {
    let gate = Arc::default();
    let disk = gated_disk(Arc::clone(&gate));
    let dir = LogDir::open(Arc::new(disk), Path::new(DIR), config()).unwrap();
    append(&dir.open_log(request("t", 0), 0).unwrap(), b"value");

    let (started_tx, started_rx) = mpsc::channel();
    let (resume, resume_rx) = mpsc::channel();
    *gate.lock() = Some((started_tx, resume_rx));
    std::thread::scope(|scope| {
        scope.spawn(|| dir.checkpoint(0));
        started_rx.recv().unwrap();
        let (deleted, is_deleted) = mpsc::channel();
        let dir = &dir;
        scope.spawn(move || {
            dir.delete_logs(&[("t", 0)], 0, || Uuid([1; 16])).unwrap();
            deleted.send(()).unwrap();
        });
        // This is long enough for the deletion to finish if it did not wait.
        is_deleted.recv_timeout(Duration::from_millis(100)).unwrap_err();
        resume.send(()).unwrap();
        is_deleted.recv().unwrap();
    });
    assert_eq!(dir.health().poison_reason(), None);
    dir.checkpoint(0).unwrap();
}
