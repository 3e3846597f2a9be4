//! One timer for all delayed requests of a connection.
//!
//! A 500 ms long poll that completes after 100 µs, thousands of times per second, must not arm and cancel a timer each
//! time: arming one may cost a system call to wake the thread's timer wheel. This timer is only ever moved earlier. If
//! it fires too early, it is rearmed for the current deadline.

use std::pin::Pin;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// The timer of one connection. All waiters are polled by the connection's own task.
#[derive(Debug, Default)]
pub struct LazyTimer {
    sleep: Mutex<Option<Pin<Box<Sleep>>>>,
}

impl LazyTimer {
    /// Runs `future`, returning `None` if `deadline` passes first. Cancel-safe if the future is.
    pub async fn limit<T>(&self, deadline: Instant, future: impl Future<Output = T>) -> Option<T> {
        let expired = std::future::poll_fn(|cx| self.poll_until(deadline, cx));
        tokio::select! {
            biased;
            value = future => Some(value),
            () = expired => None,
        }
    }

    fn poll_until(&self, deadline: Instant, cx: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= deadline {
            return Poll::Ready(());
        }
        let mut slot = self.sleep.lock();
        let sleep = slot.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() > deadline {
            sleep.as_mut().reset(deadline);
        }
        while sleep.as_mut().poll(cx).is_ready() {
            if Instant::now() >= deadline {
                return Poll::Ready(());
            }
            // The timer was armed for an earlier request that has since completed.
            sleep.as_mut().reset(deadline);
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn deadlines_are_independent_of_earlier_timer_state() {
        let timer = LazyTimer::default();
        let start = Instant::now();
        let never = std::future::pending::<()>;
        // Completes long before its deadline; the timer stays armed.
        assert_eq!(timer.limit(start + 50 * MS, async { 7 }).await, Some(7));
        let soon = timer.limit(start + 50 * MS, tokio::time::sleep(10 * MS));
        assert_eq!(soon.await, Some(()));
        // A later deadline outlives the earlier one.
        assert_eq!(timer.limit(start + 400 * MS, never()).await, None);
        assert!((400 * MS..405 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());
        // A deadline earlier than the armed one fires on time.
        assert_eq!(timer.limit(start + 10_000 * MS, tokio::time::sleep(MS)).await, Some(()));
        assert_eq!(timer.limit(start + 500 * MS, never()).await, None);
        assert!((500 * MS..505 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());
        assert_eq!(timer.limit(start, never()).await, None, "a deadline that has passed");
    }
}
