//! Tracks requested and in-progress replica moves between log directories.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use goatq_storage::log::Log;
use goatq_storage::log_dir::{LogDir, partition_dir};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Directories, Home, ReplicaName, full};

/// Maximum number of pending move requests.
const MAX_WANTED: usize = 100_000;
/// Maximum length of a directory name.
const MAX_NAME: usize = 255;
/// Length of the suffix added to a future log's directory name.
const COPY_SUFFIX: usize = ".-future".len() + 32;

/// The requested directory for each replica.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    replicas: Mutex<BTreeMap<ReplicaName, usize>>,
    changed: Notify,
}

/// The copy of a log being built in its destination directory.
#[derive(Debug, Clone)]
pub(crate) struct LogCopy {
    /// The destination, as an index into [`Directories::open`].
    pub(crate) to: usize,
    /// The data copied so far.
    pub(crate) log: Arc<Log>,
}

/// The reason a move request was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoveRefusal {
    /// There is no such directory.
    Unknown,
    /// The directory has failed.
    Failed,
    /// The directory is cordoned.
    Cordoned,
    /// The future log's directory name would be too long.
    Name,
    /// Too many moves are pending.
    TooMany,
}

impl Directories {
    /// Requests that a replica be moved to a directory, or created there if it is not on this broker yet.
    ///
    /// # Errors
    /// See [`MoveRefusal`].
    pub(crate) fn ask_move(&self, name: ReplicaName, path: &str, is_here: bool) -> Result<(), MoveRefusal> {
        if partition_dir(&name.0, name.1).len() + COPY_SUFFIX > MAX_NAME {
            return Err(MoveRefusal::Name);
        }
        let path = full(Path::new(path));
        let Some(to) = self.open.iter().position(|dir| full(dir.path()) == path) else {
            let is_failed = self.failed.iter().any(|failed| full(failed) == path);
            return Err(if is_failed { MoveRefusal::Failed } else { MoveRefusal::Unknown });
        };
        if self.open[to].health().is_poisoned() {
            return Err(MoveRefusal::Failed);
        }
        let is_home = is_here && self.homes.lock().get(&name).is_some_and(|home| home.at == to);
        if !is_home && self.is_cordoned(&path) {
            return Err(MoveRefusal::Cordoned);
        }
        self.want(name, to, is_home)
    }

    fn want(&self, name: ReplicaName, to: usize, is_home: bool) -> Result<(), MoveRefusal> {
        let mut wanted = self.wanted.replicas.lock();
        if is_home {
            wanted.remove(&name);
        } else if wanted.len() < MAX_WANTED || wanted.contains_key(&name) {
            wanted.insert(name, to);
        } else {
            return Err(MoveRefusal::TooMany);
        }
        drop(wanted);
        self.wanted.changed.notify_one();
        Ok(())
    }

    /// Resumes a move that was interrupted by a restart.
    pub(crate) fn resume_move(&self, name: ReplicaName, to: usize) {
        // If too many moves are pending, the replica stays where it is.
        self.want(name, to, false).ok();
    }

    /// Removes and returns the directory requested for a new replica, if that directory is healthy.
    pub(crate) fn take_wish(&self, name: &ReplicaName) -> Option<usize> {
        let to = self.wanted.replicas.lock().remove(name)?;
        self.open.get(to).is_some_and(|dir| !dir.health().is_poisoned()).then_some(to)
    }

    /// Removes a deleted replica's location and any move request for it.
    pub(crate) fn forget(&self, name: &ReplicaName) -> Option<Home> {
        self.wanted.replicas.lock().remove(name);
        self.homes.lock().remove(name)
    }

    /// Returns the next replica that needs moving, and its destination.
    pub(crate) fn next_move(&self, busy: &[ReplicaName]) -> Option<(ReplicaName, usize)> {
        let homes = self.homes.lock();
        let wanted = self.wanted.replicas.lock();
        let is_due = |(name, to): &(&ReplicaName, &usize)| {
            !busy.contains(name) && homes.get(*name).is_some_and(|home| home.at != **to)
        };
        wanted.iter().find(is_due).map(|(name, to)| (name.clone(), *to))
    }

    /// Waits until the move requests may have changed.
    pub(crate) async fn moves_changed(&self) {
        self.wanted.changed.notified().await;
    }

    /// Returns whether a move to this directory is still requested.
    pub(crate) fn is_wanted(&self, name: &ReplicaName, to: usize) -> bool {
        self.wanted.replicas.lock().get(name) == Some(&to)
    }

    /// Removes the replica's move request if its destination is still `to`.
    pub(crate) fn give_up_move(&self, name: &ReplicaName, to: usize) {
        let mut wanted = self.wanted.replicas.lock();
        if wanted.get(name) == Some(&to) {
            wanted.remove(name);
        }
    }

    /// Returns the directory that contains a replica's log.
    pub(crate) fn home(&self, name: &ReplicaName) -> Option<Arc<LogDir>> {
        let at = self.homes.lock().get(name)?.at;
        self.open.get(at).cloned()
    }

    /// Records a completed move.
    pub(crate) fn moved(&self, name: &ReplicaName, to: usize) {
        self.homes.lock().insert(name.clone(), Home { at: to, anew: false });
        self.give_up_move(name, to);
    }

    /// Registers a future log so that DescribeLogDirs reports it.
    pub(crate) fn show_copy(&self, name: &ReplicaName, to: usize, log: Arc<Log>) {
        self.copies.lock().insert(name.clone(), LogCopy { to, log });
    }

    /// Unregisters a future log.
    pub(crate) fn forget_copy(&self, name: &ReplicaName) {
        self.copies.lock().remove(name);
    }

    /// Returns the future logs of all moves in progress.
    pub(crate) fn copies(&self) -> BTreeMap<ReplicaName, LogCopy> {
        self.copies.lock().clone()
    }
}
