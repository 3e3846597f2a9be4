//! Exclusive file locks.
//!
//! The lock is an `fcntl` lock, the kind that Kafka and every release of goatQ take. It is the only one: on NFS and
//! BSD, an `flock` lock on the same file conflicts with it. An `fcntl` lock belongs to the process, and ends when the
//! process closes any descriptor of the file. So a list of the locked files excludes a second lock within the process,
//! before that opens the file.

use std::{fs::File, io, os::unix::fs::MetadataExt, path::Path};

use parking_lot::Mutex;
use rustix::{fs::FlockOperation, io::Errno};

use super::retry;
use crate::io::FileLock;

/// A device and an inode number.
type FileId = (u64, u64);

/// The files that this process has locked.
static LOCKED: Mutex<Vec<(FileId, File)>> = Mutex::new(Vec::new());

/// Releases the lock when it is dropped.
#[derive(Debug)]
pub(super) struct OsLock(FileId);

impl OsLock {
    /// Locks the file at `path`, which `open` opens or creates. Returns `WouldBlock` if it is locked already.
    pub(super) fn take(path: &Path, open: impl FnOnce() -> io::Result<File>) -> io::Result<OsLock> {
        let mut locked = LOCKED.lock();
        if path.metadata().is_ok_and(|found| locked.iter().any(|(id, _)| *id == (found.dev(), found.ino()))) {
            return Err(Errno::WOULDBLOCK.into());
        }
        let file = open()?;
        match retry(|| rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive)) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::ACCESS) => Err(Errno::WOULDBLOCK.into()),
            result => result,
        }?;
        let metadata = file.metadata()?;
        let id = (metadata.dev(), metadata.ino());
        locked.push((id, file));
        Ok(OsLock(id))
    }
}

impl Drop for OsLock {
    fn drop(&mut self) {
        LOCKED.lock().retain(|(id, _)| *id != self.0);
    }
}

impl FileLock for OsLock {}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::read_to_string;

    use super::*;
    use crate::io::{Disk, blocking::BlockingDisk};

    #[test]
    fn a_file_has_one_lock_which_outlasts_a_refused_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let disk = BlockingDisk::new(1);
        let _lock = disk.lock_file(&path).unwrap();
        assert_eq!(disk.lock_file(&path).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let locked = LOCKED.lock();
        let (_, file) = locked.iter().find(|(id, _)| id.1 == path.metadata().unwrap().ino()).unwrap();
        let info = format!("/proc/self/fdinfo/{}", std::os::fd::AsRawFd::as_raw_fd(file));
        let info = read_to_string(super::super::options(crate::io::OpenMode::Read).open(info).unwrap()).unwrap();
        let locks: Vec<_> = info.lines().filter(|line| line.starts_with("lock:")).collect();
        assert!(matches!(locks[..], [lock] if lock.contains("POSIX")), "{locks:?}");
    }
}
