//! When to repeat the automatic elections that a lagging replica has put off. Pure: time is an argument.

use std::{collections::BTreeSet, time::Duration};

use goatq_protocol::Uuid;

use crate::backoff::exponential_delay;

/// Each attempt holds back the partition's producers for up to a second.
const FIRST_DELAY: Duration = Duration::from_secs(5);

/// The partitions whose election is put off.
#[derive(Debug, Default)]
pub struct PutOffElections {
    partitions: BTreeSet<(Uuid, i32)>,
    retry_at: Option<Duration>,
    failures: u32,
}

impl PutOffElections {
    /// Records the partitions that an attempt has put off, if any. The delay doubles up to `max_delay`.
    pub fn attempted(&mut self, put_off: impl Iterator<Item = (Uuid, i32)>, max_delay: Duration, now: Duration) {
        self.partitions.extend(put_off);
        if self.partitions.is_empty() {
            self.failures = 0;
        } else if self.retry_at.is_none() {
            self.retry_at = Some(now + exponential_delay(FIRST_DELAY, max_delay, self.failures));
            self.failures = self.failures.saturating_add(1);
        }
    }

    pub fn retry_at(&self) -> Option<Duration> {
        self.retry_at
    }

    /// Returns the partitions to try again now.
    pub fn take_due(&mut self, now: Duration) -> BTreeSet<(Uuid, i32)> {
        match self.retry_at.take_if(|at| *at <= now) {
            Some(_) => std::mem::take(&mut self.partitions),
            None => BTreeSet::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_back_off_until_one_succeeds() {
        let key = (Uuid::from_u128(1), 0);
        let mut elections = PutOffElections::default();
        let mut now = Duration::ZERO;
        let mut attempt = |put_off: Option<(Uuid, i32)>| {
            let before = now;
            elections.attempted(put_off.into_iter(), Duration::from_secs(15), now);
            assert!(elections.take_due(now).is_empty());
            now = elections.retry_at()?;
            assert_eq!(elections.take_due(now), [key].into());
            Some((now - before).as_secs())
        };
        let delays = [Some(key), Some(key), Some(key), None, Some(key)].map(&mut attempt);
        assert_eq!(delays, [Some(5), Some(10), Some(15), None, Some(5)]);
    }
}
