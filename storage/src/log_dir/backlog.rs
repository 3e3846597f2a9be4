//! Chooses the logs that a maintenance round checkpoints.

use std::collections::BTreeSet;

use crate::config::MAX_CHECKPOINTS_PER_ROUND;

/// The logs with uncheckpointed data, by index.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The logs that are due, with the time of their last checkpoint.
    due: Vec<(i64, usize)>,
    /// The uncheckpointed bytes of each log that has any.
    bytes: Vec<(u64, usize)>,
}

impl Backlog {
    /// Adds a log. `due` is the time of its last checkpoint, if another is due.
    pub(super) fn add(&mut self, index: usize, due: Option<i64>, uncheckpointed_bytes: u64) {
        self.due.extend(due.map(|last_checkpoint_ms| (last_checkpoint_ms, index)));
        self.bytes.extend((uncheckpointed_bytes > 0).then_some((uncheckpointed_bytes, index)));
    }

    /// Returns the logs that have been due longest, up to the limit per round, and as many of the largest as it takes
    /// to bring the total of the others within `max_bytes`.
    pub(super) fn select(mut self, max_bytes: u64) -> impl Iterator<Item = usize> {
        self.due.sort_unstable();
        let mut selected: BTreeSet<_> =
            self.due.iter().take(MAX_CHECKPOINTS_PER_ROUND).map(|(_, index)| *index).collect();
        let mut total: u64 = self.bytes.iter().map(|(bytes, _)| bytes).sum();
        if total > max_bytes {
            self.bytes.sort_unstable();
        }
        while total > max_bytes
            && let Some((bytes, index)) = self.bytes.pop()
        {
            total -= bytes;
            selected.insert(index);
        }
        selected.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(logs: &[(Option<i64>, u64)], max_bytes: u64) -> Vec<usize> {
        let mut backlog = Backlog::default();
        logs.iter().enumerate().for_each(|(index, (due, bytes))| backlog.add(index, *due, *bytes));
        backlog.select(max_bytes).collect()
    }

    #[test]
    fn the_largest_logs_join_those_that_are_due() {
        let logs = [(None, 50), (None, 0), (Some(7), 1), (Some(9), 70), (None, 30)];
        assert_eq!(select(&logs, 151), [2, 3]);
        assert_eq!(select(&logs, 81), [2, 3]);
        assert_eq!(select(&logs, 80), [0, 2, 3]);
        assert_eq!(select(&logs, 0), [0, 2, 3, 4]);
    }

    #[test]
    fn a_round_takes_the_oldest_checkpoints() {
        let logs: Vec<_> = (0..100).map(|index| (Some(1_000 - index), 1)).collect();
        assert_eq!(select(&logs, u64::MAX), Vec::from_iter(100 - MAX_CHECKPOINTS_PER_ROUND..100));
    }
}
