//! All nodes lose power together, while one in-sync disk has not written what `fsync-majority` has acknowledged.
//!
//! That disk's file system is frozen, and returns as it was then. A marker record shows that each round reaches the
//! case: it is acknowledged with a full ISR, and after the power failure only the other two disks have it.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::process::Signal;

use super::Fault;
use crate::crash_image::disk::run;
use crate::faults::lasting::writes::write_to_each;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::{Testbed, create_topic, is_fully_replicated, wait_until};
use crate::faults::volume::{Volume, folder};

const MARKER_TOPIC: &str = "markers";
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// On a busy machine, the writes may take so long that the node with the frozen disk leaves the ISR.
const MAX_ATTEMPTS: usize = 4;
/// What a replica logs when it has recovered records before an election.
const COPIED: &str = r#""has_copied":true"#;

/// Holds back each disk in turn. In every second round, another node stays down until writes have resumed.
#[derive(Debug, Default)]
pub struct HeldDisk {
    volumes: Vec<Volume>,
    folder: PathBuf,
    /// The last marker's value.
    marker: String,
    markers_sent: usize,
    /// The nodes that are off, in the groups in which they return.
    returning: Vec<Vec<i32>>,
    repeated_attempts: usize,
    copied_logs: usize,
}

impl HeldDisk {
    fn write_marker(&mut self, testbed: &Testbed, guide: &TestNode) -> anyhow::Result<()> {
        self.markers_sent += 1;
        self.marker = format!("<marker {}>", self.markers_sent);
        write_to_each(testbed, guide, [(MARKER_TOPIC.to_owned(), 0)].into(), self.marker.as_bytes())
    }

    /// Freezes a volume, and returns once the marker and records of each load partition have committed without it.
    fn hold_back(&mut self, testbed: &Testbed, index: usize) -> anyhow::Result<()> {
        let guide = &testbed.nodes[(index + 1) % testbed.nodes.len()];
        for _ in 0..MAX_ATTEMPTS {
            testbed.wait_fully_replicated(STEP_TIMEOUT)?;
            // The first write of an epoch also changes other files.
            self.write_marker(testbed, guide)?;
            // A freeze writes back all files. If only that node had them, it would register first after the restart,
            // lose its eligibility, and never have to lead.
            for volume in &self.volumes {
                rustix::fs::syncfs(File::open(volume.mount_point())?)?;
            }
            self.volumes[index].freeze()?;
            self.write_marker(testbed, guide)?;
            // The first acknowledgements may be of older records.
            for _ in 0..3 {
                testbed.wait_acked(testbed.traffic.now(), STEP_TIMEOUT)?;
            }
            if testbed.nodes.iter().all(is_fully_replicated) {
                return Ok(());
            }
            self.volumes[index].thaw()?;
            self.repeated_attempts += 1;
        }
        bail!("in {MAX_ATTEMPTS} attempts, records committed only after the frozen disk had left the ISR")
    }

    /// The frozen volume returns from a copy, because XFS cannot be thawed after a shutdown.
    fn cut_power(&mut self, testbed: &mut Testbed, frozen: usize) -> anyhow::Result<()> {
        testbed.nodes.iter().try_for_each(|node| node.signal(Signal::KILL))?;
        let image = self.volumes[frozen].file().to_owned();
        self.volumes.iter().filter(|volume| volume.file() != image).try_for_each(Volume::cut_power)?;
        let copy = image.with_extension("copy");
        run(Command::new("cp").arg("--sparse=always").arg(&image).arg(&copy))?;
        // A process cannot exit while it waits for a frozen file system.
        self.volumes.iter_mut().try_for_each(Volume::thaw)?;
        testbed.nodes.iter_mut().try_for_each(|node| node.wait_exited(STEP_TIMEOUT))?;
        self.volumes.iter_mut().for_each(Volume::unmount);
        std::fs::rename(copy, image)?;
        self.volumes.iter_mut().try_for_each(Volume::mount)
    }

    /// Returns the nodes that have the marker in no file, not even in the journal.
    fn nodes_without_marker(&self) -> anyhow::Result<Vec<i32>> {
        let mut nodes = Vec::new();
        for volume in &self.volumes {
            let output = Command::new("grep").args(["-rqF", &self.marker]).arg(volume.mount_point()).output()?;
            match output.status.code() {
                Some(0) => {}
                Some(1) => nodes.push(volume.node),
                _ => bail!("grep: {}", String::from_utf8_lossy(&output.stderr)),
            }
        }
        Ok(nodes)
    }
}

impl Fault for HeldDisk {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = folder(nodes)?;
        self.volumes = Volume::for_all(nodes, &self.folder)?;
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        wait_until("the markers' topic", STEP_TIMEOUT, || create_topic(&testbed.nodes[0], MARKER_TOPIC, 1).ok())?;
        let index = round % self.volumes.len();
        let held = self.volumes[index].node;
        self.hold_back(testbed, index)?;
        self.cut_power(testbed, index)?;
        let mut nodes = testbed.brokers();
        nodes.rotate_left(index);
        self.returning = nodes.chunks(if round.is_multiple_of(2) { 2 } else { 3 }).map(<[i32]>::to_vec).collect();
        let lacking = self.nodes_without_marker()?;
        ensure!(lacking == [held], "node {held} was held back, but nodes {lacking:?} lack the acknowledged marker");
        Ok(format!("power loss with the disk of node {held} held back; nodes return as {:?}", self.returning))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.volumes.iter_mut().try_for_each(Volume::thaw)?;
        while !self.returning.is_empty() {
            let nodes = self.returning.remove(0);
            testbed.restart(&nodes, STEP_TIMEOUT)?;
            testbed.wait_acked(testbed.healed_at, STEP_TIMEOUT).with_context(|| format!("after {nodes:?} started"))?;
        }
        Ok(())
    }

    fn verify(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.copied_logs = testbed.nodes.iter().map(|node| node.full_log().matches(COPIED).count()).sum();
        wait_until("the acknowledged marker on every disk", STEP_TIMEOUT, || {
            self.nodes_without_marker().ok()?.is_empty().then_some(())
        })
    }

    fn summary(&self) -> String {
        format!(
            "{} elections needed records of another replica, {} attempts repeated",
            self.copied_logs, self.repeated_attempts
        )
    }
}

impl Drop for HeldDisk {
    fn drop(&mut self) {
        self.volumes.clear();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
