//! Tracks requested and in-progress replica moves between log directories.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use goatq_storage::log::Log;
use goatq_storage::log_dir::{LogDir, partition_dir};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Directories, LogLocation, ReplicaName, normalize_path};

/// Maximum number of pending move requests.
const MAX_MOVE_REQUESTS: usize = 100_000;
/// Maximum length of a directory name.
const MAX_NAME: usize = 255;
/// Length of the suffix added to a future log's directory name.
const FUTURE_SUFFIX_LEN: usize = ".-future".len() + 32;

/// The requested directory for each replica.
#[derive(Debug, Default)]
pub(super) struct MoveRequests {
    replicas: Mutex<BTreeMap<ReplicaName, usize>>,
    changed: Notify,
}

/// The copy of a log being built in its destination directory.
#[derive(Debug, Clone)]
pub struct FutureLog {
    /// The destination, as an index into [`Directories::open`].
    pub to: usize,
    /// The data copied so far.
    pub log: Arc<Log>,
}

/// The reason a move request was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveRequestError {
    /// There is no such directory.
    Unknown,
    /// The directory has failed.
    Failed,
    /// The directory is cordoned.
    Cordoned,
    /// The future log's directory name would be too long.
    NameTooLong,
    /// Too many moves are pending.
    TooMany,
}

impl Directories {
    /// Requests that a replica be moved to a directory, or created there if it is not on this broker yet.
    ///
    /// # Errors
    /// See [`MoveRequestError`].
    pub fn request_move(&self, name: ReplicaName, path: &str, is_local: bool) -> Result<(), MoveRequestError> {
        if partition_dir(&name.0, name.1).len() + FUTURE_SUFFIX_LEN > MAX_NAME {
            return Err(MoveRequestError::NameTooLong);
        }
        let path = normalize_path(Path::new(path));
        let Some(to) = self.open.iter().position(|dir| normalize_path(dir.path()) == path) else {
            let is_failed = self.failed.iter().any(|failed| normalize_path(failed) == path);
            return Err(if is_failed { MoveRequestError::Failed } else { MoveRequestError::Unknown });
        };
        if self.open[to].health().is_poisoned() {
            return Err(MoveRequestError::Failed);
        }
        let already_there = is_local && self.locations.lock().get(&name).is_some_and(|dir_of| dir_of.dir_index == to);
        if !already_there && self.is_cordoned(&path) {
            return Err(MoveRequestError::Cordoned);
        }
        self.set_destination(name, to, already_there)
    }

    /// Whether moving a replica of this size to a directory would use up its free space. Blocks.
    pub fn lacks_space(&self, name: &ReplicaName, path: &str, bytes: u64) -> bool {
        let path = normalize_path(Path::new(path));
        let home = self.locations.lock().get(name).map(|home| home.dir_index);
        let to = self.open.iter().position(|dir| normalize_path(dir.path()) == path);
        to.is_some_and(|to| home != Some(to) && !self.open[to].health().has_space_for(bytes))
    }

    fn set_destination(&self, name: ReplicaName, to: usize, already_there: bool) -> Result<(), MoveRequestError> {
        let mut requested = self.requested.replicas.lock();
        if already_there {
            requested.remove(&name);
        } else if requested.len() < MAX_MOVE_REQUESTS || requested.contains_key(&name) {
            requested.insert(name, to);
        } else {
            return Err(MoveRequestError::TooMany);
        }
        drop(requested);
        self.requested.changed.notify_one();
        Ok(())
    }

    /// Resumes a move that was interrupted by a restart.
    pub fn resume_move(&self, name: ReplicaName, to: usize) {
        // If too many moves are pending, the replica stays where it is.
        self.set_destination(name, to, false).ok();
    }

    /// Removes and returns the directory requested for a new replica, if that directory is healthy.
    pub fn take_requested_dir(&self, name: &ReplicaName) -> Option<usize> {
        let to = self.requested.replicas.lock().remove(name)?;
        self.open.get(to).is_some_and(|dir| !dir.health().is_poisoned()).then_some(to)
    }

    /// Removes a deleted replica's location and any move request for it.
    pub fn remove_replica(&self, name: &ReplicaName) -> Option<LogLocation> {
        self.requested.replicas.lock().remove(name);
        self.locations.lock().remove(name)
    }

    /// Returns the next replica that needs moving, and its destination.
    pub fn next_move(&self, busy: &[ReplicaName]) -> Option<(ReplicaName, usize)> {
        let locations = self.locations.lock();
        let requested = self.requested.replicas.lock();
        let is_due = |(name, to): &(&ReplicaName, &usize)| {
            !busy.contains(name) && locations.get(*name).is_some_and(|dir_of| dir_of.dir_index != **to)
        };
        requested.iter().find(is_due).map(|(name, to)| (name.clone(), *to))
    }

    /// Waits until the move requests may have changed.
    pub async fn moves_changed(&self) {
        self.requested.changed.notified().await;
    }

    /// Returns whether a move to this directory is still requested.
    pub fn is_move_requested(&self, name: &ReplicaName, to: usize) -> bool {
        self.requested.replicas.lock().get(name) == Some(&to)
    }

    /// Removes the replica's move request if its destination is still `to`.
    pub fn clear_move_request(&self, name: &ReplicaName, to: usize) {
        let mut requested = self.requested.replicas.lock();
        if requested.get(name) == Some(&to) {
            requested.remove(name);
        }
    }

    /// Returns the directory that contains a replica's log.
    pub fn dir_of(&self, name: &ReplicaName) -> Option<Arc<LogDir>> {
        let dir_index = self.locations.lock().get(name)?.dir_index;
        self.open.get(dir_index).cloned()
    }

    /// Records a completed move.
    pub fn complete_move(&self, name: &ReplicaName, to: usize) {
        self.locations.lock().insert(name.clone(), LogLocation { dir_index: to, newly_created: false });
        self.clear_move_request(name, to);
    }

    /// Registers a future log so that DescribeLogDirs reports it.
    pub fn register_future_log(&self, name: &ReplicaName, to: usize, log: Arc<Log>) {
        self.future_logs.lock().insert(name.clone(), FutureLog { to, log });
    }

    /// Unregisters a future log.
    pub fn unregister_future_log(&self, name: &ReplicaName) {
        self.future_logs.lock().remove(name);
    }

    /// Returns the future logs of all moves in progress.
    pub fn future_logs(&self) -> BTreeMap<ReplicaName, FutureLog> {
        self.future_logs.lock().clone()
    }
}
