//! Runs a coordinator's long computations outside the shard locks and off the threads that serve requests.

use std::sync::Arc;

use goatq_runtime::threads::offload::Offload;
use tokio::sync::Semaphore;

/// A limited number of threads. Clones share them.
#[derive(Debug, Clone)]
pub struct Background {
    offload: Offload,
    threads: Arc<Semaphore>,
}

impl Background {
    pub fn new(offload: Offload, threads: usize) -> Self {
        Self { offload, threads: Arc::new(Semaphore::new(threads)) }
    }

    /// For coordinators that have no jobs.
    pub fn inline() -> Self {
        Self::new(Offload::Inline, 1)
    }

    /// Runs `work` once a thread is free. Callers get their turns in order.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let permit = self.threads.clone().acquire_owned().await;
        let work = move || {
            let _permit = permit;
            work()
        };
        self.offload.run(work).await
    }
}
