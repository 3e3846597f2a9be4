//! Remembers the topics for which producers have waited in vain, so that they do not wait again and again.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// How many times its own length a vain wait rules out the next. A connection loses less than 5% of its time to one
/// topic. A wait that a healthy controller has ended is forgotten soon, in time for a topic that is created again.
const BACKOFF_FACTOR: u32 = 20;
const MAX_TOPICS: usize = 1024;

/// When each topic may be waited for again, by a hash of the topic. It belongs to the node, because a refusal closes
/// the connection of a producer with `acks=0`.
#[derive(Debug, Default)]
pub struct VainWaits(Mutex<BTreeMap<u64, Duration>>);

impl VainWaits {
    pub fn may_wait(&self, topic: u64, now: Duration) -> bool {
        self.0.lock().get(&topic).is_none_or(|until| *until <= now)
    }

    pub fn record(&self, missing: &[u64], waited: Duration, now: Duration) {
        let mut topics = self.0.lock();
        topics.retain(|_, until| *until > now);
        for topic in missing {
            if topics.len() >= MAX_TOPICS {
                topics.pop_first();
            }
            topics.insert(*topic, now + waited * BACKOFF_FACTOR);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vain_wait_rules_out_the_next_for_its_own_topic() {
        let waits = VainWaits::default();
        let at = Duration::from_secs;
        waits.record(&[1], at(2), at(10));
        assert_eq!(
            [waits.may_wait(1, at(49)), waits.may_wait(1, at(50)), waits.may_wait(2, at(11))],
            [false, true, true]
        );
        waits.record(&Vec::from_iter(0..2_000), at(2), at(12));
        assert_eq!(waits.0.lock().len(), MAX_TOPICS);
    }
}
