//! Journal replay after a crash: writes journaled data to the segments that lack it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    frame::{self, Entry, HEADER_LEN, Stamp},
    head::{FILE_NAME, Head},
    prepare::slot_path,
};
use crate::io::direct::ALIGNMENT;
use crate::io::{Disk, DiskFile, OpenMode, parallel};
use crate::layout::names::parse_partition_dir;
use crate::segment::format::{FileKind, FileName};

/// Maximum size of a slot file.
const MAX_SLOT_BYTES: u64 = 64 << 20;
/// Upper bound on the number of slots, far above any real configuration.
const MAX_SLOTS: usize = 1 << 10;

/// Statistics of a journal replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Valid frames found.
    pub frames: u64,
    /// Bytes that were missing from segments and were rewritten.
    pub bytes: u64,
    /// Segment files that the frames referenced.
    pub files: usize,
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
                // Sync a file once even if it needed no write: a killed process may have left its data in the page cache.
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

/// Replays the journal into the segments, syncs them and empties the journal. Returns the new head, and adds the synced
/// segment files to `synced`. Holds at most `max_files` of them open.
pub(super) fn replay(
    disk: &dyn Disk,
    dir: &Path,
    clean_shutdown: bool,
    (threads, max_files): (usize, usize),
    synced: &mut SyncedFiles,
) -> io::Result<(Head, Replayed)> {
    let Some(mut head) = Head::read(disk, dir)? else {
        remove_slots(disk, dir)?;
        return Ok((Head::default(), Replayed::default()));
    };
    let slots = valid_slots(disk, dir, head.incarnation)?;
    let mut replayed = Replayed::default();
    if slots.is_empty() {
        return Ok((head, replayed));
    }
    if !clean_shutdown {
        let max_files = max_files.max(1);
        let mut restorer = Restorer { disk, dir, threads, max_files, open: BTreeMap::new(), synced, written_bytes: 0 };
        for (sequence, slot) in &slots {
            let stamp = Stamp { incarnation: head.incarnation, sequence: *sequence, slot: *slot, position: 0 };
            replayed.frames += replay_slot(&head, stamp, &mut restorer)?;
        }
        restorer.sync()?;
        replayed.bytes = restorer.written_bytes;
        replayed.files = synced.values().map(BTreeSet::len).sum();
        let Replayed { frames, bytes, files } = replayed;
        tracing::info!(dir = %dir.display(), frames, bytes, files, "replayed journal after unclean shutdown");
    }
    head = Head { incarnation: head.incarnation.saturating_add(1), min_histories: BTreeMap::new() };
    head.write(disk, dir)?;
    Ok((head, replayed))
}

/// Removes all slot files. Without a head file, incarnation numbers start over, so a leftover frame could later be
/// mistaken for a valid one.
fn remove_slots(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let is_slot = |name: &str| name.strip_prefix(FILE_NAME).is_some_and(|rest| rest.starts_with('-'));
    let slots = disk.list(dir)?.into_iter().filter(|entry| is_slot(&entry.name));
    slots.into_iter().try_for_each(|slot| disk.remove_file(&dir.join(slot.name)))
}

/// Returns the first sequence number and the index of each slot that starts with a frame of this incarnation, in
/// sequence order.
fn valid_slots(disk: &dyn Disk, dir: &Path, incarnation: u64) -> io::Result<Vec<(u64, u32)>> {
    let mut slots = Vec::new();
    for (number, slot) in (0..MAX_SLOTS).zip(0u32..) {
        let mut first = [0; HEADER_LEN];
        let read = match disk.open(&slot_path(dir, number), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            file => file?.read_at(&mut first, 0)?,
        };
        let stamp = frame::parse_stamp(&first[..read]);
        let stamp = stamp.filter(|stamp| (stamp.incarnation, stamp.slot, stamp.position) == (incarnation, slot, 0));
        slots.extend(stamp.map(|stamp| (stamp.sequence, slot)));
    }
    slots.sort_unstable();
    Ok(slots)
}

/// Replays the slot that starts with `stamp`, and returns the number of its valid frames.
fn replay_slot(head: &Head, mut stamp: Stamp, restorer: &mut Restorer<'_>) -> io::Result<u64> {
    let number = usize::try_from(stamp.slot).unwrap_or(usize::MAX);
    let file = restorer.disk.open(&slot_path(restorer.dir, number), OpenMode::Read)?;
    let len = usize::try_from(file.len()?.min(MAX_SLOT_BYTES)).map_err(io::Error::other)?;
    let mut content = vec![0; len];
    let read = file.read_at(&mut content, 0)?;
    let mut work: BTreeMap<SegmentKey<'_>, Vec<Entry<'_>>> = BTreeMap::new();
    let (mut rest, mut frames) = (&content[..read], 0);
    while let Some((entries, frame_len)) = frame::parse(rest, stamp) {
        for entry in entries {
            let invalidated =
                head.min_histories.get(entry.location.name).is_some_and(|history| entry.location.history < *history);
            if !invalidated && has_valid_location(&entry) {
                work.entry((entry.location.name, entry.location.segment)).or_default().push(entry);
            }
        }
        frames += 1;
        stamp.sequence += 1;
        stamp.position = stamp.position.saturating_add(u32::try_from(frame_len).unwrap_or(u32::MAX));
        rest = rest.get(frame_len..).unwrap_or_default();
        debug_assert!(frame_len.is_multiple_of(ALIGNMENT));
    }
    restorer.restore(work)?;
    Ok(frames)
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
    let mut existing = vec![0; entry.data.len()];
    let read = file.read_at(&mut existing, entry.location.position)?;
    if existing[..read] == *entry.data {
        return Ok(0);
    }
    file.write_at(&[IoSlice::new(entry.data)], entry.location.position)?;
    Ok(entry.data.len() as u64)
}
