//! Runs blocking work on dedicated threads, or inline when execution must be deterministic.

use goatq_storage::io::run_job;
use tokio::sync::Semaphore;

/// Where blocking work runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offload {
    /// On tokio's blocking thread pool.
    Threads,
    /// On the caller's thread. For simulations, where the disk never really blocks. They may delay the work.
    Inline,
}

impl Offload {
    /// Runs `work` to completion, even if the caller is cancelled. A panic propagates to the caller.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            Self::Inline => run_job(work).await,
            Self::Threads => match tokio::task::spawn_blocking(work).await {
                Ok(result) => result,
                Err(error) => match error.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    // The task is cancelled only at runtime shutdown, after which the caller is not polled again.
                    Err(_) => std::future::pending().await,
                },
            },
        }
    }
}

/// Bounds the batches that a node validates on blocking threads at a time, and so their memory. A connection holds at
/// most one slot.
#[derive(Debug)]
pub struct DecompressionSlots(pub Semaphore);

impl Default for DecompressionSlots {
    fn default() -> Self {
        Self(Semaphore::new(4))
    }
}
