//! A per-node file system image that can lose power, fill up, fail or be replaced.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

use super::test_node::TestNode;
use crate::crash_image::disk::{Kind, Mounted, run};

/// mkfs.xfs needs at least 300 MiB. The files are sparse.
const VOLUME_BYTES: u64 = 640 << 20;
/// Allocation size when filling a volume.
const FILL_CHUNK: u64 = 16 << 20;
const MIN_FILL_CHUNK: u64 = 64 << 10;
/// Free space required to keep volumes in `/dev/shm`.
const MIN_SHM_FREE: u64 = 4 << 30;

/// A file system in a file, for the data of one node.
#[derive(Debug)]
pub struct Volume {
    /// The node.
    pub node: i32,
    file: PathBuf,
    mount_point: PathBuf,
    kind: Kind,
    mounted: Option<Mounted>,
}

impl Volume {
    /// Creates an image in `folder`, mounts it and points the node's data directory at it.
    ///
    /// # Errors
    /// Fails if formatting or mounting fails.
    pub fn create(node: &mut TestNode, folder: &Path, kind: Kind) -> anyhow::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let file = folder.join(format!("volume-{}", node.id));
        let mut volume = Self { node: node.id, file, mount_point: node.folder.join("volume"), kind, mounted: None };
        volume.format()?;
        volume.mount()?;
        node.data = volume.mount_point.join("data");
        Ok(volume)
    }

    /// Creates one volume per broker, alternating between ext4 and XFS.
    ///
    /// # Errors
    /// Fails if formatting or mounting fails.
    pub fn for_all(nodes: &mut [TestNode], folder: &Path) -> anyhow::Result<Vec<Self>> {
        let kinds = [Kind::Ext4, Kind::Xfs, Kind::Ext4Strict];
        let brokers = nodes.iter_mut().filter(|node| node.is_broker());
        brokers.zip(kinds.into_iter().cycle()).map(|(node, kind)| Self::create(node, folder, kind)).collect()
    }

    /// Recreates the volume empty.
    ///
    /// # Errors
    /// Fails if formatting fails.
    pub fn format(&mut self) -> anyhow::Result<()> {
        self.unmount();
        // The old image may have been truncated.
        let _ = std::fs::remove_file(&self.file);
        File::create(&self.file)?.set_len(VOLUME_BYTES)?;
        self.kind.mkfs(&self.file)
    }

    /// Mounts the volume, replaying its journal.
    ///
    /// # Errors
    /// Fails if mounting fails.
    pub fn mount(&mut self) -> anyhow::Result<()> {
        self.mounted = Some(Mounted::new(&self.file, &self.mount_point, self.kind.options())?);
        Ok(())
    }

    /// Unmounts the volume once it is no longer busy.
    pub fn unmount(&mut self) {
        self.mounted = None;
    }

    /// Returns the mount point.
    pub fn mount_point(&self) -> &Path {
        &self.mount_point
    }

    /// Returns the image file.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Simulates power loss: unsynced data is lost and all further I/O fails.
    ///
    /// # Errors
    /// Fails if the file system does not support shutdown.
    pub fn cut_power(&self) -> anyhow::Result<()> {
        run(Command::new("xfs_io").args(["-x", "-F", "-c", "shutdown"]).arg(&self.mount_point)).map(drop)
    }

    /// Fills the volume until only `keep_free` bytes are left.
    ///
    /// # Errors
    /// Fails if allocation fails.
    pub fn fill(&self, keep_free: u64) -> anyhow::Result<()> {
        let file = OpenOptions::new().create(true).append(true).open(self.mount_point.join("ballast"))?;
        // The node and file system allocate concurrently, so fall back to smaller chunks.
        let mut chunk = FILL_CHUNK;
        while chunk >= MIN_FILL_CHUNK {
            let space = statvfs(&self.mount_point)?;
            let left = (space.f_bavail * space.f_frsize).saturating_sub(keep_free);
            if left < chunk {
                chunk /= 2;
                continue;
            }
            match fallocate(&file, FallocateFlags::empty(), file.metadata()?.len(), chunk) {
                Ok(()) => {}
                Err(Errno::NOSPC) => chunk /= 2,
                Err(error) => return Err(error).context("ballast"),
            }
        }
        Ok(())
    }

    /// Frees the space taken by `fill`.
    ///
    /// # Errors
    /// Fails on a file system error.
    pub fn clear(&self) -> anyhow::Result<()> {
        match std::fs::remove_file(self.mount_point.join("ballast")) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Returns the directory for images, preferring `/dev/shm` if it has space. The physical device is not under test.
pub fn folder(nodes: &[TestNode]) -> anyhow::Result<PathBuf> {
    let parent = nodes.first().and_then(|node| node.folder.parent()).context("no nodes")?;
    let memory = PathBuf::from("/dev/shm");
    let free = statvfs(&memory).map_or(0, |space| space.f_bavail * space.f_frsize);
    let name = parent.file_name().context("the directory has no name")?;
    Ok(if free >= MIN_SHM_FREE { memory.join(name) } else { parent.to_owned() })
}

/// Checks for loop devices and the required tools.
///
/// # Errors
/// Fails if one is missing.
pub fn check_prerequisites() -> anyhow::Result<()> {
    let script = "command -v losetup mkfs.ext4 mkfs.xfs xfs_io mount >/dev/null && losetup --find >/dev/null";
    run(Command::new("sh").args(["-ec", script])).map(drop)
}
