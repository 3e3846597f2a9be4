//! Ends the commands of `goatq queue work` with their worker, however that ends.
//!
//! The worker starts a second process, the guard, and writes the process group of each command to its standard input.
//! Once the job is settled, it writes the negated id. The kernel closes the pipe when the worker ends, also after
//! SIGKILL. The guard then kills the groups that remain.

use std::cell::RefCell;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};

use anyhow::{Context, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::signal::unix::{SignalKind, signal};

/// How soon the guard forgets an empty group, whose id the kernel may give to another process.
const CHECK_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 250_000_000 };

/// The worker's end of the guard.
pub(super) struct Guard(RefCell<Child>);

impl Guard {
    /// Returns once the guard is ready. It has its own process group, so that a terminal's signals miss it.
    pub(super) fn start() -> anyhow::Result<Self> {
        // On Linux, this path also gives the guard another name than the one that `killall goatq` looks for.
        let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
        let mut command = Command::new(program);
        command.arg0("goatq").arg("job-guard").process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let ready = child.stdout.take();
        let guard = Self(RefCell::new(child));
        ready.context("it has no output")?.read_exact(&mut [0])?;
        Ok(guard)
    }

    /// Starts a command in a process group of its own, and returns it once the guard knows the group.
    pub(super) fn spawn(&self, command: &mut Command) -> anyhow::Result<Child> {
        let mut guard = self.0.borrow_mut();
        ensure!(guard.try_wait()?.is_none(), "the worker's process `goatq job-guard` has ended; restart the worker");
        let pipe = guard.stdin.as_mut().context("the guard has no input")?;
        let mut child = command.process_group(0).spawn()?;
        if let Err(error) = pipe.write_all(&child.id().to_be_bytes()) {
            signal_group(Pid::from_child(&child), Signal::KILL);
            child.wait()?;
            return Err(error).context("cannot reach the worker's process `goatq job-guard`; restart the worker");
        }
        Ok(child)
    }

    /// Lets the processes that a finished command has left behind outlive the worker.
    pub(super) fn forget(&self, leader: Pid) {
        if let Some(pipe) = &mut self.0.borrow_mut().stdin {
            // A guard that has ended kills nothing.
            let _ = pipe.write_all(&(-leader.as_raw_nonzero().get()).to_be_bytes());
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // This closes the pipe first.
        let _ = self.0.get_mut().wait();
    }
}

pub(super) fn signal_group(leader: Pid, signal: Signal) {
    // This fails if the group is empty.
    let _ = kill_process_group(leader, signal);
}

/// Runs the guard, `goatq job-guard`.
pub fn run() -> anyhow::Result<ExitCode> {
    // A signal to all processes of a service must not end the guard before its worker.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _context = runtime.enter();
    for kind in [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup(), SignalKind::quit()] {
        drop(signal(kind)?);
    }
    println!();
    let stdin = io::stdin();
    let mut groups = Vec::new();
    let mut id = [0; 4];
    loop {
        let polled = poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&CHECK_INTERVAL));
        groups.retain(|leader| test_kill_process_group(*leader).is_ok());
        if polled.is_ok_and(|ready| ready > 0) {
            // The worker writes each id at once, and a buffer would hide the next one from `poll`.
            if rustix::io::retry_on_intr(|| rustix::io::read(&stdin, &mut id)) != Ok(id.len()) {
                break;
            }
            let id = i32::from_be_bytes(id);
            groups.retain(|leader: &Pid| -leader.as_raw_nonzero().get() != id);
            // A signal to the group 1 would reach every process.
            groups.extend(Some(id).filter(|id| *id > 1).and_then(Pid::from_raw));
        }
    }
    groups.into_iter().for_each(|leader| signal_group(leader, Signal::KILL));
    Ok(ExitCode::SUCCESS)
}
