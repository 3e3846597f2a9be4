//! The kinds of damage, the kinds of files, and how one is applied to the other.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::record::{BatchHeader, split};
use goatq_storage::io::Disk;
use goatq_storage::io::sim::{SECTOR, SimDisk};
use goatq_storage::layout::partition_metadata;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::machine::{DATA, Machine};
use goatq_traffic::history::PartitionKey;

/// The fields of a batch header that its CRC does not cover.
const BASE_OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
const LEADER_EPOCH: Range<usize> = 12..16;
/// The node whose saved high watermarks get damage. The others need theirs to tell damage from a torn write.
const LOSES_HIGH_WATERMARKS: i32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    FlippedBit,
    /// A bit of a batch's base offset, or of an offset in a text file, which stays well-formed.
    FlippedOffset,
    FlippedLength,
    FlippedEpoch,
    ZeroedBlock,
    Truncation,
    Deletion,
    OlderCopy,
    ReadError,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum File {
    OldestSegment,
    MiddleSegment,
    ActiveSegment,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    Snapshot,
    Epochs,
    TopicId,
    RecoveryPoints,
    LogStarts,
    CleanerOffsets,
    HighWatermarks,
}

impl File {
    pub(crate) const SEGMENTS: [Self; 3] = [Self::OldestSegment, Self::MiddleSegment, Self::ActiveSegment];
    pub(crate) const DERIVED: [Self; 6] =
        [Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::Snapshot, Self::Epochs, Self::TopicId];
    pub(crate) const CHECKPOINTS: [Self; 4] =
        [Self::RecoveryPoints, Self::LogStarts, Self::CleanerOffsets, Self::HighWatermarks];

    /// Returns the kinds of damage that such a file can have.
    pub(crate) fn kinds(self) -> Vec<Kind> {
        let mut kinds = vec![Kind::FlippedBit, Kind::ZeroedBlock, Kind::Truncation, Kind::Deletion, Kind::ReadError];
        match self {
            // A snapshot never changes, so it has no older copy.
            Self::Snapshot => {}
            Self::OffsetIndex | Self::TimeIndex | Self::TxnIndex | Self::TopicId => kinds.push(Kind::OlderCopy),
            _ => kinds.extend([Kind::OlderCopy, Kind::FlippedOffset]),
        }
        if Self::SEGMENTS.contains(&self) {
            kinds.extend([Kind::FlippedLength, Kind::FlippedEpoch]);
        }
        kinds
    }

    fn suffix(self) -> &'static str {
        match self {
            Self::OldestSegment | Self::MiddleSegment | Self::ActiveSegment => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
            Self::Epochs => "leader-epoch-checkpoint",
            Self::TopicId => "partition.metadata",
            Self::RecoveryPoints => "recovery-point-offset-checkpoint",
            Self::LogStarts => "log-start-offset-checkpoint",
            Self::CleanerOffsets => "cleaner-offset-checkpoint",
            Self::HighWatermarks => "replication-offset-checkpoint",
        }
    }

    /// Returns false for a checkpoint file that is missing, unreadable or incomplete.
    pub(crate) fn is_restored(self, disk: &SimDisk) -> bool {
        let is_whole = |content: Vec<u8>| {
            // A node that has lost the start offsets first writes a file with only the checksum.
            let is_empty = self == Self::LogStarts && content.starts_with(b"0\n1\n");
            !is_empty && content.starts_with(b"0\n") && content.trim_ascii_end().ends_with(b" 0 0")
        };
        !Self::CHECKPOINTS.contains(&self) || disk.inspect(&Path::new(DATA).join(self.suffix())).is_ok_and(is_whole)
    }

    /// Picks a file of this kind, if the replica has one.
    pub(crate) fn find(self, disk: &SimDisk, (topic, index): &PartitionKey, rng: &mut StdRng) -> Option<PathBuf> {
        let mut dir = PathBuf::from(DATA);
        if !Self::CHECKPOINTS.contains(&self) {
            dir.push(format!("{topic}-{index}"));
        }
        let mut files = disk.list(&dir).ok()?;
        files.retain(|file| file.name.ends_with(self.suffix()) && (file.len > 0 || Self::SEGMENTS.contains(&self)));
        let last = files.len().checked_sub(1)?;
        let chosen = match self {
            Self::OldestSegment => (last > 0).then_some(0)?,
            Self::MiddleSegment => (last > 1).then(|| rng.random_range(1..last))?,
            Self::ActiveSegment | Self::Snapshot => last,
            _ => rng.random_range(0..=last),
        };
        Some(dir.join(&files[chosen].name))
    }
}

/// One piece of damage to a replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Damage {
    pub(crate) kind: Kind,
    pub(crate) file: File,
    /// Where in the file, in percent of its content.
    pub(crate) percent: usize,
}

impl Damage {
    /// Returns an offset that recovery must know to have existed, if the damage could pass for a torn write. That is so
    /// in the last segment with records. Recovery also gives up unreadable bytes only in a log known to be replicated.
    fn needs_saved_offset(self, disk: &SimDisk, path: &Path, content: &Bytes, at: usize) -> Option<i64> {
        let (name, files) = (path.file_name()?.to_str()?, disk.list(path.parent()?).ok()?);
        let base = base_offset(name)?;
        let later = files.iter().filter(|file| base_offset(&file.name) > Some(base));
        let mut later = later.filter_map(|file| disk.inspect(&path.with_file_name(&file.name)).ok());
        if later
            .any(|content| split(&content.into()).next().is_some_and(|it| it.is_ok_and(|it| it.verify_crc().is_ok())))
        {
            return (self.kind == Kind::ReadError).then_some(0);
        }
        let index = batch_ranges(content).iter().rposition(|batch| self.kind == Kind::OlderCopy || batch.start <= at);
        let batch = index.and_then(|index| split(content).nth(index)?.ok());
        Some(batch.map_or(i64::MAX, |batch| batch.header().base_offset))
    }
}

/// Damages files, and keeps the older copies for that.
pub(crate) struct Injector {
    pub(crate) rng: StdRng,
    /// Whether damage may pass for a torn write. Only a replica that runs at the next start can then reveal it.
    pub(crate) may_look_torn: bool,
    /// Whether damage may move records within a gap. Readers get wrong offsets until the replicas are compared.
    pub(crate) may_move_records: bool,
    /// The first content of each node's files.
    older: BTreeMap<(i32, PathBuf), Vec<u8>>,
}

impl Injector {
    pub(crate) fn new(rng: StdRng) -> Self {
        Self { rng, may_look_torn: true, may_move_records: true, older: BTreeMap::new() }
    }

    /// Copies the files that have no older copy yet.
    pub(crate) fn copy_files(&mut self, machine: &Machine) {
        let disk = machine.disk();
        let mut dirs = vec![PathBuf::from(DATA)];
        while let Some(dir) = dirs.pop() {
            for entry in disk.list(&dir).unwrap_or_default() {
                let path = dir.join(&entry.name);
                if entry.is_dir {
                    dirs.push(path);
                } else if entry.len > 0 && !entry.name.starts_with('.') {
                    let copy = self.older.entry((machine.id, path.clone()));
                    copy.or_insert_with(|| disk.inspect(&path).unwrap_or_default());
                }
            }
        }
    }

    /// Damages a file and describes that. Returns `None` if there is no such file, or if it would stay the same.
    pub(crate) fn apply(&mut self, machine: &Machine, key: &PartitionKey, damage: Damage) -> Option<String> {
        let disk = machine.disk();
        let path = damage.file.find(&disk, key, &mut self.rng)?;
        let before = Bytes::from(disk.inspect(&path).ok()?);
        let batches = if File::SEGMENTS.contains(&damage.file) { batch_ranges(&before) } else { Vec::new() };
        // A segment may end in padding.
        let len = batches.last().map_or(before.len(), |batch| batch.end);
        let at = (len > 0).then_some(len * damage.percent / 100)?;
        if !self.may_look_torn
            && let Some(offset) = damage.needs_saved_offset(&disk, &path, &before, at)
        {
            saved_high_watermark(&disk, key).filter(|saved| *saved > offset && machine.id != LOSES_HIGH_WATERMARKS)?;
        }
        if !self.may_look_torn && damage.file == File::HighWatermarks && machine.id != LOSES_HIGH_WATERMARKS {
            return None;
        }
        let batch = batches.iter().find(|batch| batch.contains(&at)).map(|batch| batch.start);
        let block_start = at - at % SECTOR as usize;
        let block = block_start..len.min(block_start + SECTOR as usize);
        let mut content = before.to_vec();
        match damage.kind {
            Kind::FlippedBit => content[at] ^= 1 << self.rng.random_range(0..8),
            Kind::FlippedOffset if batch.is_none() => content[last_digit(&before, key, at)?] ^= 1,
            Kind::FlippedOffset => self.flip(&mut content[batch?..][BASE_OFFSET]),
            Kind::FlippedLength => self.flip(&mut content[batch?..][LENGTH]),
            Kind::FlippedEpoch => self.flip(&mut content[batch?..][LEADER_EPOCH]),
            Kind::ZeroedBlock => content[block].fill(0),
            // A segment that ends with a whole batch looks intact.
            Kind::Truncation => content.truncate(batch.filter(|_| self.rng.random()).unwrap_or(at)),
            Kind::OlderCopy => content = self.older_copy(machine.id, damage.file, &path)?,
            Kind::Deletion => disk.remove_file(&path).and(disk.sync_dir(path.parent()?)).ok()?,
            Kind::ReadError => disk.make_unreadable(&path, block.start as u64..block.end as u64).ok()?,
        }
        if !self.may_move_records && batch.is_some() && has_moved_within_gap(&disk, &path, &before, &content) {
            return None;
        }
        if !matches!(damage.kind, Kind::Deletion | Kind::ReadError) {
            (content != before).then(|| disk.overwrite(&path, &content))?.ok()?;
        }
        let mut state = machine.state.lock();
        state.has_damage = true;
        if File::SEGMENTS.contains(&damage.file) {
            Arc::make_mut(&mut state.damaged_logs).insert(key.clone());
        }
        let Damage { kind, file, .. } = damage;
        Some(format!("damage on {}: {kind:?}.{file:?} near byte {at} of {len} in {}", machine.host, path.display()))
    }

    /// Flips a bit of a big-endian number. Often it is a low one, so that the number stays plausible.
    fn flip(&mut self, field: &mut [u8]) {
        let bits = if self.rng.random() { 2 } else { 8 * field.len() };
        let bit = self.rng.random_range(0..bits);
        field[field.len() - 1 - bit / 8] ^= 1 << (bit % 8);
    }

    fn older_copy(&mut self, node: i32, file: File, path: &Path) -> Option<Vec<u8>> {
        match file {
            // From an earlier topic of the same name.
            File::TopicId => Some(partition_metadata::encode(Uuid::from_u128(self.rng.random())).into()),
            _ => self.older.get(&(node, path.to_owned())).cloned(),
        }
    }
}

fn saved_high_watermark(disk: &SimDisk, (topic, index): &PartitionKey) -> Option<i64> {
    let content = disk.inspect(&Path::new(DATA).join(File::HighWatermarks.suffix())).ok()?;
    let prefix = format!("{topic} {index} ");
    std::str::from_utf8(&content).ok()?.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

/// Returns whether a batch of records has another offset, and the log's offsets are still in order.
fn has_moved_within_gap(disk: &SimDisk, path: &Path, before: &Bytes, after: &[u8]) -> bool {
    let headers = |segment: &Bytes| Vec::from_iter(split(segment).map_while(Result::ok).map(|batch| *batch.header()));
    let (before, after) = (headers(before), headers(&Bytes::copy_from_slice(after)));
    let Some(index) = before.iter().zip(&after).position(|(old, new)| old.base_offset != new.base_offset) else {
        return false;
    };
    let segment_start = path.file_name().and_then(|name| base_offset(name.to_str()?)).unwrap_or(0);
    let start = before[..index].last().map_or(segment_start, BatchHeader::next_offset);
    let moved = &after[index];
    let next = before.get(index + 1).map(|next| next.base_offset);
    let end = next.or_else(|| next_segment_start(disk, path, segment_start));
    let fits = moved.base_offset >= start && end.is_some_and(|end| moved.last_offset() < end);
    fits && moved.crc == before[index].crc && moved.record_count > 0 && !moved.is_control()
}

fn next_segment_start(disk: &SimDisk, path: &Path, start: i64) -> Option<i64> {
    let files = disk.list(path.parent()?).ok()?;
    files.iter().filter_map(|file| base_offset(&file.name)).filter(|base| *base > start).min()
}

/// Returns `None` unless the name is that of a segment's `.log` file.
fn base_offset(name: &str) -> Option<i64> {
    name.strip_suffix(".log")?.parse().ok()
}

fn batch_ranges(segment: &Bytes) -> Vec<Range<usize>> {
    let mut end = 0;
    let ranges = split(segment).map_while(Result::ok).map(|batch| {
        let start = end;
        end += batch.size();
        start..end
    });
    ranges.collect()
}

/// Returns the position of the last digit in the partition's line of a text file, or else in the entry near `at`.
fn last_digit(content: &[u8], (topic, index): &PartitionKey, at: usize) -> Option<usize> {
    let text = std::str::from_utf8(content).ok()?;
    let from = text.find(&format!("\n{topic} {index} ")).map_or(at.max(text.find(' ')?), |newline| newline + 1);
    Some(from + text.get(from..)?.find('\n')? - 1)
}
