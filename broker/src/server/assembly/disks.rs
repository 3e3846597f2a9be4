//! Watches the log directories: reports their problems, also while the start waits for a quorum, and gives up the
//! leaderships in those that cannot store records. A thread of its own does both, because a disk can block any other.

use std::sync::{Arc, OnceLock};

use goatq_cluster::replica::resign::Resigner;
use goatq_cluster::replica::stall::{SAMPLE_INTERVAL, StallWatch};
use goatq_node::Node;
use goatq_runtime::telemetry::health::Problem;
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_storage::log_dir::LogDir;
use parking_lot::Mutex;

use super::device::Device;
use super::start::StartupContext;
use super::storage::OpenDirs;
use super::{ballast, inodes, private_tmp, slow_disk};

/// Starts watching, and returns the thread that does it.
pub(super) fn start(starting: &StartupContext, dirs: &OpenDirs, workers: &Arc<Workers>) -> Background {
    let mut background = Background::current(starting.tracker.clone(), starting.cancel.clone());
    for dir in dirs.all() {
        background.spawn(ballast::restore(dir, starting.config.current(), starting.offload));
    }
    let node_id = starting.config.current().identity.node_id;
    let temporary = Arc::new(OnceLock::new());
    let few_inodes = Arc::new(Mutex::new(Vec::new()));
    if starting.offload == Offload::Threads {
        let config = starting.config.clone();
        let found = temporary.clone();
        // The directory of tiered storage may hang, so nothing waits for this.
        background.spawn(Offload::Threads.run(move || {
            found.get_or_init(|| private_tmp::problems(&config));
        }));
        background = background.on_thread("disk-watch");
        let paths = dirs.all().iter().map(|dir| dir.path().to_owned()).collect();
        background.spawn(inodes::watch(node_id, paths, few_inodes.clone()));
        if !starting.config.current().log.stall_timeout.is_zero() {
            for dir in dirs.all() {
                background.spawn(slow_disk::watch(dir, starting.offload));
            }
        }
    }
    let threads = (background.clone(), starting.offload);
    let mut watch = StallWatch::new(dirs.all(), starting.config.current().log.stall_timeout, workers.clone(), threads);
    let mut devices: Vec<_> = dirs.all().iter().map(|dir| Device::of(dir.path(), starting.offload)).collect();
    let health = starting.health.clone();
    let dirs = dirs.clone();
    background.spawn(async move {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let are_busy: Vec<_> = devices.iter_mut().map(Device::is_busy).collect();
            watch.sample(&are_busy);
            let mut problems = problems(node_id, &dirs, &watch);
            problems.extend(temporary.get().into_iter().flatten().cloned());
            problems.extend(few_inodes.lock().iter().cloned());
            health.set_problems("disks", problems);
        }
    });
    background
}

pub(super) fn start_resigner(background: &Background, node: &Node) {
    let controller = node.controller.clone();
    let directories = node.directories.clone();
    background.spawn(Resigner { node_id: node.id, controller, directories, partitions: node.partitions.clone() }.run());
}

fn problems(node_id: i32, dirs: &OpenDirs, watch: &StallWatch) -> Vec<Problem> {
    let is_out = |dir: &Arc<LogDir>| dir.health().stall().is_unusable() || dir.health().is_poisoned();
    let blocks_readiness = dirs.data.iter().all(is_out);
    let effect = match watch.blocks_network_threads() {
        true => "It blocks a network thread, so in-sync replicas take over all partitions of the node",
        false => "In-sync replicas take over its partitions",
    };
    let stalled = watch.suspended().map(|dir| {
        let place = place(dir);
        let text =
            format!("disk stalled: {place} on node {node_id} does not complete writes. {effect}. Check the disk");
        Problem { text, blocks_readiness }
    });
    let full = dirs.all().into_iter().filter(|dir| !dir.health().has_space() || dir.health().is_exhausted());
    let full = full.map(|dir| {
        Problem::degraded(format!(
            "disk full: {} on node {node_id} takes no records, as leader or as follower. Add space or lower retention",
            dir.path().display()
        ))
    });
    let slow = dirs.all().into_iter().filter(|dir| dir.health().stall().is_slow()).map(|dir| {
        Problem::degraded(format!(
            "disk slow: {} on node {node_id} keeps pausing, which can delay every partition with a replica there. \
             Check or replace the volume; see GoatQDiskSlow in docs/operate/runbook.md",
            place(&dir)
        ))
    });
    stalled.chain(full).chain(slow).collect()
}

/// Names the folders that a directory's probes write to.
fn place(dir: &LogDir) -> String {
    let path = dir.path().display();
    match dir.commit().journal().and_then(|journal| journal.external_dir()) {
        Some(folder) => format!("{path} or its journal {}", folder.display()),
        None => path.to_string(),
    }
}
