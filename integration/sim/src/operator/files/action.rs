//! What an operator does to the files of a stopped node.

use std::io;
use std::path::{Path, PathBuf};

use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::machine::{DATA, Machine};
use crate::operator::tree::{self, Tree};

pub(super) const ENCRYPTION_KEYS: &str = "secrets.encryption.keys";

/// What the operator took from the node while it ran.
pub(super) struct Earlier {
    /// Read one by one, so they are from different times.
    pub(super) files: Tree,
    pub(super) snapshot: SimDisk,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Starts the node with another encryption key.
    LostKey,
    /// Copies again after a clean shutdown, as `rsync` without `--delete` does. Files that the node has deleted stay.
    TwoPassCopy,
    /// Starts the node from the copy of its live directory.
    LiveCopy,
    /// Unpacks that copy over the current directory.
    CopyOverCurrent,
    /// Puts back some files of that copy.
    StaleFiles,
    /// Leaves backups of files, and the temporary files of an interrupted `rsync`, in the partition folders.
    ExtraFiles,
    OlderSnapshot,
    /// Moves the directory with `cp -r old/* new`.
    CopyWithoutDotFiles,
}

impl Action {
    pub(super) const ALL: [Self; 8] = [
        Self::LostKey,
        Self::TwoPassCopy,
        Self::LiveCopy,
        Self::CopyOverCurrent,
        Self::StaleFiles,
        Self::ExtraFiles,
        Self::OlderSnapshot,
        Self::CopyWithoutDotFiles,
    ];

    pub(super) fn keeps_current_files(self) -> bool {
        matches!(self, Self::LostKey | Self::TwoPassCopy | Self::ExtraFiles)
    }

    /// Returns the files that it has written.
    pub(super) fn apply(self, machine: &Machine, earlier: Earlier, rng: &mut StdRng) -> io::Result<Vec<PathBuf>> {
        let Earlier { files: Tree(mut files), snapshot } = earlier;
        let mut state = machine.state.lock();
        let mut current = tree::paths(&state.disk)?;
        let is_top_level = |path: &Path| path.parent() == Some(Path::new(DATA));
        match self {
            Self::LostKey => {
                state.operator.settings.push((ENCRYPTION_KEYS, "b".repeat(64)));
                files.clear();
            }
            Self::TwoPassCopy => files.retain(|path, _| !current.contains(path)),
            Self::LiveCopy => state.disk.remove_dir_all(Path::new(DATA))?,
            Self::CopyOverCurrent => {}
            Self::StaleFiles => files.retain(|_, _| rng.random_bool(0.25)),
            Self::ExtraFiles => {
                for (path, content) in std::mem::take(&mut files).into_iter().filter(|(path, _)| !is_top_level(path)) {
                    let name = name_of(&path);
                    let names = [format!("{name}.bak"), format!("{name}~"), format!(".{name}.Xq3rTa")];
                    files.insert(path.with_file_name(&names[rng.random_range(0..names.len())]), content);
                }
            }
            Self::OlderSnapshot => {
                state.disk = snapshot;
                files.clear();
            }
            Self::CopyWithoutDotFiles => {
                current.retain(|path| !(is_top_level(path) && name_of(path).starts_with('.')));
                files = Tree::read(&state.disk, current).0;
                state.disk.remove_dir_all(Path::new(DATA))?;
            }
        }
        let written = Tree(files);
        written.write(&state.disk)?;
        Ok(written.0.into_keys().collect())
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
