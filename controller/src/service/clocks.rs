//! The call with which a node compares its wall clock with those of the others; see [`crate::clocks`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Controller, SubmitError, calls::LeaderRequest};
use crate::clocks::{Comparison, Readings};

/// A node's wall time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CompareClock {
    node_id: i32,
    wall_ms: i64,
    max_skew_ms: u64,
    /// Release 0.8 responds with the time of [`Comparison::Split`] only if this is set.
    wants_earliest: bool,
}

impl CompareClock {
    /// Clocks agree if they are at most `max_skew_ms` from the median.
    pub fn new(node_id: i32, wall_ms: i64, max_skew_ms: u64) -> Self {
        Self { node_id, wall_ms, max_skew_ms, wants_earliest: true }
    }
}

impl LeaderRequest for CompareClock {
    const NAME: &'static str = "CompareClock";
    type Answer = Comparison;

    async fn answer(self, controller: &Controller) -> Result<Comparison, SubmitError> {
        let running = &controller.running;
        let image = controller.image();
        if !running.is_leader() {
            return Err(controller.not_leader());
        }
        let metrics = running.server_metrics();
        let mut members = BTreeSet::new();
        members.extend(metrics.membership_config.voter_ids().filter_map(|id| i32::try_from(id).ok()));
        members.extend(image.brokers.iter().map(|broker| broker.id));
        let term = metrics.vote.leader_id().term;
        let now_ms = i64::try_from(running.started.elapsed().as_millis()).unwrap_or(i64::MAX);
        let mut clocks = running.clocks.lock();
        clocks.take_if(|(of_term, _)| *of_term != term);
        let (_, readings) = clocks.get_or_insert_with(|| (term, Readings::default()));
        readings.record(self.node_id, self.wall_ms, now_ms);
        Ok(readings.compare(&members, self.max_skew_ms, now_ms))
    }
}
