//! Decides whether a log's staged data goes to the journal or straight to its segment files.
//!
//! A frame costs less than syncing one file and serves any number of logs, and its data can be written to the segments
//! later in large pieces. The price is that the data is written twice. Data large enough to justify its own sync is
//! therefore written once, to its file, with direct I/O; smaller data goes into the frame. A disk that falls behind
//! thus gets larger writes, and so less work. When the journal is nearly full it accepts only small appends, for which
//! a separate sync is most wasteful. Appends that need no sync gain nothing from the journal: two direct writes cost
//! more than one buffered write.
//!
//! While the disk is short of bandwidth, smaller data goes to its file too, as far as there is [`BypassRoom`].

/// What a log offers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OfferedBytes {
    pub(crate) new: usize,
    /// See [`Offer::journaled_bytes`](super::Offer::journaled_bytes).
    pub(crate) journaled: Option<u64>,
}

/// How many small commits may skip the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BypassRoom {
    pub(crate) logs: usize,
    /// The journaled bytes that they may bring along, and that their producers wait for. The last log may exceed it.
    pub(crate) journaled_bytes: u64,
}

impl BypassRoom {
    pub(crate) const NONE: Self = Self { logs: 0, journaled_bytes: 0 };

    /// Takes the room for one log, if it is there.
    fn take(&mut self, journaled_bytes: u64) -> bool {
        let fits = self.logs > 0 && (journaled_bytes == 0 || self.journaled_bytes > 0);
        if fits {
            self.logs -= 1;
            self.journaled_bytes = self.journaled_bytes.saturating_sub(journaled_bytes);
        }
        fits
    }
}

/// Size thresholds for routing a log's staged data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Thresholds {
    /// Data up to this size is journaled even when the journal is nearly full.
    pub(crate) small: usize,
    /// Data of at least this size justifies a sync of its own file.
    pub(crate) bypass: usize,
}

/// The journal's current capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Capacity {
    /// Payload bytes that the next frame can hold at its position in the active slot.
    pub(crate) frame: usize,
    /// Maximum payload bytes of any frame.
    pub(crate) max_frame: usize,
    /// The journal has almost no free slots.
    pub(crate) nearly_full: bool,
}

/// The destination of a log's staged data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// This round's frame.
    Frame,
    /// The next round's frame, because this one is full.
    NextRound,
    /// The log's own files, which are written now and synced if an append waits for that.
    Files,
    /// The same, once a few other small commits have had their turn.
    FilesInTurn,
}

/// Chooses a route for each log of a round, given the number of bytes that each offers.
pub(crate) fn choose(
    offers: impl Iterator<Item = OfferedBytes>,
    thresholds: Thresholds,
    capacity: Capacity,
    mut room: BypassRoom,
) -> Vec<Route> {
    let mut left = capacity.frame;
    offers
        .map(|OfferedBytes { new: bytes, journaled }| {
            if bytes >= thresholds.bypass
                || bytes > capacity.max_frame
                || (capacity.nearly_full && bytes > thresholds.small)
            {
                return Route::Files;
            }
            // A commit to a file writes up to two further blocks, so less would save no bandwidth.
            if bytes / 2 > thresholds.small && journaled.is_some_and(|journaled| room.take(journaled)) {
                return Route::FilesInTurn;
            }
            if bytes > left {
                return Route::NextRound;
            }
            left -= bytes;
            Route::Frame
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLDS: Thresholds = Thresholds { small: 4_000, bypass: 50_000 };
    const CAPACITY: Capacity = Capacity { frame: 150_000, max_frame: 200_000, nearly_full: false };

    fn chosen(offers: &[usize], capacity: Capacity) -> Vec<Route> {
        choose(
            offers.iter().map(|&new| OfferedBytes { new, journaled: Some(0) }),
            THRESHOLDS,
            capacity,
            BypassRoom::NONE,
        )
    }

    #[test]
    fn small_writes_skip_the_journal_as_far_as_there_is_room() {
        let cases = [
            (8_000, Some(0), Route::Frame),
            (50_000, Some(0), Route::Files),
            (9_000, None, Route::Frame),
            (9_000, Some(500), Route::FilesInTurn),
            (9_000, Some(1), Route::Frame),
            (9_000, Some(0), Route::FilesInTurn),
            (9_000, Some(0), Route::Frame),
        ];
        let offers = cases.iter().map(|&(new, journaled, _)| OfferedBytes { new, journaled });
        let routes = choose(offers, THRESHOLDS, CAPACITY, BypassRoom { logs: 2, journaled_bytes: 100 });
        assert_eq!(routes, cases.map(|(_, _, route)| route));
    }

    #[test]
    fn writes_that_do_not_fit_wait_for_the_next_frame() {
        let routes = chosen(&[45_000, 45_000, 49_000, 40_000, 1], CAPACITY);
        assert_eq!(routes, [Route::Frame, Route::Frame, Route::Frame, Route::NextRound, Route::Frame]);
        let routes = chosen(&[49_000, 49_000, 49_000, 49_000, 49_000], CAPACITY);
        assert_eq!(
            routes,
            [Route::Frame, Route::Frame, Route::Frame, Route::NextRound, Route::NextRound],
            "none is large enough for its own sync"
        );
    }

    #[test]
    fn large_writes_go_to_their_files() {
        let routes = chosen(&[50_000, 49_999, 200_001, 60_000], CAPACITY);
        assert_eq!(routes, [Route::Files, Route::Frame, Route::Files, Route::Files]);
    }

    #[test]
    fn a_nearly_full_journal_accepts_only_small_writes() {
        let routes = chosen(&[90_000, 4_000, 4_001], Capacity { nearly_full: true, ..CAPACITY });
        assert_eq!(routes, [Route::Files, Route::Frame, Route::Files]);
    }
}
