//! The rules for following one source partition: where to fetch, what to append and when to stop.
//!
//! A cursor lasts for one connection, one local leader epoch and one source leader epoch, so the source's log can only
//! grow under it. It first fetches the last local batch again and compares the two, which detects a truncation that
//! happened before, whichever replica led at the time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use goatq_metadata::image::ProducerIdRanges;
use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{Batch, BatchBuilder, BatchError, BatchHeader, BatchOptions, NO_TIMESTAMP, split};

/// Position of the first byte that a batch's CRC covers.
const CRC_START: usize = 21;

/// Why a response cannot be appended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("the source was truncated: its log ends before offset {0}, which is the end of the copy")]
    Truncated(i64),
    /// As `Truncated`, but the source broker may be a deposed leader. If its log grows, the comparison decides.
    #[error("the source was truncated: its log ends before offset {0}, which is the end of the copy")]
    Shorter(i64),
    #[error("the source was truncated and written again: its records at offset {0} differ from the copy")]
    Diverged(i64),
    #[error("the source removed the outcome of the transaction at offset {0} before it was copied")]
    LostOutcome(i64),
    #[error("the source has records in a format before Kafka 0.11 at offset {0}; delete them or let them expire")]
    OldFormat(i64),
    #[error("the source sent an invalid batch: {0}")]
    Invalid(String),
}

impl Fault {
    /// Returns whether the partition must never follow the source again.
    pub(crate) fn is_final(&self) -> bool {
        matches!(self, Self::Truncated(_) | Self::Diverged(_) | Self::LostOutcome(_))
    }

    fn invalid(error: impl ToString) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// A transaction without a marker in the local log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenTxn {
    pub(crate) producer_epoch: i16,
    pub(crate) first_offset: i64,
}

/// The end of the local log.
#[derive(Debug)]
pub(crate) struct LocalLog {
    pub(crate) end: i64,
    /// The last batch, until it has been compared with the source's.
    pub(crate) last_batch: Option<BatchHeader>,
    /// By stored producer id.
    pub(crate) open: BTreeMap<i64, OpenTxn>,
    pub(crate) leader_epoch: i32,
    /// Whether the log has a batch of `leader_epoch`.
    pub(crate) epoch_has_started: bool,
}

/// A successful fetch from the source.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) records: Bytes,
    pub(crate) log_start: i64,
    pub(crate) last_stable: i64,
    pub(crate) high_watermark: i64,
}

/// The position in a source partition. The caller must drop it after a fault or a failed append.
#[derive(Debug)]
pub(crate) struct Cursor {
    log: LocalLog,
    ids: ProducerIdRanges,
    /// The source's log start offset, if a fetch fell below it.
    source_start: i64,
    /// Whether the next fetch only tests that the source's log reaches the local end.
    probing: bool,
    /// The last stable offset of the previous response. That of the current one may be newer than its high watermark.
    last_stable: i64,
    /// The source's latest offset, as ListOffsets returned it. A new leader serves fetches with an outdated high watermark, which
    /// may lie between a finished transaction and its marker. It refuses ListOffsets meanwhile (KIP-207).
    source_end: Option<i64>,
    /// Where the last compaction gap began.
    last_gap: i64,
    /// The source's log start offset in the last response.
    log_start: i64,
    /// The producers with an open transaction that have a batch beyond the offsets that the source deleted.
    continued: BTreeSet<i64>,
    scan: Option<Scan>,
}

/// Reads ahead without appending, when deleted offsets have too little room for a marker per open transaction.
///
/// A producer with a later batch needs no marker there: its next marker also ends the deleted part. Each of the others
/// had its marker among the deleted offsets, so there is room for it, or its marker is still to come.
#[derive(Debug, Clone, Copy)]
struct Scan {
    /// The number of deleted offsets.
    room: i64,
    next: i64,
}

impl Cursor {
    pub(crate) fn new(mut log: LocalLog, ids: ProducerIdRanges) -> Self {
        log.last_batch = log.last_batch.filter(|last| last.next_offset() == log.end && !is_filler(last));
        let continued = BTreeSet::new();
        Self {
            log,
            ids,
            source_start: 0,
            probing: false,
            last_stable: -1,
            source_end: None,
            last_gap: -1,
            log_start: 0,
            continued,
            scan: None,
        }
    }

    /// Returns the local log end offset, once the batches returned so far are appended.
    pub(crate) fn end(&self) -> i64 {
        self.log.end
    }

    /// Returns whether the logs have been compared, as far as they can be.
    pub(crate) fn is_verified(&self) -> bool {
        self.log.last_batch.is_none()
    }

    pub(crate) fn fetch_offset(&self) -> i64 {
        match self.scan {
            Some(scan) => scan.next,
            None if self.is_verified() || self.probing => self.log.end.max(self.source_start),
            None => self.log.end - 1,
        }
    }

    /// Returns whether the cursor cannot tell a missing marker without [`Self::on_source_end`].
    pub(crate) fn needs_source_end(&self) -> bool {
        self.source_end.is_none() && !self.log.open.is_empty()
    }

    pub(crate) fn on_source_end(&mut self, offset: i64) {
        self.source_end = Some(offset);
    }

    /// Returns whether the markers of all finished transactions lie below `offset`.
    fn is_past_markers(&self, offset: i64, fetched: &Fetched) -> bool {
        self.source_end.is_some_and(|end| offset >= end.max(fetched.high_watermark))
    }

    /// Handles OFFSET_OUT_OF_RANGE, given the source's log start offset.
    pub(crate) fn on_out_of_range(&mut self, source_start: i64) -> Result<(), Fault> {
        if source_start <= self.fetch_offset() {
            return Err(if self.is_verified() { Fault::Truncated(self.log.end) } else { Fault::Shorter(self.log.end) });
        }
        (self.source_start, self.log.last_batch, self.probing) = (source_start, None, false);
        self.scan = None;
        self.continued.clear();
        Ok(())
    }

    /// Returns the batches to append.
    pub(crate) fn on_fetched(&mut self, fetched: &Fetched) -> Result<Vec<Batch>, Fault> {
        let mut appended = Vec::new();
        if std::mem::take(&mut self.probing) {
            return Ok(appended);
        }
        self.log_start = fetched.log_start;
        let batches = self.parse(&fetched.records)?;
        let stable = std::mem::replace(&mut self.last_stable, fetched.last_stable);
        if self.scans(&batches, fetched, stable)? {
            return Ok(appended);
        }
        for batch in batches {
            let header = *batch.header();
            let last = self.log.last_batch.take();
            if header.base_offset >= self.log.end {
                self.cross_gap(header.base_offset, &mut appended)?;
                self.push(batch, &mut appended)?;
            } else if !last.is_some_and(|last| is_same_batch(&last, &header)) {
                return Err(Fault::Diverged(header.base_offset));
            }
        }
        if !self.is_verified() {
            self.probing = fetched.high_watermark < self.log.end;
            return Ok(appended);
        }
        // An empty response alone proves no gap: quotas and size limits cause one too.
        if fetched.high_watermark == self.source_start {
            self.cross_gap(self.source_start, &mut appended)?;
        }
        // A transaction from below the log start offset may stand for a later one of its producer; see `Scan`.
        match self.log.open.values().find(|txn| (fetched.log_start..stable).contains(&txn.first_offset)) {
            Some(txn) if self.is_past_markers(self.log.end, fetched) => Err(Fault::LostOutcome(txn.first_offset)),
            _ => Ok(appended),
        }
    }

    /// Returns the whole batches of a response that end after the fetch offset.
    fn parse(&self, records: &Bytes) -> Result<Vec<Batch>, Fault> {
        let requested = self.fetch_offset();
        let mut batches = Vec::new();
        for batch in split(records) {
            match batch {
                // Kafka cuts a response at the size limit.
                Err(BatchError::Truncated { .. }) => break,
                Err(BatchError::UnsupportedMagic { magic: 0 | 1 }) => return Err(Fault::OldFormat(requested)),
                batch => batches.push(self.localize(batch.map_err(Fault::invalid)?)?),
            }
        }
        batches.retain(|batch| batch.header().next_offset() > requested);
        Ok(batches)
    }

    /// Returns whether the response only serves a [`Scan`]. `stable` is the previous response's last stable offset.
    fn scans(&mut self, batches: &[Batch], fetched: &Fetched, stable: i64) -> Result<bool, Fault> {
        let first = batches.first().map(|batch| batch.header().base_offset);
        let gap_end = first.or((fetched.high_watermark == self.source_start).then_some(self.source_start));
        let room = self.scan.map(|scan| scan.room).or(gap_end.map(|end| end.saturating_sub(self.log.end)));
        let Some(room) = room.filter(|room| *room > 0 && self.source_start > self.log.end) else { return Ok(false) };
        let producers = batches.iter().map(Batch::header).filter(|h| h.is_transactional()).map(|h| h.producer_id);
        self.continued.extend(producers.filter(|id| self.log.open.contains_key(id)));
        let mut ended = self.log.open.iter().filter(|(id, _)| !self.continued.contains(id));
        let excess = ended.nth(usize::try_from(room).unwrap_or(usize::MAX));
        // If the source has deleted more, the next fetch finds more room.
        let Some((_, txn)) = excess.filter(|_| self.scan.is_none() || fetched.log_start <= self.source_start) else {
            return Ok(self.scan.take().is_some());
        };
        let next = batches.last().map_or(self.fetch_offset(), |batch| batch.header().next_offset());
        if self.is_past_markers(next, fetched) && stable > fetched.log_start {
            return Err(Fault::LostOutcome(txn.first_offset));
        }
        self.scan = Some(Scan { room, next });
        Ok(true)
    }

    /// Returns what to append for batches from a backup whose log starts at `log_start`. Skips those that the log has.
    pub(crate) fn on_restored(&mut self, records: &Bytes, log_start: i64) -> Result<Vec<Batch>, Fault> {
        let mut appended = Vec::new();
        for batch in split(records) {
            let batch = self.localize(batch.map_err(Fault::invalid)?)?;
            if batch.header().base_offset >= self.log.end {
                self.cross_gap(batch.header().base_offset, &mut appended)?;
                self.push(batch, &mut appended)?;
                // A restore sends only transactions whose markers it has.
                self.log.open.clear();
            }
        }
        self.source_start = log_start;
        self.cross_gap(log_start, &mut appended)?;
        Ok(appended)
    }

    /// Checks a source batch and gives it the stored producer id.
    fn localize(&self, batch: Batch) -> Result<Batch, Fault> {
        batch.verify_crc().map_err(Fault::invalid)?;
        let mut header = *batch.header();
        let stored_id = self.inherited_id(&header).or_else(|| self.ids.stored_id(header.producer_id));
        header.producer_id = stored_id.ok_or_else(|| Fault::invalid("producer id overflow"))?;
        if header.producer_id == batch.header().producer_id {
            return Ok(batch);
        }
        header.crc = crc32c::crc32c_append(crc32c::crc32c(&header.to_bytes()[CRC_START..]), batch.body());
        Batch::parse([&header.to_bytes()[..], batch.body()].concat().into()).map_err(Fault::invalid)
    }

    /// Returns the id under which the log has a producer that the source got from this cluster, before their mirror was
    /// reversed. It applies to the batch that both logs have, and to the end of a transaction that was open then.
    fn inherited_id(&self, header: &BatchHeader) -> Option<i64> {
        if header.base_offset < self.log.end {
            let id = self.log.last_batch?.producer_id;
            return ProducerIdRanges::may_be_copies(id, header.producer_id).then_some(id);
        }
        let id = ProducerIdRanges::before_copy(header.producer_id).filter(|_| header.is_transactional())?;
        (!self.ids.is_mirrored(id) && self.log.open.contains_key(&id)).then_some(id)
    }

    /// Moves over offsets below `to` that the source no longer has.
    fn cross_gap(&mut self, to: i64, appended: &mut Vec<Batch>) -> Result<(), Fault> {
        if to <= self.log.end {
            return Ok(());
        }
        self.last_gap = self.log.end;
        let is_deleted = self.source_start > self.log.end;
        if is_deleted {
            // The gap may have held their markers. Their records are deleted as well, so the outcome does not matter.
            let mut ended = self.log.open.clone();
            if usize::try_from(to - self.log.end).is_ok_and(|room| room < ended.len()) {
                ended.retain(|id, _| !self.continued.contains(id));
            }
            for (id, txn) in ended {
                if self.log.end == to {
                    return Err(Fault::LostOutcome(txn.first_offset));
                }
                let marker = EndTxnMarker { committed: false, coordinator_epoch: 0 };
                let mut marker = marker.to_batch(id, txn.producer_epoch, NO_TIMESTAMP).map_err(Fault::invalid)?;
                marker.assign(self.log.end, self.log.leader_epoch).map_err(Fault::invalid)?;
                self.push(marker, appended)?;
            }
        }
        // Followers learn where an epoch starts from its first batch, and must truncate what they have in the gap.
        if !self.log.epoch_has_started {
            self.push(empty_batch(self.log.end)?, appended)?;
        }
        // Lets the high watermark, and then the log start offset, pass the gap even if no record follows.
        if is_deleted && self.log.end < to {
            self.push(empty_batch(to - 1)?, appended)?;
        }
        Ok(())
    }

    fn push(&mut self, mut batch: Batch, appended: &mut Vec<Batch>) -> Result<(), Fault> {
        let header = *batch.header();
        batch.assign(header.base_offset, self.log.leader_epoch).map_err(Fault::invalid)?;
        if header.is_control() {
            let ended = self.log.open.remove(&header.producer_id);
            if let Some(txn) = ended.filter(|_| header.record_count == 0) {
                return Err(Fault::LostOutcome(txn.first_offset));
            }
        } else if header.is_transactional() {
            let new = OpenTxn { producer_epoch: header.producer_epoch, first_offset: header.base_offset };
            let txn = self.log.open.entry(header.producer_id).or_insert(new);
            if txn.producer_epoch != header.producer_epoch && txn.first_offset.max(self.log_start) < self.last_gap {
                return Err(Fault::LostOutcome(txn.first_offset));
            }
            txn.producer_epoch = header.producer_epoch;
        }
        (self.log.end, self.log.epoch_has_started) = (header.next_offset(), true);
        appended.push(batch);
        Ok(())
    }
}

fn empty_batch(offset: i64) -> Result<Batch, Fault> {
    let options = BatchOptions { base_offset: offset, last_offset: Some(offset), ..BatchOptions::default() };
    BatchBuilder::new(options).build_batch().map_err(Fault::invalid)
}

/// Returns whether a mirror may have written the batch into a gap.
fn is_filler(header: &BatchHeader) -> bool {
    header.max_timestamp == NO_TIMESTAMP && (header.record_count == 0 || header.is_control())
}

/// Compares two copies of a batch, either of which a log cleaner may have rewritten.
fn is_same_batch(local: &BatchHeader, source: &BatchHeader) -> bool {
    let identity =
        |h: &BatchHeader| (h.base_offset, h.last_offset_delta, h.producer_id, h.producer_epoch, h.base_sequence);
    let is_cleaned = |h: &BatchHeader| h.record_count <= h.last_offset_delta || h.has_delete_horizon();
    identity(local) == identity(source) && (local.crc == source.crc || is_cleaned(local) || is_cleaned(source))
}

#[cfg(test)]
mod tests;
