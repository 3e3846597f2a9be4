//! Starts goatQ and Kafka on free loopback ports, with the same settings.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use goatq_launcher::{Process, free_ports};

use crate::connection::{PASSWORD, Server};

const SETTINGS: &str = include_str!("../server.properties");
const KAFKA_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../kafka/kafka.sh");
const KAFKA_VERSION: &str = "4.4.0";
pub(crate) const CLUSTER_ID: &str = "goats-goats-goats-goaw";
/// Includes the download of Kafka on first use.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// Owns the server processes, and kills them when dropped unless they are to be kept.
pub(crate) struct Launcher {
    directory: PathBuf,
    keep: bool,
    processes: Vec<Process>,
}

impl Launcher {
    pub(crate) fn new(directory: &Path, keep: bool) -> Self {
        Self { directory: directory.to_owned(), keep, processes: Vec::new() }
    }

    pub(crate) fn kafka(&mut self) -> Result<Server> {
        let [clients, brokers, controller] = free_addresses()?;
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        let mut settings =
            format!("{SETTINGS}listeners=PLAINTEXT://{brokers},CONTROLLER://{controller},SASL_PLAINTEXT://{clients}\n");
        for (mechanism, jaas) in [("plain", &*plain_users()), ("scram-sha-256", scram), ("scram-sha-512", scram)] {
            settings += &format!("listener.name.sasl_plaintext.{mechanism}.sasl.jaas.config={jaas}\n");
        }
        let overrides = self.directory.join("kafka.properties");
        fs::write(&overrides, settings)?;
        let mut command = Command::new(KAFKA_SCRIPT);
        command.arg("run").env("DATA", self.directory.join("kafka")).env("EXTRA", overrides).env_remove("VOTERS");
        command.env("CTRL_PORT", controller.port().to_string()).env("CLUSTER_ID", CLUSTER_ID);
        command.env("KAFKA_VERSION", KAFKA_VERSION);
        // A run is too short for the optimizing compiler to repay its CPU time.
        command.env("JVM_EXTRA", "-XX:TieredStopAtLevel=1");
        self.start("Kafka", command, clients)
    }

    pub(crate) fn goatq(&mut self, binary: &Path) -> Result<Server> {
        let [clients, brokers, controller] = free_addresses()?;
        let settings = format!(
            "{SETTINGS}listeners=PLAINTEXT://{brokers},CONTROLLER://{controller},SASL_PLAINTEXT://{clients}\n\
             controller.listener.names=CONTROLLER\nhttp.listener=\n\
             cluster.id={CLUSTER_ID}\nlog.dirs={}\nsasl.jaas.config={}",
            self.directory.join("goatq").display(),
            plain_users(),
        );
        let settings = settings.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        self.start("goatQ", goatq_launcher::command(binary, &["serve"], settings), clients)
    }

    fn start(&mut self, name: &'static str, command: Command, address: SocketAddr) -> Result<Server> {
        let log = self.directory.join(format!("{}.log", name.to_lowercase()));
        let process = self.processes.push_mut(Process::spawn(command, &log)?);
        println!("starting {name} at {address}, pid {}", process.pid().as_raw_nonzero());
        if self.keep {
            process.keep();
        }
        let ready = process.wait_until_ready(START_TIMEOUT, |_| Ok(Server::attach(name, address).is_ok()));
        ready.with_context(|| format!("{name} did not start"))?;
        Server::attach(name, address)
    }
}

fn plain_users() -> String {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    format!("{module} required user_admin=\"{PASSWORD}\" user_guest=\"{PASSWORD}\";")
}

fn free_addresses() -> Result<[SocketAddr; 3]> {
    let ports = free_ports(3)?;
    Ok(std::array::from_fn(|index| (Ipv4Addr::LOCALHOST, ports[index]).into()))
}
