//! A run-length encoded map from offsets to values.

use rangemap::RangeInclusiveMap;

/// Maps non-overlapping offset ranges to values. Adjacent ranges with equal values are merged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runs<T: Clone + PartialEq> {
    runs: RangeInclusiveMap<i64, T>,
}

/// The inclusive offset range from `first` to `last`, and its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run<T> {
    pub first: i64,
    pub last: i64,
    pub value: T,
}

impl<T: Clone + PartialEq> Default for Runs<T> {
    fn default() -> Self {
        Self { runs: RangeInclusiveMap::new() }
    }
}

impl<T: Clone + PartialEq> FromIterator<Run<T>> for Runs<T> {
    fn from_iter<I: IntoIterator<Item = Run<T>>>(runs: I) -> Self {
        let mut all = Self::default();
        runs.into_iter().for_each(|run| all.set(run.first, run.last, run.value));
        all
    }
}

impl<T: Clone + PartialEq> Runs<T> {
    /// Returns the number of ranges.
    #[expect(clippy::len_without_is_empty, reason = "callers compare it with a limit")]
    pub fn len(&self) -> usize {
        self.runs.len()
    }

    /// Iterates over the ranges in order.
    pub fn iter(&self) -> impl Iterator<Item = Run<&T>> {
        self.runs.iter().map(|(range, value)| Run { first: *range.start(), last: *range.end(), value })
    }

    /// Iterates over the ranges that overlap `first..=last`, clipped to it.
    pub fn within(&self, first: i64, last: i64) -> impl Iterator<Item = Run<&T>> {
        self.runs.overlapping(first..=last).map(move |(range, value)| Run {
            first: first.max(*range.start()),
            last: last.min(*range.end()),
            value,
        })
    }

    /// Sets the value of all offsets in `first..=last`.
    pub fn set(&mut self, first: i64, last: i64, value: T) {
        self.runs.insert(first..=last, value);
    }

    /// Replaces the existing values in `first..=last` for which `change` returns `Some`.
    pub fn change(&mut self, first: i64, last: i64, change: impl Fn(&T) -> Option<T>) {
        let changed: Vec<Run<T>> = self
            .within(first, last)
            .filter_map(|run| Some(Run { first: run.first, last: run.last, value: change(run.value)? }))
            .collect();
        changed.into_iter().for_each(|run| self.set(run.first, run.last, run.value));
    }

    /// Removes all offsets below `start`.
    pub fn remove_below(&mut self, start: i64) {
        if let Some(last) = start.checked_sub(1) {
            self.runs.remove(i64::MIN..=last);
        }
    }

    /// Removes all offsets at or above `end`.
    pub fn remove_from(&mut self, end: i64) {
        self.runs.remove(end..=i64::MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const SIZE: i64 = 24;

    fn offsets(runs: &Runs<u8>) -> BTreeMap<i64, u8> {
        runs.iter().flat_map(|run| (run.first..=run.last).map(|offset| (offset, *run.value))).collect()
    }

    proptest! {
        #[test]
        fn ranges_match_a_per_offset_model(
            steps in prop::collection::vec((0..5, 0..SIZE, 0..SIZE, 0_u8..3), 1..40),
        ) {
            let mut runs = Runs::default();
            let mut single = BTreeMap::new();
            for (what, first, last, value) in steps {
                match what {
                    0 => {
                        runs.remove_below(first / 2);
                        single.retain(|offset, _| *offset >= first / 2);
                    }
                    1 => {
                        let next = |old: &u8| (*old != value).then_some(value);
                        runs.change(first, last, next);
                        single.iter_mut().filter(|(offset, _)| (first..=last).contains(*offset)).for_each(|(_, old)| {
                            *old = next(old).unwrap_or(*old);
                        });
                    }
                    2 => {
                        runs.remove_from(SIZE - first / 2);
                        single.retain(|offset, _| *offset < SIZE - first / 2);
                    }
                    _ => {
                        runs.set(first, last, value);
                        single.extend((first..=last).map(|offset| (offset, value)));
                    }
                }
                prop_assert_eq!(&offsets(&runs), &single);
                let all: Vec<_> = runs.iter().collect();
                let are_apart = all.windows(2).all(|two| {
                    two[0].last < two[1].first && (two[0].last + 1 < two[1].first || two[0].value != two[1].value)
                });
                prop_assert!(are_apart, "adjacent equal ranges must be merged");
                let seen: BTreeMap<i64, u8> = runs
                    .within(first, last)
                    .flat_map(|run| (run.first..=run.last).map(|offset| (offset, *run.value)))
                    .collect();
                let wanted: BTreeMap<i64, u8> =
                    single.iter().filter(|(offset, _)| (first..=last).contains(*offset)).map(|(at, is)| (*at, *is)).collect();
                prop_assert_eq!(seen, wanted);
            }
        }
    }
}
