//! Kafka's checkpoint files: one offset for each partition of a log directory.
//!
//! ```text
//! 0                   version
//! 3                   number of lines that follow
//! orders 0 4711       topic, partition, offset
//! orders 1 4
//! @crc-1a2b3c4d 0 0   CRC-32C of the entries above
//! ```
//!
//! The checksum is optional. Kafka and releases up to 0.3 take it for a partition that they do not have, and drop it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};

use crate::health::DirHealth;
use crate::layout::names::{parse_partition_dir, partition_dir};
use crate::{
    io::{Disk, is_resource_exhausted, read_optional_file, replace_file},
    log::Checkpoints,
};

#[cfg(test)]
mod tests;

/// Recovery points: everything below them is known to be on disk.
pub(super) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
/// Log start offsets, which may be above the first stored offset.
pub(super) const LOG_START_OFFSETS: &str = "log-start-offset-checkpoint";
/// The first offsets not yet compacted.
pub(super) const CLEANER_OFFSETS: &str = "cleaner-offset-checkpoint";
/// High watermarks of logs that have other replicas.
pub(super) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";

/// Maximum accepted file size, far more than a directory's partitions need.
const MAX_LEN: usize = 64 << 20;

/// Starts the entry that holds the checksum. No topic has such a name.
const CHECKSUM_PREFIX: &str = "@crc-";

/// Offsets by directory name (`<topic>-<partition>`).
pub(super) type Offsets = BTreeMap<String, i64>;

/// Parses a checkpoint file, or returns the reason it is corrupt. An empty file has no entries; Kafka creates them that
/// way.
pub(super) fn parse(content: &[u8]) -> Result<Offsets, String> {
    let text = std::str::from_utf8(content).map_err(|_| "not valid UTF-8".to_owned())?;
    let mut lines = text.lines();
    let Some(version) = lines.next() else { return Ok(Offsets::new()) };
    if version != "0" {
        return Err(format!("unknown version {version:?}"));
    }
    let count = lines.next().unwrap_or_default();
    let count: usize = count.parse().map_err(|_| format!("invalid number of lines {count:?}"))?;
    let mut offsets = Offsets::new();
    let mut seen = 0;
    let mut crc = 0;
    for line in lines.filter(|line| !line.is_empty()) {
        let (name, offset) = parse_line(line).ok_or_else(|| format!("malformed line {line:?}"))?;
        match line.strip_prefix(CHECKSUM_PREFIX) {
            Some(stored) if stored != format!("{crc:08x} 0 0") => return Err("checksum mismatch".to_owned()),
            Some(_) => {}
            None => drop(offsets.insert(name, offset)),
        }
        crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, line.as_bytes()), b"\n");
        seen += 1;
    }
    if seen == count { Ok(offsets) } else { Err(format!("found {seen} entries, expected {count}")) }
}

fn parse_line(line: &str) -> Option<(String, i64)> {
    let mut words = line.split_ascii_whitespace();
    let topic = words.next()?;
    let partition = words.next()?;
    let offset = words.next()?;
    let (partition, offset): (i32, i64) = (partition.parse().ok()?, offset.parse().ok()?);
    (words.next().is_none() && partition >= 0 && offset >= 0).then(|| (partition_dir(topic, partition), offset))
}

/// Returns whether a release after 0.3 has written the file.
fn has_checksum(disk: &dyn Disk, path: &Path) -> io::Result<bool> {
    let content = read_optional_file(disk, path, MAX_LEN)?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&content).contains(CHECKSUM_PREFIX))
}

/// Encodes a checkpoint file, skipping names that are not partition directories.
pub(super) fn encode(offsets: &Offsets) -> String {
    let lines: Vec<(&str, i32, i64)> = offsets
        .iter()
        .filter_map(|(name, offset)| parse_partition_dir(name).map(|(topic, partition)| (topic, partition, *offset)))
        .collect();
    let mut text = String::new();
    for (topic, partition, offset) in &lines {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{topic} {partition} {offset}");
    }
    format!("0\n{}\n{text}{CHECKSUM_PREFIX}{:08x} 0 0\n", lines.len() + 1, crc32c::crc32c(text.as_bytes()))
}

/// One checkpoint file, with its current and its last written entries.
#[derive(Debug)]
struct Table {
    file: &'static str,
    current: Offsets,
    on_disk: Offsets,
}

impl Table {
    /// Loads a checkpoint file, and returns whether it existed and was intact.
    fn load(disk: &dyn Disk, dir: &Path, file: &'static str) -> io::Result<(Table, bool)> {
        let (current, intact) = match read_optional_file(disk, &dir.join(file), MAX_LEN)? {
            Some(content) => match parse(&content) {
                Ok(offsets) => (offsets, !content.is_empty()),
                Err(reason) => {
                    tracing::warn!(dir = %dir.display(), file, reason, "corrupt checkpoint file; starting without it");
                    (Offsets::new(), false)
                }
            },
            None => (Offsets::new(), false),
        };
        Ok((Table { file, on_disk: current.clone(), current }, intact))
    }
}

/// The checkpoint files of one log directory.
#[derive(Debug)]
pub(super) struct OffsetCheckpoints {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    health: Arc<DirHealth>,
    tables: Mutex<Tables>,
    /// Whether the log start offsets have a file. It is written before any recovery point, so that its loss shows.
    has_start_file: AtomicBool,
    /// Whether that file was lost at startup.
    pub(super) has_lost_starts: bool,
    /// Whether the recovery points were lost at startup, and with them the list of logs.
    pub(super) has_lost_recovery_points: bool,
    /// Whether the files found at startup are those of release 0.3 or older.
    pub(super) predate_checksums: bool,
}

#[derive(Debug)]
struct Tables {
    recovery: Table,
    start: Table,
    cleaner: Table,
    high_watermarks: Table,
    /// Logs whose recovery point was lost and that have not been checkpointed since. The recovery point file is not
    /// written while there are any, because a log missing from it is treated as new.
    lost: BTreeSet<String>,
    /// Logs that have checkpoint entries but no directory, although the broker did not delete them.
    vanished: BTreeSet<String>,
    /// Logs that may have vanished, even if they have no entries.
    suspected: BTreeSet<String>,
    /// A logical clock that ticks whenever a recovery point is lowered.
    clock: u64,
    /// The clock value at which each log's recovery point was last lowered in the current round.
    lowered: BTreeMap<String, u64>,
    /// Whether nothing has changed since the last write, which spares the next one a comparison of all entries.
    is_written: bool,
}

impl Tables {
    fn all(&mut self) -> [&mut Table; 4] {
        [&mut self.recovery, &mut self.start, &mut self.cleaner, &mut self.high_watermarks]
    }

    /// Returns the tables whose offsets the logs themselves report.
    fn log_tables(&mut self) -> [&mut Table; 3] {
        [&mut self.recovery, &mut self.start, &mut self.cleaner]
    }

    fn lower(&mut self, name: &str) {
        self.clock += 1;
        self.lowered.insert(name.to_owned(), self.clock);
    }
}

/// All that the checkpoint files know of a log that is being renamed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entries {
    /// In the order of [`Tables::all`].
    offsets: [Option<i64>; 4],
    is_lost: bool,
}

/// The checkpointed offsets of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CheckpointedOffsets {
    /// `None` if the recovery point was lost.
    pub(super) recovery_point: Option<i64>,
    pub(super) log_start_offset: i64,
    pub(super) first_dirty_offset: i64,
}

impl OffsetCheckpoints {
    /// Loads the checkpoint files. Entries of missing logs are available only through [`OffsetCheckpoints::vanished`].
    pub(super) fn load(
        disk: Arc<dyn Disk>,
        dir: &Path,
        health: Arc<DirHealth>,
        logs: &BTreeSet<String>,
    ) -> io::Result<OffsetCheckpoints> {
        let load = |file| Table::load(&*disk, dir, file);
        let (recovery, intact) = load(RECOVERY_POINTS)?;
        // The metadata log keeps its recovery point elsewhere, and would stay in this set for good.
        let lost = logs.iter().filter(|name| !intact && super::is_partition(name)).cloned().collect();
        let has_lost_recovery_points = !intact && (!logs.is_empty() || disk.exists(&dir.join(RECOVERY_POINTS))?);
        let (start, has_start_file) = load(LOG_START_OFFSETS)?;
        let is_current = has_checksum(&*disk, &dir.join(RECOVERY_POINTS))?;
        let predate_checksums = intact && !is_current && !has_checksum(&*disk, &dir.join(LOG_START_OFFSETS))?;
        let has_lost_starts = !has_start_file && is_current;
        if has_lost_starts {
            tracing::error!(dir = %dir.display(), "{LOG_START_OFFSETS} is missing or corrupt; records that DeleteRecords removed from a log's oldest segment may be readable again");
        }
        let cleaner = load(CLEANER_OFFSETS)?.0;
        let high_watermarks = load(HIGH_WATERMARKS)?.0;
        let entries = recovery.current.iter().chain(&high_watermarks.current);
        let is_gone = |(name, end): &(&String, &i64)| **end > 0 && !logs.contains(*name);
        let vanished: BTreeSet<String> = entries.filter(is_gone).map(|(name, _)| name.clone()).collect();
        let lowered = BTreeMap::new();
        let mut tables = Tables {
            recovery,
            start,
            cleaner,
            high_watermarks,
            lost,
            vanished: BTreeSet::new(),
            suspected: BTreeSet::new(),
            clock: 0,
            lowered,
            is_written: false,
        };
        // Keep the entries of vanished logs until the logs are recreated or deleted.
        let is_known = |name: &String| logs.contains(name) || vanished.contains(name);
        tables.all().into_iter().for_each(|table| table.current.retain(|name, _| is_known(name)));
        tables.vanished = vanished;
        let checkpoints = OffsetCheckpoints {
            disk,
            dir: dir.to_owned(),
            health,
            tables: Mutex::new(tables),
            has_start_file: has_start_file.into(),
            has_lost_starts,
            has_lost_recovery_points,
            predate_checksums,
        };
        if has_lost_starts {
            // On a full disk, the next startup reports the loss again.
            let _ = checkpoints.write_table(&mut checkpoints.tables.lock().start);
        }
        if !intact && logs.is_empty() {
            // Create the file, so that from now on its absence means that it was lost.
            checkpoints.write_table(&mut checkpoints.tables.lock().recovery)?;
        }
        Ok(checkpoints)
    }

    /// Locks the tables for a change.
    fn tables_mut(&self) -> MutexGuard<'_, Tables> {
        let mut tables = self.tables.lock();
        tables.is_written = false;
        tables
    }

    pub(super) fn offsets(&self, name: &str) -> CheckpointedOffsets {
        let tables = self.tables.lock();
        let exists = !tables.vanished.contains(name);
        let lookup = |table: &Table| table.current.get(name).copied().filter(|_| exists).unwrap_or(0);
        CheckpointedOffsets {
            recovery_point: (!tables.lost.contains(name)).then(|| lookup(&tables.recovery)),
            log_start_offset: lookup(&tables.start),
            first_dirty_offset: lookup(&tables.cleaner),
        }
    }

    /// Returns a lower bound on the end offset of a log whose directory was removed externally before startup.
    pub(super) fn vanished(&self, name: &str) -> Option<i64> {
        let tables = self.tables.lock();
        let end = |table: &Table| table.current.get(name).copied();
        tables.vanished.contains(name).then(|| end(&tables.recovery).max(end(&tables.high_watermarks)))?
    }

    /// Records that the log which the checkpoints of this name describe is missing.
    pub(super) fn mark_vanished(&self, name: &str) {
        let mut tables = self.tables_mut();
        tables.lost.remove(name);
        tables.vanished.insert(name.to_owned());
    }

    pub(super) fn vanished_logs(&self) -> BTreeSet<String> {
        self.tables.lock().vanished.clone()
    }

    /// Records that a log of this name may be missing.
    pub(super) fn suspect_vanished(&self, name: &str) {
        self.tables.lock().suspected.insert(name.to_owned());
    }

    pub(super) fn is_suspected(&self, name: &str) -> bool {
        self.tables.lock().suspected.contains(name)
    }

    /// Records that a log has arrived without a recovery point, so that recovery does not truncate it at old
    /// corruption.
    pub(super) fn mark_recovery_point_lost(&self, name: &str) {
        self.tables_mut().lost.insert(name.to_owned());
    }

    /// Returns whether the files still have entries of an earlier log with this name, because
    /// [`OffsetCheckpoints::remove_durably`] has not succeeded yet.
    pub(super) fn has_predecessor(&self, name: &str) -> bool {
        let mut tables = self.tables.lock();
        let is_stale = |table: &mut Table| table.on_disk.contains_key(name) && !table.current.contains_key(name);
        tables.vanished.contains(name) || tables.suspected.contains(name) || tables.all().into_iter().any(is_stale)
    }

    /// Starts a checkpoint round. Rounds must not overlap. [`OffsetCheckpoints::propose`] uses the returned stamp to
    /// detect later changes.
    pub(super) fn begin_round(&self) -> u64 {
        let mut tables = self.tables.lock();
        tables.lowered.clear();
        tables.clock
    }

    /// Stores the offsets that a log reported. Ignores them as possibly stale if its recovery point was lowered or
    /// removed after `stamp`, and then returns false.
    pub(super) fn propose(&self, name: &str, stamp: u64, values: CheckpointedOffsets) -> bool {
        let mut tables = self.tables.lock();
        if tables.lowered.get(name).is_some_and(|lowered| *lowered > stamp) {
            return false;
        }
        let recovery_point = values.recovery_point.unwrap_or(0);
        let mut has_changed = tables.lost.remove(name);
        let values = [recovery_point, values.log_start_offset, values.first_dirty_offset];
        for (table, value) in tables.log_tables().into_iter().zip(values) {
            match table.current.get_mut(name) {
                Some(stored) => has_changed |= std::mem::replace(stored, value) != value,
                None if value > 0 => has_changed |= table.current.insert(name.to_owned(), value).is_none(),
                None => {}
            }
        }
        tables.is_written &= !has_changed;
        true
    }

    /// Stores the offsets of a newly opened log, overriding any round in progress.
    pub(super) fn insert(&self, name: &str, values: CheckpointedOffsets) {
        let mut tables = self.tables_mut();
        // Reports from a round that started earlier do not apply to this log.
        tables.lower(name);
        let values = [values.recovery_point.unwrap_or(0), values.log_start_offset, values.first_dirty_offset];
        for (table, value) in tables.log_tables().into_iter().zip(values).filter(|(_, value)| *value > 0) {
            table.current.insert(name.to_owned(), value);
        }
    }

    /// Returns the recorded high watermark of a log.
    pub(super) fn high_watermark(&self, name: &str) -> Option<i64> {
        self.tables.lock().high_watermarks.current.get(name).copied()
    }

    /// Records high watermarks. The next [`OffsetCheckpoints::write`] persists them.
    pub(super) fn set_high_watermarks<'a>(&self, offsets: impl Iterator<Item = (&'a str, i64)>) {
        let mut tables = self.tables_mut();
        for (name, offset) in offsets {
            match tables.high_watermarks.current.get_mut(name) {
                Some(stored) => *stored = offset,
                None => drop(tables.high_watermarks.current.insert(name.to_owned(), offset)),
            }
        }
    }

    /// Removes the entries of a deleted log. The next [`OffsetCheckpoints::write`] persists the removal.
    pub(super) fn forget(&self, name: &str) {
        let mut tables = self.tables_mut();
        tables.lower(name);
        tables.lost.remove(name);
        tables.vanished.remove(name);
        tables.suspected.remove(name);
        for table in tables.all() {
            table.current.remove(name);
        }
    }

    /// Durably removes the entries of these logs, before they are deleted or recreated. Stale entries would vouch for
    /// data that does not exist.
    pub(super) fn remove_durably(&self, names: &[String]) -> io::Result<()> {
        names.iter().for_each(|name| self.forget(name));
        let mut tables = self.tables.lock();
        let stale = |table: &&mut Table| names.iter().any(|name| table.on_disk.contains_key(name));
        let all = tables.all();
        all.into_iter().filter(stale).try_for_each(|table| self.write_table(table))
    }

    /// Carries out step 2 of [`super::rename`]. Pass each log's entries to [`Self::finish_rename`], even on failure.
    pub(super) fn begin_rename(&self, sources: &[String], targets: &[String]) -> (Vec<Entries>, io::Result<()>) {
        let tables = &mut *self.tables_mut();
        let mut entries = Vec::new();
        for (source, target) in sources.iter().zip(targets) {
            let offsets = tables.all().map(|table| table.current.get(source).copied());
            entries.push(Entries { offsets, is_lost: tables.lost.contains(source) });
            tables.recovery.current.remove(source);
            tables.high_watermarks.current.remove(source);
            for table in [&mut tables.start, &mut tables.cleaner] {
                table.current.extend(table.current.get(source).map(|offset| (target.clone(), *offset)));
            }
        }
        let is_stale = |table: &&mut Table| {
            sources.iter().chain(targets).any(|name| table.current.get(name) != table.on_disk.get(name))
        };
        (entries, tables.all().into_iter().filter(is_stale).try_for_each(|table| self.write_table(table)))
    }

    /// Stores a log's entries under the name that its folder has.
    pub(super) fn finish_rename(&self, name: &str, entries: Entries) {
        let mut tables = self.tables_mut();
        tables.lost.extend(entries.is_lost.then(|| name.to_owned()));
        for (table, offset) in tables.all().into_iter().zip(entries.offsets) {
            table.current.extend(offset.map(|offset| (name.to_owned(), offset)));
        }
    }

    /// If the log `source` has vanished, records the same for `target`.
    pub(super) fn copy_vanished(&self, source: &str, target: &str) {
        if let Some(end) = self.vanished(source) {
            self.tables_mut().recovery.current.insert(target.to_owned(), end);
            self.mark_vanished(target);
        }
    }

    /// Writes the files whose content changed. Durable when it returns.
    pub(super) fn write(&self) -> io::Result<()> {
        let mut tables = self.tables.lock();
        if tables.is_written {
            return Ok(());
        }
        let none_lost = tables.lost.is_empty();
        let changed =
            |table: &&mut Table| table.current != table.on_disk && (none_lost || table.file != RECOVERY_POINTS);
        let all = tables.all();
        all.into_iter().filter(changed).try_for_each(|table| self.write_table(table))?;
        tables.is_written = true;
        Ok(())
    }

    /// Writes the files again that no longer hold what was written to them.
    pub(super) fn restore(&self) -> io::Result<()> {
        let has_start_file = self.has_start_file.load(Ordering::Relaxed);
        let has_file =
            |table: &&mut Table| !table.on_disk.is_empty() || (has_start_file && table.file == LOG_START_OFFSETS);
        for table in self.tables.lock().all().into_iter().filter(has_file) {
            let is_intact = |content: &[u8]| parse(content).is_ok_and(|found| encode(&found) == encode(&table.on_disk));
            let path = self.dir.join(table.file);
            if !read_optional_file(&*self.disk, &path, MAX_LEN)?.is_some_and(|content| is_intact(&content)) {
                super::restore::rewrite(&*self.disk, &path, &encode(&table.on_disk))?;
            }
        }
        Ok(())
    }

    fn lower_durably(&self, table: &mut Table, log: &str, offset: i64) -> io::Result<()> {
        if let Some(stored) = table.current.get_mut(log) {
            *stored = (*stored).min(offset);
        }
        let is_above = table.on_disk.get(log).is_some_and(|stored| *stored > offset);
        if is_above { self.write_table(table) } else { Ok(()) }
    }

    fn write_table(&self, table: &mut Table) -> io::Result<()> {
        if table.file == RECOVERY_POINTS && !self.has_start_file.load(Ordering::Relaxed) {
            self.write_table(&mut Table { file: LOG_START_OFFSETS, current: Offsets::new(), on_disk: Offsets::new() })?;
        }
        let written = replace_file(&*self.disk, &self.dir.join(table.file), encode(&table.current).as_bytes());
        match written {
            Ok(()) => table.on_disk.clone_from(&table.current),
            // If disk space or descriptors ran out, the old file is still intact. Any other error means that the disk
            // is failing.
            Err(error) if !is_resource_exhausted(&error) => {
                self.health.poison(&format!("failed to write {}: {error}", table.file));
                return Err(error);
            }
            Err(error) => return Err(error),
        }
        self.has_start_file.fetch_or(table.file == LOG_START_OFFSETS, Ordering::Relaxed);
        Ok(())
    }
}

impl Checkpoints for OffsetCheckpoints {
    fn lower_recovery_point(&self, log: &str, offset: i64) -> io::Result<()> {
        let mut tables = self.tables_mut();
        tables.lower(log);
        self.lower_durably(&mut tables.recovery, log, offset)
    }

    fn lower_first_dirty(&self, log: &str, offset: i64) -> io::Result<()> {
        let mut tables = self.tables_mut();
        tables.lower(log);
        self.lower_durably(&mut tables.cleaner, log, offset)
    }

    fn save_log_start(&self, log: &str, offset: i64) -> io::Result<()> {
        // A log that is being moved here has no entries.
        if parse_partition_dir(log).is_none() {
            return Ok(());
        }
        let mut tables = self.tables_mut();
        tables.lower(log);
        tables.start.current.insert(log.to_owned(), offset);
        let is_saved = tables.start.on_disk.get(log).copied().unwrap_or(0) == offset;
        if is_saved { Ok(()) } else { self.write_table(&mut tables.start) }
    }

    fn save_recovery_point(&self, log: &str, offset: i64) -> io::Result<()> {
        let mut tables = self.tables_mut();
        tables.lower(log);
        tables.recovery.current.insert(log.to_owned(), offset);
        let is_saved = tables.recovery.on_disk.get(log) == Some(&offset);
        if is_saved || !tables.lost.is_empty() { Ok(()) } else { self.write_table(&mut tables.recovery) }
    }

    fn lower_high_watermark(&self, log: &str, offset: i64) -> io::Result<()> {
        self.lower_durably(&mut self.tables_mut().high_watermarks, log, offset)
    }
}
