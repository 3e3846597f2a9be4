//! Lets the log reader end a replication stream whose entries it cannot read.
//!
//! Openraft allows that reader no empty result, and stops on an error. The reader cannot wait for a repair either,
//! because Raft purges no entry that it is trying to send. But the read runs while the stream is polled, so the stream
//! can drop it and fail like a broken connection. Raft then retries, and sends a snapshot after the repair.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use openraft::{
    AnyError,
    errors::{RPCError, Unreachable},
};
use tokio::sync::Notify;

use super::MetadataRaft;

type Responses<'a, T> = BoxStream<'a, Result<T, RPCError<MetadataRaft>>>;

tokio::task_local! {
    static INTERRUPT: Arc<Notify>;
}

/// Returns a stream that ends with an error when the code that it polls calls [`interrupt_stream`].
pub(super) fn interruptible<'a, T: Send + 'a>(responses: Responses<'a, T>) -> Responses<'a, T> {
    let responses = stream::unfold(Some(responses), |responses| async move {
        let mut responses = responses?;
        let interrupt = Arc::new(Notify::new());
        let response = tokio::select! {
            biased;
            response = INTERRUPT.scope(interrupt.clone(), responses.next()) => response?,
            () = interrupt.notified() => {
                let error = Unreachable::new(&AnyError::error("cannot read the entries from the local metadata log"));
                return Some((Err(error.into()), None));
            }
        };
        Some((response, Some(responses)))
    });
    responses.boxed()
}

/// Ends the stream that polls the caller. Returns only if there is none.
pub(super) async fn interrupt_stream() {
    if let Ok(interrupt) = INTERRUPT.try_with(Arc::clone) {
        interrupt.notify_one();
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_stream_that_reads_is_interrupted() {
        let outcomes = |unreadable| {
            let responses = stream::iter(0..3).then(move |index| async move {
                if index == unreadable {
                    interrupt_stream().await;
                }
                tokio::task::yield_now().await;
                Ok(index)
            });
            interruptible(responses.boxed()).map(Result::ok).collect::<Vec<_>>()
        };
        let (failed, healthy) = tokio::join!(outcomes(1), outcomes(3));
        assert_eq!(failed, [Some(0), None]);
        assert_eq!(healthy, [Some(0), Some(1), Some(2)]);
    }
}
