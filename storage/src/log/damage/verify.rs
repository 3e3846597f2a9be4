//! Checks a log's files before a reader needs them.

use std::{io, sync::Arc};

use goatq_protocol::record::BatchHeader;

use crate::error::ReadError;
use crate::io::IoClass;
use crate::io::block_on::block_on;
use crate::log::Log;
use crate::log::derived::IndexAudit;
use crate::segment::Segment;
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW, HEADER_WINDOW};
use crate::segment::reader::to_read_error;

/// The result of [`Log::verify`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The offset at which to continue.
    pub next_offset: i64,
    /// The bytes that were read.
    pub bytes: u64,
    /// If not, the rest of the segment was skipped, and the log has reported it.
    pub is_intact: bool,
    /// Whether the segment files have no later batch.
    pub is_at_end: bool,
}

impl Log {
    /// Checks about `max_bytes` of one segment's file, from the batch that contains `offset`, and passes the intact
    /// batches to `visit`. At the segment's end it also verifies the indexes. Blocks.
    pub fn verify(
        self: &Arc<Self>,
        offset: i64,
        max_bytes: u64,
        visit: &mut dyn FnMut(&BatchHeader),
    ) -> Result<Verified, ReadError> {
        let state = self.settled_state();
        let offset = offset.max(state.start);
        let segment = state.segment_at(offset);
        let expected = state.expected(&segment);
        let written = state.written;
        let truncated_at = state.truncated_at;
        let is_at_end = state.closed || offset >= written;
        drop(state);
        let mut verified = Verified { next_offset: offset, bytes: 0, is_intact: true, is_at_end };
        if is_at_end {
            return Ok(verified);
        }
        let mut audit = self.take_audit(&segment)?;
        let checked = self.check_from(&segment, offset, FULL_SCAN_WINDOW, Some(&mut audit), &mut |header| {
            visit(header);
            verified.next_offset = header.next_offset();
            verified.bytes += header.size() as u64;
            verified.bytes < max_bytes
        });
        match checked {
            Ok(false) if verified.next_offset < expected.end_offset => self.derived.lock().audit = Some(audit),
            Ok(_) => self.finish_audit_or_defer(&mut audit),
            Err(_) => {}
        }
        match checked {
            Ok(false) => {}
            Ok(true) => verified.next_offset = verified.next_offset.max(expected.end_offset),
            Err(error) if self.is_intact(&segment)? => {
                // If the log has changed meanwhile, the caller continues with its new state.
                let state = self.state.lock();
                let has_same_epochs = state.expected(&segment).epochs == expected.epochs;
                if state.contains(&segment) && state.truncated_at == truncated_at && has_same_epochs {
                    return Err(error);
                }
            }
            Err(_) => (verified.next_offset, verified.is_intact) = (expected.end_offset, false),
        }
        Ok(Verified { is_at_end: verified.next_offset >= written, ..verified })
    }

    /// Checks that every segment's file exists and ends where the next one starts. Blocks.
    pub fn verify_files(&self) -> io::Result<()> {
        let segments: Vec<_> = self.settled_state().segments().cloned().collect();
        segments.iter().try_for_each(|segment| self.has_intact_end(segment).map(drop))
    }

    /// Checks a segment's last batch. Takes the structure lock if that fails.
    pub(in crate::log) fn has_intact_end(&self, segment: &Arc<Segment>) -> io::Result<bool> {
        Ok(self.ends_as_expected(segment) || self.is_intact(segment)?)
    }

    /// Returns whether a segment's last batch is intact, and ends where the next segment starts.
    pub(super) fn ends_as_expected(&self, segment: &Arc<Segment>) -> bool {
        let last = self.settled_state().expected(segment).end_offset - 1;
        last < segment.base_offset || self.check_from(segment, last, HEADER_WINDOW, None, &mut |_| true).is_ok()
    }

    /// Finds out whether a check failed because of corruption, and reports that.
    fn is_intact(&self, segment: &Arc<Segment>) -> io::Result<bool> {
        if segment.condition.lock().is_damaged {
            return Ok(false);
        }
        // Readers must not send these bytes while the inspection runs.
        segment.condition.lock().is_suspect = true;
        let inspected = self.inspect_segment(segment);
        self.publish_damage(segment.base_offset);
        inspected
    }

    /// Checks the batches from `offset` on while `visit` returns true. Returns whether it reached the segment's end.
    fn check_from(
        &self,
        segment: &Arc<Segment>,
        offset: i64,
        window: usize,
        mut audit: Option<&mut IndexAudit>,
        visit: &mut dyn FnMut(&BatchHeader) -> bool,
    ) -> Result<bool, ReadError> {
        let (view, expected, config) = {
            let state = self.settled_state();
            (state.active_view(segment), state.expected(segment), state.config.clone())
        };
        let file = segment.log.reopen()?;
        let reader = self.resources.reader(&config);
        let view = view.map_or_else(|| block_on(reader.view(segment)), Ok)?;
        let position = block_on(reader.seek(&view, offset, 0))?.position();
        let mut cursor = Cursor::new(file, segment.base_offset, position, view.end, window)
            .expecting(expected)
            .scheduled(Some(self.health().io(IoClass::Scrubber)))
            .past_cache(self.resources.ahead.direct_reads.clone());
        while let Some(found) =
            block_on(cursor.next_verified()).map_err(|error| to_read_error(segment, offset, error))?
        {
            if let Some(audit) = &mut audit {
                audit.add(&mut cursor, &found).map_err(|error| to_read_error(segment, offset, error))?;
            }
            if found.header.last_offset() >= offset && !visit(&found.header) {
                return Ok(false);
            }
        }
        self.check_sealed_end(segment, &cursor).map_err(|error| to_read_error(segment, offset, error))?;
        Ok(true)
    }
}
