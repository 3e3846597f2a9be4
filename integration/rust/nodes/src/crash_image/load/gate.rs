//! A barrier that pauses and stops the workers.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::ensure;

/// Timeout for in-flight requests to complete when pausing.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The requested state of all workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Mode {
    /// Keep working.
    Run,
    /// Send no new requests.
    #[default]
    Pause,
    /// Exit.
    Stop,
}

#[derive(Debug, Default)]
struct State {
    mode: Mode,
    members: usize,
    paused: usize,
    failure: Option<String>,
}

/// The barrier shared by all workers.
#[derive(Debug, Default)]
pub(crate) struct Gate(Arc<(Mutex<State>, Condvar)>);

/// A worker's registration, released on drop.
#[derive(Debug)]
pub(crate) struct Member(Arc<(Mutex<State>, Condvar)>);

impl Drop for Member {
    fn drop(&mut self) {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner).members -= 1;
        self.0.1.notify_all();
    }
}

impl Gate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a worker.
    pub(crate) fn enter(&self) -> Member {
        self.state().members += 1;
        Member(Arc::clone(&self.0))
    }

    /// Sets the mode. After a failure the workers stay stopped.
    pub(crate) fn set(&self, mode: Mode) {
        let mut state = self.state();
        if state.failure.is_none() {
            state.mode = mode;
        }
        self.0.1.notify_all();
    }

    /// Returns the current mode.
    pub(crate) fn mode(&self) -> Mode {
        self.state().mode
    }

    /// Records a failure and stops all workers.
    pub(crate) fn fail(&self, reason: String) {
        let mut state = self.state();
        // Ignore failures caused by the shutdown itself.
        if state.mode != Mode::Stop {
            state.failure.get_or_insert(reason);
            state.mode = Mode::Stop;
        }
        self.0.1.notify_all();
    }

    /// If paused, runs `before_pause` and blocks until the mode changes. Returns whether to continue.
    pub(crate) fn pass(&self, before_pause: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<bool> {
        if self.mode() == Mode::Pause {
            before_pause()?;
        }
        let mut state = self.state();
        state.paused += 1;
        self.0.1.notify_all();
        while state.mode == Mode::Pause {
            state = self.0.1.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.paused -= 1;
        Ok(state.mode == Mode::Run)
    }

    /// Waits until all workers are paused.
    pub(crate) fn wait_paused(&self) -> anyhow::Result<()> {
        let busy = |state: &mut State| state.failure.is_none() && state.paused < state.members;
        let waited = self.0.1.wait_timeout_while(self.state(), PAUSE_TIMEOUT, busy);
        let (state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        ensure!(state.failure.is_none(), "the workload failed: {}", state.failure.as_deref().unwrap_or_default());
        ensure!(
            !waited.timed_out(),
            "{} of {} workers are still waiting for responses",
            state.members - state.paused,
            state.members
        );
        Ok(())
    }
}
