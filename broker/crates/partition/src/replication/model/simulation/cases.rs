//! The cases of streams that a test has reached. They are kept outside the state, so that equal states still merge.

use std::cell::Cell;

thread_local! {
    /// One bit for each case.
    static REACHED: Cell<u32> = const { Cell::new(0) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::replication::model) enum Case {
    PlainFetch,
    /// A follower appends records that it has not requested at their offset.
    RecordsFromCursor,
    HighWatermarkFromCursor,
    ErrorAtCursor,
    DroppedRecords,
    /// Records arrive that start beyond the follower's log end.
    RecordsAfterGap,
    /// Records arrive after the follower has applied a later leader epoch.
    RecordsOfEarlierEpoch,
    RecordsOnFormerConnection,
    RequestOnFormerConnection,
    CommitByReport,
    RejectedReport,
    Truncation,
}

impl Case {
    pub(super) fn note_if(self, is_reached: bool) {
        if is_reached {
            REACHED.set(REACHED.get() | self.bit());
        }
    }

    fn bit(self) -> u32 {
        1 << self as u32
    }
}

/// Fails unless `run` reaches all these cases.
pub(in crate::replication::model) fn assert_reaches(cases: &[Case], run: impl FnOnce()) {
    REACHED.set(0);
    run();
    let missed = Vec::from_iter(cases.iter().filter(|case| REACHED.get() & case.bit() == 0));
    assert!(missed.is_empty(), "not reached: {missed:?}");
}
