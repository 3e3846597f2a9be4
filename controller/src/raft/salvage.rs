//! Checks the metadata folder before it is opened, and replaces a damaged one with its intact part.
//!
//! The new folder holds the newest intact snapshot and the entries that follow it without a gap. If that is less than
//! the node had, it also holds a [`Missing`] record. It is written under another name and renamed, and the damaged
//! folder is kept.

mod scan;

use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_storage::io::{Disk, OpenMode, is_resource_exhausted, replace_file};

use super::{
    LogId, SnapshotMeta, Vote,
    history::Position,
    log_store::{self, MARKER_FILE},
    missing::Missing,
    quorum_state::{self, QuorumState},
    snapshot,
};
use crate::service::MetadataStorage;
use scan::{Found, Scan};

/// The new folder while it is written. Its quorum state is written last.
const STAGING: &str = "__cluster_metadata.new";
/// The prefix of folders with damaged files. A number follows.
const SET_ASIDE: &str = "__cluster_metadata.damaged.";
/// A running node copies no more damaged files once this many folders exist.
const MAX_COPIES: usize = 8;
/// A read error costs at most this many bytes.
const READ_BYTES: usize = 16 << 10;

/// What the metadata folder holds.
pub(crate) struct Inspection {
    /// Each names a damaged file.
    pub(crate) findings: Vec<String>,
    identity: QuorumState,
    state: Option<QuorumState>,
    snapshot: Option<(SnapshotMeta, PathBuf)>,
    scan: Scan,
    /// What an earlier start found missing and has not restored yet.
    earlier: Option<Missing>,
}

impl Inspection {
    /// Reads every file. Changes nothing, except that it completes an interrupted replacement. Blocks.
    pub(crate) fn run(storage: &MetadataStorage, node_id: u32, directory_id: Uuid) -> io::Result<Self> {
        let disk = &*storage.disk;
        let dir = log_store::directory(storage);
        if !disk.exists(&dir)? && disk.exists(&storage.log_dir.join(STAGING).join(quorum_state::FILE_NAME))? {
            rename(storage, &storage.log_dir.join(STAGING), &dir)?;
        }
        let mut inspection = Self {
            findings: Vec::new(),
            identity: QuorumState { node_id, directory_id, ..QuorumState::default() },
            state: None,
            snapshot: None,
            scan: Scan::default(),
            earlier: Missing::read(disk, &dir)?,
        };
        let files = if disk.exists(&dir)? { disk.list(&dir)? } else { Vec::new() };
        let has = |suffix| files.iter().any(|file| file.name.ends_with(suffix));
        let is_new = !has(".log") && !disk.exists(&storage.log_dir.join(MARKER_FILE))?;
        // Only log recovery can read the files that release 0.1 reused.
        if is_new || has(".log.recycled") {
            return Ok(inspection);
        }
        for file in files.iter().filter(|file| !file.is_dir) {
            inspection.add_file(disk, &dir.join(&file.name))?;
        }
        inspection.compare(&dir);
        Ok(inspection)
    }

    fn add_file(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let Content { bytes, unreadable_end } = Content::read(disk, path)?;
        if unreadable_end > 0 {
            self.findings.push(format!("{} cannot be read", path.display()));
        }
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if name == quorum_state::FILE_NAME {
            self.state = quorum_state::newest(&bytes).map(|(_, (_, state))| state);
            if let Some(state) = &self.state {
                quorum_state::check_identity(state, self.identity.node_id, self.identity.directory_id)?;
            }
        } else if name.ends_with(snapshot::SUFFIX) {
            match snapshot::check_file(path, bytes)? {
                Some(meta) => self.snapshot = Some((meta, path.to_owned())),
                None => self.findings.push(format!("the snapshot {} is corrupt", path.display())),
            }
        } else if let Some(base) = name.strip_suffix(".log").and_then(|base| base.parse::<i64>().ok()) {
            self.scan.add_segment(path, base.unsigned_abs(), &bytes, unreadable_end);
        }
        Ok(())
    }

    /// Finds the damage that shows only between files.
    fn compare(&mut self, dir: &Path) {
        self.scan.drop_wrong_terms(self.state.as_ref());
        let start = next_index(self.state.and_then(|state| state.purged));
        let state_file = quorum_state::FILE_NAME;
        if self.is_vote_lost() {
            let fault = if self.state.is_some() { "is older than the log" } else { "is missing or corrupt" };
            self.findings.push(format!("{} {fault}", dir.join(state_file).display()));
        }
        if self.snapshot_end() < start {
            self.findings.push(format!("{} has no intact snapshot that reaches offset {}", dir.display(), start - 1));
        }
        let start = if self.is_vote_lost() { self.snapshot_end() } else { start };
        let end = start + self.scan.run_from(start).count() as u64;
        if end < self.durable_end() {
            let file = self.scan.file_of(end).map_or_else(|| dir.join(segment_name(end)), Path::to_owned);
            self.findings.push(format!("{} is corrupt or missing at offset {end}", file.display()));
        }
    }

    fn snapshot_last(&self) -> Option<LogId> {
        self.snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id)
    }

    fn snapshot_end(&self) -> u64 {
        next_index(self.snapshot_last())
    }

    /// The index below which a bad entry is damage, and not a write that a crash interrupted.
    fn durable_end(&self) -> u64 {
        let recorded = self.state.map_or(0, |state| state.proven.max(next_index(state.purged)));
        let found = if self.is_vote_lost() { self.scan.end() } else { 0 };
        recorded.max(found).max(self.scan.doubtful_end)
    }

    fn last_term(&self) -> u64 {
        self.scan.last().max(self.snapshot_last()).map_or(0, |last| last.leader_id.term)
    }

    fn vote(&self) -> Option<Vote> {
        self.state.and_then(|state| state.vote)
    }

    fn is_vote_lost(&self) -> bool {
        self.state.is_none() || self.vote().map_or(0, |vote| vote.leader_id.term) < self.last_term()
    }

    /// The entries that continue the snapshot.
    fn kept(&self) -> impl Iterator<Item = &Found> {
        self.scan.run_from(self.snapshot_end()).take_while(|found| Some(found.id) > self.snapshot_last())
    }

    /// The term of an intact entry.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        self.scan.run_from(index).next().map(|found| found.id.leader_id.term)
    }

    /// Whether the newest readable membership has a voter other than this node.
    pub(crate) fn has_other_voters(&self) -> bool {
        let in_log = self.scan.membership.as_ref().filter(|(index, _)| *index >= self.snapshot_end());
        let in_snapshot = self.snapshot.as_ref().map(|(meta, _)| meta.last_membership.membership());
        let membership = in_log.map(|(_, membership)| membership).or(in_snapshot);
        membership.is_some_and(|membership| membership.voter_ids().any(|id| id != u64::from(self.identity.node_id)))
    }

    /// What only other nodes can supply.
    pub(crate) fn missing(&self) -> Option<Missing> {
        if self.findings.is_empty() {
            return self.earlier.clone();
        }
        let kept_end = self.snapshot_end() + self.kept().count() as u64;
        let is_end_unknown = self.state.is_none() && (kept_end == 0 || self.scan.file_of(u64::MAX).is_none());
        let last = self.scan.last().filter(|last| last.index + 1 >= self.durable_end());
        let term = self.vote().filter(|_| !self.is_vote_lost()).map_or(u64::MAX, |vote| vote.leader_id.term);
        let bound = last.map_or(Position { term, index: u64::MAX }, Position::from);
        let earlier = self.earlier.clone().unwrap_or_default();
        let up_to = (is_end_unknown || kept_end < self.durable_end()).then_some(bound).max(earlier.entries_up_to);
        let vote = earlier.vote || (self.is_vote_lost() && (up_to.is_some() || self.has_other_voters()));
        (vote || up_to.is_some()).then(|| Missing { cause: self.findings.join("; "), entries_up_to: up_to, vote })
    }

    /// Sets the folder aside and puts its intact part in its place. Blocks.
    pub(crate) fn replace(&self, storage: &MetadataStorage) -> io::Result<()> {
        let disk = &*storage.disk;
        let dir = log_store::directory(storage);
        let new = storage.log_dir.join(STAGING);
        if disk.exists(&new)? {
            disk.remove_dir_all(&new)?;
        }
        disk.create_dir_all(&new)?;
        disk.sync_dir(&storage.log_dir)?;
        if let Some((_, path)) = &self.snapshot {
            copy(disk, path, &new)?;
        }
        let kept: Vec<_> = self.kept().collect();
        for run in kept.chunk_by(|a, b| a.file == b.file) {
            let bytes = Content::read(disk, &run[0].file)?.bytes;
            let batches: Vec<_> = run.iter().filter_map(|found| bytes.get(found.bytes.clone())).collect();
            replace_file(disk, &new.join(segment_name(run[0].id.index)), &batches.concat())?;
        }
        let missing = self.missing();
        if let Some(missing) = &missing {
            missing.write(disk, &new)?;
        }
        let last = kept.last().map(|found| found.id).or(self.snapshot_last());
        let vote = match self.is_vote_lost() {
            true => Some(Vote::new(self.last_term(), self.identity.node_id.into())),
            // Not as a committed vote: a former leader must not resume.
            false => self.vote().map(|vote| Vote::new(vote.leader_id.term, vote.leader_id.voted_for)),
        };
        let committed = self.state.and_then(|state| state.committed).min(last);
        let state =
            QuorumState { vote, committed, purged: self.snapshot_last(), proven: next_index(last), ..self.identity };
        quorum_state::create(disk, &new, &state)?;
        let kept_in = disk.exists(&dir)?.then(|| unused_folder(storage)).transpose()?;
        if let Some(folder) = &kept_in {
            rename(storage, &dir, folder)?;
        }
        rename(storage, &new, &dir)?;
        tracing::error!(
            damage = self.findings.join("; "),
            kept_in = kept_in.map(|folder| folder.display().to_string()),
            needs_other_voters = missing.is_some(),
            "the metadata log is damaged; set it aside and continuing from its intact part. Check the disk"
        );
        Ok(())
    }
}

fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}

pub(crate) fn segment_name(base: u64) -> String {
    format!("{base:020}.log")
}

fn rename(storage: &MetadataStorage, from: &Path, to: &Path) -> io::Result<()> {
    storage.disk.rename(from, to)?;
    storage.disk.sync_dir(&storage.log_dir)
}

/// Lists the folders that hold damaged files. Blocks.
pub(crate) fn set_aside_folders(storage: &MetadataStorage) -> io::Result<Vec<PathBuf>> {
    let entries = storage.disk.list(&storage.log_dir)?.into_iter();
    Ok(entries.filter(|entry| entry.name.starts_with(SET_ASIDE)).map(|it| storage.log_dir.join(it.name)).collect())
}

fn unused_folder(storage: &MetadataStorage) -> io::Result<PathBuf> {
    let used = set_aside_folders(storage)?;
    let numbers = used.iter().filter_map(|folder| folder.extension()?.to_str()?.parse::<u32>().ok());
    Ok(storage.log_dir.join(format!("{SET_ASIDE}{}", numbers.max().map_or(1, |last| u64::from(last) + 1))))
}

/// Copies what is readable of the damaged files of a running node. Blocks.
pub(crate) fn copy_aside(storage: &MetadataStorage, files: &[PathBuf]) -> io::Result<()> {
    if set_aside_folders(storage)?.len() >= MAX_COPIES {
        return Err(io::Error::other(format!("{MAX_COPIES} folders with damaged files exist already")));
    }
    let folder = unused_folder(storage)?;
    storage.disk.create_dir_all(&folder)?;
    storage.disk.sync_dir(&storage.log_dir)?;
    files.iter().try_for_each(|file| copy(&*storage.disk, file, &folder))
}

fn copy(disk: &dyn Disk, file: &Path, folder: &Path) -> io::Result<()> {
    replace_file(disk, &folder.join(file.file_name().unwrap_or_default()), &Content::read(disk, file)?.bytes)
}

/// A file's bytes, with zeros where the disk returned an error. A missing file is empty.
#[derive(Default)]
pub(crate) struct Content {
    pub(crate) bytes: Bytes,
    /// The position after the last unreadable byte; 0 if there is none.
    unreadable_end: usize,
}

impl Content {
    /// Fails for causes other than damage, such as a missing permission. Blocks.
    pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let file = match disk.open(path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => file.map_err(named)?,
        };
        let len = file.len().map_err(named)?.min(snapshot::MAX_SNAPSHOT);
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        let mut unreadable_end = 0;
        for (position, chunk) in (0..).step_by(READ_BYTES).zip(bytes.chunks_mut(READ_BYTES)) {
            match file.read_at(chunk, position as u64) {
                Ok(_) => {}
                Err(error) if is_resource_exhausted(&error) => return Err(named(error)),
                Err(_) => unreadable_end = position + chunk.len(),
            }
        }
        Ok(Self { bytes: bytes.into(), unreadable_end })
    }
}
