//! Decides whether a log's staged data goes to the journal or straight to its segment files.
//!
//! A frame costs less than syncing one file and serves any number of logs, and its data can be written to the segments
//! later in large pieces. The price is that the data is written twice. Data large enough to justify its own sync is
//! therefore written once, to its file, with direct I/O; smaller data goes into the frame. A disk that falls behind
//! thus gets larger writes, and so less work. When the journal is nearly full it accepts only small appends, for which
//! a separate sync is most wasteful. Appends that need no sync gain nothing from the journal: two direct writes cost
//! more than one buffered write.

/// Size thresholds for routing a log's staged data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    /// Data up to this size is journaled even when the journal is nearly full.
    pub(crate) small: usize,
    /// Data of at least this size justifies a sync of its own file.
    pub(crate) long: usize,
}

/// The journal's current capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    /// Payload bytes that the next frame can hold at its position in the active slot.
    pub(crate) frame: usize,
    /// Maximum payload bytes of any frame.
    pub(crate) longest: usize,
    /// The journal has almost no free slots.
    pub(crate) scarce: bool,
}

/// The destination of a log's staged data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// This round's frame.
    Frame,
    /// The next round's frame, because this one is full.
    Later,
    /// The log's own files, which are written now and synced if an append waits for that.
    Files,
}

/// Chooses a route for each log of a round, given the number of bytes that each offers.
pub(crate) fn choose(offers: impl Iterator<Item = usize>, rule: Rule, room: Room) -> Vec<Way> {
    let mut left = room.frame;
    offers
        .map(|bytes| {
            if bytes >= rule.long || bytes > room.longest || (room.scarce && bytes > rule.small) {
                return Way::Files;
            }
            if bytes > left {
                return Way::Later;
            }
            left -= bytes;
            Way::Frame
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULE: Rule = Rule { small: 4_000, long: 50_000 };
    const ROOM: Room = Room { frame: 150_000, longest: 200_000, scarce: false };

    fn chosen(offers: &[usize], room: Room) -> Vec<Way> {
        choose(offers.iter().copied(), RULE, room)
    }

    #[test]
    fn a_frame_takes_what_fits_and_leaves_the_rest_to_the_next() {
        let ways = chosen(&[45_000, 45_000, 49_000, 40_000, 1], ROOM);
        assert_eq!(ways, [Way::Frame, Way::Frame, Way::Frame, Way::Later, Way::Frame]);
        let ways = chosen(&[49_000, 49_000, 49_000, 49_000, 49_000], ROOM);
        assert_eq!(
            ways,
            [Way::Frame, Way::Frame, Way::Frame, Way::Later, Way::Later],
            "none is large enough for its own sync"
        );
    }

    #[test]
    fn what_is_long_goes_to_its_file() {
        let ways = chosen(&[50_000, 49_999, 200_001, 60_000], ROOM);
        assert_eq!(ways, [Way::Files, Way::Frame, Way::Files, Way::Files]);
    }

    #[test]
    fn a_journal_that_is_almost_full_takes_what_is_small() {
        let ways = chosen(&[90_000, 4_000, 4_001], Room { scarce: true, ..ROOM });
        assert_eq!(ways, [Way::Files, Way::Frame, Way::Files]);
    }
}
