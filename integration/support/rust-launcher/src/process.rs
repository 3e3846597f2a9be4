//! A server process whose output goes to a file.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};

/// Time allowed for a killed process to exit. It may be blocked on a disk.
const KILL_TIMEOUT: Duration = Duration::from_secs(40);
const LOG_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));
/// Lines of output in an error.
const REPORTED_LINES: usize = 40;

/// A running server. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    pid: Pid,
    /// Set if the process is a direct child.
    child: Option<Child>,
    log: PathBuf,
    is_kept: bool,
}

impl Process {
    /// Runs `command`, and appends its standard output and error to `log`.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the program cannot be run.
    pub fn spawn(mut command: Command, log: &Path) -> anyhow::Result<Self> {
        let file = open(log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.spawn().with_context(|| format!("cannot run {}", command.get_program().display()))?;
        Ok(Self { pid: Pid::from_child(&child), child: Some(child), log: log.to_owned(), is_kept: false })
    }

    /// Runs a `command` that starts the server in the background, and ends its output with the server's process id.
    ///
    /// # Errors
    /// Fails if the command cannot be run or prints no process id.
    pub fn spawn_daemon(mut command: Command, log: &Path) -> anyhow::Result<Self> {
        let output = command.stdin(Stdio::null()).stderr(open(log)?).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let pid = text.split_whitespace().last().and_then(|word| word.parse().ok()).and_then(Pid::from_raw);
        let pid = pid.with_context(|| format!("the command printed no process id:\n{}", last_lines(log)))?;
        Ok(Self { pid, child: None, log: log.to_owned(), is_kept: false })
    }

    /// The process id.
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Leaves the process running when it is dropped.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Polls `is_ready` until it returns true.
    ///
    /// # Errors
    /// Fails with the log if the process exits first, or on timeout.
    pub fn wait_until_ready(
        &mut self,
        timeout: Duration,
        mut is_ready: impl FnMut(&Self) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let start = Instant::now();
        while !is_ready(self)? {
            if self.has_exited() {
                let status = self.exit_status().map(|status| format!(" ({status})")).unwrap_or_default();
                bail!("the process exited before it was ready{status}:\n{}", std::fs::read_to_string(&self.log)?);
            }
            if start.elapsed() > timeout {
                bail!("the process is not ready after {timeout:?}:\n{}", last_lines(&self.log));
            }
            pause(start);
        }
        Ok(())
    }

    /// Whether this process listens on an IPv4 `port`. A connection could reach another process that took the port.
    ///
    /// # Errors
    /// Fails if the kernel does not list its sockets.
    pub fn listens_on(&self, port: u16) -> anyhow::Result<bool> {
        let port = format!(":{port:04X}");
        let sockets = std::fs::read_to_string("/proc/net/tcp")?;
        let listener = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let listener = listener.filter(|fields| fields.len() > 9 && fields[1].ends_with(&port) && fields[3] == "0A");
        let names: Vec<_> = listener.map(|fields| PathBuf::from(format!("socket:[{}]", fields[9]))).collect();
        // An exited process has no open files.
        let files =
            std::fs::read_dir(format!("/proc/{}/fd", self.pid.as_raw_nonzero())).into_iter().flatten().flatten();
        Ok(files.filter_map(|file| std::fs::read_link(file.path()).ok()).any(|name| names.contains(&name)))
    }

    /// Waits until the thread that writes a node's log has nothing to do. Gives up on a log that never rests.
    pub fn wait_for_log(&self) {
        let is_writing = |thread: std::fs::DirEntry| {
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            ["(log-writer) R", "(log-writer) D", "(banner) "].iter().any(|state| stat.contains(state))
        };
        let threads = || std::fs::read_dir(format!("/proc/{}/task", self.pid.as_raw_nonzero())).into_iter().flatten();
        let start = Instant::now();
        while threads().flatten().any(is_writing) && start.elapsed() < LOG_TIMEOUT {
            pause(start);
        }
    }

    /// Returns the exit status, once the process has exited. A daemon has none.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.try_wait().ok()?
    }

    /// Whether the process has exited, for any reason.
    pub fn has_exited(&mut self) -> bool {
        if self.child.is_some() {
            return self.exit_status().is_some();
        }
        // A process that is not our child is never reaped, and may remain a zombie.
        let state = std::fs::read_to_string(format!("/proc/{}/stat", self.pid.as_raw_nonzero()));
        state.map_or(true, |text| text.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('Z')))
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Fails if the process no longer exists.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(self.pid, signal)?)
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    /// Fails if it does not exit.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if !self.has_exited() {
            self.signal(Signal::KILL)?;
        }
        self.wait_exited(KILL_TIMEOUT)
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// Fails with the end of the log on timeout.
    pub fn wait_exited(&mut self, timeout: Duration) -> anyhow::Result<()> {
        let start = Instant::now();
        while !self.has_exited() {
            if start.elapsed() > timeout {
                bail!("the process did not exit within {timeout:?}:\n{}", last_lines(&self.log));
            }
            pause(start);
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.is_kept
            && let Err(error) = self.kill()
        {
            eprintln!("cannot stop pid {}: {error:#}", self.pid.as_raw_nonzero());
        }
    }
}

fn open(log: &Path) -> anyhow::Result<File> {
    OpenOptions::new().create(true).append(true).open(log).with_context(|| format!("cannot open {}", log.display()))
}

/// Sleeps for a small part of the time since `start`.
fn pause(start: Instant) {
    std::thread::sleep((start.elapsed() / 50).clamp(POLL_INTERVALS.0, POLL_INTERVALS.1));
}

/// Returns the end of a process's log.
pub fn last_lines(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(REPORTED_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn an_early_exit_is_reported_with_its_status_and_output() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut command = shell("echo $CAUSE >&2; exit 3");
        command.env("CAUSE", "no such key");
        let mut process = Process::spawn(crate::wrap(["env"], command), log.path()).unwrap();
        let error = process.wait_until_ready(KILL_TIMEOUT, |_| Ok(false)).unwrap_err();
        assert_eq!(error.to_string(), "the process exited before it was ready (exit status: 3):\nno such key\n");
    }

    #[test]
    fn dropping_kills_a_child_and_a_daemon() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let child = Process::spawn(shell("exec sleep 600"), log.path());
        let daemon = Process::spawn_daemon(shell("sleep 600 >/dev/null & echo $!"), log.path());
        for process in [child.unwrap(), daemon.unwrap()] {
            let mut observer = Process { pid: process.pid, child: None, log: process.log.clone(), is_kept: true };
            assert!(!observer.has_exited());
            drop(process);
            assert!(observer.has_exited());
        }
    }
}
