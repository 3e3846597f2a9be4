//! `goatq queue work`.
//!
//! The command starts without a shell. A job reaches it only on standard input and in environment variables.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, value_parser};
use futures_util::future::join_all;
use goatq_admin::worker::{Acknowledgement, Job, JobExit, Worker};
use goatq_admin::{Admin, ErrorKind};
use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal};
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::guard::{Guard, signal_group};
use super::line_feed::LineFeed;
use super::receive::{JsonJob, next_jobs, renewal_interval};
use super::topics_of;
use crate::connect::ClientArgs;
use crate::table::escape;
use crate::{output, parse, signals};

/// `EX_DATAERR` of sysexits.h.
const DEFAULT_REJECT_STATUS: u8 = 65;
/// Linux refuses to start a program with a much longer variable.
const MAX_VARIABLE_BYTES: usize = 32 << 10;
/// Linux reads this much of a script's first line.
const MAX_SHEBANG_BYTES: u64 = 256;
/// The time from SIGTERM to SIGKILL.
const KILL_DELAY: Duration = Duration::from_secs(5);
/// The pause of a worker whose cluster is unreachable, after the client's own retries.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
const ABORTED: &str = "a signal has ended the worker";

#[derive(Debug, Args)]
pub struct Work {
    /// Name of the queue.
    queue: String,
    /// The program and its arguments. Exit status 0 accepts the job, 65 rejects it, and any other retries it.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// Jobs to run at a time.
    #[arg(long, short = 'j', value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=100))]
    concurrency: u16,
    /// Stop after this many jobs.
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<u64>,
    /// Stop when no job arrives for this long.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    idle_timeout: Option<Duration>,
    /// End a command that runs longer, and retry its job.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Duration>,
    /// The exit status that makes a job a dead letter at once.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_REJECT_STATUS, value_parser = value_parser!(u8).range(1..))]
    reject_status: u8,
    /// Pass each job as JSON with its key and headers, instead of its value alone.
    #[arg(long)]
    json_input: bool,
    /// End each value with a line feed, as a shell's `read` needs. A `while read` script gets one after text anyway.
    #[arg(long, conflicts_with_all = ["raw", "json_input"])]
    line_feed: bool,
    /// Pass each value unchanged, and do not warn about a missing line feed.
    #[arg(long, conflicts_with = "json_input")]
    raw: bool,
}

type Exit = oneshot::Receiver<io::Result<ExitStatus>>;

/// A command that has ended.
struct Ended {
    group: Pid,
    /// The result of [`wait_for_exit`].
    status: Option<ExitStatus>,
    warning: Option<&'static str>,
}

/// What the workers of one command share.
struct Run<'a> {
    flags: &'a Work,
    args: &'a ClientArgs,
    stop: CancellationToken,
    /// Ends the commands at once.
    abort: CancellationToken,
    guard: Guard,
    line_feed: LineFeed,
    /// The jobs that may still be asked for.
    remaining: Cell<u64>,
    running: Cell<u16>,
    last_finished: Cell<Option<Instant>>,
}

fn name_of(job: &Job) -> String {
    format!("job {}-{}@{}", job.topic, job.record.partition, job.record.offset)
}

/// Prints a line with one write, so that the output of a running command cannot land inside it.
fn report(line: impl Display) {
    // Jobs go on when nobody reads the reports.
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Returns a nameless file. From a pipe, the command would read a part of its job if the worker ended.
fn input_file(content: &[u8], add_line_feed: bool) -> io::Result<File> {
    #[cfg(target_os = "linux")]
    let mut file = File::from(rustix::fs::memfd_create("job", rustix::fs::MemfdFlags::CLOEXEC)?);
    #[cfg(not(target_os = "linux"))]
    let mut file = tempfile::tempfile()?;
    file.write_all(content)?;
    if add_line_feed {
        file.write_all(b"\n")?;
    }
    file.rewind()?;
    Ok(file)
}

/// Fails unless a program can be found and executed, and returns its path. Without `PATH`, only a start can tell.
pub(super) fn find(program: &OsStr) -> anyhow::Result<PathBuf> {
    let candidates = match std::env::var_os("PATH") {
        _ if program.as_bytes().contains(&b'/') => vec![program.into()],
        Some(folders) => std::env::split_paths(&folders).map(|folder| folder.join(program)).collect(),
        None => return Ok(PathBuf::new()),
    };
    let found = candidates.into_iter().find(|path| path.is_file() && access(path, Access::EXEC_OK).is_ok());
    found.with_context(|| format!("cannot run {}: it is not found, or not executable", program.display()))
}

/// Returns NAME of a script that begins with `#!/usr/bin/env NAME`. Without NAME, the script would start and fail.
#[expect(clippy::disallowed_methods, reason = "the user's script is on no data disk")]
fn interpreter_of(script: &Path) -> Option<String> {
    let mut start = Vec::new();
    File::open(script).ok()?.take(MAX_SHEBANG_BYTES).read_to_end(&mut start).ok()?;
    let start = String::from_utf8_lossy(&start);
    let (env, name) = start.strip_prefix("#!")?.split_once('\n')?.0.trim_matches(' ').split_once(' ')?;
    let name = name.trim_matches([' ', '\t']);
    (env.ends_with("/env") && !name.starts_with('-') && !name.contains([' ', '='])).then(|| name.to_owned())
}

impl Work {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        // A worker that is restarted with a mistyped program must not even take jobs.
        let program = find(&self.command[0])?;
        if let Some(interpreter) = interpreter_of(&program) {
            find(interpreter.as_ref()).with_context(|| format!("the first line of {}", self.command[0].display()))?;
        }
        let guard = Guard::start().context("cannot start the process that ends the commands with the worker")?;
        let topics = topics_of(admin, &self.queue).await?;
        let (stop, abort) = signals::graceful_or_abort()?;
        // A failed worker stops the others, which must not count as the first signal.
        let stop = stop.child_token();
        let remaining = Cell::new(self.count.unwrap_or(u64::MAX));
        let run = Run {
            flags: self,
            args,
            stop,
            abort,
            guard,
            line_feed: self.line_feed_for(&program),
            remaining,
            running: Cell::new(0),
            last_finished: Cell::new(None),
        };
        // With --json, programs read each line as the report of a job.
        if !args.json
            && let Some(choice) = run.line_feed.choice()
        {
            report(choice);
        }
        let workers = (0..self.concurrency).map(async |_| {
            let result = admin.with_worker(&self.queue, &topics, async |worker| run.work(worker).await).await;
            result.inspect_err(|_| run.stop.cancel())
        });
        join_all(workers).await.into_iter().collect::<anyhow::Result<()>>()?;
        ensure!(!run.abort.is_cancelled(), ABORTED);
        Ok(ExitCode::SUCCESS)
    }

    fn line_feed_for(&self, program: &Path) -> LineFeed {
        if self.line_feed {
            LineFeed::Always
        } else if self.raw || self.json_input {
            LineFeed::Never
        } else {
            LineFeed::for_command(program, &self.command[1..])
        }
    }

    /// Starts the command in a process group of its own, so that Ctrl-C lets it finish.
    fn start(&self, job: &Job, input: File, guard: &Guard) -> anyhow::Result<(Pid, Exit)> {
        let program = &self.command[0];
        let record = &job.record;
        let mut command = Command::new(program);
        command.args(&self.command[1..]);
        command.env("GOATQ_JOB_QUEUE", &self.queue).env("GOATQ_JOB_TOPIC", &job.topic);
        command
            .env("GOATQ_JOB_PARTITION", record.partition.to_string())
            .env("GOATQ_JOB_OFFSET", record.offset.to_string());
        command.env("GOATQ_JOB_DELIVERY_COUNT", job.deliveries.to_string()).env_remove("GOATQ_JOB_KEY");
        if let Some(key) = record.key.as_ref().filter(|key| key.len() <= MAX_VARIABLE_BYTES && !key.contains(&0)) {
            command.env("GOATQ_JOB_KEY", OsStr::from_bytes(key));
        }
        command.stdin(input);
        let mut child = guard.spawn(&mut command).with_context(|| format!("cannot run {}", program.display()))?;
        let group = Pid::from_child(&child);
        let (exited, exit) = oneshot::channel();
        let thread = std::thread::Builder::new().name("job".into()).spawn(move || exited.send(child.wait()));
        thread.inspect_err(|_| signal_group(group, Signal::KILL)).context("cannot start a thread for the command")?;
        Ok((group, exit))
    }
}

impl Run<'_> {
    /// The idle timeout counts from the last job of any worker.
    fn idle_time_left(&self) -> Option<Duration> {
        let idle = self.last_finished.get().map_or(Duration::ZERO, |finished| finished.elapsed());
        self.flags.idle_timeout.map(|timeout| timeout.saturating_sub(idle))
    }

    async fn work(&self, worker: &mut Worker<'_>) -> anyhow::Result<()> {
        while let Some(remaining) = self.remaining.get().checked_sub(1) {
            self.remaining.set(remaining);
            let jobs = match next_jobs(worker, 1, self.idle_time_left(), &self.stop).await {
                Err(error) if error.is_transient() && self.flags.idle_timeout.is_none() => {
                    report(format_args!("warning: {}; retrying", escape(&error.to_string().replace('\n', "; "))));
                    self.remaining.set(self.remaining.get() + 1);
                    self.stop.run_until_cancelled(sleep(RECONNECT_DELAY)).await;
                    continue;
                }
                jobs => jobs?,
            };
            if jobs.is_empty() {
                self.remaining.set(self.remaining.get() + 1);
                let was_busy = self.last_finished.get().is_some() && self.idle_time_left() != Some(Duration::ZERO);
                if self.stop.is_cancelled() || (self.running.get() == 0 && !was_busy) {
                    break;
                }
            }
            for job in jobs {
                self.running.set(self.running.get() + 1);
                self.run_job(worker, job).await?;
                self.running.set(self.running.get() - 1);
                self.last_finished.set(Some(Instant::now()));
            }
        }
        Ok(())
    }

    /// Runs the command. An error is a fault of the worker.
    async fn attempt(&self, worker: &mut Worker<'_>, job: &Job) -> anyhow::Result<Ended> {
        ensure!(!self.abort.is_cancelled(), ABORTED);
        let value = job.record.value.as_deref().unwrap_or_default();
        let input = match self.flags.json_input {
            true => input_file(&serde_json::to_vec(&JsonJob::from(job))?, true),
            false => input_file(value, self.line_feed.is_added_to(value)),
        };
        let mut input = input.context("cannot store the job for the command")?;
        let (group, exit) = self.flags.start(job, input.try_clone()?, &self.guard)?;
        let finished = CancellationToken::new();
        let wait = async {
            let _finish = finished.drop_guard_ref();
            let status = self.abort.run_until_cancelled(wait_for_exit(group, exit, self.flags.timeout)).await;
            status.context(ABORTED).and_then(|status| status).inspect_err(|_| signal_group(group, Signal::KILL))
        };
        let (status, ()) = tokio::join!(wait, renew(worker, job, &finished));
        let status = status?;
        let has_failed =
            |status: &ExitStatus| !status.success() && status.code() != Some(self.flags.reject_status.into());
        if let Some(status) = status.filter(has_failed)
            && (output::is_reader_gone() || output::is_closed(io::stderr()))
        {
            bail!("the command failed ({status}) while the worker's output is closed; restart the worker");
        }
        // The command shares the file's position.
        let has_read = input.stream_position().is_ok_and(|position| position > 0);
        let warning = if has_read { self.line_feed.warning_after(value) } else { None };
        Ok(Ended { group, status, warning })
    }

    async fn run_job(&self, worker: &mut Worker<'_>, job: Job) -> anyhow::Result<()> {
        let Ended { group, status, warning } = match self.attempt(worker, &job).await {
            Ok(ended) => ended,
            Err(fault) => {
                self.stop.cancel();
                worker.give_back(std::slice::from_ref(&job)).await;
                return Err(fault.context(format!("{} returns to the queue", name_of(&job))));
            }
        };
        let (acknowledgement, outcome) = match status.and_then(|status| status.code()) {
            Some(0) => (Acknowledgement::Accept, "accepted"),
            Some(code) if code == i32::from(self.flags.reject_status) => (Acknowledgement::Reject, "rejected"),
            _ => (Acknowledgement::Release, "released"),
        };
        if acknowledgement != Acknowledgement::Accept {
            worker.note_exit(&job, exit_of(status)).await;
        }
        let cause = status.map_or("timed out".to_owned(), |status| status.to_string());
        let error = match worker.acknowledge(std::slice::from_ref(&job), acknowledgement).await {
            Err(error) if !error.is_transient() && error.kind != ErrorKind::Conflict => return Err(error.into()),
            result => result.err(),
        };
        self.guard.forget(group);
        // Standard output belongs to the command.
        if self.args.json {
            let partition = job.record.partition;
            let offset = job.record.offset;
            let value = job.record.value.as_deref().unwrap_or_default();
            report(json!({
                "topic": job.topic, "partition": partition, "offset": offset, "delivery_count": job.deliveries,
                "exit_code": status.and_then(|status| status.code()), "outcome": outcome, "error": error,
                "warning": warning, "line_feed_added": self.line_feed.is_added_to(value),
            }));
            return Ok(());
        }
        if let Some(error) = error {
            let error = escape(&error.to_string());
            report(format_args!(
                "warning: {} ({cause}) could not be {outcome}, and may run again: {error}",
                name_of(&job)
            ));
        } else {
            report(format_args!("{} {outcome} ({cause}, delivery {})", name_of(&job), job.deliveries));
        }
        if let Some(warning) = warning {
            report(format_args!("warning: {}: {warning}", name_of(&job)));
        }
        Ok(())
    }
}

fn exit_of(status: Option<ExitStatus>) -> JobExit {
    match status.map(|status| (status.code(), status.signal())) {
        Some((Some(code), _)) => JobExit::Status(code as u8),
        Some((None, signal)) => JobExit::Signal(signal.unwrap_or(0) as u8),
        None => JobExit::TimedOut,
    }
}

/// Returns `None` if the command had to be ended.
async fn wait_for_exit(group: Pid, mut exit: Exit, limit: Option<Duration>) -> anyhow::Result<Option<ExitStatus>> {
    if let Ok(status) = timeout(limit.unwrap_or(Duration::MAX), &mut exit).await {
        return Ok(Some(status??));
    }
    signal_group(group, Signal::TERM);
    let _ = timeout(KILL_DELAY, &mut exit).await;
    // The command's own children may have ignored SIGTERM too.
    signal_group(group, Signal::KILL);
    Ok(None)
}

/// Renews a job's lock. A request in flight is completed, so that the session stays intact.
async fn renew(worker: &mut Worker<'_>, job: &Job, finished: &CancellationToken) {
    while finished.run_until_cancelled(sleep(renewal_interval(worker))).await.is_some() {
        let Err(error) = worker.acknowledge(std::slice::from_ref(job), Acknowledgement::Renew).await else { continue };
        let reason = escape(&error.to_string());
        report(format_args!(
            "warning: cannot renew the lock of {}, so another worker may get it: {reason}",
            name_of(job)
        ));
        if !error.is_transient() {
            return;
        }
    }
}
