//! What helps with a read that hangs: which file each thread is reading, and whether a mount has been replaced since.

use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::thread::{self, ThreadId};

use parking_lot::Mutex;

static READS: Mutex<Vec<(ThreadId, String)>> = Mutex::new(Vec::new());

/// A read by the current thread, until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reading(ThreadId);

/// Notes that the current thread is about to read `file`.
pub fn reading(file: impl Display) -> Reading {
    let thread = thread::current().id();
    READS.lock().push((thread, file.to_string()));
    Reading(thread)
}

/// Returns the file that a thread is reading.
pub fn file_of(thread: ThreadId) -> Option<String> {
    READS.lock().iter().rfind(|(reader, _)| *reader == thread).map(|(_, file)| file.clone())
}

/// Returns a number that changes when a file system is mounted or unmounted. No mount can delay that.
#[expect(clippy::disallowed_methods, reason = "the kernel's table is on no disk")]
pub fn mounts() -> u64 {
    let mut hasher = DefaultHasher::new();
    std::fs::read("/proc/self/mountinfo").ok().hash(&mut hasher);
    hasher.finish()
}

impl Drop for Reading {
    fn drop(&mut self) {
        let mut reads = READS.lock();
        if let Some(index) = reads.iter().rposition(|(reader, _)| *reader == self.0) {
            reads.remove(index);
        }
    }
}
