//! Starts goatQ and Kafka on free loopback ports, with the same settings.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::connection::{PASSWORD, Server, poll_for};

const SETTINGS: &str = include_str!("../server.properties");
const KAFKA_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../kafka/kafka.sh");
pub(crate) const CLUSTER_ID: &str = "goats-goats-goats-goaw";
/// Includes the download of Kafka on first use.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// Owns the server processes, and kills them when dropped unless they are to be kept.
pub(crate) struct Launcher {
    directory: PathBuf,
    keep: bool,
    processes: Vec<Child>,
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
        let mut command = Command::new(binary);
        // goatQ reads settings from GOATQ_* and KAFKA_* variables.
        command.arg("serve").env_clear();
        for setting in settings.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            command.args(["--set", setting]);
        }
        self.start("goatQ", command, clients)
    }

    fn start(&mut self, name: &'static str, mut command: Command, address: SocketAddr) -> Result<Server> {
        let log_path = self.directory.join(format!("{}.log", name.to_lowercase()));
        let log = File::create(&log_path)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = command.spawn().with_context(|| format!("cannot run {}", command.get_program().display()))?;
        println!("starting {name} at {address}, pid {}", process.id());
        let process = self.processes.push_mut(process);
        poll_for(START_TIMEOUT, || match process.try_wait()? {
            Some(status) => bail!("{name} exited with {status}:\n{}", fs::read_to_string(&log_path)?),
            None => Ok(Server::attach(name, address).is_ok()),
        })?;
        Server::attach(name, address)
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().filter(|_| !self.keep) {
            if let Err(error) = process.kill().and_then(|()| process.wait()) {
                eprintln!("cannot stop pid {}: {error}", process.id());
            }
        }
    }
}

fn plain_users() -> String {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    format!("{module} required user_admin=\"{PASSWORD}\" user_guest=\"{PASSWORD}\";")
}

fn free_addresses() -> Result<[SocketAddr; 3]> {
    let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let held = [bind()?, bind()?, bind()?];
    Ok([held[0].local_addr()?, held[1].local_addr()?, held[2].local_addr()?])
}
