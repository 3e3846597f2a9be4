//! Computes the state of a simulated disk after a power loss.

use std::{path::Path, sync::Arc};

use parking_lot::Mutex;
use rand::{Rng, RngExt};

use super::{
    node::{Change, DirNode, FileNode, NameChange, Names, Node},
    sparse::SparseBytes,
};

/// The disk's atomic write unit, in bytes.
pub const SECTOR: u64 = 512;

/// How a power loss treats unsynced changes. Drawn per crash, so that seeds also cover the extreme cases.
#[derive(Clone, Copy, Debug)]
enum CrashMode {
    /// Nothing unsynced survives.
    LoseAll,
    /// Everything survives, as if the kernel had just written it all back.
    KeepAll,
    /// Each change is independently kept, lost or torn.
    Mixed { keep: f64, tear: f64 },
}

/// Returns the directory tree as the next startup finds it.
pub(super) fn image(root: &DirNode, rng: &mut impl Rng) -> DirNode {
    let mode = match rng.random_range(0..8u8) {
        0 => CrashMode::LoseAll,
        1 => CrashMode::KeepAll,
        _ => CrashMode::Mixed { keep: rng.random_range(0.0..1.0), tear: rng.random_range(0.0..0.7) },
    };
    image_of_dir(root, Path::new("/"), mode, rng)
}

fn image_of_dir(dir: &DirNode, path: &Path, mode: CrashMode, rng: &mut impl Rng) -> DirNode {
    let mut names = Names::new();
    for (name, node) in surviving_names(dir, mode, rng) {
        let path = path.join(&name);
        let survivor = match node {
            Node::Dir(inner) => Node::Dir(Arc::new(Mutex::new(image_of_dir(&inner.lock(), &path, mode, rng)))),
            Node::File(file) => {
                let content = surviving_content(&file.lock(), mode, rng);
                let mut survivor = FileNode::persisted(path, content);
                survivor.unreadable = file.lock().unreadable.clone();
                Node::File(Arc::new(Mutex::new(survivor)))
            }
        };
        names.insert(name, survivor);
    }
    DirNode::persisted(names)
}

/// Returns the surviving directory entries. Half of the mixed crashes keep a prefix of the changes, like a journaling
/// file system. The others keep an arbitrary subset, which POSIX allows.
fn surviving_names(dir: &DirNode, mode: CrashMode, rng: &mut impl Rng) -> Names {
    let mut names = dir.durable.clone();
    let pending: Vec<&NameChange> = dir.pending().iter().collect();
    match mode {
        CrashMode::LoseAll => {}
        CrashMode::KeepAll => pending.iter().for_each(|change| change.apply(&mut names)),
        CrashMode::Mixed { .. } if rng.random_bool(0.5) => {
            let kept = rng.random_range(0..=pending.len());
            pending[..kept].iter().for_each(|change| change.apply(&mut names));
        }
        CrashMode::Mixed { keep, .. } => {
            pending.iter().filter(|_| rng.random_bool(keep)).for_each(|change| change.apply(&mut names));
        }
    }
    names
}

fn surviving_content(file: &FileNode, mode: CrashMode, rng: &mut impl Rng) -> SparseBytes {
    let mut content = file.durable.clone();
    match mode {
        CrashMode::LoseAll => {}
        CrashMode::KeepAll => file.pending().for_each(|change| change.apply(&mut content)),
        CrashMode::Mixed { keep, tear } => {
            let synced_len = file.durable.len();
            for change in file.pending() {
                match change {
                    Change::Write { offset, data } if rng.random_bool(tear) => {
                        write_torn(&mut content, synced_len, *offset, data, rng);
                    }
                    change if rng.random_bool(keep) => change.apply(&mut content),
                    _ => {}
                }
            }
            // The length is metadata and may persist before the data. The tail then reads as zeros.
            if content.len() < file.live.len() && rng.random_ratio(1, 4) {
                content.set_len(file.live.len());
            }
        }
    }
    content
}

/// Writes some of the sectors of a write. A sector that never held synced bytes may also come out as garbage: whatever
/// the newly allocated block held before.
fn write_torn(content: &mut SparseBytes, synced_len: u64, offset: u64, data: &[u8], rng: &mut impl Rng) {
    let prefix_only = rng.random_bool(0.5);
    let garbage = rng.random_ratio(1, 4);
    let end = offset + data.len() as u64;
    let tear_at = rng.random_range(offset..=end);
    let mut at = offset;
    while at < end {
        let sector_end = ((at / SECTOR + 1) * SECTOR).min(end);
        let kept = if prefix_only { sector_end <= tear_at } else { rng.random_bool(0.5) };
        let part = &data[(at - offset) as usize..(sector_end - offset) as usize];
        if kept {
            content.write(at, part);
        } else if garbage && at / SECTOR * SECTOR >= synced_len && rng.random_bool(0.3) {
            let mut noise = vec![0; part.len()];
            rng.fill_bytes(&mut noise);
            content.write(at, &noise);
        }
        at = sector_end;
    }
}
