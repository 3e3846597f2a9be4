//! `goatq dev`.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::*;

const LOCAL: Cli = Cli { flags: String::new() };

struct Dev {
    process: Child,
    announced: Value,
}

impl Dev {
    fn start(flags: &str) -> (Self, Cli) {
        let process = LOCAL.command(&format!("dev --port 0 --json {flags}")).stdout(Stdio::piped()).spawn().unwrap();
        let mut dev = Self { process, announced: Value::Null };
        let line = BufReader::new(dev.process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        dev.announced = serde_json::from_str(&line).unwrap();
        let flags = format!("-b {}", dev.announced["bootstrap_servers"].as_str().unwrap());
        (dev, Cli { flags })
    }

    /// Signals the parent, waits until the nodes have closed their ports, and returns whether it exited cleanly.
    fn stop(&mut self, signal: Signal) -> bool {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
        for address in self.announced["bootstrap_servers"].as_str().unwrap().split(',') {
            wait_until("the node stops", || Ok(TcpStream::connect(address).err())).unwrap();
        }
        self.process.wait().unwrap().success()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
fn a_cluster_is_ready_when_announced_and_leaves_nothing_behind() {
    let (mut dev, cli) = Dev::start("--nodes 4 --set num.partitions=2");
    assert_eq!(cli.ok("topic create t -r 4"), "Created topic t with 2 partitions and replication factor 4.\n");
    assert!(dev.stop(Signal::INT));
    assert!(!Path::new(dev.announced["data_dir"].as_str().unwrap()).exists());
}

#[test]
fn a_data_directory_is_kept_and_nodes_end_with_a_killed_parent() {
    let dir = tempfile::tempdir().unwrap();
    let flags = format!("--data-dir {}", dir.path().display());
    let (mut dev, cli) = Dev::start(&flags);
    cli.ok("topic produce t --value kept");
    LOCAL.fails(&format!("dev --port {}", cli.flags.rsplit(':').next().unwrap()), 1, "is not free");
    LOCAL.fails(&format!("dev --port 0 {flags}"), 1, "another goatq dev");
    assert!(dev.stop(Signal::TERM));
    LOCAL.fails(&format!("dev --port 0 --nodes 3 {flags}"), 1, "pass --nodes 1");
    LOCAL.fails("dev --port 0 --set num.partitions=many", 1, "num.partitions");
    let (mut dev, cli) = Dev::start(&flags);
    assert_eq!(cli.ok("topic consume t -e"), "kept\n");
    assert!(!dev.stop(Signal::KILL));
}
