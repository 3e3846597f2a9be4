//! A test node: its directory, address and process, across restarts.

use std::fs::OpenOptions;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::system::System;

/// The port for clients.
pub const PORT: u16 = 9092;
/// The port for controllers.
pub const CONTROLLER_PORT: u16 = 9093;
/// Time allowed for a process to open its port or exit.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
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

#[derive(Debug)]
struct Process {
    pid: Pid,
    /// Set if the process is a direct child.
    child: Option<Child>,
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
        let log = OpenOptions::new().create(true).append(true).open(self.log_path())?;
        let args = self.system.command(self)?;
        let args: Vec<_> = self.command_prefix.iter().chain(&self.wrapper).chain(&args).collect();
        let mut command = Command::new(args.first().context("no program")?);
        command.args(&args[1..]).current_dir(&self.folder).stdin(Stdio::null()).stderr(log.try_clone()?);
        // Do not let the test's GOATQ_ variables configure the node.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("GOATQ_")) {
            command.env_remove(name);
        }
        command.envs(self.system.environment(self)?).envs(self.environment.iter().map(|(name, value)| (name, value)));
        if self.system.daemonizes() {
            let output = command.stdout(Stdio::piped()).output()?;
            let text = String::from_utf8_lossy(&output.stdout);
            let pid = text.split_whitespace().last().and_then(|word| word.parse().ok()).and_then(Pid::from_raw);
            self.process = Some(Process { pid: pid.with_context(|| self.log())?, child: None });
        } else {
            let child = command.stdout(log).spawn().context("failed to spawn the node")?;
            self.process = Some(Process { pid: Pid::from_child(&child), child: Some(child) });
        }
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
        let start = Instant::now();
        while TcpStream::connect_timeout(&self.probe_address(), CONNECT_TIMEOUT).is_err() {
            let exited = self.has_exited();
            if exited || start.elapsed() > timeout {
                bail!("node {} is not listening (exited: {exited}):\n{}", self.id, self.log());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the process id, if there is a process.
    pub fn pid(&self) -> Option<Pid> {
        self.process.as_ref().map(|process| process.pid)
    }

    /// Whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.process.is_some() && !self.has_exited()
    }

    /// Whether the process has exited, for any reason.
    pub fn has_exited(&mut self) -> bool {
        let Some(process) = &mut self.process else { return false };
        if let Some(child) = &mut process.child {
            return child.try_wait().is_ok_and(|status| status.is_some());
        }
        // A process that is not our child is never reaped, and may remain a zombie.
        let state = std::fs::read_to_string(format!("/proc/{}/stat", process.pid.as_raw_nonzero()));
        state.map_or(true, |text| text.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('Z')))
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Fails if there is no process.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(self.pid().context("no process")?, signal)?)
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    /// Fails if there is no process or it does not exit.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if !self.has_exited() {
            self.signal(Signal::KILL)?;
        }
        self.wait_exited(PROCESS_TIMEOUT)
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
        let start = Instant::now();
        while !self.has_exited() {
            if start.elapsed() > timeout {
                bail!("node {} did not exit:\n{}", self.id, self.log());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        self.process = None;
        Ok(())
    }

    /// Returns all of the node's standard output and error.
    pub fn full_log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Returns the last 40 lines of output.
    pub fn log(&self) -> String {
        let text = self.full_log();
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }

    fn log_path(&self) -> PathBuf {
        self.folder.join("node.log")
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if self.process.is_some() {
            let _ = self.kill();
        }
    }
}
