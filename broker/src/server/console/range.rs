//! The offsets that a search reads, and how far it has come. The client holds this state, in its cursor.
//!
//! A log can only be read forward. A backward search therefore reads windows, each before the previous one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Windows double up to this many offsets per partition. Smaller ones would read large batches many times.
const MAX_WINDOW: i64 = 50_000;
/// A window starts within a batch, which the next window reads again. So it should span at least this many.
const WINDOW_BATCHES: i64 = 8;

pub(super) type Offsets = BTreeMap<i32, i64>;

#[derive(Serialize, Deserialize)]
pub(super) struct Range {
    start: Offsets,
    /// Exclusive.
    end: Offsets,
    /// How far before `end` the window ends.
    behind: i64,
    /// The window's offsets per partition. A forward search has one window without a limit.
    width: Option<i64>,
    #[serde(default)]
    pub(super) times: Times,
    /// Whether the window has had a match.
    #[serde(default)]
    pub(super) has_matches: bool,
}

/// The timestamps that a search selects. Producers set them, so they may be in any order.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Times {
    pub(super) from: Option<i64>,
    /// Exclusive.
    pub(super) until: Option<i64>,
}

impl Times {
    pub(super) fn contains(&self, timestamp: i64) -> bool {
        self.from.is_none_or(|from| timestamp >= from) && self.until.is_none_or(|until| timestamp < until)
    }
}

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Progress {
    pub(super) remaining: i64,
    total: i64,
}

impl Range {
    pub(super) fn new(start: Offsets, end: Offsets, first_window: Option<i64>) -> Self {
        Self { start, end, behind: 0, width: first_window, times: Times::default(), has_matches: false }
    }

    fn before_end(&self, partition: i32, distance: i64) -> i64 {
        let offset = |offsets: &Offsets| offsets.get(&partition).copied().unwrap_or(0);
        offset(&self.end).saturating_sub(distance).max(offset(&self.start))
    }

    fn window_start(&self, partition: i32) -> i64 {
        self.before_end(partition, self.behind.saturating_add(self.width.unwrap_or(i64::MAX)))
    }

    pub(super) fn window_end(&self, partition: i32) -> i64 {
        self.before_end(partition, self.behind)
    }

    pub(super) fn window_starts(&self) -> Offsets {
        self.start.keys().map(|partition| (*partition, self.window_start(*partition))).collect()
    }

    /// Returns how many offsets of the window follow `next`.
    pub(super) fn left_in_window(&self, next: &Offsets) -> i64 {
        sum(next.iter().map(|(partition, next)| self.window_end(*partition).saturating_sub(*next)))
    }

    /// Moves to the previous window, and returns where that starts. Among matches the windows grow slowly, so that a
    /// page has the latest ones.
    pub(super) fn step_back(&mut self, batch_offsets: u32) -> Offsets {
        let min_width =
            if std::mem::take(&mut self.has_matches) { 1 } else { WINDOW_BATCHES * i64::from(batch_offsets) };
        if let Some(width) = &mut self.width {
            self.behind = self.behind.saturating_add(*width);
            *width = width.saturating_mul(2).max(min_width).clamp(1, MAX_WINDOW);
        }
        self.window_starts()
    }

    pub(super) fn progress(&self, next: &Offsets) -> Progress {
        let up_to = |offset: &dyn Fn(i32) -> i64| {
            sum(self.start.iter().map(|(partition, start)| offset(*partition).saturating_sub(*start)))
        };
        Progress {
            remaining: up_to(&|partition| self.window_start(partition)).saturating_add(self.left_in_window(next)),
            total: up_to(&|partition| self.before_end(partition, 0)),
        }
    }
}

fn sum(counts: impl Iterator<Item = i64>) -> i64 {
    counts.fold(0, |sum, count| sum.saturating_add(count.max(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_windows_cover_each_offset_once() {
        for first_window in [None, Some(1), Some(500)] {
            let (start, end) = ([(0, 7), (1, 0), (2, 9)], [(0, 300_000), (1, 40), (2, 3)]);
            let mut range = Range::new(start.into(), end.into(), first_window);
            let (mut next, mut remaining) = (range.window_starts(), 300_033);
            while remaining > 0 {
                assert_eq!(range.progress(&next), Progress { remaining, total: 300_033 });
                remaining -= range.left_in_window(&next);
                let earlier = std::mem::replace(&mut next, range.step_back(100));
                assert!(first_window.is_none() || earlier.iter().all(|(id, start)| range.window_end(*id) == *start));
            }
            assert_eq!(remaining, 0);
        }
    }
}
