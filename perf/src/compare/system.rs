//! The brokers under comparison. They are either already running, or started here and stopped at the end.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use goatq_security::client::ClientSecurity;
use goatq_text::typed;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tempfile::TempDir;

use crate::clock::{Clock, within};
use crate::compare::kind::BrokerKind;
use crate::wire::Connection;
use crate::workload::{Durability, Target};
use crate::{cluster, security};

/// The interval between connection attempts and between process checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a running cluster may take to accept a login and respond.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a broker may take to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a launcher script may take to exit once its broker is serving.
const LAUNCHER_EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a broker may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A broker that is already running: `name=goatq,bootstrap=127.0.0.1:9092,config=client.properties,pid=7`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Running {
    name: String,
    bootstrap: String,
    config: Option<PathBuf>,
    pids: Vec<u32>,
    /// `None` to ask the broker.
    kind: Option<BrokerKind>,
}

impl FromStr for Running {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut name = None;
        let mut servers = Vec::new();
        let mut config = None;
        let mut pids = Vec::new();
        let mut kind = None;
        let mut key = "";
        for field in text.split(',') {
            let pair = field.split_once('=');
            key = pair.map_or(key, |(key, _)| key);
            match pair {
                Some(("name", value)) => name = Some(value.to_owned()),
                Some(("bootstrap", value)) => servers = vec![value],
                None if key == "bootstrap" => servers.push(field),
                Some(("config", value)) => config = Some(PathBuf::from(value)),
                Some(("pid", value)) => pids.push(value.parse().map_err(|_| format!("pid={value}: not a number"))?),
                Some(("kind", "goatq")) => kind = Some(BrokerKind::Goatq),
                Some(("kind", "kafka")) => kind = Some(BrokerKind::Kafka),
                _ => return Err(format!("{field}: expected name=, bootstrap=, config=, pid= or kind=goatq|kafka")),
            }
        }
        let name = name.ok_or("name= is missing")?;
        let bootstrap = servers.join(",");
        typed::addresses(&bootstrap).map_err(|error| format!("bootstrap=: {error}"))?;
        Ok(Self { name, bootstrap, config, pids, kind })
    }
}

/// A broker to start: `goatq=COMMAND`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Start {
    name: String,
    command: String,
}

impl FromStr for Start {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, command) = text.split_once('=').ok_or("expected name=command")?;
        if name.is_empty() || name.contains(['/', ' ']) || !command.contains("{port}") {
            return Err("expected name=command, with {port} in the command".to_owned());
        }
        Ok(Self { name: name.to_owned(), command: command.to_owned() })
    }
}

/// A broker under test.
#[derive(Debug)]
pub(crate) struct System {
    pub(crate) name: String,
    pub(crate) bootstrap: String,
    pub(crate) pids: Vec<u32>,
    kind: BrokerKind,
    security: Arc<ClientSecurity>,
    /// Stops the broker on drop. `None` if it was already running.
    _started: Option<Started>,
}

/// The processes and data of a started broker, cleaned up on drop.
#[derive(Debug)]
struct Started {
    child: Child,
    pids: Vec<u32>,
    /// Dropped last.
    folder: TempDir,
}

impl System {
    /// Checks that the cluster accepts the client's settings, and says which one it is.
    pub(crate) async fn running(running: &Running) -> Result<Self> {
        let Running { name, bootstrap, config, pids, kind } = running.clone();
        let security = match config {
            Some(path) => Arc::new(ClientSecurity::from_file(&path).with_context(|| name.clone())?),
            None => security::settings(),
        };
        let asking = async {
            let mut connection = Connection::open(&bootstrap).await?;
            let cluster_id = cluster::metadata(&mut connection, &[]).await?.cluster_id;
            Ok((cluster_id, BrokerKind::ask(&mut connection).await?))
        };
        let (cluster_id, found) =
            within(CONNECT_TIMEOUT, security::scope(&security, asking)).await.with_context(|| {
                format!(
                    "cannot use {name} at {bootstrap} (check bootstrap=, and the TLS and SASL settings in config=FILE)"
                )
            })?;
        eprintln!("{name} is at {bootstrap}, with cluster id {}", cluster_id.as_deref().unwrap_or("unknown"));
        Ok(Self { name, bootstrap, pids, kind: kind.unwrap_or(found), security, _started: None })
    }

    /// Starts a broker in a new directory under `dir` and waits until it responds.
    pub(crate) async fn start(start: &Start, port: u16, dir: &Path) -> Result<Self> {
        let folder = TempDir::with_prefix_in(format!("goatq-perf-{}-", start.name), dir).context("--dir")?;
        let data = folder.path().canonicalize()?;
        let command = start.command.replace("{port}", &port.to_string()).replace("{dir}", &data.display().to_string());
        // The broker's output goes to a file next to its data directory.
        let output = log_file(&folder)?;
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&output)?;
        let child = Command::new("sh")
            .args(["-c", &command])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| command.clone())?;
        let bootstrap = format!("127.0.0.1:{port}");
        // From here on, dropping `started` stops the broker.
        let mut started = Started { child, pids: Vec::new(), folder };
        started.pids = wait_until_serving(&mut started.child, start, &bootstrap, &output).await?;
        let name = start.name.clone();
        let pids = started.pids.clone();
        let security = security::settings();
        let asking = async { BrokerKind::ask(&mut Connection::open(&bootstrap).await?).await };
        let kind = within(CONNECT_TIMEOUT, asking).await.with_context(|| name.clone())?;
        Ok(Self { kind, name, bootstrap, pids, security, _started: Some(started) })
    }

    /// Returns the settings that a workload needs to run against this broker.
    pub(crate) fn target(&self, durability: Durability, rate: Option<f64>) -> Target {
        Target {
            bootstrap: self.bootstrap.clone(),
            security: Arc::clone(&self.security),
            pids: self.pids.clone(),
            configs: self.kind.configs(durability),
            label: durability.label(&self.name),
            rate,
        }
    }
}

/// Waits until the broker is serving and returns its process ids.
async fn wait_until_serving(child: &mut Child, start: &Start, bootstrap: &str, output: &Path) -> Result<Vec<u32>> {
    let clock = Clock::start();
    let mut serving_since = None;
    loop {
        let exit_status = child.try_wait()?;
        let log_text = std::fs::read_to_string(output).unwrap_or_default();
        let pids: Vec<u32> = match exit_status {
            Some(status) if status.success() => pids_in(&log_text),
            Some(status) => bail!("{} exited ({status}): {}", start.name, last_lines(&log_text)),
            None => leaf_processes(child.id()),
        };
        if pids.is_empty() {
            bail!("{} exited without printing the process id of a broker: {}", start.name, last_lines(&log_text));
        }
        if serving_since.is_none() && Connection::open(bootstrap).await.is_ok() {
            serving_since = Some(clock.now());
        }
        // Give a launcher script time to notice that its broker is up and exit.
        if serving_since
            .is_some_and(|serving_since| exit_status.is_some() || clock.now() > serving_since + LAUNCHER_EXIT_TIMEOUT)
        {
            return Ok(pids);
        }
        if clock.now() > START_TIMEOUT {
            bail!("timed out waiting for {} to start: {}", start.name, last_lines(&log_text));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn log_file(folder: &TempDir) -> Result<PathBuf> {
    let path = folder.path();
    let name = path.file_name().context("the data directory has no name")?.to_string_lossy().into_owned();
    Ok(path.with_file_name(format!("{name}.log")))
}

impl Drop for Started {
    fn drop(&mut self) {
        // If the broker is still starting, stop the processes that its command has spawned so far.
        let starting = self.pids.is_empty() && self.child.try_wait().is_ok_and(|exit_status| exit_status.is_none());
        let pids = if starting { leaf_processes(self.child.id()) } else { self.pids.clone() };
        let pids = pids.into_iter().filter_map(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let pids: Vec<Pid> = pids.collect();
        let alive = |child: &mut Child| {
            // An exited child remains a zombie until it is reaped.
            let child = child.try_wait().is_ok_and(|exit_status| exit_status.is_none());
            child || pids.iter().any(|pid| test_kill_process(*pid).is_ok())
        };
        for signal in [Signal::TERM, Signal::KILL] {
            for pid in &pids {
                // The process may already have exited.
                kill_process(*pid, signal).ok();
            }
            let clock = Clock::start();
            while alive(&mut self.child) && clock.now() < STOP_TIMEOUT {
                pause();
            }
        }
        if let Ok(log) = log_file(&self.folder) {
            remove(&log);
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "brokers are stopped outside of any runtime")]
fn pause() {
    std::thread::sleep(POLL_INTERVAL);
}

#[expect(clippy::disallowed_methods, reason = "this program's own files")]
fn remove(path: &Path) {
    std::fs::remove_file(path).ok();
}

/// Returns the leaves of the process tree at `pid`, so that a wrapper shell is not mistaken for the broker.
fn leaf_processes(pid: u32) -> Vec<u32> {
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let children: Vec<u32> = children.split_ascii_whitespace().filter_map(|child| child.parse().ok()).collect();
    if children.is_empty() { vec![pid] } else { children.into_iter().flat_map(leaf_processes).collect() }
}

/// Parses the broker process ids that a launcher prints on its last line.
fn pids_in(log_text: &str) -> Vec<u32> {
    let last = log_text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    last.split_ascii_whitespace().map(str::parse).collect::<Result<_, _>>().unwrap_or_default()
}

fn last_lines(log_text: &str) -> String {
    let lines: Vec<&str> = log_text.lines().collect();
    lines[lines.len().saturating_sub(5)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_system_arguments() {
        let running: Running = "name=a,bootstrap=h:1,pid=7,pid=8,kind=goatq".parse().unwrap();
        assert_eq!((running.pids, running.kind), (vec![7, 8], Some(BrokerKind::Goatq)));
        let running: Running = "bootstrap=h:1,SSL://i:2,j,name=goatq".parse().unwrap();
        assert_eq!((&running.bootstrap[..], running.kind), ("h:1,SSL://i:2,j", None));
        assert!("bootstrap=h:1,name=a,i:2".parse::<Running>().is_err());
        for bad in ["", "name=a", "bootstrap=h:1", "name=a,bootstrap=h:1,pid=x", "name=a,bootstrap=h:1,kind=x"] {
            assert!(bad.parse::<Running>().is_err(), "{bad}");
        }
        let start: Start = "goatq=A=1 goatq serve --port {port}".parse().unwrap();
        assert_eq!((&start.name[..], &start.command[..]), ("goatq", "A=1 goatq serve --port {port}"));
        for bad in ["goatq", "goatq=serve", "={port}", "a/b={port}"] {
            assert!(bad.parse::<Start>().is_err(), "{bad}");
        }
    }

    #[test]
    fn parses_pids_from_launcher_output() {
        assert_eq!(pids_in("formatting\n4711\n\n"), [4711]);
        assert_eq!(pids_in("formatting\n4711 4712 4713\n"), [4711, 4712, 4713]);
        assert!(pids_in("4711\nfailed\n").is_empty());
        assert!(pids_in("4711 failed\n").is_empty());
        assert!(pids_in("").is_empty());
        assert_eq!(last_lines("1\n2\n3\n4\n5\n6"), "2\n3\n4\n5\n6");
    }

    #[test]
    fn wrapper_shell_is_skipped() {
        let mut child = Command::new("sh").args(["-c", "sleep 60; true"]).spawn().unwrap();
        let clock = Clock::start();
        while leaf_processes(child.id()) == [child.id()] && clock.now() < START_TIMEOUT {
            pause();
        }
        let found = leaf_processes(child.id());
        assert_eq!(found.len(), 1);
        assert_ne!(found[0], child.id());
        kill_process(Pid::from_raw(found[0] as i32).unwrap(), Signal::TERM).unwrap();
        child.wait().unwrap();
    }
}
