//! The requests that a connection has started, and which of them it polls.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_runtime::budget::Charge;
use goatq_runtime::telemetry::metrics::network::NetworkMetrics;
use goatq_runtime::threads::activity::PendingAck;

use crate::service::Outcome;

/// A request that was started.
pub(super) struct InFlight {
    pub(super) progress: Progress,
    /// Held until the request completes.
    pub(super) charge: Option<Charge>,
    /// The size of a request without a charge.
    pub(super) uncharged_bytes: usize,
    /// Set for a pipelined request that has to wait.
    pub(super) write: Option<PendingWrite>,
    pub(super) _state: Option<Charge>,
    pub(super) _counted: InFlightGuard,
}

/// A request's part of the connection's window.
pub(super) struct PendingWrite {
    pub(super) bytes: usize,
    pub(super) started: Duration,
    pub(super) _pending_ack: PendingAck,
}

/// Counts a request in the in-flight metric until dropped.
pub(super) struct InFlightGuard(Arc<NetworkMetrics>);

impl InFlightGuard {
    pub(super) fn new(metrics: &Arc<NetworkMetrics>) -> Self {
        metrics.requests_in_flight.add(1);
        Self(Arc::clone(metrics))
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.requests_in_flight.add(-1);
    }
}

pub(super) enum Progress {
    Running(BoxFuture<'static, Outcome>),
    Done(Option<Outcome>),
}

impl Progress {
    fn advance(&mut self, cx: &mut Context<'_>) {
        if let Self::Running(future) = self
            && let Poll::Ready(outcome) = future.poll_unpin(cx)
        {
            *self = Self::Done(Some(outcome));
        }
    }
}

/// Polls once to run the work that must happen in arrival order. [`poll_outcome`] polls a pending future again, with a
/// real waker.
pub(super) fn first_poll(mut future: BoxFuture<'static, Outcome>) -> Result<Outcome, BoxFuture<'static, Outcome>> {
    (&mut future).now_or_never().ok_or(future)
}

/// Returns the outcome of the oldest request, if the connection `may_respond`. The later ones only wait for their
/// commits, except for an exclusive last one. That one always runs, because other connections may queue behind it.
pub(super) fn poll_outcome(
    in_flight: &mut VecDeque<InFlight>,
    may_respond: bool,
    is_last_exclusive: bool,
    cx: &mut Context<'_>,
) -> Poll<Outcome> {
    let mut requests = in_flight.iter_mut();
    if may_respond && let Some(oldest) = requests.next() {
        oldest.progress.advance(cx);
        if let Progress::Done(outcome) = &mut oldest.progress {
            return Poll::Ready(outcome.take().unwrap_or(Outcome::NoReply));
        }
    }
    if is_last_exclusive && let Some(last) = requests.next_back() {
        last.progress.advance(cx);
    }
    Poll::Pending
}
