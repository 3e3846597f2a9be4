//! Finds the followers that copy a backlog, and drives their [rule](goatq_partition::replication::catch_up).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_partition::{LaggingFollower, Partition};
use parking_lot::Mutex;

struct Watched {
    follower: Arc<LaggingFollower>,
    /// The sum of its end offsets in the partitions where it lags.
    position: i128,
}

#[derive(Default)]
pub(super) struct CatchUpWatch {
    followers: BTreeMap<i32, Watched>,
    sampled_at: Duration,
}

impl CatchUpWatch {
    /// Samples the partitions that this node leads. `may_join` selects the live followers.
    pub(super) fn on_tick(&mut self, led: &[&Arc<Partition>], may_join: impl Fn(i32) -> bool, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.sampled_at, now));
        let previous = std::mem::take(&mut self.followers);
        for partition in led {
            let mut lagging = Vec::new();
            for state in partition.followers_catching_up().into_iter().filter(|state| may_join(state.node)) {
                let watched = self.followers.entry(state.node).or_insert_with(|| {
                    let new = || Arc::new(LaggingFollower { node: state.node, rule: Mutex::default() });
                    Watched {
                        follower: previous.get(&state.node).map_or_else(new, |it| it.follower.clone()),
                        position: 0,
                    }
                });
                watched.position += i128::from(state.end);
                lagging.push(watched.follower.clone());
            }
            partition.set_lagging_followers(lagging);
        }
        for (node, before) in previous {
            let mut rule = before.follower.rule.lock();
            let Some(after) = self.followers.get(&node) else {
                // A partition that is no longer among `led` may still refer to it.
                *rule = Default::default();
                continue;
            };
            let was_limited = rule.limit().is_some();
            rule.on_tick(elapsed, after.position != before.position);
            if !was_limited && rule.limit().is_some() {
                tracing::info!(
                    follower = node,
                    "producers write as fast as a follower copies; slowing them down until it is in sync"
                );
            }
        }
    }
}
