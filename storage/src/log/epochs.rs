//! The leader epoch cache (KIP-101, KIP-320) and its file, `leader-epoch-checkpoint`.
//!
//! The file has Kafka's format: a line with version 0, a line with the number of entries, then one `<epoch> <start
//! offset>` line per entry. Appends do not write it, checkpoints do; recovery rebuilds later epochs from the batches.

use std::fmt::Write;
use std::ops::Range;

/// Name of the file.
pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

/// Maximum accepted file size.
pub(crate) const MAX_EPOCHS_BYTES: usize = 16 << 20;

/// Leader epochs and their start offsets, both ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs {
    entries: Vec<(i32, i64)>,
}

impl Epochs {
    /// Records that a batch of `epoch` starts at `offset`. Returns whether the epoch is new.
    pub(crate) fn assign(&mut self, epoch: i32, offset: i64) -> bool {
        if epoch < 0 || self.latest().is_some_and(|latest| epoch <= latest) {
            return false;
        }
        self.truncate_end(offset);
        self.entries.push((epoch, offset));
        debug_assert!(self.ascends(), "{self:?}");
        true
    }

    fn ascends(&self) -> bool {
        self.entries.is_sorted_by(|earlier, later| earlier.0 < later.0 && earlier.1 < later.1)
    }

    /// Like [`Self::assign`], but replaces higher epochs before `offset`, which must have come from damaged batches.
    pub(crate) fn assign_trusted(&mut self, epoch: i32, offset: i64) {
        let kept = self.entries.partition_point(|(known, _)| epoch < 0 || *known <= epoch);
        let start = self.entries.drain(kept..).next().map_or(offset, |(_, start)| start);
        self.assign(epoch, start);
    }

    /// Removes the epochs above `highest` and returns their start. The previous epoch, or 0, takes their offsets.
    pub(crate) fn remove_above(&mut self, highest: i32) -> Option<i64> {
        let start = self.entries.iter().find(|(epoch, _)| *epoch > highest)?.1;
        self.truncate_end(start);
        self.assign(0, start);
        Some(start)
    }

    pub(crate) fn latest(&self) -> Option<i32> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    pub(crate) fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    /// Returns the latest epoch at or below `epoch` and its end offset, or `None` if `epoch` is above all known epochs.
    /// An epoch below all known ones ends where the first one starts.
    pub(crate) fn end_offset(&self, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        if epoch < 0 {
            return None;
        }
        let above = self.entries.partition_point(|(known, _)| *known <= epoch);
        let found = above.checked_sub(1).and_then(|at| self.entries.get(at));
        match (found, self.entries.get(above)) {
            (Some((known, _)), Some((_, end))) => Some((*known, *end)),
            (Some((known, _)), None) if *known == epoch => Some((epoch, log_end)),
            (None, Some((_, first))) => Some((epoch, *first)),
            (_, None) => None,
        }
    }

    /// Returns the entries that apply to these offsets.
    pub(crate) fn covering(&self, offsets: Range<i64>) -> &[(i32, i64)] {
        let entries = &self.entries[..self.entries.partition_point(|(_, first)| *first < offsets.end)];
        &entries[entries.partition_point(|(_, first)| *first <= offsets.start).saturating_sub(1)..]
    }

    pub(crate) fn at(&self, offset: i64) -> Option<i32> {
        self.covering(offset..offset.saturating_add(1)).last().map(|(epoch, _)| *epoch)
    }

    /// Replaces the entries from the start of `found` up to offset `end`, and drops others that contradict them.
    pub(crate) fn splice(&mut self, found: &Epochs, end: i64) {
        let Some(&(first_epoch, start)) = found.entries.first() else { return };
        let old = std::mem::take(&mut self.entries);
        // Earlier batches must stay covered, or no read would check them.
        for (epoch, offset) in old.iter().filter(|(_, offset)| *offset < start) {
            self.assign(first_epoch.min(*epoch), *offset);
        }
        for (epoch, offset) in found.entries.iter().chain(old.iter().filter(|(_, offset)| *offset >= end)) {
            self.assign(*epoch, *offset);
        }
    }

    /// Returns the start offsets of all epochs but the oldest.
    pub(crate) fn starts(&self) -> Vec<i64> {
        self.entries.iter().skip(1).map(|(_, first)| *first).collect()
    }

    /// Removes the epochs that start at or after the new log end offset.
    pub(crate) fn truncate_end(&mut self, end: i64) {
        let kept = self.entries.partition_point(|(_, first)| *first < end);
        self.entries.truncate(kept);
    }

    /// Removes the epochs before the new log start offset, and moves the start of the epoch that contains it up to that
    /// offset.
    pub(crate) fn truncate_start(&mut self, start: i64) {
        let before = self.entries.partition_point(|(_, first)| *first <= start);
        if before > 0 {
            self.entries.drain(..before - 1);
            self.entries[0].1 = start;
        }
        debug_assert!(self.ascends(), "{self:?}");
    }

    /// Encodes the checkpoint file.
    pub(crate) fn encode(&self) -> String {
        let mut text = format!("0\n{}\n", self.entries.len());
        for (epoch, offset) in &self.entries {
            // Writing to a string does not fail.
            let _ = writeln!(text, "{epoch} {offset}");
        }
        text
    }

    /// Parses the checkpoint file. Returns `None` if it is corrupt.
    pub(crate) fn decode(text: &str) -> Option<Epochs> {
        let mut lines = text.lines();
        if lines.next()?.trim() != "0" {
            return None;
        }
        let count: usize = lines.next()?.trim().parse().ok()?;
        let mut epochs = Epochs::default();
        for line in lines {
            let (epoch, offset) = line.trim().split_once(' ')?;
            let epoch: i32 = epoch.parse().ok()?;
            let offset: i64 = offset.trim().parse().ok()?;
            let follows = epochs.entries.last().is_none_or(|(last, first)| epoch > *last && offset >= *first);
            if epoch < 0 || offset < 0 || !follows {
                return None;
            }
            epochs.entries.push((epoch, offset));
        }
        (epochs.entries.len() == count).then_some(epochs)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Epochs {
        Epochs { entries: entries.to_vec() }
    }

    #[test]
    fn a_trusted_epoch_replaces_higher_ones() {
        let mut known = epochs(&[(0, 0), (9, 4)]);
        known.assign_trusted(1, 5);
        assert_eq!(known.entries(), [(0, 0), (1, 4)]);
        known.assign_trusted(0, 6);
        known.assign_trusted(2, 7);
        assert_eq!(known.entries(), [(0, 0), (2, 7)]);
    }

    #[test]
    fn end_offsets_match_kafka() {
        let known = epochs(&[(2, 10), (4, 30), (7, 40)]);
        assert_eq!(known.end_offset(7, 55), Some((7, 55)));
        assert_eq!(known.end_offset(8, 55), None, "above all known epochs");
        assert_eq!(known.end_offset(4, 55), Some((4, 40)));
        assert_eq!(known.end_offset(5, 55), Some((4, 40)), "the next lower epoch");
        assert_eq!(known.end_offset(1, 55), Some((1, 10)), "below all known epochs");
        assert_eq!(known.end_offset(-1, 55), None);
        assert_eq!(epochs(&[]).end_offset(0, 0), None);
    }

    #[test]
    fn tracks_log_start_and_end() {
        let mut known = epochs(&[(2, 10), (4, 30), (7, 40)]);
        known.truncate_start(35);
        assert_eq!(known, epochs(&[(4, 35), (7, 40)]));
        known.truncate_start(5);
        assert_eq!(known, epochs(&[(4, 35), (7, 40)]));
        assert!(!known.assign(7, 50));
        assert!(!known.assign(-1, 50));
        assert!(known.assign(9, 50));
        known.truncate_end(40);
        assert_eq!(known, epochs(&[(4, 35)]));
    }

    #[test]
    fn file_format_matches_kafka() {
        let known = epochs(&[(0, 0), (3, 17)]);
        assert_eq!(known.encode(), "0\n2\n0 0\n3 17\n");
        assert_eq!(Epochs::decode("0\n2\n0 0\n3 17\n"), Some(known));
        for corrupt in ["", "1\n0\n", "0\n1\n", "0\n2\n3 17\n0 0\n", "0\n1\n0\n", "0\n1\nx 1\n", "0\n1\n0 0\n1 1\n"] {
            assert_eq!(Epochs::decode(corrupt), None, "{corrupt:?}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_epochs_or_none(text in "[0-9 \n-]{0,40}") {
            if let Some(known) = Epochs::decode(&text) {
                prop_assert_eq!(Epochs::decode(&known.encode()), Some(known));
            }
        }
    }
}
