//! Disk faults: full, failing and slow disks.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use rustix::fs::{Advice, fadvise};

use super::Fault;
use crate::crash_image::disk::{Kind, run};
use crate::faults::field::{Field, until};
use crate::faults::site::Site;
use crate::faults::volume::{Volume, folder};

/// How long a node may take to start.
const START: Duration = Duration::from_secs(60);
/// Time allowed to detect a disk failure. Journaled data is written to its segments within a minute.
const NOTICE: Duration = Duration::from_secs(90);
/// Space reserved for the broker's internal writes.
const RESERVE: u64 = 64 << 20;

/// Gives each node a volume and fills some of them.
#[derive(Debug, Default)]
pub struct Full {
    volumes: Vec<Volume>,
    folder: PathBuf,
}

impl Fault for Full {
    fn prepare(&mut self, sites: &mut [Site]) -> anyhow::Result<()> {
        self.folder = folder(sites)?;
        self.volumes = Volume::for_all(sites, &self.folder)?;
        sites.iter_mut().for_each(|site| site.settings.push(format!("log.dir.reserve.bytes={RESERVE}")));
        Ok(())
    }

    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let full = if round % 3 == 2 { field.brokers() } else { vec![field.leader(0)?] };
        let left = [0, RESERVE / 2, 0][round % 3];
        for volume in self.volumes.iter().filter(|volume| full.contains(&volume.node)) {
            volume.fill(left)?;
        }
        field.hold(Duration::from_secs(10));
        for id in &full {
            anyhow::ensure!(
                field.site(*id).is_running(),
                "node {id} exited on a full disk:\n{}",
                field.site(*id).log()
            );
        }
        Ok(format!("the disks of {full:?} have {left} bytes left"))
    }

    fn heal(&mut self, _: &mut Field) -> anyhow::Result<()> {
        self.volumes.iter().try_for_each(Volume::clear)
    }
}

impl Drop for Full {
    fn drop(&mut self) {
        self.volumes.clear();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// A permanent disk failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// Writes succeed, but the following sync fails once, as on an exhausted thin-provisioned device.
    Thin,
    /// Old data cannot be read.
    Read,
    /// Writes fail beyond the process's file size limit.
    Limit,
}

/// Fails a broker's disk. The broker must exit or continue without it; then the disk is replaced by an empty one.
#[derive(Debug)]
pub struct Broken {
    failure: Failure,
    volumes: Vec<Volume>,
    /// A resizable tmpfs that backs each node's volume.
    thin: Vec<(i32, PathBuf)>,
    folder: PathBuf,
    broken: Option<i32>,
}

impl Broken {
    /// Creates the fault for this kind of failure.
    pub fn new(failure: Failure) -> Self {
        Self { failure, volumes: Vec::new(), thin: Vec::new(), folder: PathBuf::new(), broken: None }
    }

    fn volume(&mut self, id: i32) -> anyhow::Result<&mut Volume> {
        self.volumes.iter_mut().find(|volume| volume.node == id).context("no volume")
    }

    fn resize(&self, id: i32, size: &str) -> anyhow::Result<()> {
        let (_, place) = self.thin.iter().find(|(node, _)| *node == id).context("no device")?;
        run(Command::new("mount").args(["-o", &format!("remount,size={size}")]).arg(place)).map(drop)
    }

    /// Shrinks the thin device to slightly more than it holds.
    fn shrink(&self, id: i32) -> anyhow::Result<()> {
        let (_, place) = self.thin.iter().find(|(node, _)| *node == id).context("no device")?;
        let space = rustix::fs::statvfs(place)?;
        let used = (space.f_blocks - space.f_bfree) * space.f_frsize;
        self.resize(id, &(used + (512 << 10)).to_string())
    }
}

impl Fault for Broken {
    fn prepare(&mut self, sites: &mut [Site]) -> anyhow::Result<()> {
        self.folder = folder(sites)?;
        for site in sites.iter_mut().filter(|site| site.is_broker()) {
            let place = self.folder.join(format!("thin-{}", site.id));
            std::fs::create_dir_all(&place)?;
            run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=1g", "none"]).arg(&place))?;
            let kind = if site.id == 2 { Kind::Xfs } else { Kind::Ext4 };
            self.volumes.push(Volume::make(site, &place, kind)?);
            self.thin.push((site.id, place));
        }
        Ok(())
    }

    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let id = field.leader(0)?;
        self.broken = Some(id);
        match self.failure {
            Failure::Thin => self.shrink(id)?,
            Failure::Read => {
                let volume = self.volume(id)?;
                OpenOptions::new().write(true).open(volume.file())?.set_len(48 << 20)?;
                forget(volume.place())?;
                if !round.is_multiple_of(2) {
                    field.site(id).kill()?;
                    field.site(id).spawn()?;
                }
            }
            Failure::Limit => {
                let pid = field.site(id).pid().context("no process")?.as_raw_nonzero();
                run(Command::new("prlimit").args(["--pid", &pid.to_string(), "--fsize=1000000:1000000"]))?;
            }
        }
        if self.failure == Failure::Read {
            field.hold(Duration::from_secs(10));
        } else {
            field.site(id).until_ended(NOTICE).context("the broker kept running on a failed disk")?;
            // Leadership should have moved by now.
            let since = field.watch.now();
            field.until_acked(since, NOTICE).context("no other broker took over")?;
        }
        Ok(format!("the disk of {id} fails"))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        let Some(id) = self.broken.take() else { return Ok(()) };
        if field.site(id).pid().is_some() {
            field.site(id).kill()?;
        }
        if self.failure == Failure::Limit && self.volume(id)?.place().join("data/.goatq-poisoned").exists() {
            field.site(id).spawn()?;
            field.site(id).until_ended(NOTICE).context("the broker started on a poisoned directory")?;
        }
        self.resize(id, "1g")?;
        let volume = self.volume(id)?;
        volume.format()?;
        volume.mount()?;
        field.start_again(&[id], START)
    }
}

impl Drop for Broken {
    fn drop(&mut self) {
        self.volumes.clear();
        for (_, place) in &self.thin {
            let _ = run(Command::new("umount").arg(place));
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Recursively evicts files from the page cache, forcing disk reads.
fn forget(folder: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            forget(&entry.path())?;
        } else if let Ok(file) = File::open(entry.path()) {
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}

/// Write throughput of a throttled disk.
const SLOW: u64 = 256 << 10;
/// A leader with a slow disk must hand over within this time.
const GIVES_UP: Duration = Duration::from_secs(30);
/// Delay before the first handover check.
const SEEN: Duration = Duration::from_secs(10);

/// Throttles a leader's disk.
#[derive(Debug, Default)]
pub struct Slow {
    volumes: Vec<Volume>,
    folder: PathBuf,
    group: Option<(PathBuf, String)>,
}

/// Root of the block I/O cgroups.
const BLKIO: &str = "/sys/fs/cgroup/blkio";

impl Slow {
    fn set(&self, bytes: u64) -> anyhow::Result<()> {
        let Some((group, device)) = &self.group else { return Ok(()) };
        Ok(std::fs::write(group.join("blkio.throttle.write_bps_device"), format!("{device} {bytes}"))?)
    }
}

impl Fault for Slow {
    fn prepare(&mut self, sites: &mut [Site]) -> anyhow::Result<()> {
        self.folder = folder(sites)?;
        self.volumes = Volume::for_all(sites, &self.folder)?;
        Ok(())
    }

    fn strike(&mut self, field: &mut Field, _: usize) -> anyhow::Result<String> {
        let id = field.leader(0)?;
        let volume = self.volumes.iter().find(|volume| volume.node == id).context("no volume")?;
        let device = std::fs::metadata(volume.place())?.dev();
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let group =
            Path::new(BLKIO).join(format!("goatq-faults-{}", self.folder.file_name().unwrap_or_default().display()));
        std::fs::create_dir_all(&group)?;
        let pid = field.site(id).pid().context("no process")?.as_raw_nonzero();
        std::fs::write(group.join("cgroup.procs"), pid.to_string())?;
        self.group = Some((group, device));
        self.set(SLOW)?;
        std::thread::sleep(SEEN);
        until("the leader with the slow disk to hand over or make progress", GIVES_UP - SEEN, || {
            let goes_on = field.acked_within(0, Duration::from_secs(1));
            (goes_on || field.leader(0).is_ok_and(|leader| leader != id)).then_some(())
        })?;
        field.hold(Duration::from_secs(5));
        Ok(format!("the disk of {id} is slow"))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        self.set(0)?;
        let pids = field.sites.iter().filter_map(Site::pid);
        for pid in pids.filter(|_| self.group.is_some()) {
            std::fs::write(Path::new(BLKIO).join("cgroup.procs"), pid.as_raw_nonzero().to_string())?;
        }
        Ok(())
    }
}

impl Drop for Slow {
    fn drop(&mut self) {
        self.volumes.clear();
        if let Some((group, _)) = &self.group {
            let _ = std::fs::remove_dir(group);
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Checks that disks can be throttled.
///
/// # Errors
/// Fails if there is no blkio cgroup.
pub fn can_be_slow() -> anyhow::Result<()> {
    anyhow::ensure!(
        Path::new(BLKIO).join("blkio.throttle.write_bps_device").exists()
            || Path::new(BLKIO).join("cgroup.procs").exists(),
        "no blkio cgroup"
    );
    Ok(())
}
