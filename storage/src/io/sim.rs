//! A seeded in-memory disk that simulates the effect of a power loss on unsynced data.
//!
//! Every file and directory tracks the changes that no sync has covered. [`SimDisk::crash`] returns the disk as the
//! next startup would find it. Each unsynced change to a file is kept, lost, or torn into 512-byte sectors, and sectors
//! without synced data may hold garbage. A new length may persist without its data, which then reads as zeros. Of the
//! unsynced changes to a directory, a prefix or an arbitrary subset survives. A file whose directory entry is lost is
//! gone, even if it was synced. [`SimDisk::restart`] is the milder case: the process dies but the page cache survives.
//!
//! The same seed and calls give the same results. Asynchronous calls complete after a number of polls drawn from the
//! seed ([`SimDisk::set_slowness`]), and there is no other source of randomness. File content is sparse and shared
//! between a disk and its crash images.

use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Component, Path, PathBuf},
    sync::Arc,
    task::Waker,
};

use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::waits::assert_may_wait;
use super::{DirectFile, Disk, DiskFile, Entry, FileLock, OpenMode, Space, same_directory};

mod bandwidth;
mod crash;
mod damage;
pub mod delays;
mod direct;
mod file;
mod node;
mod operation;
mod sparse;
#[cfg(test)]
mod tests;

use bandwidth::Bandwidth;
pub use crash::SECTOR;
use file::{SimDir, SimFile};
use node::{DirNode, FileNode, NameChange, Node};

/// A simulated disk. Clones are the same disk.
#[derive(Clone)]
pub struct SimDisk {
    shared: Arc<Mutex<State>>,
    /// The process incarnation that owns this handle. Handles of earlier incarnations fail.
    incarnation: u64,
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").field("incarnation", &self.incarnation).finish_non_exhaustive()
    }
}

/// Cumulative operation counts of a [`SimDisk`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimCounters {
    /// Reads of files, synchronous and asynchronous.
    pub reads: u64,
    /// Bytes read.
    pub read_bytes: u64,
    /// Writes.
    pub writes: u64,
    /// Bytes written.
    pub(crate) written_bytes: u64,
    /// Completed file syncs.
    pub syncs: u64,
    /// Completed direct writes.
    pub direct_writes: u64,
    /// Completed directory syncs.
    pub dir_syncs: u64,
    /// Files opened.
    pub(crate) opens: u64,
}

/// A fault that affects files whose path contains the given string; see [`SimDisk::inject`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The next sync fails. As on Linux, the data it covered never becomes durable, although readers still see it and
    /// later syncs succeed.
    FailSync(String),
    /// The next write fails after half of it was written.
    FailWrite(String),
    /// Every read fails, until [`SimDisk::clear_faults`].
    FailReads(String),
    /// The next open for writing, rename or removal fails.
    FailNames(String),
}

impl Fault {
    fn path_part(&self) -> &str {
        match self {
            Fault::FailSync(part) | Fault::FailWrite(part) | Fault::FailReads(part) | Fault::FailNames(part) => part,
        }
    }
}

struct State {
    root: Arc<Mutex<DirNode>>,
    rng: StdRng,
    incarnation: u64,
    /// The machine has lost power, and a crash image has replaced this disk.
    powered_off: bool,
    capacity: u64,
    used: u64,
    slowness: u32,
    uncached_percent: u32,
    early_ack_path: Option<String>,
    /// Every open fails with `EMFILE`.
    out_of_descriptors: bool,
    faults: Vec<Fault>,
    stall: Stall,
    bandwidth: Bandwidth,
    locks: BTreeMap<PathBuf, u64>,
    counters: SimCounters,
}

/// Tracks which asynchronous operations are stalled.
#[derive(Default)]
struct Stall {
    /// The number of operations started so far.
    started: u64,
    /// An operation stalls if its path contains the string and its sequence number is greater than this one.
    after: Option<(String, u64)>,
    /// [`Disk::sync_dir`] blocks on this directory.
    dir: Option<PathBuf>,
    waiting: Vec<Waker>,
}

impl State {
    fn new(root: DirNode, rng: StdRng) -> State {
        State {
            root: Arc::new(Mutex::new(root)),
            rng,
            incarnation: 0,
            powered_off: false,
            capacity: 1 << 40,
            used: 0,
            slowness: 0,
            uncached_percent: 0,
            early_ack_path: None,
            out_of_descriptors: false,
            faults: Vec::new(),
            stall: Stall::default(),
            bandwidth: Bandwidth::default(),
            locks: BTreeMap::new(),
            counters: SimCounters::default(),
        }
    }

    /// Assigns a sequence number to a new operation.
    fn begin(&mut self) -> u64 {
        self.stall.started += 1;
        self.stall.started
    }

    /// Starts an operation that writes `bytes` to the device, and returns its sequence number.
    fn begin_write(&mut self, path: &Path, bytes: u64) -> u64 {
        let number = self.begin();
        self.bandwidth.enqueue(number, path, bytes);
        number
    }

    /// Returns whether an operation may complete. If not, registers its waker.
    fn may_complete(&mut self, number: u64, path: &Path, waker: &Waker) -> bool {
        if !self.bandwidth.may_complete(number, path, waker) {
            return false;
        }
        let path = path.to_str().unwrap_or_default();
        let waits = self.stall.after.as_ref().is_some_and(|(part, after)| number > *after && path.contains(part));
        if waits {
            self.stall.waiting.push(waker.clone());
        }
        !waits
    }

    fn draw_polls(&mut self) -> u32 {
        if self.slowness == 0 { 0 } else { self.rng.random_range(0..=self.slowness) }
    }

    /// Decides at random whether a page cache lookup hits.
    fn draw_cached(&mut self) -> bool {
        self.uncached_percent == 0 || self.rng.random_range(0..100) >= self.uncached_percent
    }

    fn acks_early(&self, path: &Path) -> bool {
        let path = path.to_str().unwrap_or_default();
        self.early_ack_path.as_ref().is_some_and(|part| path.contains(part))
    }

    fn has_descriptors(&self) -> io::Result<()> {
        if self.out_of_descriptors { Err(rustix::io::Errno::MFILE.into()) } else { Ok(()) }
    }

    /// Returns whether a fault of this kind is pending for the path. With `once`, also consumes the fault.
    fn trigger_fault(&mut self, path: &Path, kind: impl Fn(&Fault) -> bool, once: bool) -> bool {
        let Some(path) = path.to_str() else { return false };
        let found = self.faults.iter().position(|fault| kind(fault) && path.contains(fault.path_part()));
        if let (Some(index), true) = (found, once) {
            self.faults.remove(index);
        }
        found.is_some()
    }
}

fn eio(what: &str) -> io::Error {
    io::Error::other(what)
}

impl SimDisk {
    /// Creates an empty 1 TiB disk. The seed determines what survives crashes and how long asynchronous calls take.
    pub fn new(seed: u64) -> SimDisk {
        SimDisk::of(DirNode::default(), StdRng::seed_from_u64(seed))
    }

    fn of(root: DirNode, rng: StdRng) -> SimDisk {
        SimDisk { shared: Arc::new(Mutex::new(State::new(root, rng))), incarnation: 0 }
    }

    /// Locks the state. Fails unless this handle belongs to the current process incarnation.
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.shared.lock();
        if state.powered_off || state.incarnation != self.incarnation {
            Err(eio("the simulated machine is off"))
        } else {
            Ok(state)
        }
    }

    /// Simulates a power loss: this disk and all its handles fail from now on. Returns the disk as the next startup
    /// finds it, with the same capacity and slowness and no faults.
    pub fn crash(&self) -> SimDisk {
        let image = self.crash_image();
        self.shared.lock().powered_off = true;
        image
    }

    /// Returns what [`SimDisk::crash`] would return now, but leaves this disk running.
    pub fn crash_image(&self) -> SimDisk {
        let mut state = self.shared.lock();
        let mut rng = StdRng::seed_from_u64(state.rng.random());
        let root = crash::image(&state.root.lock(), &mut rng);
        let used = allocated(&root);
        let image = SimDisk::of(root, rng);
        {
            let mut fresh = image.shared.lock();
            fresh.used = used;
            fresh.capacity = state.capacity;
            fresh.slowness = state.slowness;
            fresh.bandwidth.bytes_per_second = state.bandwidth.bytes_per_second;
            fresh.uncached_percent = state.uncached_percent;
            fresh.early_ack_path = state.early_ack_path.clone();
        }
        image
    }

    /// Simulates killing and restarting the process. Existing handles and locks become invalid, and the page cache is
    /// preserved.
    pub fn restart(&self) -> SimDisk {
        let mut state = self.shared.lock();
        state.incarnation += 1;
        state.locks.clear();
        SimDisk { shared: self.shared.clone(), incarnation: state.incarnation }
    }

    /// Injects a fault. Faults of the same kind fire in the order of injection.
    pub fn inject(&self, fault: Fault) {
        self.shared.lock().faults.push(fault);
    }

    /// Removes all pending faults.
    pub fn clear_faults(&self) {
        self.shared.lock().faults.clear();
    }

    /// Returns the number of injected faults that have not fired yet.
    pub fn pending_faults(&self) -> usize {
        self.shared.lock().faults.len()
    }

    /// Stalls files whose path contains `path_part`. Asynchronous syncs and direct writes that start from now on do not
    /// complete until the next call to this method or to [`SimDisk::resume`]. Those already started complete. This
    /// deadlocks if the thread that would end the stall blocks on a sync of such a file.
    pub fn stall(&self, path_part: &str) {
        let mut state = self.shared.lock();
        state.stall.after = Some((path_part.to_owned(), state.stall.started));
        wake_all(state);
    }

    /// Blocks each [`Disk::sync_dir`] of exactly this directory until [`SimDisk::resume`].
    pub fn stall_dir(&self, dir: &str) {
        self.shared.lock().stall.dir = Some(dir.into());
    }

    /// Ends the stall.
    pub fn resume(&self) {
        let mut state = self.shared.lock();
        state.stall.after = None;
        state.stall.dir = None;
        wake_all(state);
    }

    /// Returns the number of bytes allocated to files.
    pub fn used(&self) -> u64 {
        self.shared.lock().used
    }

    /// Sets the size of the file system. A write that exceeds it stores the part that fits and fails with
    /// `StorageFull`.
    pub fn set_capacity(&self, bytes: u64) {
        self.shared.lock().capacity = bytes;
    }

    /// Makes asynchronous calls take up to `polls` extra polls, drawn from the seed (default: none).
    pub fn set_slowness(&self, polls: u32) {
        self.shared.lock().slowness = polls;
    }

    /// Sets the percentage of page cache lookups ([`DiskFile::read_cached`], [`DiskFile::is_cached`]) that miss, drawn
    /// from the seed (default: none).
    pub fn set_uncached(&self, percent: u32) {
        self.shared.lock().uncached_percent = percent;
    }

    /// Makes syncs and direct writes of files whose path contains `path_part` report success early: each takes effect
    /// only with the file's next one. Used to verify that tests detect an acknowledgement before the sync.
    pub fn set_early_ack(&self, path_part: &str) {
        self.shared.lock().early_ack_path = Some(path_part.to_owned());
    }

    /// Simulates reaching the open file limit. While set, every open fails.
    pub fn set_out_of_descriptors(&self, out_of_descriptors: bool) {
        self.shared.lock().out_of_descriptors = out_of_descriptors;
    }

    /// Flips one bit of a file, durably, as bit rot does.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        let state = self.state()?;
        let file = find_file(&state.root, path)?;
        let mut file = file.lock();
        let FileNode { live, durable, .. } = &mut *file;
        for content in [live, durable] {
            let mut byte = [0];
            if content.read(offset, &mut byte) == 1 {
                content.write(offset, &[byte[0] ^ (1 << (bit % 8))]);
            }
        }
        Ok(())
    }

    /// Looks up or creates a file.
    fn open_node(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<Mutex<FileNode>>> {
        let mut state = self.state()?;
        state.has_descriptors()?;
        let (dir, name) = parent_of(&state.root, path)?;
        if mode != OpenMode::Read && state.trigger_fault(path, |fault| matches!(fault, Fault::FailNames(_)), true) {
            return Err(eio("simulated directory error"));
        }
        let found = dir.lock().live.get(&name).cloned();
        let node = match (found, mode) {
            (Some(_), OpenMode::CreateNew) => return Err(wrong_kind(io::ErrorKind::AlreadyExists, path)),
            (Some(Node::File(file)), _) => file,
            (Some(Node::Dir(_)), _) => return Err(wrong_kind(io::ErrorKind::IsADirectory, path)),
            (None, OpenMode::Read | OpenMode::Write) => return Err(not_found(path)),
            (None, OpenMode::Create | OpenMode::CreateNew) => {
                let file = Arc::new(Mutex::new(FileNode::new(path.to_owned())));
                dir.lock().change(NameChange::Link { name, node: Node::File(file.clone()) });
                file
            }
        };
        state.counters.opens += 1;
        Ok(node)
    }

    /// Returns the operation counts across all process incarnations. A crash image starts at zero.
    pub fn counters(&self) -> SimCounters {
        self.shared.lock().counters
    }
}

/// Wakes all stalled operations, after releasing the lock.
fn wake_all(mut state: MutexGuard<'_, State>) {
    let waiting = std::mem::take(&mut state.stall.waiting);
    drop(state);
    waiting.into_iter().for_each(Waker::wake);
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{} does not exist", path.display()))
}

fn wrong_kind(kind: io::ErrorKind, path: &Path) -> io::Error {
    io::Error::new(kind, path.display().to_string())
}

/// Splits a path into its components. Rejects `..`.
fn components(path: &Path) -> io::Result<Vec<&str>> {
    let invalid =
        || io::Error::new(io::ErrorKind::InvalidInput, format!("{} is not a normalized UTF-8 path", path.display()));
    path.components()
        .filter(|part| !matches!(part, Component::RootDir | Component::CurDir))
        .map(|part| match part {
            Component::Normal(name) => name.to_str().ok_or_else(invalid),
            _ => Err(invalid()),
        })
        .collect()
}

fn find(root: &Arc<Mutex<DirNode>>, path: &Path) -> io::Result<Node> {
    let mut node = Node::Dir(root.clone());
    for name in components(path)? {
        let next = match &node {
            Node::Dir(dir) => dir.lock().live.get(name).cloned(),
            Node::File(_) => return Err(wrong_kind(io::ErrorKind::NotADirectory, path)),
        };
        node = next.ok_or_else(|| not_found(path))?;
    }
    Ok(node)
}

fn find_dir(root: &Arc<Mutex<DirNode>>, path: &Path) -> io::Result<Arc<Mutex<DirNode>>> {
    match find(root, path)? {
        Node::Dir(dir) => Ok(dir),
        Node::File(_) => Err(wrong_kind(io::ErrorKind::NotADirectory, path)),
    }
}

fn find_file(root: &Arc<Mutex<DirNode>>, path: &Path) -> io::Result<Arc<Mutex<FileNode>>> {
    match find(root, path)? {
        Node::File(file) => Ok(file),
        Node::Dir(_) => Err(wrong_kind(io::ErrorKind::IsADirectory, path)),
    }
}

/// Returns the parent directory of a path and its last component.
fn parent_of(root: &Arc<Mutex<DirNode>>, path: &Path) -> io::Result<(Arc<Mutex<DirNode>>, String)> {
    let mut names = components(path)?;
    let last = names.pop().ok_or_else(|| wrong_kind(io::ErrorKind::InvalidInput, path))?.to_owned();
    let dir: PathBuf = names.iter().collect();
    Ok((find_dir(root, &dir)?, last))
}

fn allocated(dir: &DirNode) -> u64 {
    dir.live
        .values()
        .map(|node| match node {
            Node::File(file) => file.lock().allocated(),
            Node::Dir(dir) => allocated(&dir.lock()),
        })
        .sum()
}

/// Unlinks a file. Its space is freed, but open handles can still read it.
fn unlink(state: &mut State, node: &Node) {
    if let Node::File(file) = node {
        let mut file = file.lock();
        state.used = state.used.saturating_sub(file.allocated());
        file.linked = false;
    }
}

fn remove_all(state: &mut State, dir: &Arc<Mutex<DirNode>>) {
    let names: Vec<(String, Node)> = dir.lock().live.clone().into_iter().collect();
    for (name, node) in names {
        match &node {
            Node::File(_) => unlink(state, &node),
            Node::Dir(inner) => remove_all(state, inner),
        }
        dir.lock().change(NameChange::Unlink { name });
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let node = self.open_node(path, mode)?;
        Ok(Arc::new(SimFile { disk: self.clone(), node, writable: mode != OpenMode::Read }))
    }

    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DirectFile>> {
        let node = self.open_node(path, mode)?;
        Ok(Arc::new(direct::SimDirect { disk: self.clone(), node }))
    }

    fn open_dir(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let state = self.state()?;
        state.has_descriptors()?;
        let node = find_dir(&state.root, path)?;
        Ok(Arc::new(SimDir { disk: self.clone(), path: path.to_owned(), node }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_may_wait();
        same_directory(from, to)?;
        let mut state = self.state()?;
        if state.trigger_fault(from, |fault| matches!(fault, Fault::FailNames(_)), true) {
            return Err(eio("simulated directory error"));
        }
        let (dir, old) = parent_of(&state.root, from)?;
        let (_, new) = parent_of(&state.root, to)?;
        let mut names = dir.lock();
        let node = names.live.get(&old).cloned().ok_or_else(|| not_found(from))?;
        match (&node, names.live.get(&new)) {
            _ if old == new => return Ok(()),
            (_, Some(Node::Dir(_))) => return Err(wrong_kind(io::ErrorKind::AlreadyExists, to)),
            (Node::Dir(_), Some(Node::File(_))) => return Err(wrong_kind(io::ErrorKind::NotADirectory, to)),
            (Node::File(_), Some(replaced)) => unlink(&mut state, replaced),
            (_, None) => {}
        }
        if let Node::File(file) = &node {
            file.lock().path = to.to_owned();
        }
        names.change(NameChange::Rename { from: old, to: new, node });
        Ok(())
    }

    fn move_file(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_may_wait();
        let mut state = self.state()?;
        if state.trigger_fault(from, |fault| matches!(fault, Fault::FailNames(_)), true) {
            return Err(eio("simulated directory error"));
        }
        let (source, old) = parent_of(&state.root, from)?;
        let (target, new) = parent_of(&state.root, to)?;
        let file = find_file(&state.root, from)?;
        if let Some(replaced) = target.lock().live.get(&new) {
            unlink(&mut state, replaced);
        }
        file.lock().path = to.to_owned();
        source.lock().change(NameChange::Unlink { name: old });
        target.lock().change(NameChange::Link { name: new, node: Node::File(file) });
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        assert_may_wait();
        let mut state = self.state()?;
        if state.trigger_fault(path, |fault| matches!(fault, Fault::FailNames(_)), true) {
            return Err(eio("simulated directory error"));
        }
        let (dir, name) = parent_of(&state.root, path)?;
        let file = find_file(&state.root, path)?;
        unlink(&mut state, &Node::File(file));
        dir.lock().change(NameChange::Unlink { name });
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        assert_may_wait();
        let state = self.state()?;
        let mut dir = state.root.clone();
        let mut names = components(path)?.into_iter().peekable();
        while let Some(name) = names.next() {
            let found = dir.lock().live.get(name).cloned();
            dir = match found {
                Some(Node::Dir(next)) => next,
                Some(Node::File(_)) if names.peek().is_some() => {
                    return Err(wrong_kind(io::ErrorKind::NotADirectory, path));
                }
                Some(Node::File(_)) => return Err(wrong_kind(io::ErrorKind::AlreadyExists, path)),
                None => {
                    let created = Arc::new(Mutex::new(DirNode::default()));
                    dir.lock().change(NameChange::Link { name: name.to_owned(), node: Node::Dir(created.clone()) });
                    created
                }
            };
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        assert_may_wait();
        let mut state = self.state()?;
        let (parent, name) = parent_of(&state.root, path)?;
        let dir = find_dir(&state.root, path)?;
        remove_all(&mut state, &dir);
        parent.lock().change(NameChange::Unlink { name });
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        assert_may_wait();
        let state = self.state()?;
        let dir = find_dir(&state.root, dir)?;
        let names = dir.lock();
        let entry = |(name, node): (&String, &Node)| match node {
            Node::Dir(_) => Entry { name: name.clone(), is_dir: true, len: 0 },
            Node::File(file) => Entry { name: name.clone(), is_dir: false, len: file.lock().live.len() },
        };
        Ok(names.live.iter().map(entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = self.state()?;
        match find(&state.root, path) {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        super::block_on::block_on(std::future::poll_fn(|cx| {
            let stall = &mut self.shared.lock().stall;
            if stall.dir.as_deref() != Some(dir) {
                return std::task::Poll::Ready(());
            }
            stall.waiting.push(cx.waker().clone());
            std::task::Poll::Pending
        }));
        self.open_dir(dir)?.sync_now()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let state = self.state()?;
        find(&state.root, path)?;
        Ok(Space { total: state.capacity, available: state.capacity.saturating_sub(state.used) })
    }

    fn completes_in_background(&self) -> bool {
        !delays::is_simulation_thread() && self.shared.lock().bandwidth.bytes_per_second.is_none()
    }

    fn lock_file(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        self.open(path, OpenMode::Create)?;
        let mut state = self.state()?;
        if state.locks.contains_key(path) {
            return Err(wrong_kind(io::ErrorKind::WouldBlock, path));
        }
        state.locks.insert(path.to_owned(), self.incarnation);
        Ok(Box::new(SimLock { disk: self.clone(), path: path.to_owned() }))
    }
}

#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    path: PathBuf,
}

impl FileLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        if let Ok(mut state) = self.disk.state() {
            state.locks.remove(&self.path);
        }
    }
}
