//! Runs one seed in a process of its own, and ends that process if it hangs.

#![expect(clippy::disallowed_methods, reason = "watches a simulation from outside")]

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;

use anyhow::Context;
use goatq_sim::defect::Defect;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

use crate::mode::Mode;

/// A deadlocked run takes no CPU time, so real time is limited too. A run may wait for a core for most of that time.
const SECONDS_PER_CPU_SECOND: u64 = 3;

/// How the seeds of one command run.
#[derive(Clone, Copy)]
pub(crate) struct Child {
    pub(crate) mode: Mode,
    pub(crate) cpu_limit_seconds: u64,
}

impl Child {
    pub(crate) fn run(self, seed: u64, defect: Option<Defect>) -> anyhow::Result<Output> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("replay").arg(seed.to_string()).args(self.mode.argument());
        if let Some(defect) = defect {
            command.args(["--defect", defect.name()]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let process = command.spawn().context("failed to spawn the simulation process")?;
        let pid = Pid::from_child(&process);
        let limit = Some(self.cpu_limit_seconds);
        // Ignore errors: the process may have exited already.
        let _ = prlimit(Some(pid), Resource::Cpu, Rlimit { current: limit, maximum: limit });
        let (_running, ended) = mpsc::channel::<()>();
        std::thread::spawn(move || {
            if outlasts(self.cpu_limit_seconds.saturating_mul(SECONDS_PER_CPU_SECOND), &ended) {
                let _ = kill_process(pid, Signal::KILL);
            }
        });
        process.wait_with_output().context("failed to wait for the simulation process")
    }

    /// Prints how a run has failed, and how to run it again.
    pub(crate) fn print_failure(self, seed: u64, defect: Option<Defect>, output: &Output) {
        let cause = if was_killed(output) {
            format!("killed, because it hung (--time-limit {}) or memory ran out", self.cpu_limit_seconds)
        } else {
            output.status.to_string()
        };
        let flags = self.mode.argument().into_iter().chain(defect.map(|defect| format!("--defect {}", defect.name())));
        let flags: String = flags.flat_map(|flag| [" ".to_owned(), flag]).collect();
        println!("seed {seed}: {cause}. To run it again: goatq-sim replay {seed}{flags}");
    }
}

/// Both limits end a run with SIGKILL, as the kernel does when memory runs out.
pub(crate) fn was_killed(output: &Output) -> bool {
    output.status.signal() == Some(Signal::KILL.as_raw())
}

/// Returns whether the sender still exists after this time. It counts sleeps, because the simulator replaces this
/// program's clock with one that stands still. A wait with a deadline would spin and never end.
fn outlasts(seconds: u64, ended: &Receiver<()>) -> bool {
    (0..seconds).all(|_| {
        std::thread::sleep(Duration::from_secs(1));
        ended.try_recv() == Err(TryRecvError::Empty)
    })
}
