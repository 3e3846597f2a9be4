//! File system images on loop devices, and copies of them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::fs::ioctl_ficlone;

/// mkfs.xfs needs at least 300 MiB. The files are sparse.
const IMAGE_BYTES: u64 = 640 << 20;
const STORE_BYTES: u64 = 12 << 30;
/// Direct I/O on reflinked files must be block-aligned, so sectors are as large as file system blocks.
const SECTORS: [&str; 2] = ["-s", "size=4096"];
/// Unmounting is retried because a just-killed process may briefly hold the mount.
const UNMOUNT_ATTEMPTS: usize = 100;

/// A file system type for broker data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// ext4 with default options.
    Ext4,
    /// ext4 without the implicit flush on replace-by-rename (`noauto_da_alloc`).
    Ext4Strict,
    /// XFS.
    Xfs,
}

impl Kind {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Ext4Strict => "ext4 without auto_da_alloc",
            Self::Xfs => "XFS",
        }
    }

    pub(crate) fn mkfs(self, file: &Path) -> anyhow::Result<()> {
        let (program, sectors) = if self == Self::Xfs { ("mkfs.xfs", SECTORS) } else { ("mkfs.ext4", ["-b", "4096"]) };
        run(Command::new(program).arg("-q").args(sectors).arg(file)).map(drop)
    }

    /// Returns the mount options. XFS needs `nouuid` because a copy and its original are mounted at the same time.
    pub(crate) fn options(self) -> &'static str {
        match self {
            Self::Ext4 => "noatime",
            Self::Ext4Strict => "noatime,noauto_da_alloc",
            Self::Xfs => "noatime,nouuid",
        }
    }
}

/// A mounted file; unmounted and detached when dropped.
#[derive(Debug)]
pub struct Mounted {
    mount_point: PathBuf,
}

impl Mounted {
    /// Mounts `file`, creating the mount point if needed. Mounting replays the journal.
    ///
    /// # Errors
    /// Fails if `losetup` or `mount` fails.
    pub fn new(file: &Path, mount_point: &Path, options: &str) -> anyhow::Result<Self> {
        std::fs::create_dir_all(mount_point)?;
        let attach = |direct: &str| {
            let direct = format!("--direct-io={direct}");
            run(Command::new("losetup").args(["--find", "--show", "--sector-size=4096", &direct]).arg(file))
        };
        // The host file system may not support direct I/O.
        let device = attach("on").or_else(|_| attach("off"))?;
        let device = device.trim();
        let mounted = run(Command::new("mount").args(["-o", options, device]).arg(mount_point));
        // The kernel now detaches the device after its last use, even if this process is killed.
        let detached = run(Command::new("losetup").args(["--detach", device]));
        mounted?;
        let mounted = Self { mount_point: mount_point.to_owned() };
        detached?;
        Ok(mounted)
    }

    /// Returns the mount point.
    pub fn mount_point(&self) -> &Path {
        &self.mount_point
    }

    /// Flushes all dirty data to the device, like the kernel's periodic writeback.
    ///
    /// # Errors
    /// Fails on a device error.
    pub fn write_back(&self) -> anyhow::Result<()> {
        Ok(rustix::fs::syncfs(File::open(&self.mount_point)?)?)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        for _ in 0..UNMOUNT_ATTEMPTS {
            if run(Command::new("umount").arg(&self.mount_point)).is_ok() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let last = run(Command::new("umount").arg("--lazy").arg(&self.mount_point));
        eprintln!("{} is still busy; unmounted lazily: {last:?}", self.mount_point.display());
    }
}

/// The reflink-capable file system that holds the images.
#[derive(Debug)]
pub struct ImageStore {
    mounted: Mounted,
    /// Holds the mount points and is dropped after the mount.
    folder: tempfile::TempDir,
}

impl ImageStore {
    /// Creates an empty store in `folder`. Its backing file is unlinked once mounted.
    ///
    /// # Errors
    /// Fails without root, loop devices, free space or xfsprogs.
    pub fn create(folder: &Path) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("goatq-crash-").tempdir_in(folder)?;
        let file = folder.path().join("shelf");
        File::create(&file)?.set_len(STORE_BYTES)?;
        run(Command::new("mkfs.xfs").args(["-q", "-m", "reflink=1"]).args(SECTORS).arg(&file))?;
        let mounted = Mounted::new(&file, &folder.path().join("images"), "noatime,discard")?;
        std::fs::remove_file(file)?;
        Ok(Self { mounted, folder })
    }

    /// Creates an image with an empty file system.
    ///
    /// # Errors
    /// Fails if creating or formatting the file fails.
    pub fn format(&self, name: &str, kind: Kind) -> anyhow::Result<Image> {
        let file = self.mounted.mount_point().join(name);
        File::create(&file)?.set_len(IMAGE_BYTES)?;
        let image = Image { file, mount_point: self.folder.path().join(format!("on-{name}")), kind };
        kind.mkfs(&image.file)?;
        Ok(image)
    }

    /// Copies the current device contents of `image`, which is what a power loss would leave.
    ///
    /// # Errors
    /// Fails if the store is full.
    pub fn copy(&self, image: &Image, name: &str) -> anyhow::Result<Image> {
        let file = self.mounted.mount_point().join(name);
        let copy = File::create(&file)?;
        let copied = Image { file, mount_point: self.folder.path().join(format!("on-{name}")), kind: image.kind };
        ioctl_ficlone(&copy, File::open(&image.file)?).context("reflink copy failed")?;
        Ok(copied)
    }
}

/// A file system in a file; the file is removed when this is dropped.
#[derive(Debug)]
pub struct Image {
    file: PathBuf,
    mount_point: PathBuf,
    kind: Kind,
}

impl Image {
    /// Mounts the image on its own directory.
    ///
    /// # Errors
    /// Fails if mounting fails, which for a crash image is a test failure.
    pub fn mount(&self) -> anyhow::Result<Mounted> {
        Mounted::new(&self.file, &self.mount_point, self.kind.options())
    }

    /// Saves a sparse copy in `folder`.
    ///
    /// # Errors
    /// Fails if the disk is full.
    pub fn keep(&self, folder: &Path, name: &str) -> anyhow::Result<()> {
        std::fs::create_dir_all(folder)?;
        run(Command::new("cp").arg("--sparse=always").arg(&self.file).arg(folder.join(name))).map(drop)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.file);
        let _ = std::fs::remove_dir(&self.mount_point);
    }
}

/// Runs a program to completion and returns its standard output.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<String> {
    let name = format!("{command:?}");
    let output = command.stdin(Stdio::null()).output().with_context(|| name.clone())?;
    if !output.status.success() {
        bail!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8(output.stdout)?)
}
