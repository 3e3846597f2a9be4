//! `goatq queue peek` and `receive`.

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, ValueEnum, value_parser};
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::worker::{Acknowledgement, Job, Worker};
use goatq_admin::{Admin, AdminError, ErrorKind};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::topics_of;
use crate::connect::ClientArgs;
use crate::output::spool::Spool;
use crate::table::{count, escape};
use crate::topic::format::Format;
use crate::topic::marks::Marks;
use crate::{output, parse, signals};

/// The most jobs that `receive` takes in one request.
const MAX_JOBS: u64 = 100;
/// The least time for which a worker waits for the group to give it partitions.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
struct Output {
    /// Output per job: %v value, %k key, %h headers, %t topic, %p partition, %o offset, %d timestamp.
    #[arg(long, short, default_value = r"%v\n", value_parser = Format::parse)]
    format: Format,
}

#[derive(Serialize)]
pub(super) struct JsonJob<'a> {
    topic: &'a str,
    #[serde(flatten)]
    record: &'a ConsumedRecord,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_count: Option<i16>,
}

impl<'a> From<&'a Job> for JsonJob<'a> {
    fn from(job: &'a Job) -> Self {
        Self { topic: &job.topic, record: &job.record, delivery_count: Some(job.deliveries) }
    }
}

impl Output {
    fn write(&self, args: &ClientArgs, job: &JsonJob<'_>, marks: &mut Marks, out: &mut Vec<u8>) -> anyhow::Result<()> {
        marks.write(job.topic, job.record, out);
        if args.json {
            serde_json::to_writer(&mut *out, job)?;
            out.push(b'\n');
        } else {
            self.format.write_raw(job.topic, job.record, out);
        }
        Ok(())
    }
}

#[derive(Debug, Args)]
pub struct Peek {
    /// Name of the queue.
    queue: String,
    /// The most jobs to print, oldest first.
    #[arg(long, short = 'n', value_name = "N", default_value_t = 10, value_parser = value_parser!(u64).range(1..))]
    count: u64,
    #[command(flatten)]
    output: Output,
}

impl Peek {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut printed = 0;
        let mut marks = Marks::new(args.json);
        for topic in topics_of(admin, &self.queue).await? {
            let mut peek = admin.peek(&self.queue, &topic).await?;
            while let Some(records) = peek.next().await? {
                for record in &records {
                    printed += 1;
                    let job = JsonJob { topic: &topic, record, delivery_count: None };
                    let mut out = Vec::new();
                    self.output.write(args, &job, &mut marks, &mut out)?;
                    if !output::bytes_to_stdout(&out) || printed == self.count {
                        return Ok(ExitCode::SUCCESS);
                    }
                }
            }
        }
        if printed == 0 {
            eprintln!("The queue has no unfinished jobs.");
        }
        Ok(ExitCode::SUCCESS)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Outcome {
    /// The job is done.
    Accept,
    /// The job has failed, and is retried.
    Release,
    /// The job becomes a dead letter.
    Reject,
}

#[derive(Debug, Args)]
pub struct Receive {
    /// Name of the queue.
    queue: String,
    /// The most jobs to take.
    #[arg(long, short = 'n', value_name = "N", default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    count: u64,
    /// Stop when no job arrives for this long. Exits with 5 if there was none at all.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse::duration)]
    idle_timeout: Duration,
    /// What becomes of a job once it is printed.
    #[arg(long, value_enum, default_value = "accept")]
    outcome: Outcome,
    #[command(flatten)]
    output: Output,
}

/// A worker renews its locks three times per duration.
pub(super) fn renewal_interval(worker: &Worker<'_>) -> Duration {
    (worker.lock_duration() / 3).max(MIN_RENEWAL_INTERVAL)
}

/// Waits for jobs. Returns none after a signal, or once the queue has had none for `idle_timeout`.
pub(super) async fn next_jobs(
    worker: &mut Worker<'_>,
    max_jobs: usize,
    idle_timeout: Option<Duration>,
    stop: &CancellationToken,
) -> Result<Vec<Job>, AdminError> {
    let began = Instant::now();
    while !stop.is_cancelled() {
        let has_asked = worker.has_partitions();
        let jobs = worker.receive(max_jobs).await?;
        if !jobs.is_empty() {
            return Ok(jobs);
        }
        // Only a leader's response shows that it has no job.
        let is_unsure = !has_asked || worker.failure().is_some();
        if idle_timeout
            .is_some_and(|timeout| began.elapsed() >= if is_unsure { timeout.max(JOIN_TIMEOUT) } else { timeout })
        {
            return worker.failure().cloned().map_or(Ok(Vec::new()), Err);
        }
    }
    Ok(Vec::new())
}

impl Receive {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let topics = topics_of(admin, &self.queue).await?;
        let stop = signals::graceful()?;
        let received =
            admin.with_worker(&self.queue, &topics, async |worker| self.receive(worker, args, &stop).await).await?;
        if received == 0 {
            return Err(AdminError::new(ErrorKind::NotFound, format!("queue {} delivered no job", self.queue)).into());
        }
        Ok(ExitCode::SUCCESS)
    }

    async fn receive(
        &self,
        worker: &mut Worker<'_>,
        args: &ClientArgs,
        stop: &CancellationToken,
    ) -> anyhow::Result<u64> {
        let acknowledgement = match self.outcome {
            Outcome::Accept => Acknowledgement::Accept,
            Outcome::Release => Acknowledgement::Release,
            Outcome::Reject => Acknowledgement::Reject,
        };
        let mut received = 0;
        let mut held = Vec::new();
        let mut release_at = None;
        let mut marks = Marks::new(args.json);
        while received < self.count {
            let max_jobs = (self.count - received).min(MAX_JOBS) as usize;
            let left = release_at.map_or(Duration::MAX, |at: Instant| at.saturating_duration_since(Instant::now()));
            if left.is_zero() {
                eprintln!("warning: stopping after {}, before their locks end", count(held.len(), "job"));
                break;
            }
            let mut jobs = next_jobs(worker, max_jobs, Some(self.idle_timeout.min(left)), stop).await?;
            worker.resolve_transactions(&mut jobs).await;
            let mut spool = Spool::default();
            for job in jobs.iter().take(max_jobs) {
                self.output.write(args, &job.into(), &mut marks, &mut spool.buffer)?;
                spool.end_record();
            }
            let printed = print(worker, &mut spool, [&jobs, &held], stop).await;
            let is_last = jobs.is_empty() || printed < jobs.len();
            worker.give_back(&jobs.split_off(printed)).await;
            received += printed as u64;
            if self.outcome == Outcome::Release {
                // A released job would come back at once, so all are released at the end.
                release_at.get_or_insert(Instant::now() + worker.lock_duration() / 2);
                held.extend(jobs.into_iter().map(Job::without_content));
            } else {
                settle(worker, &jobs, acknowledgement).await?;
            }
            if is_last {
                break;
            }
        }
        settle(worker, &held, acknowledgement).await?;
        Ok(received)
    }
}

/// Writes the spool's jobs, and renews the locks while the reader is slow. Returns how many are done.
async fn print(worker: &mut Worker<'_>, spool: &mut Spool, locked: [&[Job]; 2], stop: &CancellationToken) -> usize {
    let is_whole = {
        let mut stopped = pin!(spool.stopped(stop));
        let mut flush = pin!(spool.flush());
        let mut renews = true;
        loop {
            tokio::select! {
                biased;
                is_open = &mut flush => break is_open,
                () = &mut stopped => break false,
                () = sleep(renewal_interval(worker)), if renews => {}
            }
            for jobs in locked {
                if let Err(error) = worker.acknowledge(jobs, Acknowledgement::Renew).await {
                    eprintln!("warning: cannot renew the locks, so jobs may repeat: {}", escape(&error.to_string()));
                    renews = error.is_transient();
                }
            }
        }
    };
    // A reader such as `head` has discarded an unknown number of jobs.
    if !is_whole && output::is_reader_gone() { 0 } else { spool.written() }
}

async fn settle(worker: &mut Worker<'_>, jobs: &[Job], acknowledgement: Acknowledgement) -> anyhow::Result<()> {
    let settled = worker.acknowledge(jobs, acknowledgement).await;
    settled.with_context(|| format!("the last {} may be delivered again", count(jobs.len(), "job")))
}
