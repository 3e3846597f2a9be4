//! A disk that stalls or fills. It holds both the node's partitions and its metadata log.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::CreateTopicsRequest;
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use goatq_protocol::message::delete_topics::{DeleteTopicState, DeleteTopicsRequest};

use super::{Breakage, Target, writes};
use crate::crash_image::disk::Kind;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::{Testbed, send_request, wait_until};
use crate::faults::volume::{self, Volume};

/// The node that has the small disk.
const SMALL_NODE: i32 = 3;
const SMALL_DISK_BYTES: u64 = 96 << 20;
/// The topic that outgrows the small disk.
const BULK_TOPIC: &str = "bulk";
const BULK_RECORD_BYTES: usize = 512 << 10;
/// About three quarters of the default reserve on a volume of the usual size. The internal topics hand over their
/// leaderships at one quarter, which the offset commits of a run must not reach.
const BELOW_RESERVE_BYTES: u64 = 22 << 20;
/// The default of `log.segment.delete.delay.ms`, for which a deleted topic keeps its space.
const DELETE_DELAY: Duration = Duration::from_secs(60);
/// Timeout for each step that prepares or ends a fault.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskFault {
    /// Every write blocks.
    Stalled(Target),
    /// Another program takes every free block.
    Full(Target),
    /// The same on a node that leads no load partition.
    FullFollower,
    /// The same, and then the node restarts.
    FullRestart,
    /// Another program leaves a leader less than `log.dir.reserve.bytes`.
    BelowReserve,
    /// The node follows a topic that is larger than its disk. Deleting the topic ends the fault.
    Small,
    /// The same, and then the node restarts.
    SmallRestart,
}

pub(super) struct SickDisk {
    fault: DiskFault,
    volumes: Vec<Volume>,
    folder: PathBuf,
    has_bulk_topic: bool,
}

impl SickDisk {
    pub(super) fn new(fault: DiskFault) -> Self {
        Self { fault, volumes: Vec::new(), folder: PathBuf::new(), has_bulk_topic: false }
    }

    fn volume(&mut self, id: i32) -> anyhow::Result<&mut Volume> {
        self.volumes.iter_mut().find(|volume| volume.node == id).context("no volume")
    }

    /// Writes a quarter more than the small disk holds, to a topic that another node leads.
    fn outgrow_small_disk(&mut self, testbed: &Testbed) -> anyhow::Result<()> {
        let broker_ids = testbed.network.others(SMALL_NODE).chain([SMALL_NODE]).collect();
        let topic = CreatableTopic {
            name: BULK_TOPIC.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..CreateTopicsRequest::default() };
        self.has_bulk_topic = true;
        wait_until("the creation of the bulk topic", STEP_TIMEOUT, || {
            let code = send_request(&testbed.nodes[0], &request, 7).ok()?.topics.first()?.error_code;
            [0, ErrorCode::TopicAlreadyExists.code()].contains(&code).then_some(())
        })?;
        let value = vec![0; BULK_RECORD_BYTES];
        for _ in (0..SMALL_DISK_BYTES / 4 * 5).step_by(BULK_RECORD_BYTES) {
            writes::write_to_each(testbed, &testbed.nodes[0], [(BULK_TOPIC.to_owned(), 0)].into(), &value)?;
        }
        let free = self.volume(SMALL_NODE)?.free_bytes()?;
        ensure!(free < SMALL_DISK_BYTES / 4, "replication did not fill the small disk: {free} bytes are free");
        Ok(())
    }
}

impl Breakage for SickDisk {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        self.folder = volume::folder(nodes)?;
        self.volumes = if matches!(self.fault, DiskFault::Small | DiskFault::SmallRestart) {
            let node = nodes.iter_mut().find(|node| node.id == SMALL_NODE).context("too few nodes")?;
            vec![Volume::with_size(node, &self.folder, Kind::Ext4, SMALL_DISK_BYTES)?]
        } else {
            Volume::for_all(nodes, &self.folder)?
        };
        Ok(())
    }

    fn apply(&mut self, testbed: &mut Testbed) -> anyhow::Result<i32> {
        let sick = match self.fault {
            DiskFault::Stalled(target) | DiskFault::Full(target) => target.find(testbed)?,
            DiskFault::FullFollower | DiskFault::FullRestart | DiskFault::BelowReserve => {
                Target::Other.find(testbed)?
            }
            DiskFault::Small | DiskFault::SmallRestart => SMALL_NODE,
        };
        match self.fault {
            DiskFault::Stalled(_) => self.volume(sick)?.freeze()?,
            DiskFault::Full(_) => self.volume(sick)?.exhaust()?,
            DiskFault::BelowReserve => self.volume(sick)?.fill(BELOW_RESERVE_BYTES)?,
            DiskFault::FullFollower => {
                // A restarted node leads nothing until the next check of preferred leaders.
                testbed.node(sick).terminate()?;
                testbed.node(sick).start()?;
                testbed.wait_fully_replicated(STEP_TIMEOUT)?;
                self.volume(sick)?.exhaust()?;
            }
            DiskFault::FullRestart => {
                self.volume(sick)?.exhaust()?;
                testbed.node(sick).terminate()?;
                // The other program also takes what the shutdown freed.
                self.volume(sick)?.exhaust()?;
                testbed.node(sick).start()?;
            }
            DiskFault::Small => self.outgrow_small_disk(testbed)?,
            DiskFault::SmallRestart => {
                self.outgrow_small_disk(testbed)?;
                testbed.node(sick).terminate()?;
                testbed.node(sick).start()?;
            }
        }
        Ok(sick)
    }

    fn repair(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.volumes.iter_mut().try_for_each(Volume::thaw)?;
        self.volumes.iter().try_for_each(Volume::clear)?;
        if std::mem::take(&mut self.has_bulk_topic) {
            let topic = DeleteTopicState { name: Some(BULK_TOPIC.into()), ..DeleteTopicState::default() };
            let request =
                DeleteTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..DeleteTopicsRequest::default() };
            wait_until("the deletion of the bulk topic", STEP_TIMEOUT, || {
                let code = send_request(&testbed.nodes[0], &request, 6).ok()?.responses.first()?.error_code;
                [0, ErrorCode::UnknownTopicOrPartition.code()].contains(&code).then_some(())
            })?;
            let volume = self.volume(SMALL_NODE)?;
            // The metadata log, the journal and the other topics take much of this disk.
            let goal = volume.free_bytes()? + 4 * BULK_RECORD_BYTES as u64;
            wait_until("the deleted topic's space", DELETE_DELAY + STEP_TIMEOUT, || {
                (volume.free_bytes().ok()? >= goal).then_some(())
            })?;
            testbed.mark_healed();
        }
        Ok(())
    }
}

impl Drop for SickDisk {
    fn drop(&mut self) {
        self.volumes.clear();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
