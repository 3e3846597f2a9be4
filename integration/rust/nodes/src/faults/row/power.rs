//! Power loss, which discards unsynced data. It hits one node at a time with page-cache durability, and also all nodes
//! at once with the others.

use std::path::PathBuf;
use std::time::Duration;

use rand::RngExt;
use rustix::fs::ioctl_ficlone;
use rustix::process::Signal;

use super::Fault;
use crate::crash_image::disk::Mounted;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::Testbed;
use crate::faults::volume::{Volume, folder};

/// How long a node may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Simulates power loss with the shutdown ioctl: later I/O fails, and unsynced data and directory entries are lost.
#[derive(Debug, Default)]
pub struct PowerCut {
    volumes: Vec<Volume>,
    folder: PathBuf,
    victims: Vec<i32>,
    paused: Option<i32>,
}

impl Fault for PowerCut {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = folder(nodes)?;
        self.volumes = Volume::for_all(nodes, &self.folder)?;
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let leader = testbed.leader(0)?;
        let all = testbed.durability != "page-cache" && round % 4 == 1;
        self.victims = if all { testbed.brokers() } else { vec![leader] };
        if round % 4 == 3 {
            // Pause a follower while the others keep writing, then resume it as the leader loses power.
            let follower = testbed.follower(0)?;
            testbed.node(follower).signal(Signal::STOP)?;
            self.paused = Some(follower);
            testbed.hold(Duration::from_secs(15));
        } else if round % 4 == 2 {
            self.victims = vec![testbed.controller()?.0];
        }
        for volume in self.volumes.iter().filter(|volume| self.victims.contains(&volume.node)) {
            volume.cut_power()?;
        }
        self.victims.iter().try_for_each(|id| testbed.node(*id).kill())?;
        if let Some(follower) = self.paused.take() {
            testbed.node(follower).signal(Signal::CONT)?;
        }
        let duration = Duration::from_millis(testbed.rng.random_range(100..3_000));
        testbed.hold(duration);
        Ok(format!("power loss on nodes {:?}", self.victims))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        for volume in self.volumes.iter_mut().filter(|volume| self.victims.contains(&volume.node)) {
            volume.unmount();
            volume.mount()?;
        }
        testbed.restart(&std::mem::take(&mut self.victims), START_TIMEOUT)
    }
}

impl Drop for PowerCut {
    fn drop(&mut self) {
        self.volumes.clear();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Simulates power loss without the file system's involvement, by replacing its image with a point-in-time reflink
/// copy.
#[derive(Debug, Default)]
pub struct CrashImage {
    volumes: Vec<Volume>,
    store: Option<Mounted>,
    folder: PathBuf,
    victims: Vec<i32>,
}

/// Size of the file system that holds the images.
const STORE_BYTES: u64 = 6 << 30;

impl Fault for CrashImage {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = folder(nodes)?;
        std::fs::create_dir_all(&self.folder)?;
        let file = self.folder.join("shelf");
        std::fs::File::create(&file)?.set_len(STORE_BYTES)?;
        crate::crash_image::disk::Kind::Xfs.mkfs(&file)?;
        let store = Mounted::new(&file, &self.folder.join("images"), "noatime")?;
        std::fs::remove_file(file)?;
        self.volumes = Volume::for_all(nodes, store.mount_point())?;
        self.store = Some(store);
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        self.victims = match testbed.durability {
            "default" | "fsync" | "fsync-majority" if round.is_multiple_of(2) => testbed.brokers(),
            _ => vec![testbed.leader(0)?],
        };
        // Pause the nodes so that nothing is acknowledged between the first copy and the last.
        self.victims.iter().try_for_each(|id| testbed.node(*id).signal(Signal::STOP))?;
        for volume in self.volumes.iter().filter(|volume| self.victims.contains(&volume.node)) {
            let copy = std::fs::File::create(volume.file().with_extension("copy"))?;
            ioctl_ficlone(&copy, std::fs::File::open(volume.file())?)?;
        }
        self.victims.iter().try_for_each(|id| testbed.node(*id).kill())?;
        testbed.hold(Duration::from_millis(500));
        Ok(format!("power loss by crash image on nodes {:?}", self.victims))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        for volume in self.volumes.iter_mut().filter(|volume| self.victims.contains(&volume.node)) {
            volume.unmount();
            std::fs::rename(volume.file().with_extension("copy"), volume.file())?;
            volume.mount()?;
        }
        testbed.restart(&std::mem::take(&mut self.victims), START_TIMEOUT)
    }
}

impl Drop for CrashImage {
    fn drop(&mut self) {
        self.volumes.clear();
        self.store = None;
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
