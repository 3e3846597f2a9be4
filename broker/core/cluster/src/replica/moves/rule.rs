//! A pure function that picks the next step for a future log (the copy).
//!
//! The source log keeps changing: it grows, its prefix is deleted, and on a follower its tail may be truncated and
//! rewritten in a later leader epoch. All copies of a partition are identical within an epoch, so the epochs determine
//! how much of the copy is still valid.

use goatq_partition::replication::follower::ReplicaLog;

/// A copy that has reached the end of the log with a step below this size keeps up with the appends.
const CAUGHT_UP_BYTES: usize = 256 << 10;

/// The next action on the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Discard the copy and restart at this offset.
    StartOver(i64),
    /// Truncate the copy to this offset.
    Truncate(i64),
    /// Copy records starting at this offset.
    Copy(i64),
    /// The copy has caught up.
    Complete,
}

pub(super) fn next(log: &impl ReplicaLog, copy: &impl ReplicaLog) -> Step {
    let start = log.start();
    let end = copy.end();
    let is_empty = copy.start() == end;
    if is_empty && end != start || end < start {
        return Step::StartOver(start);
    }
    let common_end = if is_empty { end } else { divergence_offset(log, copy) };
    match common_end {
        common_end if common_end >= end && end == log.end() => Step::Complete,
        common_end if common_end >= end => Step::Copy(end),
        common_end if common_end > copy.start() => Step::Truncate(common_end),
        _ => Step::StartOver(start),
    }
}

/// Returns whether appends may be blocked to copy the rest. `log_end` is the log's end offset before the step, which
/// has copied `bytes`. A short read alone proves nothing, because every read stops at the end of its segment.
pub(super) fn may_switch(step: Step, bytes: usize, copy_end: i64, log_end: i64) -> bool {
    match step {
        Step::StartOver(_) | Step::Truncate(_) => false,
        Step::Copy(_) => bytes < CAUGHT_UP_BYTES && copy_end >= log_end,
        Step::Complete => true,
    }
}

/// Returns whether the switch follows a sync of `bytes`. It blocks appends to copy what has arrived during that sync,
/// so the copy goes on while its syncs shrink. Under load, they may never become small.
pub(super) fn is_last_sync(bytes: usize, previous_bytes: usize) -> bool {
    bytes < CAUGHT_UP_BYTES || bytes >= previous_bytes
}

/// Returns the offset at which the copy diverges from the log.
fn divergence_offset(log: &impl ReplicaLog, copy: &impl ReplicaLog) -> i64 {
    let Some(epoch) = copy.last_epoch() else { return copy.end().min(log.end()) };
    // The newest epoch of the log that is not above the copy's last one.
    let known = log.end_of_epoch(epoch).or_else(|| log.end_of_epoch(log.last_epoch()?));
    let Some((known, end)) = known else { return i64::MIN };
    if known == epoch {
        return end.min(copy.end());
    }
    copy.end_of_epoch(known).map_or(i64::MIN, |(_, copied)| end.min(copied))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A log, modelled as the leader epoch of each record.
    #[derive(Debug, Clone, Default)]
    struct Model {
        start: i64,
        epochs: Vec<i32>,
    }

    impl Model {
        fn truncate(&mut self, offset: i64) {
            self.epochs.truncate(usize::try_from(offset - self.start).unwrap_or(0));
        }

        fn begin_at(&mut self, offset: i64) {
            let gone = usize::try_from(offset - self.start).unwrap_or(0).min(self.epochs.len());
            self.epochs.drain(..gone);
            self.start = offset;
        }
    }

    impl ReplicaLog for Model {
        fn start(&self) -> i64 {
            self.start
        }

        fn end(&self) -> i64 {
            self.start + i64::try_from(self.epochs.len()).unwrap_or(i64::MAX)
        }

        fn durable_end(&self) -> i64 {
            self.end()
        }

        fn last_epoch(&self) -> Option<i32> {
            self.epochs.last().copied()
        }

        fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
            self.last_epoch().filter(|last| epoch <= *last)?;
            let upto = self.epochs.iter().filter(|known| **known <= epoch).count();
            let known = upto.checked_sub(1).map_or(epoch, |last| self.epochs[last]);
            Some((known, self.start + i64::try_from(upto).unwrap_or(i64::MAX)))
        }
    }

    #[derive(Debug, Clone)]
    enum Event {
        Append(usize),
        /// A follower's log is truncated and continues in a later epoch.
        Diverge(usize),
        Delete(usize),
        Step,
    }

    fn event() -> impl Strategy<Value = Event> {
        prop_oneof![
            (1..5_usize).prop_map(Event::Append),
            (0..8_usize).prop_map(Event::Diverge),
            (0..8_usize).prop_map(Event::Delete),
            Just(Event::Step),
            Just(Event::Step),
        ]
    }

    /// Applies a step, copying up to `chunk` records. Returns whether there was anything to do.
    fn apply_step(step: Step, log: &Model, copy: &mut Model, chunk: usize) -> bool {
        match step {
            Step::StartOver(offset) => *copy = Model { start: offset, epochs: Vec::new() },
            Step::Truncate(offset) => {
                assert!(offset < copy.end());
                copy.truncate(offset);
            }
            Step::Copy(from) => {
                assert_eq!(from, copy.end());
                let at = usize::try_from(from - log.start).unwrap();
                copy.epochs.extend(log.epochs[at..].iter().take(chunk));
            }
            Step::Complete => return false,
        }
        true
    }

    #[test]
    fn the_end_of_an_older_segment_does_not_start_the_switch() {
        assert!(!may_switch(Step::Copy(90), 1_000, 100, 5_000));
        assert!(may_switch(Step::Copy(4_990), 1_000, 5_000, 5_000));
        assert!(may_switch(Step::Copy(4_990), 1_000, 5_002, 5_000), "the log grew before the read");
        assert!(!may_switch(Step::Copy(4_000), CAUGHT_UP_BYTES, 5_000, 5_000));
        assert!(may_switch(Step::Complete, 0, 5_000, 5_000));
        assert!(!may_switch(Step::Truncate(5_000), 0, 5_000, 5_000));
    }

    #[test]
    fn the_switch_waits_until_the_syncs_are_small_or_stop_shrinking() {
        assert!(!is_last_sync(30 << 20, usize::MAX));
        assert!(!is_last_sync(15 << 20, 30 << 20));
        assert!(is_last_sync(15 << 20, 15 << 20));
        assert!(is_last_sync(1_000, usize::MAX));
    }

    proptest! {
        #[test]
        fn a_future_log_converges_to_the_current_log(events in prop::collection::vec(event(), 0..60), piece in 1..4_usize) {
            let (mut log, mut copy, mut epoch) = (Model::default(), Model::default(), 0);
            for event in events {
                match event {
                    Event::Append(count) => log.epochs.extend(std::iter::repeat_n(epoch, count)),
                    Event::Diverge(lost) => {
                        let end = log.end() - i64::try_from(lost.min(log.epochs.len())).unwrap();
                        log.truncate(end);
                        epoch += 1;
                    }
                    Event::Delete(count) => {
                        let count = count.min(log.epochs.len());
                        log.begin_at(log.start + i64::try_from(count).unwrap());
                    }
                    Event::Step => {
                        let step = next(&log, &copy);
                        apply_step(step, &log, &mut copy, piece);
                    }
                }
            }
            let mut steps = 0;
            while apply_step(next(&log, &copy), &log, &mut copy, piece) {
                steps += 1;
                prop_assert!(steps < 1_000, "did not converge: {log:?} {copy:?}");
            }
            prop_assert!(copy.start <= log.start && copy.end() == log.end());
            copy.begin_at(log.start);
            prop_assert_eq!(copy.epochs, log.epochs);
        }
    }
}
