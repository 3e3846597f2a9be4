//! Returns the heap of idle threads to the system.
//!
//! An allocator with a heap per thread takes back what other threads have freed only when the owner allocates. A thread
//! that falls idle after a load would keep that memory.

use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::sync::Notify;

const INTERVAL: Duration = Duration::from_secs(10);

static COLLECT: OnceLock<fn()> = OnceLock::new();
/// Some threads have no timer of their own.
static DUE: Notify = Notify::const_new();

/// Sets the function that tidies the calling thread's heap. Only the program knows its allocator.
pub fn set_collector(collect: fn()) {
    COLLECT.get_or_init(|| collect);
}

/// Has all threads tidy their heaps at intervals.
pub async fn run_timer() {
    while let Some(collect) = COLLECT.get() {
        tokio::time::sleep(INTERVAL).await;
        DUE.notify_waiters();
        collect();
    }
}

/// Runs the main task of a thread.
pub(super) async fn collect_during(task: impl Future<Output = ()>) {
    let mut task = pin!(task);
    let Some(collect) = COLLECT.get() else { return task.await };
    while let Either::Right(_) = select(&mut task, pin!(DUE.notified())).await {
        collect();
    }
}
