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
const BLOCK_BYTES: u64 = 4 << 10;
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
    bytes: u64,
    mounted: Option<Mounted>,
    is_frozen: bool,
}

impl Volume {
    /// Creates an image in `folder`, mounts it and points the node's data directory at it.
    ///
    /// # Errors
    /// Fails if formatting or mounting fails.
    pub fn create(node: &mut TestNode, folder: &Path, kind: Kind) -> anyhow::Result<Self> {
        Self::with_size(node, folder, kind, VOLUME_BYTES)
    }

    /// Like [`Volume::create`], with an image of `bytes`.
    ///
    /// # Errors
    /// Fails if formatting or mounting fails.
    pub fn with_size(node: &mut TestNode, folder: &Path, kind: Kind, bytes: u64) -> anyhow::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let file = folder.join(format!("volume-{}", node.id));
        let mount_point = node.folder.join("volume");
        let mut volume = Self { node: node.id, file, mount_point, kind, bytes, mounted: None, is_frozen: false };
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
        File::create(&self.file)?.set_len(self.bytes)?;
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
            let left = self.free_bytes()?.saturating_sub(keep_free);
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

    /// Takes every free block, including those that ext4 keeps for root.
    ///
    /// # Errors
    /// Fails if allocation fails for another reason than a full disk.
    pub fn exhaust(&self) -> anyhow::Result<()> {
        let file = OpenOptions::new().create(true).append(true).open(self.mount_point.join("ballast"))?;
        let mut chunk = FILL_CHUNK;
        while chunk >= BLOCK_BYTES {
            match fallocate(&file, FallocateFlags::empty(), file.metadata()?.len(), chunk) {
                Ok(()) => {}
                Err(Errno::NOSPC) => chunk /= 2,
                Err(error) => return Err(error).context("ballast"),
            }
        }
        Ok(())
    }

    /// Returns the space that is available to users other than root.
    ///
    /// # Errors
    /// Fails on a file system error.
    pub fn free_bytes(&self) -> anyhow::Result<u64> {
        let space = statvfs(&self.mount_point)?;
        Ok(space.f_bavail * space.f_frsize)
    }

    /// Blocks every write until the volume is thawed or dropped.
    ///
    /// # Errors
    /// Fails if `fsfreeze` fails.
    pub fn freeze(&mut self) -> anyhow::Result<()> {
        // Otherwise the mount point belongs to the host's file system.
        anyhow::ensure!(self.mounted.is_some(), "the volume is not mounted");
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.mount_point))?;
        self.is_frozen = true;
        Ok(())
    }

    /// Lets writes continue if the volume is frozen.
    ///
    /// # Errors
    /// Fails if `fsfreeze` fails.
    pub fn thaw(&mut self) -> anyhow::Result<()> {
        if self.is_frozen {
            run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.mount_point))?;
            self.is_frozen = false;
        }
        Ok(())
    }

    /// Frees the space taken by `fill` or `exhaust`.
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

impl Drop for Volume {
    fn drop(&mut self) {
        if let Err(error) = self.thaw() {
            eprintln!("failed to thaw the volume of node {}: {error:#}", self.node);
        }
    }
}

/// Returns the directory for images, preferring `/dev/shm` if it has space. The physical device is not under test.
pub fn folder(nodes: &[TestNode]) -> anyhow::Result<PathBuf> {
    folder_of_run(nodes.first().and_then(|node| node.folder.parent()).context("no nodes")?)
}

/// Like [`folder`], for the nodes whose directories are in `parent`.
///
/// # Errors
/// Fails if `parent` has no name.
pub fn folder_of_run(parent: &Path) -> anyhow::Result<PathBuf> {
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
