//! A minimal blocking executor, so that startup and background threads can use the same async readers as requests.

use std::{
    cell::Cell,
    future::Future,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
};

thread_local! {
    static IS_BLOCKING: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether this thread is inside [`block_on`].
#[cfg(feature = "test-support")]
pub(super) fn is_blocking() -> bool {
    IS_BLOCKING.get()
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future to completion. Must not be called on a thread that serves requests.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    super::waits::assert_may_wait();
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut context = Context::from_waker(&waker);
    loop {
        let was_blocking = IS_BLOCKING.replace(true);
        let polled = future.as_mut().poll(&mut context);
        IS_BLOCKING.set(was_blocking);
        match polled {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
