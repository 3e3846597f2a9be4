//! Spawns the node's background tasks. They are boxed, so that tokio's task code compiles once for all of them.

use futures_util::FutureExt;

use super::start::StartupContext;

impl StartupContext {
    /// Spawns a task that shutdown waits for.
    pub(super) fn spawn(&self, task: impl Future + Send + 'static) {
        self.tracker.spawn(task.map(drop).boxed());
    }

    /// Spawns a task that shutdown drops.
    pub(super) fn spawn_until_cancelled(&self, task: impl Future + Send + 'static) {
        self.spawn(self.cancel.clone().run_until_cancelled_owned(task.map(drop).boxed()));
    }
}
