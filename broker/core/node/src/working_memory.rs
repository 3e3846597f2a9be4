//! Runs validation on blocking threads, within the node's memory for it.
//!
//! Work starts with an estimate, and calls [`reserve`] before it allocates. If that fails, the work ends, frees what it
//! has and waits for a larger lease. Nobody waits while holding memory, so the waiters cannot deadlock.

use std::sync::Arc;

use goatq_partition::validate::{Refusal, RefusalKind};
use goatq_runtime::resources::{Holder, Pool, Shortage};
use goatq_runtime::threads::offload::{DecompressionSlots, Offload};
pub use goatq_schema::memory::reserve;
use goatq_schema::memory::{Shortfall, metered};
use tokio::sync::oneshot;
use tokio::task::JoinError;

/// Work of this size runs in a pool of any size, alone if need be. It covers ordinary batches and schemas.
const MIN_LIMIT: usize = 16 << 20;

/// The work would not fit even if it ran alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("needs at least {needed} bytes of memory, and the broker has {limit} for validation")]
pub struct TooLarge {
    needed: usize,
    limit: usize,
}

impl From<TooLarge> for Refusal {
    fn from(error: TooLarge) -> Self {
        let remedy = "Send smaller batches or records, or raise validation in memory.limits.";
        let message = format!("Checking this batch {error}. {remedy}");
        Self { kind: RefusalKind::TooLarge, message, records: Vec::new() }
    }
}

/// Where one client's work runs.
pub struct WorkingMemory {
    pub pool: Pool,
    pub holder: Holder,
    /// Bounds the threads.
    pub slots: Arc<DecompressionSlots>,
    pub offload: Offload,
}

impl WorkingMemory {
    /// Runs `work`, which must have no effect once a reservation has failed. Work that has started keeps its memory and
    /// its slot until it ends, even if the caller has left.
    pub async fn run<T: Send + 'static>(
        self,
        estimate: usize,
        work: impl Fn() -> T + Send + Sync + 'static,
    ) -> Result<T, TooLarge> {
        // A task of its own, because a connection does not poll a request while its client is slow to read.
        let (cancel, _cancel_on_drop) = oneshot::channel();
        match tokio::spawn(self.repeat(estimate, Arc::new(work), cancel)).await.map_err(JoinError::try_into_panic) {
            Ok(Some(result)) => result,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The node is shutting down, so this future is not polled again.
            Ok(None) | Err(Err(_)) => std::future::pending().await,
        }
    }

    async fn repeat<T: Send + 'static>(
        self,
        mut wanted: usize,
        work: Arc<dyn Fn() -> T + Send + Sync>,
        mut cancel: oneshot::Sender<()>,
    ) -> Option<Result<T, TooLarge>> {
        let limit = self.pool.limits().hard.max(MIN_LIMIT);
        loop {
            let bytes = wanted.min(limit);
            let turn = async { (self.pool.lease(&self.holder, bytes).await, self.slots.0.acquire().await) };
            let _turn = tokio::select! {
                biased;
                () = cancel.closed() => return None,
                turn = turn => turn,
            };
            let work = work.clone();
            match self.offload.run(move || metered(bytes, &*work)).await {
                Ok(result) => return Some(Ok(result)),
                Err(Shortfall(needed)) if needed > limit => {
                    self.pool.record(Shortage::Refused, 1);
                    return Some(Err(TooLarge { needed, limit }));
                }
                Err(Shortfall(needed)) => wanted = needed.saturating_add(bytes),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use goatq_runtime::resources::Resource;

    use super::*;

    /// Returns what the client held while its work ran.
    async fn run(pool: Pool, bytes: usize) -> Result<usize, TooLarge> {
        let holder = Holder::new("user", "client");
        let memory = WorkingMemory {
            pool: pool.clone(),
            holder: holder.clone(),
            slots: Arc::default(),
            offload: Offload::Inline,
        };
        memory.run(1, move || reserve(bytes).map_or(0, |()| pool.held_by(&holder))).await
    }

    #[tokio::test]
    async fn large_work_waits_without_memory_while_small_work_passes() {
        let pool = Pool::new(Resource::Validation, MIN_LIMIT);
        let other = pool.force(&Holder::default(), MIN_LIMIT / 2);
        let large = tokio::spawn(run(pool.clone(), MIN_LIMIT));
        while pool.waiting() == 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(run(pool.clone(), 100).await, Ok(101));
        assert_eq!(run(pool.clone(), MIN_LIMIT + 1).await, Err(TooLarge { needed: MIN_LIMIT + 1, limit: MIN_LIMIT }));
        drop(other);
        assert_eq!((large.await.unwrap(), pool.used()), (Ok(MIN_LIMIT), 0));
    }
}
