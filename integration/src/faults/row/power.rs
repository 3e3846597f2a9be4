//! Power loss, which discards unsynced data. It hits one node at a time with page-cache durability, and also all nodes
//! at once with fsync.

use std::path::PathBuf;
use std::time::Duration;

use rand::RngExt;
use rustix::fs::ioctl_ficlone;
use rustix::process::Signal;

use super::Fault;
use crate::crash_image::disk::Mounted;
use crate::faults::field::Field;
use crate::faults::site::Site;
use crate::faults::volume::{Volume, folder};

/// How long a node may take to start.
const START: Duration = Duration::from_secs(60);

/// Simulates power loss with the shutdown ioctl: later I/O fails, and unsynced data and directory entries are lost.
#[derive(Debug, Default)]
pub struct PowerCut {
    volumes: Vec<Volume>,
    folder: PathBuf,
    cut: Vec<i32>,
    paused: Option<i32>,
}

impl Fault for PowerCut {
    fn prepare(&mut self, sites: &mut [Site]) -> anyhow::Result<()> {
        self.folder = folder(sites)?;
        self.volumes = Volume::for_all(sites, &self.folder)?;
        Ok(())
    }

    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let leader = field.leader(0)?;
        let all = field.durability == "fsync" && round % 4 == 1;
        self.cut = if all { field.brokers() } else { vec![leader] };
        if round % 4 == 3 {
            // Pause a follower while the others keep writing, then resume it as the leader loses power.
            let sleeper = field.follower(0)?;
            field.site(sleeper).signal(Signal::STOP)?;
            self.paused = Some(sleeper);
            field.hold(Duration::from_secs(15));
        } else if round % 4 == 2 {
            self.cut = vec![field.controller()?.0];
        }
        for volume in self.volumes.iter().filter(|volume| self.cut.contains(&volume.node)) {
            volume.cut_power()?;
        }
        self.cut.iter().try_for_each(|id| field.site(*id).kill())?;
        if let Some(sleeper) = self.paused.take() {
            field.site(sleeper).signal(Signal::CONT)?;
        }
        let lasts = Duration::from_millis(field.rng.random_range(100..3_000));
        field.hold(lasts);
        Ok(format!("power loss on nodes {:?}", self.cut))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        for volume in self.volumes.iter_mut().filter(|volume| self.cut.contains(&volume.node)) {
            volume.unmount();
            volume.mount()?;
        }
        field.start_again(&std::mem::take(&mut self.cut), START)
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
pub struct Image {
    volumes: Vec<Volume>,
    shelf: Option<Mounted>,
    folder: PathBuf,
    cut: Vec<i32>,
}

/// Size of the file system that holds the images.
const SHELF_BYTES: u64 = 6 << 30;

impl Fault for Image {
    fn prepare(&mut self, sites: &mut [Site]) -> anyhow::Result<()> {
        self.folder = folder(sites)?;
        std::fs::create_dir_all(&self.folder)?;
        let file = self.folder.join("shelf");
        std::fs::File::create(&file)?.set_len(SHELF_BYTES)?;
        crate::crash_image::disk::Kind::Xfs.make(&file)?;
        let shelf = Mounted::new(&file, &self.folder.join("images"), "noatime")?;
        std::fs::remove_file(file)?;
        self.volumes = Volume::for_all(sites, shelf.place())?;
        self.shelf = Some(shelf);
        Ok(())
    }

    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        self.cut = match field.durability {
            "fsync" if round.is_multiple_of(2) => field.brokers(),
            _ => vec![field.leader(0)?],
        };
        // Pause the nodes so that nothing is acknowledged between the first copy and the last.
        self.cut.iter().try_for_each(|id| field.site(*id).signal(Signal::STOP))?;
        for volume in self.volumes.iter().filter(|volume| self.cut.contains(&volume.node)) {
            let copy = std::fs::File::create(volume.file().with_extension("copy"))?;
            ioctl_ficlone(&copy, std::fs::File::open(volume.file())?)?;
        }
        self.cut.iter().try_for_each(|id| field.site(*id).kill())?;
        field.hold(Duration::from_millis(500));
        Ok(format!("power loss by crash image on nodes {:?}", self.cut))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        for volume in self.volumes.iter_mut().filter(|volume| self.cut.contains(&volume.node)) {
            volume.unmount();
            std::fs::rename(volume.file().with_extension("copy"), volume.file())?;
            volume.mount()?;
        }
        field.start_again(&std::mem::take(&mut self.cut), START)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        self.volumes.clear();
        self.shelf = None;
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
