//! Errors that make a log directory unusable.

use std::{io, path::PathBuf};

use super::meta_properties::FILE_NAME;
use crate::health::POISON_MARKER;
use crate::io::is_resource_exhausted;

pub(super) const IDENTITY_REMEDY: &str = "If meta.properties is lost or corrupt, write it again with the lines \
     version=1, node.id=<this node's id> and cluster.id=<the cluster's id>";

/// The reason [`LogDir::open`](super::LogDir::open) rejected a directory. The messages name the remedy.
#[derive(Debug, thiserror::Error)]
pub enum LogDirError {
    /// Another process holds the directory's lock.
    #[error(
        "log directory {} is in use by another process (its .lock is held): stop that process, or choose another log.dirs",
        path.display()
    )]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// A write or sync failed in the directory during an earlier run.
    #[error(
        "log directory {} was taken offline after a disk error ({reason}), and its contents can no longer be \
         trusted. Repair or replace the disk and remount it (until then the page cache may show data that is not \
         on disk). If other replicas hold these partitions, empty the directory and they will be re-replicated. \
         If this is the only copy, remove the file {POISON_MARKER} from it and restart: records acknowledged \
         before the error are kept, later ones may be missing",
        path.display()
    )]
    Poisoned {
        /// The directory.
        path: PathBuf,
        /// The original failure.
        reason: String,
    },
    /// The directory holds partitions but no `meta.properties`.
    #[error(
        "log directory {} holds partitions but no {FILE_NAME}, so their cluster and node are unknown: restore \
         that file, or choose an empty directory. {IDENTITY_REMEDY}",
        path.display()
    )]
    NoIdentity {
        /// The directory.
        path: PathBuf,
    },
    /// `meta.properties` cannot be parsed.
    #[error("{FILE_NAME} in log directory {} is invalid: {reason}. {IDENTITY_REMEDY}", path.display())]
    UnusableIdentity {
        /// The directory.
        path: PathBuf,
        /// A description of the problem.
        reason: String,
    },
    /// The directory belongs to another cluster.
    #[error(
        "log directory {} belongs to cluster {found}, but this node belongs to cluster {expected}: disks may \
         have been swapped. Mount the correct disk, or choose an empty directory. {IDENTITY_REMEDY}",
        path.display()
    )]
    WrongCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster ID in the directory.
        found: String,
        /// This node's cluster ID.
        expected: String,
    },
    /// The directory belongs to another node.
    #[error(
        "log directory {} belongs to node {found}, but this is node {expected}: disks may have been swapped, or \
         node.id was changed. Mount the correct disk, set node.id={found}, or choose an empty directory. {IDENTITY_REMEDY}",
        path.display()
    )]
    WrongNode {
        /// The directory.
        path: PathBuf,
        /// The node ID in the directory.
        found: i32,
        /// This node's ID.
        expected: i32,
    },
    /// An I/O operation failed.
    #[error("log directory {}: {what} failed: {source}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The operation that failed.
        what: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

impl LogDirError {
    /// Returns whether the error is transient: disk space or file descriptors ran out, and the directory's data is
    /// intact.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_resource_exhausted(source))
    }
}
