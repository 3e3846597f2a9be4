//! Node health, as reported to probes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The check of the memory pools. Its problems name users.
pub const MEMORY_CHECK: &str = "memory";
/// The check that reports a pending migration of the format level.
pub const FORMAT_CHECK: &str = "format";

/// The lifecycle phase of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Opening directories, metadata and logs.
    Starting(&'static str),
    /// Serving requests.
    Serving,
    /// Draining connections before shutdown.
    Stopping,
    /// A disk or the controller failed fatally. The process should exit and be restarted.
    Failed(String),
}

/// A condition that needs an operator but that a restart does not fix, such as a lost quorum or a full disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Names the node at fault, the cause and the remedy. Every change is logged, so it holds no running figure.
    pub text: String,
    /// Whether this node has stopped serving clients because of it.
    pub blocks_readiness: bool,
}

impl Problem {
    /// A problem of another node, or one with which this node still serves clients.
    pub fn degraded(text: impl Into<String>) -> Self {
        Self { text: text.into(), blocks_readiness: false }
    }
}

/// Shared, observable health state of a node.
#[derive(Debug)]
pub struct Health {
    phase: watch::Sender<Phase>,
    /// Serializes transitions, so that a failed or stopping node never returns to serving.
    gate: Mutex<()>,
    /// Whether all local replicas have been in sync at some point since startup.
    caught_up: AtomicBool,
    /// What else the node needs before it is ready for the first time.
    awaited: Mutex<Option<String>>,
    /// By the `cluster doctor` check that they belong to.
    problems: Mutex<BTreeMap<&'static str, Vec<Problem>>>,
}

impl Default for Health {
    fn default() -> Self {
        Self {
            phase: watch::Sender::new(Phase::Starting("configuration")),
            gate: Mutex::new(()),
            caught_up: AtomicBool::new(false),
            awaited: Mutex::default(),
            problems: Mutex::default(),
        }
    }
}

impl Health {
    /// Returns the current phase.
    pub fn phase(&self) -> Phase {
        self.phase.borrow().clone()
    }

    /// Returns whether the node is serving requests.
    pub fn is_serving(&self) -> bool {
        *self.phase.borrow() == Phase::Serving
    }

    /// Returns whether all local replicas have been in sync since startup. A rolling restart should wait for this
    /// before stopping the next node.
    pub fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Acquire)
    }

    /// Records that all local replicas are in sync.
    pub fn caught_up(&self) {
        self.caught_up.store(true, Ordering::Release);
    }

    /// Returns what the node needs from the quorum before a rolling restart may stop the next node.
    pub fn awaited(&self) -> Option<String> {
        self.awaited.lock().clone()
    }

    /// Records what the node needs from the quorum, and logs a change.
    pub fn set_awaited(&self, awaited: Option<String>) {
        let previous = std::mem::replace(&mut *self.awaited.lock(), awaited.clone());
        if let Some(awaited) = awaited.filter(|new| previous.is_some_and(|previous| previous != *new)) {
            tracing::info!("node is not ready yet: {awaited}");
        }
    }

    /// Returns the text of every current problem, for the probes. Those need no login, so [`MEMORY_CHECK`] is left out.
    pub fn problems(&self) -> Vec<String> {
        let all = self.problems.lock();
        let shown = all.iter().filter(|(check, _)| **check != MEMORY_CHECK).flat_map(|(_, problems)| problems);
        shown.map(|problem| problem.text.clone()).collect()
    }

    /// Like [`Self::problems`], but gives only the name of a check whose problems may name topics, groups or users.
    pub fn anonymous_problems(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for (check, problems) in self.problems.lock().iter().filter(|(_, problems)| !problems.is_empty()) {
            match *check {
                MEMORY_CHECK => {}
                FORMAT_CHECK | "clocks" | "descriptors" | "disks" | "quorum" | "replication" => {
                    texts.extend(problems.iter().map(|problem| problem.text.clone()));
                }
                _ => texts.push(format!("{check}; `goatq cluster doctor` has the details")),
            }
        }
        texts
    }

    /// Returns the current problems by the name of their check.
    pub fn problems_by_check(&self) -> BTreeMap<String, Vec<Problem>> {
        self.problems.lock().iter().map(|(check, problems)| ((*check).to_owned(), problems.clone())).collect()
    }

    /// Whether a problem keeps this node from serving clients.
    pub fn is_blocked(&self) -> bool {
        self.problems.lock().values().flatten().any(|problem| problem.blocks_readiness)
    }

    /// Replaces the problems of one check and logs the changes. Each check has one caller.
    pub fn set_problems(&self, check: &'static str, problems: Vec<Problem>) {
        let mut all = self.problems.lock();
        let previous = all.remove(check).unwrap_or_default();
        for problem in problems.iter().filter(|problem| !previous.contains(problem)) {
            tracing::warn!("node is degraded: {}", problem.text);
        }
        if !problems.is_empty() {
            all.insert(check, problems);
        } else if all.is_empty() && !previous.is_empty() {
            tracing::info!("node is no longer degraded");
        }
    }

    /// Moves to a phase. Phases only advance, and the first failure is final.
    pub fn enter(&self, phase: Phase) {
        let _gate = self.gate.lock();
        let order = |phase: &Phase| match phase {
            Phase::Starting(_) => 0,
            Phase::Serving => 1,
            Phase::Stopping => 2,
            Phase::Failed(_) => 3,
        };
        self.phase.send_if_modified(|current| {
            let advances = order(&phase) >= order(current) && !matches!(current, Phase::Failed(_));
            if advances {
                *current = phase;
            }
            advances
        });
    }

    /// Waits for a failure and returns the reason. Never completes on a healthy node.
    pub async fn failure(&self) -> String {
        let mut phases = self.phase.subscribe();
        let failed = phases.wait_for(|phase| matches!(phase, Phase::Failed(_))).await;
        match failed.as_deref() {
            Ok(Phase::Failed(reason)) => reason.clone(),
            _ => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_only_advance() {
        let health = Health::default();
        health.enter(Phase::Serving);
        assert!(health.is_serving());
        health.enter(Phase::Starting("again"));
        assert!(health.is_serving());
        health.enter(Phase::Failed("disk".into()));
        for phase in [Phase::Serving, Phase::Stopping, Phase::Failed("other".into())] {
            health.enter(phase);
            assert_eq!(health.phase(), Phase::Failed("disk".into()));
        }
    }
}
