//! Reads a connection's frames within the request budget.

use bytes::Bytes;
use goatq_runtime::budget::Charge;

use crate::close::CloseReason;
use crate::frames::Frames;
use crate::memory::ConnectionMemory;
use crate::service::Service;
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
    /// Whether the charge comes from the reserve budget.
    uses_reserve: bool,
    /// Whether reading is blocked on the request budget. That time does not count against the peer.
    pub(super) waiting: bool,
    pub(super) eof: bool,
}

impl Reader {
    pub(super) fn new(frames: Frames) -> Self {
        Self { frames, charge: None, uses_reserve: false, waiting: false, eof: false }
    }

    /// Charges the buffer space that a read may need, then reads once. Cancel-safe.
    pub(super) async fn fill(
        &mut self,
        side: &mut ReadSide<'_>,
        memory: &ConnectionMemory,
        service: &dyn Service,
    ) -> std::io::Result<()> {
        let needed = self.frames.required_capacity();
        let is_large = self.frames.announced().is_ok_and(|size| size.is_some_and(|size| size > Frames::FIRST_READ));
        // The allowance lets the header arrive, which shows whose budget applies.
        if is_large && needed > memory.allowance() {
            // A peer that has stopped sending must not wait for memory, because that would keep it from eviction.
            side.readable().await?;
            self.waiting = true;
            self.charge_buffer(needed, memory, service).await;
            self.waiting = false;
        }
        if self.frames.is_released() {
            side.readable().await?;
            // Preallocate so that one read gets the whole frame. If the budget is short, start with a small buffer.
            if let Some(capacity) = self.frames.ahead()
                && let Some(charge) = memory.requests.try_charge(capacity)
            {
                (self.charge, self.uses_reserve) = (Some(charge), false);
                self.frames.preallocate(capacity);
            }
        }
        if side.read(self.frames.buffer_for_read()).await? == 0 {
            self.eof = true;
        }
        Ok(())
    }

    async fn charge_buffer(&mut self, needed: usize, memory: &ConnectionMemory, service: &dyn Service) {
        self.uses_reserve &= self.charge.is_some();
        let charge = self.charge.get_or_insert_with(|| memory.requests.empty_charge());
        let is_unpipelined = self.frames.beginning().is_some_and(|prefix| !service.is_pipelined(prefix));
        if is_unpipelined && !self.uses_reserve && needed > charge.bytes() && !charge.lease_mut().try_resize(needed) {
            (*charge, self.uses_reserve) = (memory.reserve.empty_charge(), true);
        }
        let budget = if self.uses_reserve { &memory.reserve } else { &memory.requests };
        let more = needed.saturating_sub(charge.bytes());
        budget.grow(charge, more).await;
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
