//! What an operator can do wrong to a stopped node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use goatq_protocol::Uuid;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::io::{Disk, read_small_file, replace_file};
use goatq_storage::layout::partition_metadata;
use rand::RngExt;
use rand::rngs::StdRng;

use super::NODES;
use super::copies::{MAX_FILE_BYTES, after_journal_replay};
use crate::machine::{DATA, METADATA, Machine};
use goatq_traffic::LOAD;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    WipeAllDisks,
    /// Wipes `log.dirs`, with the metadata log unless that has its own directory.
    WipeDataDisk,
    /// Wipes `metadata.log.dir`, with the partitions unless they have their own directory.
    WipeMetadataDisk,
    /// Restores a snapshot that was taken while the node ran.
    RestoreBackup,
    /// Restores the partition folder of a topic that the metadata does not have.
    RestoreFolder,
    /// Two nodes get each other's disks.
    SwapDisks,
    ChangeLogDirs,
    ChangeMetadataDir,
    ChangeNodeId,
    ChangeClusterId,
    /// Lists the node as the only voter.
    ChangeVoters,
    /// Lists the node as the only voter, with a new `metadata.log.dir`.
    Standalone,
}

use Mistake::*;

impl Mistake {
    /// Draws one mistake per node; mostly the same one, as a script would make it.
    pub(super) fn draw(nodes: &[Arc<Machine>], rng: &mut StdRng) -> Vec<Self> {
        const WEIGHTED: [Mistake; 16] = [
            WipeAllDisks,
            WipeAllDisks,
            WipeAllDisks,
            WipeDataDisk,
            WipeMetadataDisk,
            RestoreBackup,
            RestoreBackup,
            RestoreBackup,
            RestoreFolder,
            SwapDisks,
            ChangeLogDirs,
            ChangeMetadataDir,
            ChangeNodeId,
            ChangeClusterId,
            ChangeVoters,
            Standalone,
        ];
        let same = rng.random_bool(0.6);
        let mut draw = || WEIGHTED[rng.random_range(0..WEIGHTED.len())];
        let first = draw();
        nodes.iter().map(|_| if same { first } else { draw() }).collect()
    }

    /// Whether the node comes back without some of its data.
    pub(super) fn damages_node(self) -> bool {
        matches!(
            self,
            WipeAllDisks | WipeDataDisk | WipeMetadataDisk | RestoreBackup | ChangeLogDirs | ChangeMetadataDir
        )
    }

    pub(super) fn is_reversible(self) -> bool {
        !matches!(self, WipeAllDisks | WipeDataDisk | WipeMetadataDisk | RestoreBackup | RestoreFolder)
    }

    /// Whether the node starts with neither partitions nor a metadata log.
    fn empties(self, machine: &Machine) -> bool {
        self == WipeAllDisks
            || (matches!(self, WipeDataDisk | WipeMetadataDisk | ChangeLogDirs) && machine.metadata_dir == DATA)
    }

    pub(super) fn apply(self, machine: &Machine, backup: &SimDisk) -> io::Result<()> {
        let mut state = machine.state.lock();
        let (disk, unique) = (state.disk.clone(), state.incarnation);
        let wipe = |dir: &str| match disk.exists(Path::new(dir))? {
            true => disk.remove_dir_all(Path::new(dir)).and_then(|()| disk.sync_dir(Path::new("/"))),
            false => Ok(()),
        };
        let new_dir = |key| (key, format!("/new-{unique}"));
        let sole_voter = ("controller.quorum.voters", format!("{}@{}:9093", machine.id, machine.host));
        let settings = &mut state.operator.settings;
        match self {
            WipeAllDisks => wipe(DATA).and_then(|()| wipe(METADATA))?,
            WipeDataDisk => wipe(DATA)?,
            WipeMetadataDisk => wipe(machine.metadata_dir)?,
            RestoreBackup => state.disk = backup.clone(),
            RestoreFolder => restore_folder(&after_journal_replay(backup)?, &disk, unique)?,
            // Involves two nodes: see `swap_disks`.
            SwapDisks => {}
            ChangeLogDirs if machine.metadata_dir == DATA => {
                settings.extend(["log.dirs", "metadata.log.dir"].map(new_dir))
            }
            ChangeLogDirs => settings.push(new_dir("log.dirs")),
            ChangeMetadataDir => settings.push(new_dir("metadata.log.dir")),
            ChangeNodeId => settings.push(("node.id", (machine.id % NODES + 1).to_string())),
            ChangeClusterId => settings.push(("cluster.id", "sheep-sheep-sheep-sheg".to_owned())),
            ChangeVoters => settings.push(sole_voter),
            Standalone => settings.extend([sole_voter, new_dir("metadata.log.dir")]),
        }
        Ok(())
    }
}

pub(super) fn swap_disks(one: &Machine, other: &Machine) {
    std::mem::swap(&mut one.state.lock().disk, &mut other.state.lock().disk);
}

/// Whether the mistakes can look like a first start or an ordinary crash to every node that runs: all nodes are empty,
/// or a snapshot is restored while no intact majority keeps running.
pub(super) fn is_undetectable(nodes: &[Arc<Machine>], mistakes: &[Mistake], others_down: bool) -> bool {
    let emptied = nodes.iter().zip(mistakes).filter(|(machine, mistake)| mistake.empties(machine)).count();
    emptied == NODES as usize || (mistakes.contains(&RestoreBackup) && (nodes.len() > 1 || others_down))
}

fn restore_folder(backup: &SimDisk, disk: &SimDisk, unique: u32) -> io::Result<()> {
    let data = Path::new(DATA);
    let (from, to) = (data.join(format!("{LOAD}-0")), data.join(format!("restored{unique}-0")));
    disk.create_dir_all(&to)?;
    for file in backup.list(&from)?.into_iter().filter(|file| file.name.ends_with(".log")) {
        replace_file(disk, &to.join(&file.name), &read_small_file(backup, &from.join(&file.name), MAX_FILE_BYTES)?)?;
    }
    let topic_id = Uuid::from_u128(u128::from(unique) << 64);
    replace_file(disk, &to.join(partition_metadata::FILE_NAME), partition_metadata::encode(topic_id).as_bytes())?;
    disk.sync_dir(data)
}
