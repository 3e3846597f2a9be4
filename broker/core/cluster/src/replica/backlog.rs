//! Tells the operator when this node's replicas outside the ISR do not gain. It slows nobody down.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_protocol::PartitionId;

/// The time between two comparisons. A throttled follower copies in bursts, about 10 seconds apart.
const PERIOD: Duration = Duration::from_secs(30);

pub(super) const NOT_GAINING: &str = "its replicas outside the ISR are not gaining on their leaders. Check its disk, \
    its network and any replication throttle, or leave it room with a quota: `goatq quota set --client-id ID \
    producer_byte_rate=RATE`";

#[derive(Default)]
pub(super) struct BacklogWatch {
    backlogs: BTreeMap<PartitionId, i64>,
    sampled_at: Duration,
    is_stuck: bool,
}

impl BacklogWatch {
    /// Takes the records that each such replica lacks. Returns whether their sum has failed to shrink for a period.
    pub(super) fn is_stuck(&mut self, backlogs: BTreeMap<PartitionId, i64>, now: Duration) -> bool {
        if backlogs.is_empty() || self.backlogs.is_empty() || now >= self.sampled_at + PERIOD {
            let changes = backlogs.iter().filter_map(|(key, backlog)| Some(backlog - self.backlogs.get(key)?));
            let is_stuck = changes.reduce(i64::saturating_add).is_some_and(|sum| sum >= 0);
            *self = Self { backlogs, sampled_at: now, is_stuck };
        }
        self.is_stuck
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    #[test]
    fn a_growing_backlog_is_reported_until_it_shrinks_or_ends() {
        let mut watch = BacklogWatch::default();
        for (second, backlogs, expected) in [
            (0, &[50][..], false),
            (15, &[90], false),
            (30, &[60], true),
            (60, &[40, 1000], false),
            (90, &[30, 1100], true),
            (91, &[], false),
            (100, &[7], false),
            (130, &[7], true),
        ] {
            let backlogs = (0..).zip(backlogs).map(|(index, backlog)| ((Uuid::ZERO, index), *backlog)).collect();
            assert_eq!(watch.is_stuck(backlogs, Duration::from_secs(second)), expected, "at {second} s");
        }
    }
}
