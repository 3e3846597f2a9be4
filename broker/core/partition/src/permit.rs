//! The permit to append, which every writer takes first.
//!
//! A partition grants it once nothing is in that [`Writer`]'s way, and a stalled disk fails it. A
//! [switch](crate::switch) and a [handover](crate::leading::handover) withhold new permits, and wait for the others to
//! return. So keep a permit only until the append, and never while waiting for another one or for a commit.

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use goatq_metadata::planted::Planted;
use goatq_protocol::wire::Records;
use goatq_storage::error::AppendError as LogAppendError;
use goatq_storage::health::{DirHealth, StagedBytes};
use goatq_storage::transaction::VerificationGuard;
use tokio::time::timeout;

use crate::disk::STALL_CHECK_INTERVAL;
use crate::validate::{AppendTime, QuickCheck, Reserve};
use crate::{AppendError, Appended, ClientAppend, InternalAppendError, Partition};

/// Who asks for a permit. Every writer waits for a switch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// Also waits for staging memory and for a handover.
    Producer { bytes: usize },
    /// Does not wait for a handover, because it would not send its records again to the new leader.
    ProducerWithoutAcks { bytes: usize },
    /// A mirror, a restore or dead letters. Waits for a handover, and bounds its memory by waiting for its own commits.
    Copier,
    /// A coordinator, a marker, the registry or a deletion. These writes are small, and other topics depend on them.
    Internal,
}

/// A partition's permits, and what withholds them.
#[derive(Debug, Default)]
pub(crate) struct Permits {
    granted: usize,
    pub(crate) is_switching: bool,
    /// The leader epoch that is being handed over.
    pub(crate) handover: Option<i32>,
    /// The number of handovers in progress. A stop may begin during an election.
    pub(crate) handovers: usize,
}

/// The right to change a partition's log now.
#[derive(Debug)]
pub struct AppendPermit(Arc<Partition>);

impl AppendPermit {
    /// See [`Partition::append`].
    pub fn append(
        &self,
        records: Option<Records>,
        options: ClientAppend,
        time: AppendTime,
        quick_check: Option<QuickCheck<'_>>,
        reserve: Reserve,
    ) -> Result<Appended, AppendError> {
        self.0.append(records, options, time, quick_check, reserve)
    }

    /// Like [`Partition::append_internal`], with `limit` in place of the topic's `max.message.bytes`.
    pub fn append_internal_within(
        &self,
        limit: usize,
        batch: Bytes,
        guard: Option<VerificationGuard>,
        now_ms: i64,
    ) -> Result<Appended, InternalAppendError> {
        self.0.append_internal_within(limit, batch, guard, now_ms)
    }
}

impl Deref for AppendPermit {
    type Target = Arc<Partition>;

    fn deref(&self) -> &Arc<Partition> {
        &self.0
    }
}

impl Drop for AppendPermit {
    fn drop(&mut self) {
        let mut permits = self.permits.lock();
        permits.granted -= 1;
        if permits.granted == 0 && (permits.is_switching || permits.handover.is_some()) {
            self.permits_changed.notify_waiters();
        }
    }
}

/// A request's turn at the staging memory. It takes one in each log directory, however many partitions it has there.
#[derive(Default)]
pub struct StagingTurn {
    request_bytes: usize,
    served_in: Vec<Arc<DirHealth>>,
    reserved: Option<StagedBytes>,
}

impl StagingTurn {
    pub fn new(request_bytes: usize) -> Self {
        Self { request_bytes, ..Self::default() }
    }

    /// Returns the reserved memory. Requests that kept it while they wait for something else could block each other.
    pub fn release(&mut self) {
        self.reserved = None;
    }
}

enum Grant {
    Now(AppendPermit),
    Withheld,
    LacksRoom,
}

impl Partition {
    /// Returns a permit, or `None` if the writer would have to wait. Fails if the disk is stalled.
    pub fn try_permit(self: &Arc<Self>, writer: Writer) -> Result<Option<AppendPermit>, AppendError> {
        Ok(if let Grant::Now(permit) = self.grant(writer, &[])? { Some(permit) } else { None })
    }

    /// Waits for a permit. Fails if the disk stalls. Cancel-safe.
    pub async fn permit(self: &Arc<Self>, writer: Writer) -> Result<AppendPermit, AppendError> {
        self.permit_in_turn(writer, &mut StagingTurn::default(), || ()).await
    }

    /// Like [`Self::permit`], for one of a request's partitions. Calls `on_full` before it waits for staging memory.
    pub async fn permit_in_turn(
        self: &Arc<Self>,
        writer: Writer,
        turn: &mut StagingTurn,
        on_full: impl Fn(),
    ) -> Result<AppendPermit, AppendError> {
        loop {
            let changed = self.permits_changed.notified();
            match self.grant(writer, &turn.served_in)? {
                Grant::Now(permit) => return Ok(permit),
                Grant::Withheld => {
                    turn.release();
                    let _ = timeout(STALL_CHECK_INTERVAL, changed).await;
                }
                Grant::LacksRoom => {
                    turn.release();
                    on_full();
                    turn.reserved = self.wait_for_room(turn.request_bytes).await;
                    turn.served_in.push(self.log().health().clone());
                }
            }
        }
    }

    fn grant(self: &Arc<Self>, writer: Writer, served_in: &[Arc<DirHealth>]) -> Result<Grant, AppendError> {
        self.check_not_stalled()?;
        let waits_for_handover = matches!(writer, Writer::Producer { .. } | Writer::Copier);
        let mut permits = self.permits.lock();
        if permits.is_switching || (waits_for_handover && permits.handover.is_some_and(|epoch| self.leads_in(epoch))) {
            return Ok(Grant::Withheld);
        }
        permits.granted += 1;
        drop(permits);
        let permit = AppendPermit(self.clone());
        if let Writer::Producer { bytes } | Writer::ProducerWithoutAcks { bytes } = writer
            && self.is_leader()
            && !served_in.iter().any(|dir| Arc::ptr_eq(dir, self.log().health()))
            && self.lacks_room(bytes)
        {
            let is_planted = self.context.planted.is_some_and(Planted::refuses_when_behind);
            return if is_planted { Err(LogAppendError::Behind.into()) } else { Ok(Grant::LacksRoom) };
        }
        Ok(Grant::Now(permit))
    }

    /// Waits until no permit is out. The caller must be withholding new ones. Cancel-safe.
    pub(crate) async fn until_permits_return(&self) {
        loop {
            let changed = self.permits_changed.notified();
            if self.permits.lock().granted == 0 {
                return;
            }
            changed.await;
        }
    }

    /// Returns whether an append of `bytes` must first [wait](Self::wait_for_room).
    pub fn lacks_room(&self, bytes: usize) -> bool {
        self.is_writing() && !self.log().has_room(bytes as u64)
    }

    /// Waits in turn for memory to stage `bytes`. Keep the result until the append. Returns `None` once the disk frees
    /// no memory any more, which the append then reports. Cancel-safe.
    pub(crate) async fn wait_for_room(&self, bytes: usize) -> Option<StagedBytes> {
        let log = self.log();
        let mut reserved = pin!(log.wait_for_room(bytes as u64));
        while self.is_writing() {
            if let Ok(reserved) = timeout(STALL_CHECK_INTERVAL, &mut reserved).await {
                return Some(reserved);
            }
        }
        None
    }

    fn is_writing(&self) -> bool {
        !self.durable.is_closed() && !self.is_stalled() && self.log.read().health().has_space()
    }
}
