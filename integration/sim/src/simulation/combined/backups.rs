//! The operator who backs up, prunes and restores in a combined run.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use goatq_backup::simulated::BackupCommand;
use rand::RngExt;
use rand::seq::IndexedRandom;
use tokio::time::{sleep, timeout};

use super::super::Options;
use super::super::backup::Operator;
use crate::clients::combined::{Accounts, Ledger};
use crate::invariants::accounted::{Expected, Originals, SAMPLING_MS};
use crate::net::CopyNetwork;
use goatq_traffic::checks::Replicas;
use goatq_traffic::{LOAD, Stage};

/// A restore that succeeded.
pub(super) struct Restore {
    topic: String,
    name: String,
    time_ms: i64,
    /// The accounts when the backup began.
    before: Rc<Accounts>,
}

impl Restore {
    pub(super) fn check(&self, originals: &Originals<'_>, accounts: &Accounts, logs: &Replicas) -> Result<(), String> {
        let Self { topic, name, time_ms, before } = self;
        let checked = originals
            .check((topic, name), logs, |key| Expected::new(&before[key], &accounts[key], time_ms + SAMPLING_MS));
        checked.map_err(|problem| format!("in {name}, from the backup of {time_ms}, {problem}"))
    }
}

pub(super) struct Backups {
    ledger: Rc<Ledger>,
    operator: Operator,
}

impl Backups {
    pub(super) fn new(ledger: Rc<Ledger>, seed: u64, options: Options) -> Self {
        Self { operator: Operator::new(ledger.shared.clone(), seed, options), ledger }
    }

    /// Makes backups until the other clients have finished. Restores one topic of each, and all topics of the last.
    pub(super) async fn run(mut self, is_copy_running: Rc<Cell<bool>>) -> Vec<Restore> {
        let (shared, mut restores) = (self.ledger.shared.clone(), Vec::new());
        while !shared.ready.get() {
            sleep(Duration::from_millis(100)).await;
        }
        loop {
            let is_last = shared.stage.get() == Stage::Drain;
            while is_last && shared.working.get() > 1 {
                sleep(Duration::from_millis(100)).await;
            }
            sleep(Duration::from_millis(self.operator.rng.random_range(100..1_000))).await;
            if is_copy_running.get() {
                self.back_up_the_copy().await;
            }
            let (time_ms, before, mut topics) = self.create().await;
            if self.operator.rng.random_bool(0.3) {
                // It fails for good if the store has corrupted a backup that it keeps.
                self.operator.retry("prune", async |command| Ok(command.prune(1).await.is_ok())).await;
            }
            if !is_last {
                // More features act on the load than on the other topics.
                let prefers_load = self.operator.rng.random_bool(0.4);
                topics.retain(|topic| !prefers_load || topic == LOAD);
                topics = topics.choose(&mut self.operator.rng).cloned().into_iter().collect();
            }
            for topic in topics {
                let name = format!("restored-{}", restores.len());
                self.operator.retry(&name, async |command| command.restore(time_ms, None, &topic, &name).await).await;
                restores.push(Restore { topic, name, time_ms, before: before.clone() });
            }
            if is_last {
                return restores;
            }
        }
    }

    /// Returns the backup's time, the accounts when it began, and the topics that existed throughout.
    async fn create(&mut self) -> (i64, Rc<Accounts>, Vec<String>) {
        let (ledger, mut full) = (self.ledger.clone(), false);
        let create = async |command: BackupCommand| {
            let (began_ms, before) = (ledger.shared.env.wall_ms(), ledger.accounts.borrow().clone());
            // The backup's time comes from the nodes' clocks.
            sleep(Duration::from_millis(SAMPLING_MS.unsigned_abs())).await;
            let verified = command.create(&ledger.topics().join("|"), full).await?;
            full = verified.is_none();
            let mut topics = ledger.topics();
            topics.retain(|topic| ledger.accounts.borrow()[&(topic.clone(), 0)].absent_ms < began_ms - SAMPLING_MS);
            Ok((verified.ok_or("the verification failed")?, Rc::new(before), topics))
        };
        self.operator.retry("backup", create).await
    }

    /// The copy of the cluster has the same scheduled job, and so the same location.
    async fn back_up_the_copy(&mut self) {
        let (command, topics) = (self.operator.command(Arc::new(CopyNetwork)), self.ledger.topics().join("|"));
        let outcome = timeout(Duration::from_secs(3), command.create(&topics, false)).await;
        let shared = &self.ledger.shared;
        shared.history.borrow_mut().trace.note(shared.now(), format_args!("backup of the copy: {outcome:?}"));
    }
}
