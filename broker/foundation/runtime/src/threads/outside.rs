//! Reads of files outside the data directories, which may hang for good on a network mount.
//!
//! A running node reads through a [`Reader`], and goes on with what it holds if that gives up. A starting node holds
//! nothing yet, and uses [`await_at_start`].

use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::thread::{self, ThreadId};
use std::time::Duration;

use goatq_security::reads::{file_of, mounts};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::offload::Offload;

/// A read that takes longer counts as hung. A client's request that waits for one still gets its response in time.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// The most threads that a reader occupies. It is a quarter of a runtime's, which also do the disk work.
const MAX_READS: usize = 128;
/// How often a waiting start repeats its log line.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

/// A read has not finished in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("reading {} takes more than {} s; check the mount", file.as_deref().unwrap_or("the files"), TIMEOUT.as_secs())]
pub struct Hung {
    file: Option<String>,
}

/// The thread of a read, once it has one.
#[derive(Debug, Clone, Default)]
struct ReadThread(Arc<OnceLock<ThreadId>>);

impl ReadThread {
    fn attach<T, F: FnOnce() -> T>(&self, work: F) -> impl FnOnce() -> T + use<T, F> {
        let id = self.0.clone();
        move || {
            id.get_or_init(|| thread::current().id());
            work()
        }
    }

    fn hung(&self) -> Hung {
        Hung { file: self.0.get().copied().and_then(file_of) }
    }
}

/// Runs a step of the start for as long as it takes, and logs what it waits for. The caller may drop the future.
pub async fn await_at_start<T: Send + 'static>(
    offload: Offload,
    what: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if offload == Offload::Inline {
        return offload.run(work).await;
    }
    let thread = ReadThread::default();
    let mut result = pin!(offload.run(thread.attach(work)));
    let mut pause = TIMEOUT;
    loop {
        if let Ok(value) = timeout(pause, &mut result).await {
            return value;
        }
        let cause = thread.hung().file.map(|file| format!(": {file} does not respond; check its mount"));
        tracing::warn!("the start is waiting for {what}{}", cause.unwrap_or_default());
        pause = REMINDER_INTERVAL;
    }
}

/// Runs reads on blocking threads, and stops waiting for those that hang. Clones share their threads.
#[derive(Debug, Clone)]
pub struct Reader {
    offload: Offload,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    reads: Mutex<Reads>,
    finished: Notify,
}

impl Reader {
    pub fn new(offload: Offload) -> Self {
        Self { offload, shared: Arc::default() }
    }

    /// Runs `work`, which reads the files that `key` stands for. Reads with one key take turns. While they hang, most
    /// calls fail at once. A read that is given up still runs to its end, possibly after a later one.
    pub async fn read<T: Send + 'static>(
        &self,
        key: impl Hash,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Hung> {
        if self.offload == Offload::Inline {
            return Ok(self.offload.run(work).await);
        }
        let key = hash(key);
        let thread = ReadThread::default();
        let id = loop {
            let finished = self.shared.finished.notified();
            let turn = self.shared.reads.lock().begin(key, &thread, mounts, Instant::now());
            match turn {
                Turn::Begun(id) => break id,
                Turn::WaitUntil(time) => timeout_at(time, finished).await.unwrap_or_default(),
                Turn::Refused(hung) => return Err(hung),
            }
        };
        let running = Running { shared: self.shared.clone(), id };
        let work = thread.attach(move || {
            let _running = running;
            work()
        });
        timeout(TIMEOUT, self.offload.run(work)).await.map_err(|_| thread.hung())
    }

    /// Fails while a read with this key hangs, and no later one has finished.
    pub fn check(&self, key: impl Hash) -> Result<(), Hung> {
        let key = hash(key);
        let reads = self.shared.reads.lock();
        let hung = reads.all.iter().find(|read| read.key == Some(key) && read.started.elapsed() >= TIMEOUT);
        hung.map_or(Ok(()), |read| Err(read.thread.hung()))
    }
}

fn hash(key: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

struct Running {
    shared: Arc<Shared>,
    id: u64,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shared.reads.lock().finish(self.id);
        self.shared.finished.notify_waiters();
    }
}

/// The unfinished reads, oldest first.
#[derive(Debug, Default)]
struct Reads {
    all: Vec<Read>,
    last_id: u64,
}

#[derive(Debug)]
struct Read {
    id: u64,
    /// `None` once a later read of the same files has finished.
    key: Option<u64>,
    started: Instant,
    thread: ReadThread,
    /// The [`mounts`] at its start, if it repeats a hung read.
    mounts: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum Turn {
    Begun(u64),
    WaitUntil(Instant),
    Refused(Hung),
}

impl Reads {
    /// A read can stay stuck on a mount that has since been replaced. So hung reads are repeated with a backoff, which a
    /// change of the mounts ends. Where mounts change all the time, that may use up only half of the threads.
    fn begin(&mut self, key: u64, thread: &ReadThread, mounts: impl Fn() -> u64, now: Instant) -> Turn {
        let same = || self.all.iter().filter(|read| read.key == Some(key));
        let mut current_mounts = None;
        if let Some(newest) = same().next_back() {
            if now - newest.started < TIMEOUT {
                return Turn::WaitUntil(newest.started + TIMEOUT);
            }
            current_mounts = Some(mounts());
            let is_remounted = newest.mounts.is_some() && newest.mounts != current_mounts;
            let ends_backoff = is_remounted && self.all.len() < MAX_READS / 2;
            let backoff = same().fold(TIMEOUT, |backoff, _| backoff.saturating_mul(2));
            if now - newest.started < backoff && !ends_backoff {
                return Turn::Refused(newest.thread.hung());
            }
        }
        if self.all.len() >= MAX_READS {
            return Turn::Refused(self.all[0].thread.hung());
        }
        self.last_id += 1;
        self.all.push(Read {
            id: self.last_id,
            key: Some(key),
            started: now,
            thread: thread.clone(),
            mounts: current_mounts,
        });
        Turn::Begun(self.last_id)
    }

    fn finish(&mut self, id: u64) {
        let Some(index) = self.all.iter().position(|read| read.id == id) else { return };
        let key = self.all.remove(index).key;
        for earlier in self.all[..index].iter_mut().filter(|read| read.key == key) {
            earlier.key = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hung_reads_are_repeated_with_a_backoff_until_one_finishes() {
        let mut reads = Reads::default();
        let thread = ReadThread::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let begun = (0..100).filter(|second| matches!(reads.begin(1, &thread, || 0, at(*second)), Turn::Begun(_)));
        assert_eq!(Vec::from_iter(begun), [0, 10, 30, 70]);
        assert_eq!(reads.begin(2, &thread, || 0, at(100)), Turn::Begun(5), "other files do not wait");
        assert_eq!(reads.begin(2, &thread, || 0, at(101)), Turn::WaitUntil(at(105)));
        reads.finish(4);
        assert_eq!(reads.begin(1, &thread, || 0, at(101)), Turn::Begun(6), "the stuck reads no longer count");
    }

    #[test]
    fn a_change_of_the_mounts_ends_the_backoff() {
        let mut reads = Reads::default();
        let start = Instant::now();
        let mut begins = |second: &u64| {
            let mounts = || u64::from(*second >= 85);
            matches!(
                reads.begin(1, &ReadThread::default(), mounts, start + Duration::from_secs(*second)),
                Turn::Begun(_)
            )
        };
        assert_eq!(Vec::from_iter((0..150).filter(&mut begins)), [0, 10, 30, 70, 85]);
    }

    #[test]
    fn threads_are_bounded() {
        let mut reads = Reads::default();
        let turns = (0..1000).map(|key| reads.begin(key, &ReadThread::default(), || 0, Instant::now()));
        assert_eq!(turns.filter(|turn| matches!(turn, Turn::Begun(_))).count(), MAX_READS);
    }
}
