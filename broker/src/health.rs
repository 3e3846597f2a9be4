//! How a node is, as probes see it.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

/// What the node does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// It opens directories, metadata and logs.
    Starting(&'static str),
    /// It serves.
    Serving,
    /// It drains.
    Stopping,
    /// It cannot go on: the disk or the controller failed. The process should end and be started again.
    Failed(String),
}

/// The phase of a node, shared by all who set it and ask for it.
#[derive(Debug)]
pub struct Health {
    phase: watch::Sender<Phase>,
    /// Once failed or stopping, never serving again.
    gate: Mutex<()>,
    /// Its replicas were in sync once since the start.
    caught_up: AtomicBool,
    problems: Mutex<Vec<String>>,
}

impl Default for Health {
    fn default() -> Self {
        Self {
            phase: watch::Sender::new(Phase::Starting("configuration")),
            gate: Mutex::new(()),
            caught_up: AtomicBool::new(false),
            problems: Mutex::default(),
        }
    }
}

impl Health {
    /// The phase now.
    pub fn phase(&self) -> Phase {
        self.phase.borrow().clone()
    }

    /// Whether requests are served.
    pub fn is_serving(&self) -> bool {
        *self.phase.borrow() == Phase::Serving
    }

    /// Whether its replicas have been in sync since it started: before that the next node should not be taken away.
    pub fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Acquire)
    }

    /// All replicas of the node are in sync.
    pub fn caught_up(&self) {
        self.caught_up.store(true, Ordering::Release);
    }

    /// Conditions that need an operator but that a restart does not fix, such as a lost quorum or a full disk.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.problems.lock().clone()
    }

    /// Replaces the current problems and logs the changes.
    pub(crate) fn set_problems(&self, problems: Vec<String>) {
        let mut current = self.problems.lock();
        for problem in problems.iter().filter(|problem| !current.contains(problem)) {
            tracing::warn!("node is degraded: {problem}");
        }
        if problems.is_empty() && !current.is_empty() {
            tracing::info!("node is no longer degraded");
        }
        *current = problems;
    }

    /// Enters a phase. A failure stays, and what stops does not serve again.
    pub fn enter(&self, phase: Phase) {
        let _gate = self.gate.lock();
        let order = |phase: &Phase| match phase {
            Phase::Starting(_) => 0,
            Phase::Serving => 1,
            Phase::Stopping => 2,
            Phase::Failed(_) => 3,
        };
        self.phase.send_if_modified(|now| {
            let moves_on = order(&phase) >= order(now) && !matches!(now, Phase::Failed(_));
            if moves_on {
                *now = phase;
            }
            moves_on
        });
    }

    /// Waits for a failure and says what failed. Never returns for a healthy node.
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
    fn there_is_no_way_back() {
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
