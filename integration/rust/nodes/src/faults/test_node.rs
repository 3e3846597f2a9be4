//! A test node: its directory, address and process, across restarts.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use goatq_launcher::Process;
use rustix::process::{Pid, Signal};

use super::system::System;

/// The port for clients.
pub const PORT: u16 = 9092;
/// The port for controllers.
pub const CONTROLLER_PORT: u16 = 9093;
/// Time allowed for a process to open its port or exit.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(40);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A node's process roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Combined broker and controller.
    Both,
    /// Broker only.
    Broker,
    /// Controller only.
    Controller,
}

/// A node that can be started, stopped and restarted.
#[derive(Debug)]
pub struct TestNode {
    /// `node.id`.
    pub id: i32,
    /// The node's roles.
    pub role: Role,
    /// Its address.
    pub address: IpAddr,
    /// The working directory, for files other than data.
    pub folder: PathBuf,
    /// The data directory.
    pub data: PathBuf,
    /// Whether the node finds the quorum through bootstrap servers and, as a controller, auto-joins it.
    pub joins: bool,
    /// Extra `key=value` settings.
    pub settings: Vec<String>,
    /// The command prefix that enters the node's network namespace.
    pub command_prefix: Vec<String>,
    /// An optional wrapper command between the prefix and the program.
    pub wrapper: Vec<String>,
    /// Environment of the process.
    pub environment: Vec<(String, String)>,
    /// Program and configuration.
    pub system: System,
    process: Option<Process>,
}

impl TestNode {
    /// Creates a node without starting it.
    pub fn new(id: i32, role: Role, address: IpAddr, folder: PathBuf, system: System) -> Self {
        let data = folder.join("data");
        Self {
            id,
            role,
            address,
            folder,
            data,
            joins: false,
            settings: Vec::new(),
            command_prefix: Vec::new(),
            wrapper: Vec::new(),
            environment: Vec::new(),
            system,
            process: None,
        }
    }

    /// Where clients connect.
    pub fn listener(&self) -> SocketAddr {
        (self.address, PORT).into()
    }

    /// Returns the address to probe for readiness.
    fn probe_address(&self) -> SocketAddr {
        if self.role == Role::Controller { (self.address, CONTROLLER_PORT).into() } else { self.listener() }
    }

    /// Whether the node has the broker role.
    pub fn is_broker(&self) -> bool {
        self.role != Role::Controller
    }

    /// Spawns the process without waiting for it to be ready.
    ///
    /// # Errors
    /// Fails if it cannot be spawned.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        std::fs::create_dir_all(&self.folder)?;
        let wrapper = self.command_prefix.iter().chain(&self.wrapper);
        let mut command = goatq_launcher::wrap(wrapper, self.system.command(self)?);
        command.current_dir(&self.folder).envs(self.system.environment(self)?).envs(self.environment.iter().cloned());
        let spawn = if self.system.daemonizes() { Process::spawn_daemon } else { Process::spawn };
        self.process = Some(spawn(command, &self.log_path())?);
        Ok(())
    }

    /// Starts the process and waits until its port is open.
    ///
    /// # Errors
    /// Fails on timeout or if the process exits.
    pub fn start(&mut self) -> anyhow::Result<()> {
        self.spawn()?;
        self.wait_listening(PROCESS_TIMEOUT)
    }

    /// Waits until the port accepts connections.
    ///
    /// # Errors
    /// Fails on timeout or if the process exits.
    pub fn wait_listening(&mut self, timeout: Duration) -> anyhow::Result<()> {
        let address = self.probe_address();
        let is_listening = |_: &Process| Ok(TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok());
        let ready = self.process.as_mut().context("no process")?.wait_until_ready(timeout, is_listening);
        ready.with_context(|| format!("node {} is not listening", self.id))
    }

    /// Returns the process id, if there is a process.
    pub fn pid(&self) -> Option<Pid> {
        self.process.as_ref().map(Process::pid)
    }

    /// Whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.process.is_some() && !self.has_exited()
    }

    /// Whether the process has exited, for any reason.
    pub fn has_exited(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::has_exited)
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Fails if there is no process.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.process.as_ref().context("no process")?.signal(signal)
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    /// Fails if there is no process or it does not exit.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.process.as_mut().context("no process")?.kill()?;
        self.process = None;
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// Fails if there is no process or it does not exit.
    pub fn terminate(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::TERM)?;
        self.wait_exited(PROCESS_TIMEOUT)
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn wait_exited(&mut self, timeout: Duration) -> anyhow::Result<()> {
        let exited = self.process.as_mut().context("no process")?.wait_exited(timeout);
        exited.with_context(|| format!("node {} did not exit", self.id))?;
        self.process = None;
        Ok(())
    }

    /// Returns all of the node's standard output and error.
    pub fn full_log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Returns the last 40 lines of output.
    pub fn log(&self) -> String {
        goatq_launcher::last_lines(&self.log_path())
    }

    fn log_path(&self) -> PathBuf {
        self.folder.join("node.log")
    }
}
