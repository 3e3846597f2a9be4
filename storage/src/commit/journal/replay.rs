//! Journal replay after a crash: writes journaled data to the segments that lack it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    JournalLimits, MAX_SLOTS, Startup, external,
    frame::{self, Entry, HEADER_LEN, Stamp},
    head::{FILE_NAME, Head, MARKER_NAME, corrupt},
    prepare::slot_path,
};
use crate::io::direct::ALIGNMENT;
use crate::io::{Disk, DiskFile, OpenMode, is_resource_exhausted, parallel};
use crate::layout::names::parse_partition_dir;
use crate::segment::format::{FileKind, FileName};

/// Maximum size of a slot file.
const MAX_SLOT_BYTES: u64 = 64 << 20;

/// Statistics of a journal replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Valid frames found.
    pub frames: u64,
    /// Bytes that were missing from segments and were rewritten.
    pub bytes: u64,
    /// Segment files that the frames referenced.
    pub(crate) files: usize,
}

/// A segment file, by log name and base offset.
type SegmentKey<'a> = (&'a str, i64);
/// The base offsets of the synced segment files, by log name.
type SyncedFiles = BTreeMap<String, BTreeSet<i64>>;

/// Writes entries to their segments and syncs those. The slots may refer to more files than can be open at once.
struct Restorer<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    threads: usize,
    max_files: usize,
    /// The files that still need a sync.
    open: BTreeMap<(String, i64), Arc<dyn DiskFile>>,
    synced: &'a mut SyncedFiles,
    written_bytes: u64,
}

impl Restorer<'_> {
    fn restore(&mut self, work: BTreeMap<SegmentKey<'_>, Vec<Entry<'_>>>) -> io::Result<()> {
        let work = Vec::from_iter(work);
        for chunk in work.chunks(self.max_files) {
            let unopened =
                chunk.iter().filter(|((name, segment), _)| !self.open.contains_key(&((*name).to_owned(), *segment)));
            if self.open.len() + unopened.count() > self.max_files {
                self.sync()?;
            }
            let restored =
                parallel::map(self.threads, chunk.iter().collect(), |(key, entries)| self.restore_file(*key, entries));
            for (((name, segment), _), restored) in chunk.iter().zip(restored) {
                let Some((file, written)) = restored? else { continue };
                self.written_bytes += written;
                // Sync a file once even if it needed no write: a killed process may have left its data in the page
                // cache.
                if written > 0 || !self.synced.get(*name).is_some_and(|synced| synced.contains(segment)) {
                    self.open.insert(((*name).to_owned(), *segment), file);
                }
            }
        }
        Ok(())
    }

    /// Returns the file and the number of bytes written, or `None` if the file no longer exists.
    fn restore_file(
        &self,
        (name, segment): SegmentKey<'_>,
        entries: &[Entry<'_>],
    ) -> io::Result<Option<(Arc<dyn DiskFile>, u64)>> {
        let open = || self.disk.open(&segment_path(self.dir, name, segment), OpenMode::Write);
        let file = match self.open.get(&(name.to_owned(), segment)).cloned().map_or_else(open, Ok) {
            // The log was deleted, or retention removed the segment.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            file => file?,
        };
        let written = entries.iter().map(|entry| restore_entry(&*file, entry)).sum::<io::Result<u64>>()?;
        Ok(Some((file, written)))
    }

    /// Syncs and closes the open files.
    fn sync(&mut self) -> io::Result<()> {
        let (keys, files): (Vec<_>, Vec<_>) = std::mem::take(&mut self.open).into_iter().unzip();
        parallel::sync_all(&files).collect::<io::Result<()>>()?;
        for (name, segment) in keys {
            self.synced.entry(name).or_default().insert(segment);
        }
        Ok(())
    }
}

/// Replays the journal that the last process left, wherever it is, and empties it. Returns the head in the log
/// directory, and adds the synced segment files to `synced`.
pub(super) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    limits: &JournalLimits,
    startup: &Startup<'_>,
    synced: &mut SyncedFiles,
) -> io::Result<(Head, Replayed)> {
    let threads = startup.threads;
    let max_files = limits.files.max(1);
    let restorer = Restorer { disk, dir, threads, max_files, open: BTreeMap::new(), synced, written_bytes: 0 };
    let root = startup.link.as_ref().and_then(|link| link.folder.parent());
    if let Some(found) = external::find(disk, dir, root, startup.clean_shutdown)? {
        let replayed = replay(&found.link.folder, limits, restorer, startup.on_loss);
        let (_, replayed) = replayed.map_err(|error| external::explain(disk, dir, &found.link, error))?;
        found.link.detach(disk, dir)?;
        return Ok((Head::default(), replayed));
    }
    if startup.clean_shutdown {
        return Ok((discard(disk, dir, limits)?, Replayed::default()));
    }
    let (survey, replayed) = replay(dir, limits, restorer, startup.on_loss)?;
    Ok((survey.empty(disk, dir)?, replayed))
}

/// Empties the journal after a clean shutdown, which left nothing in it. Returns the new head.
fn discard(disk: &dyn Disk, dir: &Path, limits: &JournalLimits) -> io::Result<Head> {
    match survey(disk, dir, dir, limits) {
        Ok(survey) => survey.empty(disk, dir),
        Err(error) if is_resource_exhausted(&error) || error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        Err(_) => {
            tracing::warn!(dir = %dir.display(), "replacing the corrupt {FILE_NAME} files; they hold no records after a clean shutdown");
            remove_files(disk, dir)
        }
    }
}

/// Replays the journal in `dir` into the segments, and syncs them.
fn replay(
    dir: &Path,
    limits: &JournalLimits,
    mut restorer: Restorer<'_>,
    on_loss: &dyn Fn() -> io::Result<()>,
) -> io::Result<(Survey, Replayed)> {
    let disk = restorer.disk;
    let mut survey = survey(disk, restorer.dir, dir, limits)?;
    let mut replayed = Replayed::default();
    if let Some(head) = &survey.head
        && !survey.slots.is_empty()
    {
        for first in &survey.slots {
            if !replay_slot(dir, head, *first, &mut restorer, &mut replayed)? {
                survey.corrupt = Some(slot_path(dir, first.slot as usize));
            }
        }
        restorer.sync()?;
        replayed.bytes = restorer.written_bytes;
        replayed.files = restorer.synced.values().map(BTreeSet::len).sum();
        let Replayed { frames, bytes, files } = replayed;
        tracing::info!(dir = %dir.display(), frames, bytes, files, "replayed journal after unclean shutdown");
    }
    if let Some(path) = &survey.corrupt {
        tracing::error!(path = %path.display(), "possible data loss: a journal file is missing or corrupt after a crash, so the last acknowledged records may be gone; marking this directory's replicas as incomplete");
        on_loss()?;
    }
    Ok((survey, replayed))
}

/// The state of the journal's files at start-up.
struct Survey {
    head: Option<Head>,
    /// The first stamp of each slot of the head's incarnation, in sequence order.
    slots: Vec<Stamp>,
    /// A file that is missing, shortened, altered or outdated.
    corrupt: Option<PathBuf>,
}

impl Survey {
    /// Invalidates all frames, and returns the new head.
    fn empty(self, disk: &dyn Disk, dir: &Path) -> io::Result<Head> {
        if self.corrupt.is_some() {
            return remove_files(disk, dir);
        }
        let Some(mut head) = self.head else { return remove_files(disk, dir) };
        if !self.slots.is_empty() {
            head = Head { incarnation: head.incarnation.saturating_add(1), min_histories: BTreeMap::new() };
            head.write(disk, dir)?;
        }
        Ok(head)
    }
}

/// Returns the length of each slot file, by its number.
pub(super) fn slot_lengths(disk: &dyn Disk, dir: &Path) -> io::Result<BTreeMap<usize, u64>> {
    let number = |name: &str| name.strip_prefix(FILE_NAME)?.strip_prefix('-')?.parse().ok().filter(|n| *n < MAX_SLOTS);
    Ok(disk.list(dir)?.into_iter().filter_map(|entry| Some((number(&entry.name)?, entry.len))).collect())
}

/// Reads the head and the start of each slot. Slots are completed in order, the first one before the head.
fn survey(disk: &dyn Disk, log_dir: &Path, dir: &Path, limits: &JournalLimits) -> io::Result<Survey> {
    let mut survey = Survey { head: Head::read(disk, log_dir)?, slots: Vec::new(), corrupt: None };
    let incarnation = survey.head.as_ref().map(|head| head.incarnation);
    if incarnation.is_none() && disk.exists(&log_dir.join(MARKER_NAME))? {
        survey.corrupt = Some(log_dir.join(FILE_NAME));
    }
    let lengths = slot_lengths(disk, dir)?;
    let last = lengths.keys().next_back().copied().unwrap_or(0);
    for (number, slot) in (0..=last).zip(0u32..) {
        let path = slot_path(dir, number);
        let len = lengths.get(&number).copied().unwrap_or(0);
        let start = match read_slot(disk, &path, HEADER_LEN as u64) {
            Err(error) if incarnation.is_none() && !is_resource_exhausted(&error) => {
                survey.corrupt = Some(path);
                continue;
            }
            start => start?,
        };
        let first = stamps(&start, slot).next();
        if first.map(|first| first.incarnation) > incarnation {
            // The head is lost or older than the frames. Without it, nothing tells which entries are void.
            return Ok(Survey { head: None, slots: Vec::new(), corrupt: Some(log_dir.join(FILE_NAME)) });
        }
        let is_current = |stamp: &Stamp| Some(stamp.incarnation) == incarnation;
        let is_blank = |stamp: &Stamp| frame::parse(&start, *stamp).is_some();
        survey.slots.extend(first.filter(|stamp| is_current(stamp) && !is_blank(stamp)));
        let was_complete = incarnation.is_some() && (number == 0 || number < last || first.is_some());
        let is_short = was_complete && len < u64::from(limits.slot_bytes);
        // A crash does not tear a header, which lies within one sector.
        let has_lost_start = first.is_none()
            && incarnation.is_some()
            && stamps(&read_slot(disk, &path, limits.frame_bytes as u64 + 2 * ALIGNMENT as u64)?, slot)
                .any(|stamp| is_current(&stamp));
        // An external folder is new for each process. Closing the journal raises the head's incarnation once.
        let is_foreign =
            dir != log_dir && first.is_some_and(|first| Some(first.incarnation.saturating_add(1)) < incarnation);
        if is_short || has_lost_start || is_foreign {
            survey.corrupt = Some(path);
        }
    }
    survey.slots.sort_unstable_by_key(|stamp| stamp.sequence);
    Ok(survey)
}

/// Reads the start of a slot. A missing slot is empty.
fn read_slot(disk: &dyn Disk, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let file = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let mut content = vec![0; usize::try_from(file.len()?.min(max_bytes)).map_err(io::Error::other)?];
    let read = file.read_at(&mut content, 0).map_err(|error| corrupt(path, &error))?;
    content.truncate(read);
    Ok(content)
}

/// Iterates over the intact frame headers of a slot, including those of earlier rotations.
fn stamps(content: &[u8], slot: u32) -> impl Iterator<Item = Stamp> {
    content.chunks(ALIGNMENT).enumerate().filter_map(move |(block, bytes)| {
        frame::parse_stamp(bytes).filter(|stamp| stamp.slot == slot && stamp.position as usize == block * ALIGNMENT)
    })
}

/// Removes the marker, the head and then the slots. Incarnation numbers start over, so a leftover frame could later be
/// mistaken for a valid one.
pub(super) fn remove_files(disk: &dyn Disk, dir: &Path) -> io::Result<Head> {
    for file in
        disk.list(dir)?.into_iter().filter(|entry| entry.name == MARKER_NAME || entry.name.starts_with(FILE_NAME))
    {
        disk.remove_file(&dir.join(file.name))?;
        disk.sync_dir(dir)?;
    }
    Ok(Head::default())
}

/// Replays the slot that starts with `first`. Returns false if it has lost a frame.
///
/// A crash tears only the last frame, or the frames of a freed slot whose reuse has begun. An invalid frame is
/// therefore lost if a later one has data that the segments lack.
fn replay_slot(
    dir: &Path,
    head: &Head,
    first: Stamp,
    restorer: &mut Restorer<'_>,
    replayed: &mut Replayed,
) -> io::Result<bool> {
    let content = read_slot(restorer.disk, &slot_path(dir, first.slot as usize), MAX_SLOT_BYTES)?;
    let mut consecutive: BTreeMap<SegmentKey<'_>, Vec<Entry<'_>>> = BTreeMap::new();
    let mut later = Vec::new();
    let mut next = first;
    for stamp in stamps(&content, first.slot) {
        if stamp.incarnation != next.incarnation || stamp.sequence < next.sequence || stamp.position < next.position {
            continue;
        }
        let Some((mut entries, frame_len)) = frame::parse(&content[stamp.position as usize..], stamp) else { continue };
        entries.retain(|entry| {
            let min_history = head.min_histories.get(entry.location.name);
            min_history.is_none_or(|history| entry.location.history >= *history) && has_valid_location(entry)
        });
        if stamp != next {
            later.extend(entries);
            continue;
        }
        for entry in entries {
            consecutive.entry((entry.location.name, entry.location.segment)).or_default().push(entry);
        }
        replayed.frames += 1;
        next.sequence += 1;
        next.position = next.position.saturating_add(u32::try_from(frame_len).unwrap_or(u32::MAX));
    }
    restorer.restore(consecutive)?;
    // Later frames are evidence only: record data can look like a frame.
    let is_lacking = |entry: &Entry<'_>| {
        let path = segment_path(restorer.dir, entry.location.name, entry.location.segment);
        restorer.disk.open(&path, OpenMode::Read).is_ok_and(|file| !has_entry(&*file, entry))
    };
    Ok(!later.iter().any(is_lacking))
}

fn segment_path(dir: &Path, name: &str, segment: i64) -> PathBuf {
    dir.join(name).join(FileName::live(segment, FileKind::Log).to_string())
}

/// Returns whether an entry refers to a possible segment location.
fn has_valid_location(entry: &Entry<'_>) -> bool {
    let end = entry.location.position.saturating_add(entry.data.len() as u64);
    let valid_name = !entry.location.name.contains('/') && parse_partition_dir(entry.location.name).is_some();
    valid_name && entry.location.segment >= 0 && end <= i32::MAX as u64
}

/// Writes an entry's data unless the segment already has it. Returns the number of bytes written.
fn restore_entry(file: &dyn DiskFile, entry: &Entry<'_>) -> io::Result<u64> {
    if has_entry(file, entry) {
        return Ok(0);
    }
    file.write_at(&[IoSlice::new(entry.data)], entry.location.position)?;
    Ok(entry.data.len() as u64)
}

/// Returns whether a segment holds an entry's data in a readable state.
fn has_entry(file: &dyn DiskFile, entry: &Entry<'_>) -> bool {
    let mut existing = vec![0; entry.data.len()];
    file.read_at(&mut existing, entry.location.position).is_ok_and(|read| existing[..read] == *entry.data)
}
