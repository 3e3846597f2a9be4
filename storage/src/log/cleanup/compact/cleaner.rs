//! Rewrites a group of segments without the superseded records.

use std::{cell::Cell, collections::BTreeMap, io::IoSlice, sync::Arc};

use goatq_protocol::record::{
    Batch, BatchBuilder, BatchError, BatchHeader, BatchOptions, BuildError, Limits, RecordView,
    control::{ControlRecordType, control_record},
};

use super::{map::OffsetMap, transactions::Transactions};
use crate::error::ReadError;
use crate::io::block_on::block_on;
use crate::io::scheduler::{IoClass, ScheduledIo};
use crate::io::{DiskFile, is_lost};
use crate::log::Log;
use crate::producer::state::ProducerState;
use crate::segment::cursor::{Cursor, ScanError};
use crate::segment::reader::to_read_error;
use crate::segment::writer::SegmentWriter;
use crate::segment::{Segment, jump};
use crate::types::AbortedTxn;

/// Bytes that are read or written at a time.
const STEP_BYTES: usize = 1 << 20;

/// The reason a compaction ended early. The log is unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CleanError {
    /// The throttle callback cancelled the run.
    #[error("stopped")]
    Stopped,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("write failed: {0}")]
    Write(std::io::Error),
    /// A batch cannot be rebuilt. Only other software can have written such a batch.
    #[error("failed to rebuild batch: {0}")]
    Build(#[from] BuildError),
    /// The cleaner cannot skip such a batch: its records would outlive their tombstones.
    #[error(
        "the batch at offset {offset} decompresses to more than {limit} bytes; raise the topic's max.message.bytes to \
         a quarter of the decompressed size and max.decompressed.message.bytes to all of it, then restart the broker"
    )]
    TooLarge { offset: i64, limit: u64 },
}

/// For each active producer ID: the last offset of its last data batch, if any, and the producer epoch.
pub(crate) type LastBatches = BTreeMap<i64, (Option<i64>, i16)>;

/// Collects the last batch of every producer.
pub(crate) fn last_batches(producers: &ProducerState) -> LastBatches {
    let last = |producer: &crate::producer::state::Producer| producer.batches.last().map(|batch| batch.last_offset);
    producers.iter().map(|(id, producer)| (id, (last(producer), producer.epoch))).collect()
}

/// Statistics of a compaction run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CleanerStats {
    pub(crate) bytes_before: u64,
    pub(crate) bytes_after: u64,
    pub(crate) records_before: u64,
    pub(crate) records_after: u64,
}

/// One run of compaction.
pub(crate) struct Cleaner<'a> {
    pub(crate) log: &'a Log,
    pub(crate) now_ms: i64,
    /// Whether tombstones and markers outlast their delete horizon, and get no new one.
    pub(crate) keeps_tombstones: bool,
    pub(crate) delete_retention_ms: i64,
    pub(crate) limits: Limits,
    /// The most bytes of one record to hold in memory. The retained records of a batch may take twice as much.
    pub(crate) memory_limit: usize,
    pub(crate) last_batches: LastBatches,
    /// Start offsets of all leader epochs but the oldest, ascending. The first batch of each epoch is retained, at
    /// least as a header: a replica that copies the log learns epochs only from batches, and returning followers query
    /// where their epoch ended.
    pub(crate) epoch_starts: Vec<i64>,
    pub(crate) throttle: &'a mut dyn FnMut(u64) -> bool,
    pub(crate) stats: CleanerStats,
}

/// Decides which records a rewrite retains.
#[derive(Clone, Copy)]
pub(crate) enum Selection<'a> {
    /// The latest record of each key.
    Latest(&'a OffsetMap),
    /// The records for which the function holds, and all transaction markers.
    Chosen(&'a dyn Fn(&RecordView) -> bool),
}

/// Returns whether a batch can be discarded: it holds aborted data, or it is a marker whose transaction has no data
/// left.
fn is_discardable(txns: &mut Transactions, batch: &Batch) -> bool {
    if !batch.header().is_control() {
        return txns.on_data_batch(batch.header());
    }
    let kind = match control_record(batch) {
        Ok(found) => found.map(|(kind, _)| kind),
        // Retain a control batch that cannot be parsed.
        Err(_) => Some(ControlRecordType::Unknown(-1)),
    };
    txns.on_control_batch(batch.header(), kind)
}

/// Returns the record, or `None` if it is malformed.
fn readable(header: &BatchHeader, record: Result<RecordView, BatchError>) -> Result<Option<RecordView>, CleanError> {
    match record {
        Err(BatchError::TooLarge { limit }) => Err(CleanError::TooLarge { offset: header.base_offset, limit }),
        record => Ok(record.ok()),
    }
}

/// Calls `visit` for each batch of a segment until it returns false.
fn for_each_batch(
    log: &Log,
    segment: &Segment,
    throttle: &mut dyn FnMut(u64) -> bool,
    visit: &mut dyn FnMut(Batch) -> Result<bool, CleanError>,
) -> Result<(), CleanError> {
    let expected = {
        let state = log.state.lock();
        state.contains(segment).then(|| state.expected(segment)).ok_or(CleanError::Stopped)?
    };
    let to_clean_error = |error| {
        if !matches!(&error, ScanError::Io(error) if !is_lost(error)) {
            log.suspect_segment(segment);
        }
        CleanError::Read(to_read_error(segment, segment.base_offset, error))
    };
    let file = segment.log.get().map_err(|error| to_clean_error(error.into()))?;
    let mut cursor = Cursor::new(file, segment.base_offset, 0, segment.size(), STEP_BYTES)
        .expecting(expected)
        .scheduled(Some(log.health().io(IoClass::Cleaner)));
    while let Some(found) = block_on(cursor.next()).map_err(to_clean_error)? {
        if !throttle(found.len()) {
            return Err(CleanError::Stopped);
        }
        let bytes = block_on(cursor.load(&found)).map_err(to_clean_error)?;
        let batch = Batch::parse(bytes).map_err(|error| {
            to_clean_error(ScanError::Invalid { position: found.position, reason: error.to_string() })
        })?;
        if !visit(batch)? {
            break;
        }
    }
    Ok(())
}

impl Cleaner<'_> {
    /// Adds the keys of a segment to the offset map, starting at offset `from`. Returns false if the map is full.
    pub(crate) fn map_segment(
        &mut self,
        segment: &Segment,
        from: i64,
        map: &mut OffsetMap,
        txns: &mut Transactions,
    ) -> Result<bool, CleanError> {
        let mut full = false;
        let limits = self.limits;
        let memory_limit = self.memory_limit;
        for_each_batch(self.log, segment, self.throttle, &mut |batch| {
            let header = *batch.header();
            let discard = is_discardable(txns, &batch);
            if !header.is_control() && !discard {
                // Map the batch as a whole, so that the map ends on a batch boundary. An unreadable batch contributes
                // no keys.
                for record in batch.views(limits, memory_limit) {
                    let Some(record) = readable(&header, record)? else { break };
                    if record.offset >= from
                        && let Some(key) = &record.key
                        && !map.put(key, record.offset)
                    {
                        full = true;
                        return Ok(false);
                    }
                }
            }
            map.update_latest_offset(header.last_offset());
            Ok(true)
        })?;
        Ok(!full)
    }

    /// Compacts a group of segments into one new segment. `end` is the group's end offset.
    pub(crate) fn clean(
        &mut self,
        group: &[(Arc<Segment>, Vec<AbortedTxn>)],
        end: i64,
        selection: Selection<'_>,
        txns: &mut Transactions,
        mut out: SegmentWriter,
    ) -> Result<Arc<Segment>, CleanError> {
        let file = out.segment.log.get_or_create().map_err(CleanError::Write)?;
        file.truncate(0).map_err(CleanError::Write)?;
        let mut sink = Sink { io: self.log.health().io(IoClass::Cleaner), file, buffer: Vec::new(), at: 0 };
        // The bytes written since the last call of the throttle.
        let written = Cell::new(0);
        for (segment, aborted) in group {
            txns.add_aborted(aborted.iter().copied());
            self.stats.bytes_before += segment.size();
            let mut stats = self.stats;
            let rules = RetainRules {
                expired_ms: (!self.keeps_tombstones).then_some(self.now_ms),
                horizon_ms: self.now_ms.saturating_add(self.delete_retention_ms),
                last_batches: &self.last_batches,
                epoch_starts: &self.epoch_starts,
                selection,
                limits: self.limits,
                memory_limit: self.memory_limit,
            };
            let mut unread = segment.size();
            let mut throttle = |read: u64| (self.throttle)(read + written.take());
            for_each_batch(self.log, segment, &mut throttle, &mut |batch| {
                let discard = matches!(selection, Selection::Latest(_)) && is_discardable(txns, &batch);
                stats.records_before += u64::try_from(batch.header().record_count).unwrap_or(0);
                unread = unread.saturating_sub(batch.size() as u64);
                let next = batch.header().next_offset();
                let is_last = next == end || (unread == 0 && jump::is_wide(next, end));
                if let Some(kept) = rules.filter(&batch, discard, is_last)? {
                    stats.records_after += u64::try_from(kept.header().record_count).unwrap_or(0);
                    sink.write(&mut out, &kept).map_err(CleanError::Write)?;
                    written.set(kept.size() as u64);
                }
                Ok(true)
            })?;
            self.stats = stats;
        }
        if !(self.throttle)(written.take()) {
            return Err(CleanError::Stopped);
        }
        sink.flush().map_err(CleanError::Write)?;
        self.stats.bytes_after += out.size();
        out.seal().map_err(CleanError::Write)?;
        if group.iter().any(|(segment, aborted)| segment.has_txns() || !aborted.is_empty()) {
            // Write the transaction index even if it is empty, because it must replace the old one.
            let aborted = match selection {
                Selection::Latest(_) => txns.take_retained(),
                Selection::Chosen(_) => group.iter().flat_map(|(_, aborted)| aborted).copied().collect(),
            };
            out.segment.add_aborted(&aborted).map_err(CleanError::Write)?;
        }
        Ok(out.segment)
    }
}

struct Sink {
    io: ScheduledIo,
    file: Arc<dyn DiskFile>,
    buffer: Vec<u8>,
    at: u64,
}

impl Sink {
    fn write(&mut self, out: &mut SegmentWriter, batch: &Batch) -> std::io::Result<()> {
        batch.chunks().into_iter().for_each(|chunk| self.buffer.extend_from_slice(chunk));
        let position = out.size();
        out.record_written(position, batch.header())?;
        if self.buffer.len() < STEP_BYTES {
            return Ok(());
        }
        let from = self.at;
        self.flush()?;
        // Otherwise the final sync would queue the whole segment ahead of commits.
        self.io.write_back(&*self.file, from..self.at)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.file.write_at(&[IoSlice::new(&self.buffer)], self.at)?;
        self.at += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// The rules that decide which batches and records are retained.
struct RetainRules<'a> {
    /// The latest delete horizon that has passed, unless none may.
    expired_ms: Option<i64>,
    horizon_ms: i64,
    last_batches: &'a LastBatches,
    epoch_starts: &'a [i64],
    selection: Selection<'a>,
    limits: Limits,
    memory_limit: usize,
}

impl RetainRules<'_> {
    /// Returns the retained part of a batch, or `None` if it is dropped. `discard` means that no transaction needs the
    /// batch. The last batch of a group stays, at least as a header, so that no batch seems to be missing after it.
    fn filter(&self, batch: &Batch, discard: bool, is_last: bool) -> Result<Option<Batch>, CleanError> {
        let header = batch.header();
        let horizon_passed = self.has_expired(header);
        let discard_records = discard && (!header.is_control() || horizon_passed);
        let starts_epoch = self.epoch_starts.binary_search(&header.base_offset).is_ok();
        let must_retain = self.is_last_of_producer(header) || starts_epoch || is_last;
        let mut retained = 0;
        let mut tombstones = false;
        if !discard_records {
            for record in batch.views(self.limits, self.memory_limit) {
                // The keys of an unreadable batch are unknown, so retain it unchanged.
                let Some(record) = readable(header, record)? else { return Ok(Some(batch.clone())) };
                if self.should_retain(&record, header) {
                    retained += 1;
                    tombstones |= !header.is_control() && record.value.is_none();
                }
            }
        }
        if retained == 0 {
            return Ok(must_retain.then(|| if header.record_count == 0 { batch.clone() } else { batch.emptied() }));
        }
        // A tombstone beyond the map has yet to remove its key's earlier values. A marker's data is gone already.
        tombstones &= matches!(self.selection, Selection::Latest(map) if map.latest() >= Some(header.last_offset()));
        let expires = self.expired_ms.is_some() && (tombstones || (discard && header.is_control()));
        let set_horizon = expires && header.delete_horizon_ms().is_none();
        let complete = header.record_count == retained;
        if complete && !set_horizon {
            return Ok(Some(batch.clone()));
        }
        let Ok(mut options) = BatchOptions::like(header) else { return Ok(Some(batch.clone())) };
        if set_horizon {
            options.delete_horizon_ms = Some(self.horizon_ms);
        }
        self.rebuild(batch, options).map(Some)
    }

    /// Builds a batch from the retained records, preserving their offsets.
    fn rebuild(&self, batch: &Batch, options: BatchOptions) -> Result<Batch, CleanError> {
        let header = batch.header();
        let mut builder = BatchBuilder::new(options);
        for record in batch.views(self.limits, self.memory_limit) {
            let Some(record) = readable(header, record)? else { return Ok(batch.clone()) };
            if self.should_retain(&record, header) {
                builder.push_view(&record)?;
            }
            // A delete horizon lengthens the timestamp deltas, so a batch within the limit may grow past it.
            if builder.size() > self.memory_limit.saturating_mul(2) {
                return Err(CleanError::TooLarge { offset: header.base_offset, limit: self.memory_limit as u64 });
            }
        }
        Ok(builder.build_batch()?)
    }

    fn has_expired(&self, header: &BatchHeader) -> bool {
        header.delete_horizon_ms().is_some_and(|horizon| Some(horizon) <= self.expired_ms)
    }

    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        if !header.has_producer_id() {
            return false;
        }
        self.last_batches.get(&header.producer_id).is_some_and(|(last, epoch)| match last {
            Some(offset) => header.last_offset() == *offset,
            None => header.is_control() && header.producer_epoch == *epoch,
        })
    }

    fn should_retain(&self, record: &RecordView, header: &BatchHeader) -> bool {
        let map = match self.selection {
            Selection::Latest(map) => map,
            Selection::Chosen(keeps) => return header.is_control() || keeps(record),
        };
        if header.is_control() || map.latest().is_none_or(|latest| record.offset > latest) {
            return true;
        }
        let Some(key) = &record.key else { return false };
        let newest = map.get(key).is_none_or(|newest| record.offset >= newest);
        let is_live = record.value.is_some() || !self.has_expired(header);
        newest && is_live
    }
}
