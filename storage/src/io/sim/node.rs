//! Files and directories of the simulated disk. Each has a live state that readers see and a durable state that
//! survives a power loss.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    path::PathBuf,
    sync::Arc,
};

use parking_lot::Mutex;

use super::sparse::{CHUNK, SparseBytes};

/// Unsynced bytes per file above which the oldest are persisted, like the kernel's background writeback.
const WRITE_BACK_BYTES: u64 = 64 << 20;

/// A change of a file that no sync has covered yet.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Write { offset: u64, data: Vec<u8> },
    SetLen(u64),
}

impl Change {
    fn noop() -> Change {
        Change::Write { offset: 0, data: Vec::new() }
    }

    /// Copies the overlapping bytes of a later write into this one, so that applying this one cannot undo it.
    fn overwrite_with(&mut self, later: &Change) {
        let (Change::Write { offset: a, data: x }, Change::Write { offset: b, data: y }) = (self, later) else {
            return;
        };
        let start = (*a).max(*b);
        let end = (*a + x.len() as u64).min(*b + y.len() as u64);
        if start < end {
            let from = (start - *a) as usize;
            let to = (start - *b) as usize;
            let len = (end - start) as usize;
            x[from..from + len].copy_from_slice(&y[to..to + len]);
        }
    }

    /// Drops the part of a write that lies past file length `len`.
    fn truncate(&mut self, len: u64) {
        if let Change::Write { offset, data } = self {
            data.truncate(usize::try_from(len.saturating_sub(*offset)).unwrap_or(usize::MAX));
        }
    }

    pub(super) fn apply(&self, content: &mut SparseBytes) {
        match self {
            Change::Write { offset, data } => content.write(*offset, data),
            Change::SetLen(len) => content.set_len(*len),
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Change::Write { data, .. } => data.len() as u64,
            Change::SetLen(_) => 0,
        }
    }
}

/// The inode of a file.
#[derive(Debug, Default)]
pub(super) struct FileNode {
    /// The file's most recent path, used to match faults.
    pub(super) path: PathBuf,
    pub(super) live: SparseBytes,
    pub(super) durable: SparseBytes,
    pending: VecDeque<Change>,
    pending_bytes: u64,
    /// The bytes written through the page cache since the last sync was requested.
    pub(super) dirty_bytes: u64,
    /// Changes ever made; `changes - pending.len()` of them are no longer pending.
    changes: u64,
    reserved: u64,
    /// The number of changes that a disk in early-ack mode has reported as durable.
    pub(super) acknowledged: u64,
    /// Whether the file has a directory entry. Only then does it count towards used space.
    pub(super) linked: bool,
    /// The bytes in a bad sector.
    pub(super) unreadable: Range<u64>,
    /// The process incarnation in which the file was damaged.
    pub(super) evicted_in: Option<u64>,
}

impl FileNode {
    pub(super) fn new(path: PathBuf) -> FileNode {
        FileNode { path, linked: true, ..FileNode::default() }
    }

    /// Creates a file whose entire content is durable, as after a reboot.
    pub(super) fn persisted(path: PathBuf, content: SparseBytes) -> FileNode {
        FileNode { path, live: content.clone(), durable: content, linked: true, ..FileNode::default() }
    }

    pub(super) fn allocated(&self) -> u64 {
        if self.linked { self.live.allocated().max(self.reserved.div_ceil(CHUNK) * CHUNK) } else { 0 }
    }

    pub(super) fn reserve(&mut self, len: u64) {
        self.reserved = self.reserved.max(len);
    }

    /// Returns the preallocated bytes not yet written. They already count as allocated.
    pub(super) fn unused_reservation(&self) -> u64 {
        self.allocated().saturating_sub(self.live.allocated())
    }

    pub(super) fn change(&mut self, change: Change) {
        match &change {
            Change::SetLen(len) => {
                self.reserved = self.reserved.min(*len);
                self.unreadable.end = self.unreadable.end.min(*len);
            }
            Change::Write { offset, data } if *offset <= self.unreadable.start => {
                self.unreadable.start = self.unreadable.start.max(offset + data.len() as u64);
            }
            Change::Write { .. } => {}
        }
        change.apply(&mut self.live);
        self.changes += 1;
        self.pending_bytes += change.bytes();
        self.pending.push_back(change);
        while self.pending_bytes > WRITE_BACK_BYTES {
            self.complete_oldest(true);
        }
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = &Change> {
        self.pending.iter()
    }

    /// Returns the number of changes so far, for [`FileNode::complete_sync`].
    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// Completes a sync of the first `upto` changes. They become durable or, if the sync failed, are silently dropped.
    pub(super) fn complete_sync(&mut self, upto: u64, succeeded: bool) {
        while self.changes - (self.pending.len() as u64) < upto && self.complete_oldest(succeeded) {}
    }

    /// Completes the direct write with change number `number` (starting at 1). It becomes durable or, if it failed, is
    /// silently dropped. Earlier length changes become durable too. Other data stays unsynced.
    pub(super) fn complete_direct_write(&mut self, number: u64, succeeded: bool) {
        let persisted = self.changes - self.pending.len() as u64;
        let index = number.checked_sub(persisted + 1).and_then(|index| usize::try_from(index).ok());
        let Some(change) = index.and_then(|index| self.pending.get_mut(index)) else { return };
        let change = std::mem::replace(change, Change::noop());
        for at in 0..index.unwrap_or(0) {
            if let Change::SetLen(len) = self.pending[at] {
                self.pending.iter_mut().take(at).for_each(|earlier| earlier.truncate(len));
                self.durable.set_len(len);
                self.pending[at] = Change::noop();
            }
        }
        // An earlier, abandoned write to the same range has either completed or is superseded.
        self.pending.iter_mut().take(index.unwrap_or(0)).for_each(|earlier| earlier.overwrite_with(&change));
        if succeeded {
            change.apply(&mut self.durable);
        }
        self.pending_bytes = self.pending.iter().map(Change::bytes).sum();
    }

    fn complete_oldest(&mut self, succeeded: bool) -> bool {
        let Some(change) = self.pending.pop_front() else { return false };
        self.pending_bytes -= change.bytes();
        if succeeded {
            change.apply(&mut self.durable);
        }
        true
    }
}

/// A file or directory.
#[derive(Clone, Debug)]
pub(super) enum Node {
    File(Arc<Mutex<FileNode>>),
    Dir(Arc<Mutex<DirNode>>),
}

impl Node {
    fn same(&self, other: &Node) -> bool {
        match (self, other) {
            (Node::File(a), Node::File(b)) => Arc::ptr_eq(a, b),
            (Node::Dir(a), Node::Dir(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
}

/// The entries of a directory at one point in time.
pub(super) type Names = BTreeMap<String, Node>;

/// A change to a directory's entries that no sync has covered yet.
#[derive(Clone, Debug)]
pub(super) enum NameChange {
    Link { name: String, node: Node },
    Unlink { name: String },
    Rename { from: String, to: String, node: Node },
}

impl NameChange {
    pub(super) fn apply(&self, names: &mut Names) {
        match self {
            NameChange::Link { name, node } => {
                names.insert(name.clone(), node.clone());
            }
            NameChange::Unlink { name } => {
                names.remove(name);
            }
            NameChange::Rename { from, to, node } => {
                if names.get(from).is_some_and(|found| found.same(node)) {
                    names.remove(from);
                }
                // If only some changes survive a crash, the node may be under a third name. It must end up with exactly
                // one.
                names.retain(|_, other| !other.same(node));
                names.insert(to.clone(), node.clone());
            }
        }
    }
}

/// A directory.
#[derive(Debug, Default)]
pub(super) struct DirNode {
    pub(super) live: Names,
    pub(super) durable: Names,
    pending: VecDeque<NameChange>,
    changes: u64,
}

impl DirNode {
    /// Creates a directory whose entries are all durable, as after a reboot.
    pub(super) fn persisted(names: Names) -> DirNode {
        DirNode { live: names.clone(), durable: names, ..DirNode::default() }
    }

    pub(super) fn change(&mut self, change: NameChange) {
        change.apply(&mut self.live);
        self.changes += 1;
        self.pending.push_back(change);
    }

    pub(super) fn pending(&self) -> &VecDeque<NameChange> {
        &self.pending
    }

    /// Returns the number of changes so far, for [`DirNode::complete_sync`].
    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// Completes a sync of the first `upto` changes. They become durable or, if the sync failed, are silently dropped.
    pub(super) fn complete_sync(&mut self, upto: u64, succeeded: bool) {
        while self.changes - (self.pending.len() as u64) < upto {
            let Some(change) = self.pending.pop_front() else { return };
            if succeeded {
                change.apply(&mut self.durable);
            }
        }
    }
}
