//! The consumers of a workload: tail consumers, and catch-up consumers that read a backlog.

use std::cell::Cell;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join_all;
use goatq_protocol::record::Limits;

use crate::args::{FetchArgs, RunArgs};
use crate::cluster::Partition;
use crate::fetch::Reader;
use crate::payload::stamp_of;
use crate::run::Run;
use crate::security;
use crate::stats::Counts;

/// How long records may take to arrive after the last one was acknowledged.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Progress shared between producers and consumers.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) sent: Cell<u64>,
    pub(crate) received: Cell<u64>,
    /// How many consumers get each record.
    copies: u64,
    /// When the last acknowledgement arrived.
    sent_at: Cell<Option<Duration>>,
    /// The number of consumers still reading the backlog.
    catching_up: Cell<usize>,
    /// Batch bytes read from the backlog.
    backlog_bytes: Cell<u64>,
    /// When the last consumer finished the backlog.
    caught_up_at: Cell<Option<Duration>>,
}

/// The result of reading the backlog.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BacklogRead {
    pub(crate) bytes: u64,
    pub(crate) elapsed: Duration,
    /// Whether the backlog was read to its end.
    pub(crate) complete: bool,
}

impl Progress {
    /// Creates the shared state. `catching_up` consumers start with the backlog.
    pub(crate) fn new(copies: usize, catching_up: usize) -> Self {
        Self {
            sent: Cell::new(0),
            received: Cell::new(0),
            copies: copies as u64,
            sent_at: Cell::new(None),
            catching_up: Cell::new(catching_up),
            backlog_bytes: Cell::new(0),
            caught_up_at: Cell::new(None),
        }
    }

    /// Notes that all records have been sent and acknowledged.
    pub(crate) fn all_sent(&self, now: Duration) {
        self.sent_at.set(Some(now));
    }

    /// Counts the acknowledged records that have not been received.
    pub(crate) fn lost(&self) -> u64 {
        (self.sent.get() * self.copies).saturating_sub(self.received.get())
    }

    /// Returns how much of the backlog has been read.
    pub(crate) fn backlog_read(&self, run: &Run) -> BacklogRead {
        let until = self.caught_up_at.get().unwrap_or(run.window().end);
        let elapsed = until.saturating_sub(run.window().start);
        BacklogRead { bytes: self.backlog_bytes.get(), elapsed, complete: self.caught_up_at.get().is_some() }
    }

    /// Returns whether all records have arrived, or the time for that is over.
    pub(crate) fn complete(&self, now: Duration) -> bool {
        self.sent_at.get().is_some_and(|at| self.lost() == 0 || now > at + ARRIVAL_TIMEOUT)
    }

    /// Notes that a consumer has finished the backlog. The last one ends the run.
    fn caught_up(&self, run: &Run) {
        self.catching_up.set(self.catching_up.get().saturating_sub(1));
        if self.catching_up.get() == 0 {
            self.caught_up_at.set(Some(run.clock.now()));
            run.end_now();
        }
    }
}

/// Consumes new records until all have arrived.
pub(crate) async fn tail(mut reader: Reader, run: &Run, progress: &Progress) -> Result<()> {
    while !progress.complete(run.clock.now()) {
        receive(&mut reader, run, progress, true).await?;
    }
    Ok(())
}

/// Reads the backlog once the measurement starts, then continues at the tail.
pub(crate) async fn drain(mut reader: Reader, run: &Run, progress: &Progress) -> Result<()> {
    read_backlog(&mut reader, run, progress, true).await?;
    tail(reader, run, progress).await
}

/// Reads the backlog once, from the start of the measurement, with one connection per assignment. New records on
/// partitions that finish early are ignored, since the tail consumers count them. Runs on its own thread, so that
/// receiving gigabytes does not inflate the tail consumers' latency.
pub(crate) async fn read_once(
    assignments: Vec<Vec<Partition>>,
    fetch: FetchArgs,
    args: RunArgs,
) -> Result<BacklogRead> {
    let read = async move || {
        let mut readers =
            try_join_all(assignments.into_iter().map(|assignment| Reader::open(assignment, &fetch))).await?;
        let run = Run::new(&args);
        let progress = Progress::new(1, readers.len());
        try_join_all(readers.iter_mut().map(|reader| read_backlog(reader, &run, &progress, false))).await?;
        Ok(progress.backlog_read(&run))
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let settings = security::settings();
    tokio::task::spawn_blocking(move || runtime.block_on(security::scope(&settings, read()))).await?
}

async fn read_backlog(reader: &mut Reader, run: &Run, progress: &Progress, count_new: bool) -> Result<()> {
    tokio::time::sleep(run.window().start.saturating_sub(run.clock.now())).await;
    while !reader.caught_up() {
        if run.clock.now() >= run.window().end {
            return Ok(());
        }
        receive(reader, run, progress, count_new).await?;
    }
    progress.caught_up(run);
    Ok(())
}

async fn receive(reader: &mut Reader, run: &Run, progress: &Progress, count_new: bool) -> Result<()> {
    let mut counts = Counts { requests: 1, ..Counts::default() };
    reader
        .fetch(run, |batch, is_backlog| {
            if is_backlog {
                progress.backlog_bytes.set(progress.backlog_bytes.get() + batch.size() as u64);
                return Ok(());
            }
            if !count_new {
                return Ok(());
            }
            let done = run.clock.now();
            let mut stats = run.stats.borrow_mut();
            for record in batch.records(Limits::default()) {
                counts.records += 1;
                if let Some(intended) = record?.value.as_deref().and_then(stamp_of) {
                    stats.received(intended, done);
                }
            }
            counts.batch_bytes += batch.size() as u64;
            Ok(())
        })
        .await?;
    progress.received.set(progress.received.get() + counts.records);
    run.stats.borrow_mut().arrived(run.clock.now(), counts);
    Ok(())
}
