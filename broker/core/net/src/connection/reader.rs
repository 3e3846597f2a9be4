//! Reads a connection's frames within the request budget.
//!
//! Up to half of the budget, a frame is charged as it arrives, so an announced size costs nothing. Beyond that, it must
//! reserve all that it still needs. Half-read frames therefore never fill the budget and wait for each other.

use bytes::Bytes;
use goatq_runtime::budget::{Charge, MemoryBudget};

use crate::close::CloseReason;
use crate::frames::Frames;
use crate::memory::ConnectionMemory;
use crate::transport::ReadSide;

/// A complete frame that has not started.
pub(super) struct PendingFrame {
    pub(super) frame: Bytes,
    pub(super) charge: Option<Charge>,
}

pub(super) struct Reader {
    pub(super) frames: Frames,
    /// The charge for the partial frame, once it outgrows the first read.
    pub(super) charge: Option<Charge>,
    /// Whether reading is blocked on the request budget. That time does not count against the peer.
    pub(super) waiting: bool,
    pub(super) eof: bool,
}

impl Reader {
    pub(super) fn new(frames: Frames) -> Self {
        Self { frames, charge: None, waiting: false, eof: false }
    }

    /// Charges the buffer space that a read may need, then reads once. Cancel-safe.
    pub(super) async fn fill(&mut self, side: &mut ReadSide<'_>, memory: &ConnectionMemory) -> std::io::Result<()> {
        let needed = self.frames.required_capacity();
        let large = self.frames.announced().ok().flatten().filter(|size| *size > Frames::FIRST_READ);
        // The allowance lets the header arrive, which shows whose budget applies.
        if let Some(size) = large
            && needed > memory.allowance()
        {
            // A peer that has stopped sending must not wait for memory, because that would keep it from eviction.
            side.readable().await?;
            self.waiting = true;
            self.charge_buffer(needed, Frames::whole_capacity(size), &memory.requests).await;
            self.waiting = false;
        }
        if self.frames.is_released() {
            side.readable().await?;
            // Preallocate so that one read gets the whole frame. If the budget is short, start with a small buffer.
            if let Some(capacity) = self.frames.ahead()
                && memory.requests.pool().has_plenty(capacity)
                && let Some(charge) = memory.requests.try_charge(capacity)
            {
                self.charge = Some(charge);
                self.frames.preallocate(capacity);
            }
        }
        if side.read(self.frames.buffer_for_read()).await? == 0 {
            self.eof = true;
        }
        Ok(())
    }

    async fn charge_buffer(&mut self, needed: usize, whole: usize, budget: &MemoryBudget) {
        let charge = self.charge.get_or_insert_with(|| budget.empty_charge());
        let held = charge.bytes();
        if needed <= held || (budget.pool().has_plenty(needed - held) && charge.lease_mut().try_resize(needed)) {
            return;
        }
        budget.grow(charge, whole.max(needed) - held).await;
    }

    /// Frees the buffer and the charge kept for future frames.
    pub(super) fn release(&mut self) {
        self.frames.release();
        self.charge = None;
    }

    pub(super) fn next_frame(&mut self) -> Result<Option<PendingFrame>, CloseReason> {
        Ok(self.frames.next_frame()?.map(|frame| PendingFrame { frame, charge: self.charge.take() }))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use goatq_runtime::resources::{Pool, Resource};

    use super::*;

    #[test]
    fn half_read_frames_leave_room_for_many_to_finish() {
        let budget = MemoryBudget::of(&Pool::new(Resource::Requests, 10_000));
        let mut readers: Vec<_> = (0..1000).map(|_| Reader::new(Frames::new(100))).collect();
        let mut rounds = 0;
        // In each round, all senders try to send a whole frame at the same pace.
        while !readers.is_empty() {
            for needed in [1, 10, 50, 100] {
                for reader in &mut readers {
                    reader.charge_buffer(needed, 100, &budget).now_or_never();
                }
                assert!(budget.pool().used() <= 10_000);
            }
            readers.retain(|reader| reader.charge.as_ref().unwrap().bytes() < 100);
            rounds += 1;
        }
        assert!(rounds < 35, "{rounds} rounds");
    }
}
