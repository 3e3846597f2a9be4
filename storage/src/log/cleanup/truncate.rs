//! Truncation, with which a follower or a Raft replica removes records that its leader does not have.
//!
//! A truncation is durable before the next append. Otherwise a crash could resurrect an old batch after the new ones,
//! complete, with a valid CRC and a plausible offset.
//!
//! The files change without the log's lock, and the state follows in one step. Until then the getters and the tail
//! cache show the old log, and whatever needs its files waits.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::cache::tail::Tail;
use crate::error::{LogError, OpenError, ReadError};
use crate::io::block_on::block_on;
use crate::io::waits::BriefGuard;
use crate::io::{is_resource_exhausted, unless_exhausted};
use crate::log::epochs::Epochs;
use crate::log::recovery::Trust;
use crate::log::recovery::open::Loader;
use crate::log::recovery::replay::LogFiles;
use crate::log::recovery::restart::Restart;
use crate::log::state::State;
use crate::log::{Log, OpenOptions, files};
use crate::producer::snapshot;
use crate::producer::state::ProducerState;
use crate::segment::Segment;
use crate::segment::batches::Span;
use crate::segment::cursor::HEADER_WINDOW;
use crate::segment::exposed::Truncation;
use crate::segment::format::Suffix;
use crate::segment::reader::{View, to_read_error};
use crate::segment::writer::{IndexBuilder, SegmentWriter};

/// The point at which a log is truncated.
#[derive(Clone, Copy, Debug)]
struct TruncationPoint {
    /// Base offset of the segment.
    segment: i64,
    position: u64,
    /// Everything at or after this offset is removed.
    offset: i64,
    /// The end of the previous batch, if the lookup has passed it. Otherwise a lower bound, or `None` in a hole.
    floor: Option<i64>,
}

/// Keeps [`State::is_truncating`] set. Its owner holds the structure lock.
struct Truncating<'a>(&'a Log);

impl Drop for Truncating<'_> {
    fn drop(&mut self) {
        self.0.state.lock().is_truncating = false;
        self.0.write_done_async.notify_waiters();
    }
}

impl Log {
    /// Locks the state once it agrees with the files. Blocks during a truncation.
    pub(in crate::log) fn settled_state(&self) -> BriefGuard<'_, State> {
        let state = self.state.lock();
        if !state.is_truncating {
            return state;
        }
        drop(state);
        let _structure = self.structure.lock();
        self.state.lock()
    }

    /// Waits until the state agrees with the files, and returns [`State::truncated_at`].
    pub(in crate::log) async fn wait_for_truncation(&self) -> u64 {
        loop {
            let ended = {
                let state = self.state.lock();
                if !state.is_truncating {
                    return state.truncated_at;
                }
                self.write_done_async.notified()
            };
            ended.await;
        }
    }

    /// Removes everything from `offset` on. The log then ends at `offset`, or at the start of the batch that contained
    /// it. If that is below the log start offset or the first segment, the log becomes empty at its start offset. If
    /// `offset` itself is below the log start offset, this acts like [`Self::truncate_fully_and_start_at`]. Durable on
    /// return. Blocks.
    pub fn truncate_to(&self, offset: i64) -> Result<(), LogError> {
        // In a suspect segment, a gap before `offset` would stay as a hole.
        self.settle_suspicion(offset);
        let _structure = self.structure.lock();
        let (start, end, recovery_point, segment, view) = {
            let mut state = self.state.lock();
            self.check_writable(&state)?;
            self.write_all_staged(&mut state)?;
            let segment = state.segment_at(offset);
            let view = Arc::ptr_eq(&segment, &state.writer.segment).then(|| state.writer.view());
            (state.start, state.end, state.recovery_point, segment, view)
        };
        if offset >= end {
            return Ok(());
        }
        if offset < start {
            return self.restart_at(offset, ProducerState::default());
        }
        // The batch that contains `offset` is removed whole, so the next append may start below `offset`.
        let point =
            self.truncation_point(&segment, view.clone(), offset).inspect_err(|_| self.suspect_segment(&segment))?;
        // After a jump, the first segment may begin above the log start offset. Recovery would take a narrower gap there
        // for missing segments.
        let first = self.state.lock().first_base_offset();
        if point.offset < start.max(first) {
            return self.restart_at(start, ProducerState::default());
        }
        // Outside the state lock, because this may copy most of a segment.
        let truncation = segment.prepare_truncation(self.resources.disk().as_ref(), point.position);
        let mut truncation = truncation.map_err(|error| self.on_preparation_error(error))?;
        if point.offset < recovery_point {
            // Recovery would take a recovery point in a gap for a sign of damage.
            self.lower_recovery_point(self.gap_before(point, &segment, view).unwrap_or(point.offset))?;
        }
        self.save_point_past_compaction(point)?;
        self.truncate_epoch_file(point.offset)?;
        let truncating = self.begin_truncation()?;
        let result = self.truncate_at(point, &mut truncation).and_then(|end| {
            // If offsets have gaps, the previous batch may end even lower.
            self.checkpoints.lower_recovery_point(&self.name, end)?;
            unless_exhausted(self.checkpoints.lower_first_dirty(&self.name, end))?;
            if end < start {
                self.restart(start, ProducerState::default()).map_err(io::Error::other)?;
            }
            self.state.lock().debug_check_structure();
            Ok(())
        });
        let result = result.map_err(|error| LogError::Io(self.poison("truncation", error)));
        drop(truncating);
        self.publish_damage(point.segment);
        result
    }

    /// Returns the size of the batches that a truncation to `offset` would remove. Blocks.
    pub(super) fn bytes_from(&self, offset: i64) -> Result<u64, LogError> {
        let _structure = self.structure.lock();
        let mut state = self.state.lock();
        self.check_writable(&state)?;
        self.write_all_staged(&mut state)?;
        let segment = state.segment_at(offset);
        let view = Arc::ptr_eq(&segment, &state.writer.segment).then(|| state.writer.view());
        let bytes: u64 = state.segments().filter(|it| it.base_offset >= segment.base_offset).map(|it| it.size()).sum();
        drop(state);
        Ok(bytes.saturating_sub(self.truncation_point(&segment, view, offset)?.position))
    }

    /// Removes all records and sets both the log start offset and the log end offset to `offset`. A crash leaves the
    /// old log or the new one. Blocks.
    pub fn truncate_fully_and_start_at(&self, offset: i64) -> Result<(), LogError> {
        let _structure = self.structure.lock();
        self.check_writable(&self.state.lock())?;
        self.restart_at(offset, ProducerState::default())
    }

    /// Like [`Self::truncate_fully_and_start_at`], but continues with the state from another replica's
    /// [`Self::producer_snapshot_at`]. Blocks.
    pub fn restart_with_producers(&self, offset: i64, producer_snapshot: &[u8]) -> Result<(), LogError> {
        let producers = snapshot::decode(producer_snapshot).map_err(io::Error::other)?;
        let _structure = self.structure.lock();
        self.check_writable(&self.state.lock())?;
        self.restart_at(offset, producers)
    }

    /// Like [`Self::restart_with_producers`], if the records from `offset` on are lost. The markers of the open
    /// transactions are among them, so those transactions count as ended. Blocks.
    pub fn restart_without_markers(&self, offset: i64, producer_snapshot: &[u8]) -> Result<(), LogError> {
        let mut producers = snapshot::decode(producer_snapshot).map_err(io::Error::other)?;
        producers.forget_transactions();
        self.restart_with_producers(offset, &snapshot::encode(&producers))
    }

    /// Returns how often the log has been emptied since it was opened. Its new records may be compacted differently.
    pub fn restart_count(&self) -> usize {
        self.restarts.load(Ordering::Acquire)
    }

    fn restart_at(&self, offset: i64, producers: ProducerState) -> Result<(), LogError> {
        self.lower_recovery_point(offset)?;
        let _truncating = self.begin_truncation()?;
        self.restart(offset, producers)
    }

    /// The caller has lowered the recovery point and begun a truncation.
    fn restart(&self, offset: i64, producers: ProducerState) -> Result<(), LogError> {
        let disk = self.resources.disk().as_ref();
        let restart = Restart { disk, dir: &self.dir, offset, has_producers: producers.len() > 0 };
        if let Err(error) = restart.begin(&snapshot::encode(&producers)).and_then(|()| self.clear_epoch_file()) {
            let error = self.on_preparation_error(error);
            restart.cancel().map_err(|error| self.poison("truncation", error))?;
            return Err(error);
        }
        let removed = self.remove_all(offset, producers);
        let restarted = removed.and_then(|()| restart.finish(&*self.checkpoints, &self.name));
        restarted.map_err(|error| self.poison("truncation", error))?;
        let mut state = self.state.lock();
        if restart.has_producers {
            state.snapshots.insert(offset);
        }
        state.debug_check_structure();
        Ok(())
    }

    /// Lowers the recovery point in memory first, or the directory's maintenance could save the old one again.
    fn lower_recovery_point(&self, offset: i64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.recovery_point = state.recovery_point.min(offset);
        drop(state);
        self.wake();
        self.checkpoints.lower_recovery_point(&self.name, offset)
    }

    /// Saves the recovery point if a compacted segment is about to become the last one. The saved point may predate the
    /// compaction and lie in a gap, which recovery would take for a sign of damage.
    fn save_point_past_compaction(&self, point: TruncationPoint) -> io::Result<()> {
        let state = self.state.lock();
        let is_compacted = state.first_dirty > state.start.max(state.segment_at(point.offset - 1).base_offset);
        let recovery_point = state.recovery_point;
        drop(state);
        if is_compacted {
            unless_exhausted(self.checkpoints.save_recovery_point(&self.name, recovery_point))?;
        }
        Ok(())
    }

    /// Stops appends, syncs the log's files and invalidates its journal entries. Nothing has been truncated yet, so a
    /// full disk only fails the truncation, not the directory.
    fn begin_truncation(&self) -> Result<Truncating<'_>, LogError> {
        let mut state = self.state.lock();
        self.write_all_staged(&mut state)?;
        // Otherwise the batches of these entries would be read again.
        state.writer.write_indexes_unless_full().map_err(|error| self.on_preparation_error(error))?;
        let ended = self.end_history(&mut state)?;
        state.is_truncating = true;
        drop(state);
        let truncating = Truncating(self);
        self.detach_from_journal(&ended).map_err(|error| self.on_preparation_error(error))?;
        Ok(truncating)
    }

    /// Removes the epochs from offset `from` on from the leader epoch file. Recovery trusts the file, so it must never
    /// list an epoch that is no longer in the log. A crash before the truncation itself is harmless: recovery finds the
    /// epochs again in the batches past the recovery point.
    fn truncate_epoch_file(&self, from: i64) -> Result<(), LogError> {
        let mut epochs = {
            let mut state = self.state.lock();
            state.epochs_on_disk = None;
            state.epochs.clone()
        };
        let epoch_count = epochs.entries().len();
        epochs.truncate_end(from);
        if epochs.entries().len() == epoch_count {
            return Ok(());
        }
        let written = files::write_epochs(self.resources.disk().as_ref(), &self.dir, &epochs);
        written.map_err(|error| self.on_preparation_error(error))
    }

    /// Empties the leader epoch file, which must precede [`Self::remove_all`].
    fn clear_epoch_file(&self) -> io::Result<()> {
        self.state.lock().epochs_on_disk = None;
        files::write_epochs(self.resources.disk().as_ref(), &self.dir, &Epochs::default())
    }

    /// Poisons the directory, unless it only ran out of space or descriptors before any record was removed.
    fn on_preparation_error(&self, error: io::Error) -> LogError {
        LogError::Io(if is_resource_exhausted(&error) { error } else { self.poison("truncation", error) })
    }

    fn remove_all(&self, offset: i64, producers: ProducerState) -> io::Result<()> {
        let mut segments = self.state.lock().segments().cloned().collect();
        self.delete_segments_from(&mut segments, i64::MIN)?;
        let writer = self.new_segment(offset)?;
        self.remove_snapshots(|_| true)?;
        self.resources.disk().sync_dir(&self.dir)?;
        let mut state = self.state.lock();
        self.restarts.fetch_add(1, Ordering::AcqRel);
        state.sealed.clear();
        state.epochs = Epochs::default();
        (state.start, state.first_dirty) = (offset, offset);
        state.set_producers(producers, &self.resources);
        self.finish_truncation(&mut state, writer, offset);
        Ok(())
    }

    /// Returns the new log end offset.
    fn truncate_at(&self, point: TruncationPoint, truncation: &mut Truncation<'_>) -> io::Result<i64> {
        let state = self.state.lock();
        debug_assert!(state.recovery_point <= point.offset, "the recovery point is lowered before a truncation");
        let mut kept = LogFiles::of(&self.resources, &self.dir, &state);
        let unsynced = Vec::from_iter(state.unsynced.iter().map(|unsynced| unsynced.file.clone()));
        let first = state.first_base_offset();
        let transactions_end = state.transactions_end;
        drop(state);
        // Sync the data that is kept, so that only the truncation itself remains to be synced.
        unsynced.into_iter().try_for_each(|file| file.sync_now())?;
        // Keep the first segment even if it becomes empty, because it marks the start of the log.
        let delete_from = if first == point.offset { point.offset.saturating_add(1) } else { point.offset };
        self.delete_segments_from(&mut kept.segments, delete_from)?;
        let (mut writer, mut end) = match kept.segments.pop() {
            Some(segment) if segment.base_offset == point.segment => {
                truncation.detach_exposed_file()?;
                self.truncate_segment(&segment, point.position, point.offset)?
            }
            Some(segment) => self.truncate_segment(&segment, segment.size(), point.offset)?,
            None => (self.new_segment(point.offset)?, point.offset),
        };
        let last = writer.segment.clone();
        // The replica has acknowledged the offsets below the point. Damaged ones stay as a hole, for a repair.
        let is_suspect = !last.condition.lock().is_sound();
        let has_hole = kept.anchors.lacks_batches(end, point.offset) && (is_suspect || point.offset == point.segment);
        if has_hole {
            writer.seal()?;
            last.condition.lock().is_suspect = true;
            kept.segments.push(last.clone());
            (writer, end) = (self.new_segment(point.offset)?, point.offset);
        }
        kept.segments.push(writer.segment.clone());
        kept.active = writer.view();
        kept.end = end;
        self.remove_snapshots(|snapshot| snapshot > end)?;
        let is_rewound = transactions_end <= end && self.state.lock().producers.rewind(end);
        let replayed = if is_rewound { None } else { Some(kept.producers(end)?) };
        writer.segment.trust_txns_from(end)?;
        self.resources.disk().sync_dir(&self.dir)?;
        let mut state = self.state.lock();
        state.sealed.retain(|base, _| *base < last.base_offset);
        if has_hole {
            state.uncheckpointed.push(last.clone());
            state.sealed.insert(last.base_offset, last);
        }
        if let Some(producers) = replayed {
            state.producers = producers;
        }
        self.finish_truncation(&mut state, writer, end);
        Ok(end)
    }

    /// Returns the start of the batch that contains `offset`, or of the first batch after it.
    fn truncation_point(
        &self,
        segment: &Arc<Segment>,
        view: Option<View>,
        offset: i64,
    ) -> Result<TruncationPoint, LogError> {
        let config = self.config();
        let reader = self.resources.reader(&config);
        let expected = self.state.lock().expected(segment);
        let span = match Span::around(segment, offset, expected) {
            Err(ReadError::Corrupt { position, segment, .. }) => {
                return Ok(TruncationPoint { segment, position, offset, floor: None });
            }
            span => span?,
        };
        let found: Result<TruncationPoint, ReadError> = block_on(async {
            let view = match view {
                Some(view) => view,
                None => reader.view(segment).await?,
            };
            let mut cursor = reader.open(&view, &span, offset, None, HEADER_WINDOW).await?;
            let position = cursor.position();
            let floor = Some(cursor.floor());
            let next = cursor.next().await.map_err(|error| to_read_error(segment, offset, error))?;
            let offset = next.map_or(offset, |found| found.header.base_offset.min(offset));
            Ok(TruncationPoint { segment: segment.base_offset, position, offset, floor })
        });
        Ok(found?)
    }

    /// Returns the start of the gap in the offsets before `point`, if its segment is known to have one.
    fn gap_before(&self, point: TruncationPoint, segment: &Arc<Segment>, view: Option<View>) -> Option<i64> {
        if point.floor? >= point.offset {
            return None;
        }
        // The index may have led straight to the first removed batch. A lookup in the gap passes the previous one.
        let earlier = self.truncation_point(segment, view, point.offset - 1).ok()?;
        if earlier.position == point.position { earlier.floor } else { None }
    }

    /// Deletes the segments that start at or after `offset`, newest first so that a crash leaves no gap. Their files
    /// are removed immediately, because truncated data must not be read.
    fn delete_segments_from(&self, segments: &mut Vec<Arc<Segment>>, offset: i64) -> io::Result<()> {
        while let Some(segment) = segments.pop_if(|segment| segment.base_offset >= offset) {
            segment.rename_deleted(&self.dir)?;
            self.resources.disk().sync_dir(&self.dir)?;
            segment.remove()?;
        }
        Ok(())
    }

    /// Truncates a segment, which becomes the active segment. A batch that claims to pass `end` is corrupt.
    fn truncate_segment(&self, segment: &Arc<Segment>, position: u64, end: i64) -> io::Result<(SegmentWriter, i64)> {
        let config = self.config();
        let now_ms = self.state.lock().writer.created_ms;
        let mut epochs = self.state.lock().epochs.clone();
        let file = segment.log.get_or_create()?;
        segment.condition.lock().on_truncated(position);
        file.truncate(position)?;
        segment.reserve(&config)?;
        file.sync_now()?;
        segment.close();
        // Only the closed handle had the bytes of a deleted file. The scan then finds a hole.
        segment.log.get_or_create()?;
        for slot in [&segment.log, &segment.offset_index, &segment.time_index, &segment.txn_index] {
            slot.content_changed();
        }
        segment.set_summary(None);
        *segment.unindexed.lock() = Default::default();
        segment.set_size(position);
        segment.set_padded(false);
        let options = OpenOptions {
            dir: self.dir.clone(),
            topic_id: None,
            config: config.as_ref().clone(),
            clean: true,
            recovery_point: None,
            log_start_offset: self.log_start_offset(),
            first_dirty_offset: 0,
        };
        let loader = Loader { resources: &self.resources, options: &options, now_ms };
        let trust = Trust { below: i64::MAX, truncate_from: i64::MAX, synced: 0, batch_end: Some(end) };
        let scanned = loader.scan(segment.clone(), trust, &mut epochs);
        let mut scanned = scanned.map_err(|error| match error {
            OpenError::Io(error) => error,
            other => io::Error::other(other),
        })?;
        scanned.writer.write_indexes_unless_full()?;
        // The scan cut off the entries of the removed batches.
        segment.offset_index.get_or_create()?.sync_now()?;
        segment.time_index.get_or_create()?.sync_now()?;
        Ok((scanned.writer, scanned.end))
    }

    fn new_segment(&self, base_offset: i64) -> io::Result<SegmentWriter> {
        let config = self.config();
        let segment = Segment::new(&self.resources.files, &self.dir, base_offset, 0, Suffix::None);
        segment.set_verified_txns(&[]);
        let file = segment.log.get_or_create()?;
        file.truncate(0)?;
        segment.reserve(&config)?;
        file.sync_now()?;
        let builder = IndexBuilder::new(base_offset, config.index_interval_bytes);
        Ok(SegmentWriter::new(Arc::new(segment), builder, (0, 0), self.state.lock().writer.created_ms))
    }

    /// Resets the state after a truncation: the log ends at `end` and is fully synced.
    fn finish_truncation(&self, state: &mut State, writer: SegmentWriter, end: i64) {
        debug_assert!(state.staging.is_idle(), "no staged write can land after a truncation");
        state.writer = writer;
        state.uncheckpointed.retain(|segment| state.sealed.contains_key(&segment.base_offset));
        state.unsynced.clear();
        state.epochs.truncate_end(end);
        state.transactions_end = state.transactions_end.min(end);
        self.derived.lock().reset();
        state.tail = Tail::default();
        state.staging.clear();
        state.changes += 1;
        state.truncated_at = state.changes;
        (state.end, state.written, state.durable, state.synced) = (end, end, end, end);
        state.recovery_point = state.recovery_point.min(end);
        if state.durable_snapshot > end {
            state.durable_snapshot = -1;
        }
        state.first_dirty = state.first_dirty.min(end);
        (state.unsynced_since_ms, state.flushing) = (None, false);
        self.publish(state);
    }
}
