//! The writer's queue. Urgent commands have places of their own, and overtake the others.

use std::collections::VecDeque;

use tokio::sync::mpsc;

use super::{SubmitError, writer::Job};

/// Maximum queued commands of each priority. Senders wait when the queue is full.
const CAPACITY: usize = 1_024;
/// Maximum commands of each priority in one entry.
const MAX_BATCH_COMMANDS: usize = 256;

pub(super) struct JobSender {
    urgent: mpsc::Sender<Box<dyn Job>>,
    ordinary: mpsc::Sender<Box<dyn Job>>,
}

pub(crate) struct JobReceiver {
    urgent: mpsc::Receiver<Box<dyn Job>>,
    ordinary: mpsc::Receiver<Box<dyn Job>>,
}

pub(super) fn channel() -> (JobSender, JobReceiver) {
    let (urgent, urgent_jobs) = mpsc::channel(CAPACITY);
    let (ordinary, ordinary_jobs) = mpsc::channel(CAPACITY);
    (JobSender { urgent, ordinary }, JobReceiver { urgent: urgent_jobs, ordinary: ordinary_jobs })
}

impl JobSender {
    pub(super) async fn send(&self, job: Box<dyn Job>) -> Result<(), SubmitError> {
        let queue = if job.is_urgent() { &self.urgent } else { &self.ordinary };
        queue.send(job).await.map_err(|_| SubmitError::Stopped)
    }

    /// Waits until the writer has ended.
    pub(super) async fn closed(&self) {
        self.urgent.closed().await;
    }
}

impl JobReceiver {
    /// Waits for a command. Returns `None` once the sender is gone.
    pub(super) async fn recv(&mut self) -> Option<Box<dyn Job>> {
        tokio::select! {
            biased;
            Some(job) = self.urgent.recv() => Some(job),
            job = self.ordinary.recv() => job,
        }
    }

    pub(super) fn has_urgent(&self) -> bool {
        !self.urgent.is_empty()
    }

    /// Adds queued commands to a batch, which starts with its urgent ones. Each priority keeps its order.
    pub(super) fn fill(&mut self, batch: &mut VecDeque<Box<dyn Job>>) {
        let mut urgent = batch.partition_point(|job| job.is_urgent());
        while urgent < MAX_BATCH_COMMANDS
            && let Ok(job) = self.urgent.try_recv()
        {
            batch.insert(urgent, job);
            urgent += 1;
        }
        while batch.len() - urgent < MAX_BATCH_COMMANDS
            && let Ok(job) = self.ordinary.try_recv()
        {
            batch.push_back(job);
        }
    }
}
