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
use crate::faults::test_node::TestNode;
use crate::faults::testbed::{Testbed, wait_until};
use crate::faults::volume::{Volume, folder};

/// How long a node may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time allowed to detect a disk failure. Journaled data is written to its segments within a minute.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(90);
/// Space reserved for the broker's internal writes.
const RESERVE: u64 = 64 << 20;

/// Gives each node a volume and fills some of them.
#[derive(Debug, Default)]
pub struct DiskFull {
    volumes: Vec<Volume>,
    folder: PathBuf,
}

impl Fault for DiskFull {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = folder(nodes)?;
        self.volumes = Volume::for_all(nodes, &self.folder)?;
        nodes.iter_mut().for_each(|broker| broker.settings.push(format!("log.dir.reserve.bytes={RESERVE}")));
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let full = if round % 3 == 2 { testbed.brokers() } else { vec![testbed.leader(0)?] };
        let left = [0, RESERVE / 2, 0][round % 3];
        for volume in self.volumes.iter().filter(|volume| full.contains(&volume.node)) {
            volume.fill(left)?;
        }
        testbed.hold(Duration::from_secs(10));
        for id in &full {
            anyhow::ensure!(
                testbed.node(*id).is_running(),
                "node {id} exited on a full disk:\n{}",
                testbed.node(*id).log()
            );
        }
        Ok(format!("the disks of {full:?} have {left} bytes left"))
    }

    fn heal(&mut self, _: &mut Testbed) -> anyhow::Result<()> {
        self.volumes.iter().try_for_each(Volume::clear)
    }
}

impl Drop for DiskFull {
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
pub struct FailedDisk {
    failure: Failure,
    volumes: Vec<Volume>,
    /// A resizable tmpfs that backs each node's volume.
    thin: Vec<(i32, PathBuf)>,
    folder: PathBuf,
    broken: Option<i32>,
}

impl FailedDisk {
    /// Creates the fault for this kind of failure.
    pub fn new(failure: Failure) -> Self {
        Self { failure, volumes: Vec::new(), thin: Vec::new(), folder: PathBuf::new(), broken: None }
    }

    fn volume(&mut self, id: i32) -> anyhow::Result<&mut Volume> {
        self.volumes.iter_mut().find(|volume| volume.node == id).context("no volume")
    }

    fn resize(&self, id: i32, size: &str) -> anyhow::Result<()> {
        let (_, mount_point) = self.thin.iter().find(|(node, _)| *node == id).context("no device")?;
        run(Command::new("mount").args(["-o", &format!("remount,size={size}")]).arg(mount_point)).map(drop)
    }

    /// Shrinks the thin device to slightly more than it holds.
    fn shrink(&self, id: i32) -> anyhow::Result<()> {
        let (_, mount_point) = self.thin.iter().find(|(node, _)| *node == id).context("no device")?;
        let attempt = || {
            let space = rustix::fs::statvfs(mount_point)?;
            let used = (space.f_blocks - space.f_bfree) * space.f_frsize;
            self.resize(id, &(used + (512 << 10)).to_string())
        };
        // The kernel refuses the size if the node has written more than that meanwhile.
        for _ in 0..10 {
            if attempt().is_ok() {
                return Ok(());
            }
        }
        attempt()
    }
}

impl Fault for FailedDisk {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = folder(nodes)?;
        for broker in nodes.iter_mut().filter(|broker| broker.is_broker()) {
            let mount_point = self.folder.join(format!("thin-{}", broker.id));
            std::fs::create_dir_all(&mount_point)?;
            run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=1g", "none"]).arg(&mount_point))?;
            let kind = if broker.id == 2 { Kind::Xfs } else { Kind::Ext4 };
            self.volumes.push(Volume::create(broker, &mount_point, kind)?);
            self.thin.push((broker.id, mount_point));
        }
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let id = testbed.leader(0)?;
        self.broken = Some(id);
        match self.failure {
            Failure::Thin => self.shrink(id)?,
            Failure::Read => {
                let volume = self.volume(id)?;
                OpenOptions::new().write(true).open(volume.file())?.set_len(48 << 20)?;
                evict_page_cache(volume.mount_point())?;
                if !round.is_multiple_of(2) {
                    testbed.node(id).kill()?;
                    testbed.node(id).spawn()?;
                }
            }
            Failure::Limit => {
                let pid = testbed.node(id).pid().context("no process")?.as_raw_nonzero();
                run(Command::new("prlimit").args(["--pid", &pid.to_string(), "--fsize=1000000:1000000"]))?;
            }
        }
        if self.failure == Failure::Read {
            testbed.hold(Duration::from_secs(10));
        } else {
            testbed.node(id).wait_exited(DETECTION_TIMEOUT).context("the broker kept running on a failed disk")?;
            // Leadership should have moved by now.
            let since = testbed.traffic.now();
            testbed.wait_acked(since, DETECTION_TIMEOUT).context("no other broker took over")?;
        }
        Ok(format!("the disk of {id} fails"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        let Some(id) = self.broken.take() else { return Ok(()) };
        if testbed.node(id).pid().is_some() {
            testbed.node(id).kill()?;
        }
        if self.failure == Failure::Limit && self.volume(id)?.mount_point().join("data/.goatq-poisoned").exists() {
            testbed.node(id).spawn()?;
            testbed.node(id).wait_exited(DETECTION_TIMEOUT).context("the broker started on a poisoned directory")?;
        }
        self.resize(id, "1g")?;
        let volume = self.volume(id)?;
        volume.format()?;
        volume.mount()?;
        testbed.restart(&[id], START_TIMEOUT)
    }
}

impl Drop for FailedDisk {
    fn drop(&mut self) {
        self.volumes.clear();
        for (_, mount_point) in &self.thin {
            let _ = run(Command::new("umount").arg(mount_point));
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Recursively evicts files from the page cache, forcing disk reads.
fn evict_page_cache(folder: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            evict_page_cache(&entry.path())?;
        } else if let Ok(file) = File::open(entry.path()) {
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}

/// Write throughput of a throttled disk.
const SLOW_BYTES_PER_SEC: u64 = 256 << 10;
/// A leader with a slow disk must hand over within this time.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before the first handover check.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(10);

/// Throttles a leader's disk.
#[derive(Debug, Default)]
pub struct SlowDisk {
    volumes: Vec<Volume>,
    folder: PathBuf,
    group: Option<(PathBuf, String)>,
}

/// Root of the block I/O cgroups.
const BLKIO: &str = "/sys/fs/cgroup/blkio";

impl SlowDisk {
    fn set(&self, bytes: u64) -> anyhow::Result<()> {
        let Some((group, device)) = &self.group else { return Ok(()) };
        Ok(std::fs::write(group.join("blkio.throttle.write_bps_device"), format!("{device} {bytes}"))?)
    }
}

impl Fault for SlowDisk {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = folder(nodes)?;
        self.volumes = Volume::for_all(nodes, &self.folder)?;
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, _: usize) -> anyhow::Result<String> {
        let id = testbed.leader(0)?;
        let volume = self.volumes.iter().find(|volume| volume.node == id).context("no volume")?;
        let device = std::fs::metadata(volume.mount_point())?.dev();
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let group =
            Path::new(BLKIO).join(format!("goatq-faults-{}", self.folder.file_name().unwrap_or_default().display()));
        std::fs::create_dir_all(&group)?;
        let pid = testbed.node(id).pid().context("no process")?.as_raw_nonzero();
        std::fs::write(group.join("cgroup.procs"), pid.to_string())?;
        self.group = Some((group, device));
        self.set(SLOW_BYTES_PER_SEC)?;
        std::thread::sleep(FIRST_CHECK_DELAY);
        wait_until(
            "the leader with the slow disk to hand over or make progress",
            HANDOVER_TIMEOUT - FIRST_CHECK_DELAY,
            || {
                let progressing = testbed.acked_within(0, Duration::from_secs(1));
                (progressing || testbed.leader(0).is_ok_and(|leader| leader != id)).then_some(())
            },
        )?;
        testbed.hold(Duration::from_secs(5));
        Ok(format!("the disk of {id} is slow"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.set(0)?;
        let pids = testbed.nodes.iter().filter_map(TestNode::pid);
        for pid in pids.filter(|_| self.group.is_some()) {
            std::fs::write(Path::new(BLKIO).join("cgroup.procs"), pid.as_raw_nonzero().to_string())?;
        }
        Ok(())
    }
}

impl Drop for SlowDisk {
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
pub fn can_throttle() -> anyhow::Result<()> {
    anyhow::ensure!(
        Path::new(BLKIO).join("blkio.throttle.write_bps_device").exists()
            || Path::new(BLKIO).join("cgroup.procs").exists(),
        "no blkio cgroup"
    );
    Ok(())
}
