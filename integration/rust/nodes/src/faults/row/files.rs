//! File faults: missing, stale or corrupt files, and misplaced disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::ensure;

use super::Fault;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::Testbed;

/// Time allowed for a node to start or refuse to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Extensions of files that can be rebuilt from the log.
const DERIVED: &[&str] = &["index", "timeindex", "txnindex", "snapshot"];
/// Checkpoint files and the clean shutdown marker.
const CHECKPOINTS: &[&str] = &[
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "leader-epoch-checkpoint",
    ".kafka_cleanshutdown",
];

/// Deletes, pads or rolls back indexes, snapshots and checkpoints.
#[derive(Debug, Default)]
pub struct BadDerivedFiles {
    old: BTreeMap<PathBuf, Vec<u8>>,
    stopped: Option<i32>,
}

impl Fault for BadDerivedFiles {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        // Force many segments.
        nodes.iter_mut().for_each(|node| node.settings.push("log.segment.bytes=1048576".to_owned()));
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let id = testbed.leader(0)?;
        if round.is_multiple_of(2) {
            testbed.node(id).kill()?
        } else {
            testbed.node(id).terminate()?
        }
        self.stopped = Some(id);
        let (mut derived, mut checkpoints) = (Vec::new(), Vec::new());
        for path in files(&testbed.node(id).data.clone())? {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            // Leave the metadata log alone: Raft requires it to keep what it acknowledged.
            let is_quorum = path.components().any(|part| part.as_os_str() == "__cluster_metadata-0");
            if CHECKPOINTS.contains(&name.as_str()) && !is_quorum {
                checkpoints.push(path);
            } else if DERIVED.iter().any(|kind| path.extension().is_some_and(|found| found == *kind)) && !is_quorum {
                derived.push(path);
            }
        }
        let description = match round % 4 {
            0 => {
                derived.iter().try_for_each(std::fs::remove_file)?;
                format!("deleted {} indexes and snapshots", derived.len())
            }
            1 => {
                checkpoints.iter().try_for_each(std::fs::remove_file)?;
                format!("deleted {} checkpoints", checkpoints.len())
            }
            2 => {
                for path in &derived {
                    let mut bytes = std::fs::read(path)?;
                    bytes.extend([0xa5; 1 << 16]);
                    std::fs::write(path, bytes)?;
                }
                format!("appended garbage to {} indexes and snapshots", derived.len())
            }
            _ => {
                let old: Vec<_> = self.old.iter().filter(|(path, _)| path.exists()).collect();
                old.iter().try_for_each(|(path, bytes)| std::fs::write(path, bytes))?;
                format!("rolled back {} checkpoints and indexes", old.len())
            }
        };
        for path in derived.iter().chain(&checkpoints).filter(|path| path.exists()) {
            if !self.old.contains_key(path) {
                self.old.insert(path.clone(), std::fs::read(path)?);
            }
        }
        Ok(format!("{description} on node {id}"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        let Some(id) = self.stopped.take() else { return Ok(()) };
        testbed.node(id).spawn()?;
        testbed.node(id).wait_listening(START_TIMEOUT)
    }
}

/// Lists files recursively.
fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() { found.extend(files(&entry.path())?) } else { found.push(entry.path()) }
    }
    Ok(found)
}

/// Gives a broker another broker's disk, an empty disk or an older copy of its own.
#[derive(Debug, Default)]
pub struct WrongDisk {
    swapped: Option<(i32, i32)>,
    stopped: Vec<i32>,
}

impl Fault for WrongDisk {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let (id, other) = (testbed.leader(0)?, testbed.follower(0)?);
        match round % 3 {
            0 => {
                self.stopped = vec![id, other];
                for id in [id, other] {
                    testbed.node(id).terminate()?;
                }
                self.swapped = Some((id, other));
                swap(testbed, id, other)?;
                for id in [id, other] {
                    testbed.node(id).spawn()?;
                    let refused = testbed.node(id).wait_exited(START_TIMEOUT);
                    ensure!(refused.is_ok(), "node {id} started with another node's disk: {refused:?}");
                }
                Ok(format!("{id} and {other} have each other's disk"))
            }
            1 => {
                self.stopped = vec![id];
                testbed.node(id).kill()?;
                std::fs::remove_dir_all(&testbed.node(id).data)?;
                Ok(format!("{id} has an empty disk"))
            }
            _ => {
                self.stopped = vec![id];
                let data = testbed.node(id).data.clone();
                let copy = data.with_extension("copy");
                testbed.node(id).terminate()?;
                crate::crash_image::disk::run(std::process::Command::new("cp").arg("-a").arg(&data).arg(&copy))?;
                testbed.node(id).start()?;
                testbed.wait_fully_replicated(START_TIMEOUT)?;
                testbed.hold(Duration::from_secs(4));
                testbed.node(id).terminate()?;
                std::fs::remove_dir_all(&data)?;
                std::fs::rename(copy, data)?;
                Ok(format!("{id} has an older copy of its disk"))
            }
        }
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        if let Some((id, other)) = self.swapped.take() {
            swap(testbed, id, other)?;
        }
        testbed.restart(&std::mem::take(&mut self.stopped), START_TIMEOUT)
    }
}

fn swap(testbed: &mut Testbed, one: i32, other: i32) -> anyhow::Result<()> {
    let (one, other) = (testbed.node(one).data.clone(), testbed.node(other).data.clone());
    let aside = one.with_extension("aside");
    std::fs::rename(&one, &aside)?;
    std::fs::rename(&other, &one)?;
    Ok(std::fs::rename(aside, other)?)
}
