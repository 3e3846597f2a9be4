//! Resource limits: memory, open files and system calls.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use goatq_protocol::message::FetchRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};

use super::Fault;
use super::signals::Kill;
use crate::crash_image::disk::run;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::Testbed;
use crate::peer::Peer;
use crate::traffic::LOAD;

/// Root of the memory cgroups.
const MEMORY_CGROUP: &str = "/sys/fs/cgroup/memory";
/// Memory limit per node, including page cache.
const MEMORY_LIMIT: u64 = 192 << 20;
/// Consumers that send fetches but never read the responses.
const SLOW_CONSUMERS: usize = 500;
/// File descriptor limit per node.
const OPEN_FILES: usize = 512;
/// Connections opened to exhaust the descriptors.
const CONNECTIONS: usize = 1_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Low memory with many slow consumers. As in a container, the limit applies from startup and is visible to the node.
#[derive(Debug, Default)]
pub struct MemoryLimit {
    groups: Vec<PathBuf>,
    slow: Vec<Peer>,
}

/// Runs a program in a cgroup that is mounted as its cgroup root.
const IN_GROUP: &str = "echo $$ > \"$0/cgroup.procs\"; mount --bind \"$0\" /sys/fs/cgroup/memory; exec \"$@\"";

impl Fault for MemoryLimit {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        for node in nodes {
            let name = node.folder.parent().and_then(Path::file_name).context("the directory has no name")?;
            let group = Path::new(MEMORY_CGROUP).join(format!("{}-{}", name.display(), node.id));
            std::fs::create_dir_all(&group)?;
            std::fs::write(group.join("memory.limit_in_bytes"), MEMORY_LIMIT.to_string())?;
            node.wrapper = ["unshare", "--mount", "--", "sh", "-ec", IN_GROUP].map(str::to_owned).to_vec();
            node.wrapper.push(group.display().to_string());
            self.groups.push(group);
        }
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, _: usize) -> anyhow::Result<String> {
        let id = testbed.leader(0)?;
        let node = testbed.node(id);
        let partition = FetchPartition { partition_max_bytes: 64 << 20, ..FetchPartition::default() };
        let topic = FetchTopic { topic: LOAD.into(), partitions: vec![partition], ..FetchTopic::default() };
        let request =
            FetchRequest { min_bytes: 1, max_bytes: 64 << 20, topics: vec![topic], ..FetchRequest::default() };
        for _ in 0..SLOW_CONSUMERS {
            let mut peer = Peer::connect_with_timeout(node.listener(), CONNECT_TIMEOUT)?;
            for correlation in 0..8 {
                peer.send(correlation, &request, 12)?;
            }
            self.slow.push(peer);
        }
        testbed.hold(Duration::from_secs(10));
        ensure!(
            testbed.node(id).is_running(),
            "node {id} exited under a memory limit of {MEMORY_LIMIT} bytes:\n{}",
            testbed.node(id).log()
        );
        Ok(format!("{id} has {MEMORY_LIMIT} bytes of memory, and {SLOW_CONSUMERS} slow consumers"))
    }

    fn heal(&mut self, _: &mut Testbed) -> anyhow::Result<()> {
        self.slow.clear();
        Ok(())
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        for group in &self.groups {
            let _ = std::fs::remove_dir(group);
        }
    }
}

/// Checks that memory can be limited.
///
/// # Errors
/// Fails if there is no memory cgroup.
pub fn can_limit_memory() -> anyhow::Result<()> {
    ensure!(Path::new(MEMORY_CGROUP).join("memory.limit_in_bytes").exists(), "no memory cgroup (v1)");
    Ok(())
}

/// A low file descriptor limit with many connections.
#[derive(Debug, Default)]
pub struct FileLimit {
    connections: Vec<TcpStream>,
}

impl Fault for FileLimit {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        for node in nodes {
            node.wrapper = vec!["prlimit".to_owned(), format!("--nofile={OPEN_FILES}:{OPEN_FILES}")];
        }
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, _: usize) -> anyhow::Result<String> {
        let id = testbed.leader(0)?;
        for _ in 0..CONNECTIONS {
            self.connections.push(TcpStream::connect_timeout(&testbed.node(id).listener(), CONNECT_TIMEOUT)?);
        }
        testbed.hold(Duration::from_secs(10));
        ensure!(
            testbed.node(id).is_running(),
            "node {id} exited after running out of file descriptors:\n{}",
            testbed.node(id).log()
        );
        Ok(format!("{CONNECTIONS} connections to {id}, which may open {OPEN_FILES} files"))
    }

    fn heal(&mut self, _: &mut Testbed) -> anyhow::Result<()> {
        self.connections.clear();
        Ok(())
    }
}

/// Denies io_uring from startup and kills processes.
#[derive(Debug, Default)]
pub struct NoIoUring(Kill);

impl Fault for NoIoUring {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        let args = ["strace", "-D", "-f", "--seccomp-bpf", "-qqq", "-o", "/dev/null"];
        for (node, call) in nodes.iter_mut().zip(["io_uring_setup", "io_uring_enter"].into_iter().cycle()) {
            node.wrapper = args.map(str::to_owned).to_vec();
            node.wrapper.extend([format!("--trace={call}"), format!("--inject={call}:error=EPERM")]);
        }
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        self.0.inject(testbed, round)
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.0.heal(testbed)
    }

    fn verify(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        let silent = testbed.nodes.iter().find(|node| !node.full_log().contains("io_uring"));
        ensure!(silent.is_none(), "a node did not log that io_uring is unavailable: {:?}", silent.map(|site| site.id));
        Ok(())
    }
}

/// Checks that system call failures can be injected.
///
/// # Errors
/// Fails if strace is missing or not permitted.
pub fn can_refuse_calls() -> anyhow::Result<()> {
    run(Command::new("strace").args(["-D", "-f", "--seccomp-bpf", "-o", "/dev/null", "true"])).map(drop)
}
