//! Closes unlinked files in the background.
//!
//! Closing the last descriptor of an unlinked file frees its blocks. For a large file that blocks the caller, for
//! seconds if the file system discards synchronously (ext4 with `discard` and no journal). Any thread could be the last
//! holder, since readers, the journal and in-flight syncs all hold files. A dedicated thread, started on first use,
//! therefore does the closing.

use std::{
    fs::File,
    io,
    ops::Deref,
    os::fd::{AsFd, AsRawFd},
    sync::{Arc, OnceLock, mpsc},
    thread::{self, JoinHandle},
};

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};

use crate::io::syscall::{self, Cachestat};

/// Closes files on a background thread. Dropping it waits until all are closed. The descriptor limit bounds its queue.
#[derive(Debug, Default)]
pub(super) struct Closer {
    thread: Mutex<Option<Thread>>,
}

#[derive(Debug)]
struct Thread {
    files: mpsc::Sender<File>,
    handle: JoinHandle<()>,
}

impl Thread {
    fn start() -> io::Result<Thread> {
        let (files, waiting) = mpsc::channel::<File>();
        let thread = thread::Builder::new().name("disk-close".to_owned()).stack_size(128 << 10);
        Ok(Thread { files, handle: thread.spawn(move || waiting.into_iter().for_each(drop))? })
    }
}

impl Closer {
    fn close(&self, file: File) {
        let mut thread = self.thread.lock();
        if thread.is_none() {
            // If the thread cannot start, the file is closed here, which is only slower.
            *thread = Thread::start().ok();
        }
        if let Some(thread) = &*thread {
            let _ = thread.files.send(file);
        }
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        if let Some(Thread { files, handle }) = self.thread.get_mut().take() {
            drop(files);
            let _ = handle.join();
        }
    }
}

/// An open file or directory. Dropping it never waits for the blocks of an unlinked file to be freed.
#[derive(Debug)]
pub struct OpenFile {
    /// `Some` until dropped.
    file: Option<File>,
    closer: Arc<Closer>,
    is_on_overlayfs: OnceLock<bool>,
}

impl OpenFile {
    #[cfg(all(test, target_os = "linux"))]
    pub(in crate::io) fn for_test(file: File) -> Arc<OpenFile> {
        OpenFile::new(file, &Arc::default())
    }

    pub(super) fn new(file: File, closer: &Arc<Closer>) -> Arc<OpenFile> {
        Arc::new(OpenFile { file: Some(file), closer: closer.clone(), is_on_overlayfs: OnceLock::new() })
    }

    /// Returns page cache statistics for a range. Fails on overlayfs, where the kernel reports no pages at all.
    pub(super) fn cachestat(&self, offset: u64, len: u64) -> io::Result<Cachestat> {
        let stat = syscall::cachestat(self.as_fd(), offset, len)?;
        if stat.cached == 0 && *self.is_on_overlayfs.get_or_init(|| syscall::is_on_overlayfs(self.as_fd())) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(stat)
    }

    /// Reopens the file read-only, as a new descriptor with its own flags.
    pub(super) fn reopen(&self, flags: OFlags) -> io::Result<Arc<OpenFile>> {
        let path = format!("/proc/self/fd/{}", self.as_raw_fd());
        let file = rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC | flags, Mode::empty())?;
        Ok(OpenFile::new(file.into(), &self.closer))
    }
}

impl Deref for OpenFile {
    type Target = File;

    fn deref(&self) -> &File {
        self.file.as_ref().expect("the file is only taken on drop")
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        let is_unlinked = |file: &mut File| rustix::fs::fstat(file).is_ok_and(|stat| stat.st_nlink == 0);
        if let Some(file) = self.file.take_if(is_unlinked) {
            self.closer.close(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the paths that this process has open.
    fn open_files() -> Vec<String> {
        let links =
            std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
        links.map(|link| link.to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn removed_files_are_closed_by_the_thread_and_others_at_once() {
        let closer = Arc::default();
        let [(first, kept), (second, removed)] = [(); 2].map(|()| {
            let (file, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
            (OpenFile::new(file, &closer), path)
        });
        let removed_path = removed.to_string_lossy().into_owned();
        removed.close().unwrap();
        drop(first);
        assert!(closer.thread.lock().is_none(), "a linked file needs no thread");
        assert!(!open_files().iter().any(|link| *link == kept.to_string_lossy()));
        drop(second);
        assert!(closer.thread.lock().is_some());
        drop(closer);
        assert!(
            !open_files().iter().any(|link| link.starts_with(&removed_path)),
            "dropping the closer waits for pending closes"
        );
    }
}
