//! Decides when sealed slots are freed, and frees them.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, atomic::Ordering},
};

use futures_util::future::join_all;

use super::frame::{FrameBuilder, HEADER_LEN, Stamp};
use super::prepare::SHRINK_TICKS;
use super::{BASE_SLOTS, Journal, SlotPhase, State};
use crate::io::{AlignedBuffer, DirectMode, DiskFile};

/// The journal grows to make syncs rare. It need not grow once each covers this much data.
const BYTES_PER_SYNC: u64 = 4 << 20;
/// The journal outgrows its base size for at most this many ticks at a time.
const MAX_GROWTH_TICKS: u32 = 30;

/// What the directory needs from its journal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    /// Deleted files occupy disk space until the journal closes them.
    pub(crate) is_disk_full: bool,
    /// The bytes that may arrive before the next chance to free slots.
    pub(crate) upcoming_bytes: u64,
}

/// Slots that are due to be freed, and the work needed to free them.
#[derive(Debug)]
pub(crate) struct DueSlots {
    pub(super) slots: Vec<usize>,
    /// The files to sync, by the ID of the log whose journaled data must be written to them first.
    pub(crate) files: BTreeMap<u64, Vec<Arc<dyn DiskFile>>>,
}

impl State {
    pub(super) fn count(&self, phase: SlotPhase) -> usize {
        self.slots.iter().filter(|slot| slot.phase == phase).count()
    }

    /// An idle journal would keep its last slots for ever, and so never shrink.
    fn blocks_shrinking(&self) -> bool {
        self.quiet_ticks >= SHRINK_TICKS / 2
            && self.slots.iter().skip(BASE_SLOTS).any(|slot| slot.phase != SlotPhase::Free)
    }
}

impl Journal {
    /// Returns the number of slots that exist or can be created.
    pub(super) fn possible_slots(&self, state: &State) -> usize {
        if state.cannot_grow { state.slots.len() } else { self.limits.slots }
    }

    /// Returns the bytes that frames can use before the journal is nearly full, but at least a quarter of it.
    pub(crate) fn room(&self) -> u64 {
        let state = self.state.lock();
        let slots = self.possible_slots(&state);
        let unused = slots.saturating_sub(state.count(SlotPhase::Sealed) + 1);
        self.bytes_in(unused).max(self.bytes_in(slots) / 4)
    }

    fn must_free_all(&self, state: &State, demand: Demand) -> bool {
        state.blocks_shrinking() || demand.is_disk_full || state.closed || self.is_at_file_limit(state)
    }

    fn should_free(&self, state: &State, demand: Demand) -> bool {
        let sealed = state.count(SlotPhase::Sealed);
        let bytes = self.bytes_in(sealed);
        let half = self.bytes_in(self.possible_slots(state)) / 2;
        let is_full = bytes.saturating_add(demand.upcoming_bytes) >= half || sealed == state.slots.len();
        let has_many_files = state.covered.len() >= self.file_sync_threshold();
        let are_syncs_rare = bytes >= state.covered.len() as u64 * BYTES_PER_SYNC;
        let is_worthwhile = sealed >= BASE_SLOTS / 2 && (are_syncs_rare || state.growth_ticks >= MAX_GROWTH_TICKS);
        sealed > 0 && (is_full || has_many_files || is_worthwhile || self.must_free_all(state, demand))
    }

    /// Returns whether [`Self::due`] may find slots.
    pub(crate) fn is_due(&self, demand: Demand) -> bool {
        let state = self.state.lock();
        self.should_free(&state, demand)
            || state.blocks_shrinking()
            || (self.must_free_all(&state, demand) && state.covered.len() > 0)
    }

    /// Returns the slots to free and the syncs that this requires, if it is due.
    pub(crate) fn due(&self, demand: Demand) -> Option<DueSlots> {
        let mut state = self.state.lock();
        let holds_space = state.active.is_some_and(|slot| slot >= BASE_SLOTS || state.covered.count_in(slot) > 0);
        if self.must_free_all(&state, demand) && !state.in_flight && holds_space {
            state.seal();
        }
        if state.is_shut_down || !self.should_free(&state, demand) {
            return None;
        }
        let slots = Vec::from_iter((0..state.slots.len()).filter(|slot| state.slots[*slot].phase == SlotPhase::Sealed));
        let mut files: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        state.covered.in_slots(&slots).for_each(|(owner, file)| files.entry(owner).or_default().push(file));
        state.due_files = files.values().map(Vec::len).sum();
        Some(DueSlots { slots, files })
    }

    /// Starts each slot with an empty frame that is newer than the others, so that a replay skips them. Their data must
    /// be synced in the segments.
    pub(crate) async fn blank(&self, due: &DueSlots) -> io::Result<()> {
        let write = |slot: usize| {
            let state = self.state.lock();
            debug_assert_eq!(state.slots[slot].phase, SlotPhase::Sealed, "only a sealed slot is blanked");
            let file = state.slots[slot].file.clone();
            let slot = u32::try_from(slot).unwrap_or(u32::MAX);
            let stamp = Stamp { incarnation: state.incarnation, sequence: state.next_sequence, slot, position: 0 };
            async move {
                // The write of a cancelled round or pass must not land after this one.
                file.wait_until_idle()?;
                let frame = FrameBuilder::new(AlignedBuffer::new(HEADER_LEN)).finish(stamp);
                file.write(frame, 0, DirectMode::Durable).await.map(drop)
            }
        };
        join_all(due.slots.iter().copied().map(write)).await.into_iter().collect::<io::Result<()>>()?;
        let mut state = self.state.lock();
        due.slots.iter().for_each(|slot| state.slots[*slot].first_sequence = None);
        Ok(())
    }

    /// Frees the slots from [`Self::due`] after their data has been written and synced. Returns their number.
    pub(crate) fn release(&self, due: &DueSlots) -> usize {
        let mut state = self.state.lock();
        self.counters.checkpoints.fetch_add(1, Ordering::Relaxed);
        self.counters.files.fetch_add(state.due_files as u64, Ordering::Relaxed);
        for slot in &due.slots {
            let slot = &mut state.slots[*slot];
            debug_assert_eq!(slot.phase, SlotPhase::Sealed, "only a sealed slot is freed");
            slot.phase = SlotPhase::Free;
        }
        state.growth_ticks = 0;
        state.covered.remove_slots(&due.slots);
        due.slots.len()
    }
}
