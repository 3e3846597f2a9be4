//! The `quorum-state.bin` file: the vote, commit index, recovery point and purge point.
//!
//! The file has two slots of one disk sector each. A slot holds a magic number, version, sequence number, the values
//! and a CRC; the newer valid slot wins. Every write goes to the slot that does not hold the last synced state, so that
//! state survives a lost or torn write.
//!
//! The vote and purge point are synced before they take effect. The commit index and recovery point are written without
//! a sync, because losing them costs only a scan and a replay.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, BufMut};
use goatq_protocol::Uuid;
use goatq_storage::io::{Disk, DiskFile, OpenMode, replace_file};
use parking_lot::Mutex;

use super::{LogId, Vote, disk::blocking, log_id, salvage::Content};

/// Name of the file in the directory of the metadata log.
pub const FILE_NAME: &str = "quorum-state.bin";

const SLOT_BYTES: usize = 512;
const MAGIC: u32 = 0x6751_5354;
const VERSION: u16 = 1;
/// Bytes used in a slot, including the trailing CRC.
const USED_BYTES: usize = 4 + 2 + 8 + 4 + 16 + 18 + 17 + 17 + 8 + 4;

/// The contents of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct QuorumState {
    /// The node id. A mismatch means that a disk was swapped.
    pub(crate) node_id: u32,
    /// The log directory id, checked in the same way.
    pub(crate) directory_id: Uuid,
    /// The last vote given or leader accepted.
    pub(crate) vote: Option<Vote>,
    /// A lower bound on the last committed entry.
    pub(crate) committed: Option<LogId>,
    /// The last entry purged from the log because a snapshot covers it.
    pub(crate) purged: Option<LogId>,
    /// The recovery point. Entries below this index were durable, so corruption there is bit rot and not a torn tail.
    /// It is lowered before truncation.
    pub(crate) proven: u64,
}

/// The open file with its content.
#[derive(Debug)]
pub(crate) struct QuorumStateFile {
    pub(super) slots: StateSlots,
    state: QuorumState,
    sequence: u64,
    /// The slot that holds the last synced state.
    synced_slot: usize,
    /// Whether the async methods write on the blocking pool.
    pub(super) offload: bool,
}

/// The open file and the bytes that it should hold. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct StateSlots(Arc<Mutex<Slots>>);

#[derive(Debug)]
struct Slots {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    content: [[u8; SLOT_BYTES]; 2],
}

impl StateSlots {
    /// Returns the file's path if it holds other bytes. Blocks.
    pub(crate) fn damaged(&self, disk: &dyn Disk) -> io::Result<Option<PathBuf>> {
        let slots = self.0.lock();
        Ok((Content::read(disk, &slots.path)?.bytes != slots.content.as_flattened()).then(|| slots.path.clone()))
    }

    /// Replaces the file with a new one. Blocks.
    pub(crate) fn rewrite(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut slots = self.0.lock();
        let temporary = slots.path.with_extension("bin.tmp");
        // Both are opened first: after the rename, no vote may go to the old file.
        let dir = disk.open_dir(slots.path.parent().unwrap_or(&slots.path))?;
        let file = disk.open(&temporary, OpenMode::Create)?;
        file.write_at(&[IoSlice::new(slots.content.as_flattened())], 0)?;
        file.sync_now()?;
        disk.rename(&temporary, &slots.path)?;
        slots.file = file;
        dir.sync_now()
    }

    /// Returns the file that was written.
    fn write(&self, slot: usize, content: &[u8; SLOT_BYTES]) -> io::Result<Arc<dyn DiskFile>> {
        let mut slots = self.0.lock();
        slots.content[slot] = *content;
        slots.file.write_at(&[IoSlice::new(content)], (slot * SLOT_BYTES) as u64)?;
        Ok(slots.file.clone())
    }
}

/// Writes a new file durably. Blocks.
pub(super) fn create(disk: &dyn Disk, dir: &Path, state: &QuorumState) -> io::Result<()> {
    replace_file(disk, &dir.join(FILE_NAME), &[encode(1, state), encode(0, state)].concat())
}

/// Returns the newer valid slot of a file, with its sequence number and state.
pub(super) fn newest(bytes: &[u8]) -> Option<(usize, (u64, QuorumState))> {
    let slots = bytes.chunks(SLOT_BYTES).take(2).enumerate();
    slots.filter_map(|(slot, bytes)| Some((slot, decode(bytes)?))).max_by_key(|(_, (sequence, _))| *sequence)
}

impl QuorumStateFile {
    /// Opens the file, or creates it with the given identity. Blocks.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path, node_id: u32, directory_id: Uuid) -> io::Result<QuorumStateFile> {
        let path = dir.join(FILE_NAME);
        let exists = disk.exists(&path)?;
        if !exists {
            let state = QuorumState { node_id, directory_id, ..QuorumState::default() };
            create(disk, dir, &state)?;
        }
        let file = disk.open(&path, OpenMode::Write)?;
        let mut content = [[0; SLOT_BYTES]; 2];
        file.read_at(content.as_flattened_mut(), 0)?;
        let Some((slot, (sequence, state))) = newest(content.as_flattened()) else {
            let reason = format!("{} holds no valid state: both copies are corrupt", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        };
        check_identity(&state, node_id, directory_id)?;
        // A killed process may have left the newer copy unsynced. Sync it before relying on it.
        if exists {
            file.sync_now()?;
        }
        if decode(&content[1 - slot]).is_none() {
            tracing::warn!(file = %path.display(), "one copy of the quorum state is corrupt or torn; using the other");
        }
        let slots = StateSlots(Arc::new(Mutex::new(Slots { path, file, content })));
        Ok(QuorumStateFile { slots, state, sequence, synced_slot: slot, offload: false })
    }

    /// Returns the current state.
    pub(crate) fn state(&self) -> &QuorumState {
        &self.state
    }

    /// Writes a state; it is durable when this returns. After an error the file must not be written again.
    pub(crate) async fn save(&mut self, state: QuorumState) -> io::Result<()> {
        self.state = state;
        blocking(self.offload, self.next_write()).await?.sync().await?;
        self.synced_slot = 1 - self.synced_slot;
        // Update the other slot without a sync. Once that reaches disk, a corrupt sector cannot restore an older vote.
        blocking(self.offload, self.next_write()).await.map(drop)
    }

    /// Writes the commit index and recovery point without a sync. Blocks.
    #[cfg(test)]
    pub(crate) fn note(&mut self, committed: Option<LogId>, proven: u64) -> io::Result<()> {
        self.prepare_note(committed, proven)().map(drop)
    }

    /// Like [`Self::note`], but returns the write for the caller to run.
    pub(super) fn prepare_note(
        &mut self,
        committed: Option<LogId>,
        proven: u64,
    ) -> impl FnOnce() -> io::Result<Arc<dyn DiskFile>> + use<> {
        self.state.committed = committed;
        self.state.proven = proven;
        self.next_write()
    }

    /// Returns a call that writes the state to the slot that was not synced last, and returns the file.
    fn next_write(&mut self) -> impl FnOnce() -> io::Result<Arc<dyn DiskFile>> + use<> {
        let slots = self.slots.clone();
        let slot = 1 - self.synced_slot;
        self.sequence += 1;
        let content = encode(self.sequence, &self.state);
        move || slots.write(slot, &content)
    }
}

pub(super) fn check_identity(state: &QuorumState, node_id: u32, directory_id: Uuid) -> io::Result<()> {
    if (state.node_id, state.directory_id) == (node_id, directory_id) {
        return Ok(());
    }
    let reason = format!(
        "the quorum state belongs to node {} with log directory {}, but this is node {node_id} with log \
         directory {directory_id}",
        state.node_id, state.directory_id
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, reason))
}

fn encode(sequence: u64, state: &QuorumState) -> [u8; SLOT_BYTES] {
    let mut bytes = Vec::with_capacity(SLOT_BYTES);
    bytes.put_u32(MAGIC);
    bytes.put_u16(VERSION);
    bytes.put_u64(sequence);
    bytes.put_u32(state.node_id);
    bytes.put_slice(&state.directory_id.0);
    let (term, voted_for) = state.vote.map_or((0, 0), |vote| (vote.leader_id.term, vote.leader_id.voted_for));
    bytes.put_u8(u8::from(state.vote.is_some()));
    bytes.put_u64(term);
    bytes.put_u64(voted_for);
    bytes.put_u8(u8::from(state.vote.is_some_and(|vote| vote.committed)));
    for position in [state.committed, state.purged] {
        let (term, index) = position.map_or((0, 0), |position| (position.leader_id.term, position.index));
        bytes.put_u8(u8::from(position.is_some()));
        bytes.put_u64(term);
        bytes.put_u64(index);
    }
    bytes.put_u64(state.proven);
    bytes.put_u32(crc32c::crc32c(&bytes));
    let mut slot = [0; SLOT_BYTES];
    slot.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
    slot
}

/// Decodes a slot's sequence number and state, or returns `None` if it is invalid.
fn decode(slot: &[u8]) -> Option<(u64, QuorumState)> {
    let (mut bytes, mut crc) = slot.get(..USED_BYTES)?.split_at_checked(USED_BYTES - 4)?;
    if crc.get_u32() != crc32c::crc32c(bytes) || bytes.get_u32() != MAGIC || bytes.get_u16() != VERSION {
        return None;
    }
    let sequence = bytes.get_u64();
    let node_id = bytes.get_u32();
    let mut directory_id = [0; 16];
    bytes.copy_to_slice(&mut directory_id);
    let (has_vote, term, voted_for, vote_committed) =
        (bytes.get_u8() != 0, bytes.get_u64(), bytes.get_u64(), bytes.get_u8() != 0);
    let vote = if vote_committed { Vote::new_committed(term, voted_for) } else { Vote::new(term, voted_for) };
    let mut position = || {
        let present = bytes.get_u8() != 0;
        let term = bytes.get_u64();
        let index = bytes.get_u64();
        present.then(|| log_id(term, index))
    };
    let committed = position();
    let purged = position();
    let proven = bytes.get_u64();
    let directory_id = Uuid(directory_id);
    let vote = has_vote.then_some(vote);
    Some((sequence, QuorumState { node_id, directory_id, vote, committed, purged, proven }))
}

#[cfg(test)]
mod tests;
