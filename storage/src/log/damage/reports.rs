//! Possible losses that an operator has yet to acknowledge.
//!
//! Each is an empty file in the log's folder, `<kind>.<first offset>.<end offset>.report`, so that it survives restarts
//! and needs no space. It is created before the step that destroys the evidence.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::{fmt, io};

use crate::io::block_on::block_on;
use crate::io::{Disk, OpenMode, unless_exhausted};
use crate::log::Log;
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW};
use crate::segment::{Segment, jump};

pub(in crate::log) const SUFFIX: &str = ".report";
/// The reports that a log holds. Further ones are only logged.
const MAX_REPORTS: usize = 64;

/// What happened to the offsets of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossKind {
    /// Intact batches of the segment at the first offset had no place in the log.
    SetAside,
    /// No copy of the oldest segments is left.
    MissingStart,
    /// The replica leads, although records from the first offset on may be gone.
    UncertainEnd,
    /// The leader lacks records that may have been committed before an unclean election.
    Truncated,
}

impl LossKind {
    const ALL: [Self; 4] = [Self::SetAside, Self::MissingStart, Self::UncertainEnd, Self::Truncated];

    fn name(self) -> &'static str {
        match self {
            Self::SetAside => "set-aside",
            Self::MissingStart => "missing-start",
            Self::UncertainEnd => "uncertain-end",
            Self::Truncated => "truncated",
        }
    }
}

/// A possible loss in one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LossReport {
    kind: LossKind,
    first: i64,
    end: i64,
}

impl LossReport {
    /// Creates a report about a range of offsets.
    pub fn new(kind: LossKind, offsets: Range<i64>) -> Self {
        Self { kind, first: offsets.start, end: offsets.end }
    }

    /// Creates a report whose extent is unknown.
    pub fn at(kind: LossKind, offset: i64) -> Self {
        Self::new(kind, offset..offset)
    }

    fn file_name(self) -> String {
        format!("{}.{}.{}{SUFFIX}", self.kind.name(), self.first, self.end)
    }

    fn parse(name: &str) -> Option<Self> {
        let (kind, offsets) = name.strip_suffix(SUFFIX)?.split_once('.')?;
        let (first, end) = offsets.split_once('.')?;
        let kind = LossKind::ALL.into_iter().find(|known| known.name() == kind)?;
        Some(Self::new(kind, first.parse().ok()?..end.parse().ok()?))
    }

    fn log(self, dir: &Path) {
        tracing::error!(dir = %dir.display(), "possible data loss: {self}; `goatq cluster doctor` shows how to move on");
    }

    /// Logs the report, and stores it durably unless the disk is full.
    pub(in crate::log) fn write(self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        self.log(dir);
        unless_exhausted(disk.open(&dir.join(self.file_name()), OpenMode::Create).and_then(|_| disk.sync_dir(dir)))
    }
}

impl fmt::Display for LossReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.first;
        let last = self.end.saturating_sub(1);
        match self.kind {
            LossKind::SetAside => write!(f, "batches that do not fit the log are set aside in {first:020}.log.*.aside"),
            LossKind::MissingStart => {
                write!(f, "the files of offsets {first}-{last} are gone, and the log starts after them")
            }
            LossKind::UncertainEnd => write!(f, "acknowledged records from offset {first} on may have been lost"),
            LossKind::Truncated => write!(f, "an unclean election gave up offsets {first}-{last}; see truncated/"),
        }
    }
}

/// A repair may have put empty batches in place of the missing ones.
fn has_records(segment: &Segment) -> io::Result<bool> {
    let file = segment.log.reopen()?;
    let mut cursor = Cursor::new(file.clone(), segment.base_offset, 0, file.len()?, FULL_SCAN_WINDOW);
    while let Some(found) = block_on(cursor.next_intact())? {
        if found.header.record_count > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Lists the reports in a log's folder.
pub(in crate::log) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<BTreeSet<LossReport>> {
    Ok(disk.list(dir)?.iter().filter_map(|entry| LossReport::parse(&entry.name)).take(MAX_REPORTS).collect())
}

/// Removes the reports in which an older release took the jump at the start of a compacted log for missing files.
pub(in crate::log) fn withdraw_jumps(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for report in read(disk, dir)? {
        if report.kind == LossKind::MissingStart && jump::is_wide(report.first, report.end) {
            tracing::warn!(dir = %dir.display(), %report, "withdrawing a report that older releases make after they compact these offsets; records are lost only if something else deleted the files");
            disk.remove_file(&dir.join(report.file_name()))?;
            disk.sync_dir(dir)?;
        }
    }
    Ok(())
}

impl Log {
    /// Returns the reports that no operator has acknowledged. Waits for no disk.
    pub fn loss_reports(&self) -> Vec<LossReport> {
        self.reports.lock().iter().copied().collect()
    }

    /// Adds a report durably. Blocks.
    pub fn report_loss(&self, report: LossReport) -> io::Result<()> {
        let mut reports = self.reports.lock();
        if reports.len() >= MAX_REPORTS {
            report.log(&self.dir);
            return Ok(());
        }
        reports.insert(report);
        drop(reports);
        report.write(self.resources.disk().as_ref(), &self.dir)
    }

    /// Reports that acknowledged records may be missing from the log's end. Blocks.
    pub fn report_uncertain_end(&self) {
        if let Err(error) = self.report_loss(LossReport::at(LossKind::UncertainEnd, self.log_end_offset())) {
            tracing::error!(log = self.name(), %error, "cannot store the report of a possible loss; a restart forgets it");
        }
    }

    /// Sets a segment aside before its deletion, if it was reported as missing and an operator has put it back. Blocks.
    pub(in crate::log) fn keep_if_returned(&self, segment: &Segment) -> io::Result<()> {
        let end = self.state.lock().end_of(segment);
        let was_missing = self.loss_reports().iter().any(|it| it.kind == LossKind::MissingStart && end <= it.end);
        let disk = self.resources.disk().as_ref();
        let path = segment.log.path();
        if !was_missing || !disk.exists(&path)? || !has_records(segment)? {
            return Ok(());
        }
        self.report_loss(LossReport::at(LossKind::SetAside, segment.base_offset))?;
        super::aside::rename(disk, &self.dir, segment.base_offset, &path)
    }

    /// Removes the reports durably. The records that were set aside stay. Blocks.
    pub fn acknowledge_losses(&self) -> io::Result<()> {
        let disk = self.resources.disk();
        for report in self.loss_reports() {
            match disk.remove_file(&self.dir.join(report.file_name())) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => self.reports.lock().remove(&report),
            };
        }
        disk.sync_dir(&self.dir)
    }
}
