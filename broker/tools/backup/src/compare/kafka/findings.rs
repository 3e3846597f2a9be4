//! Counts the records of a partition that differ.

use std::collections::BTreeSet;

use goatq_admin::count;

use super::Pair;

/// Counts records, and keeps their lowest and highest offset.
#[derive(Default)]
pub(super) struct Tally {
    records: u64,
    first: i64,
    last: i64,
}

impl Tally {
    pub(super) fn add(&mut self, offset: i64) {
        self.first = if self.records == 0 { offset } else { self.first.min(offset) };
        self.last = self.last.max(offset);
        self.records += 1;
    }

    pub(super) fn last(&self) -> Option<i64> {
        (self.records > 0).then_some(self.last)
    }

    pub(super) fn text(&self, noun: &str) -> Option<String> {
        match self.records {
            0 => None,
            1 => Some(format!("1 {noun} at offset {}", self.first)),
            records => Some(format!("{} at offsets {} to {}", count(records, noun), self.first, self.last)),
        }
    }
}

#[derive(Default)]
pub(super) struct Mismatches {
    only: Pair<Tally>,
    changed: Pair<Tally>,
}

impl Mismatches {
    /// Takes the offset of what each log has.
    pub(super) fn add(&mut self, source: Option<i64>, copy: Option<i64>) {
        let tallies = if source.is_some() && copy.is_some() { &mut self.changed } else { &mut self.only };
        source.into_iter().for_each(|offset| tallies.source.add(offset));
        copy.into_iter().for_each(|offset| tallies.copy.add(offset));
    }

    pub(super) fn texts(&self, noun: &str) -> [Pair<Option<String>>; 3] {
        [
            Pair { source: self.only.source.text(noun), copy: None },
            Pair { source: None, copy: self.only.copy.text(noun) },
            Pair { source: self.changed.source.text(noun), copy: self.changed.copy.text(&format!("different {noun}")) },
        ]
    }
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) records: Mismatches,
    /// Those of a compacted log's keys.
    pub(super) last_values: Mismatches,
    /// The source's records before the copy's start that have not expired.
    pub(super) deleted: Tally,
    pub(super) skipped: BTreeSet<&'static str>,
}
