//! An operator who pauses a queue with the plan of `goatq queue pause`.
//!
//! From the command's return until the resume begins, no worker that asks for a job gets a new one.

use std::cell::Cell;
use std::sync::Arc;

use goatq_metadata::format::Gate;
use goatq_traffic::client::Client;
use goatq_traffic::share_consumer::GROUP;
use goatq_traffic::{Shared, random_sleep};

use crate::admin::admin_at;
use crate::net::SimNetwork;

#[derive(Default)]
pub(crate) struct Pause {
    /// When the command returned, while the pause lasts.
    since_ms: Cell<Option<i64>>,
    /// The requests for jobs that a leader has served during the pause.
    pub(crate) empty_polls: Cell<u32>,
}

impl Pause {
    /// Returns whether a request that was sent at this time, and that ends now, lies within the pause.
    pub(crate) fn covers(&self, requested_ms: i64) -> bool {
        self.since_ms.get().is_some_and(|since_ms| since_ms < requested_ms)
    }

    pub(super) fn on_empty_poll(&self, requested_ms: i64) {
        self.empty_polls.update(|polls| polls + u32::from(self.covers(requested_ms)));
    }

    pub(super) async fn begin(&self, shared: &Shared, client: &mut Client) {
        switch(shared, client, true).await;
        self.since_ms.set(Some(shared.env.wall_ms()));
    }

    pub(super) async fn end(&self, shared: &Shared, client: &mut Client) {
        self.since_ms.set(None);
        switch(shared, client, false).await;
    }
}

/// Runs the command until it succeeds. Some clusters start at a format level without pauses.
async fn switch(shared: &Shared, client: &mut Client, pauses: bool) {
    loop {
        let admin = admin_at(Arc::new(SimNetwork), client.random_node());
        let command = async {
            if admin.format_levels().await?.0 < Gate::QueuePause.level() {
                admin.raise_format_level(Gate::QueuePause.level(), false).await?;
            }
            let plan = if pauses { admin.plan_pause(GROUP).await? } else { admin.plan_resume(GROUP).await? };
            plan.apply(&admin).await
        };
        let result = Box::pin(command).await;
        shared.history.borrow_mut().trace.note(shared.now(), format_args!("queue paused={pauses}: {result:?}"));
        if result.is_ok() {
            return;
        }
        random_sleep(&mut client.rng, 100).await;
    }
}
