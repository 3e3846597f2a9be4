//! The single writer, which decides queued commands in order and proposes their records in batches.
//!
//! Commands that arrive while one entry is being written form the next entry. Every decision therefore sees all earlier
//! ones, and commands share the cost of a sync.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use goatq_metadata::{
    capacity::Footprint,
    decide::{Command, ConfigValidator, Context, TopicDefaults},
    entropy::Entropy,
    feature::SupportedFeatures,
    image::{MetadataImage, SharedImage},
    record::MetadataRecord,
    replay::replay,
};
use openraft::{
    Instant as _, ReadPolicy, ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, RaftError},
    raft::ClientWriteResponse,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::{CommitTotals, MetadataQuorum, SubmitError, queue::JobReceiver};
use crate::raft::{Applied, EntryData, MetadataRaft, entry::MAX_ENTRY};

/// An entry accepts no more commands once its records reach this size.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum attempts to decide a command when the image changes underneath it. Each retry implies a leader change.
const MAX_ATTEMPTS: usize = 16;
/// A command whose caller has given up is dropped if it has waited for this long.
const MAX_ABANDONED_WAIT: Duration = Duration::from_secs(1);

/// A queued command and its reply channel.
pub(crate) trait Job: Send {
    /// See [`Command::IS_URGENT`].
    fn is_urgent(&self) -> bool;

    /// Whether the command would take effect long after its caller has seen a timeout.
    fn is_overdue(&self) -> bool;

    /// Decides the command. May be called again when the image has changed.
    fn decide(&mut self, cx: &mut Context<'_>) -> Vec<MetadataRecord>;

    /// Replies with the latest decision or the error.
    fn complete(self: Box<Self>, outcome: Result<(), SubmitError>);
}

/// A command of one type.
pub(crate) struct Submission<C: Command> {
    command: C,
    submitted: Instant,
    response: Option<C::Response>,
    reply: oneshot::Sender<Result<C::Response, SubmitError>>,
}

impl<C: Command> Submission<C> {
    pub(crate) fn new(command: C, reply: oneshot::Sender<Result<C::Response, SubmitError>>) -> Self {
        Submission { command, submitted: Instant::now(), response: None, reply }
    }
}

impl<C: Command> Job for Submission<C> {
    fn is_urgent(&self) -> bool {
        C::IS_URGENT
    }

    fn is_overdue(&self) -> bool {
        self.reply.is_closed() && self.submitted.elapsed() > MAX_ABANDONED_WAIT
    }

    fn decide(&mut self, cx: &mut Context<'_>) -> Vec<MetadataRecord> {
        let decision = self.command.clone().decide(cx);
        self.response = Some(decision.response);
        decision.records
    }

    fn complete(self: Box<Self>, outcome: Result<(), SubmitError>) {
        let Submission { response, reply, .. } = *self;
        let result = outcome.and_then(|()| response.ok_or(SubmitError::Stopped));
        // The caller may have stopped waiting.
        reply.send(result).ok();
    }
}

/// The writer's decision inputs other than the image.
pub(crate) struct Rules {
    pub(crate) validator: Arc<dyn ConfigValidator>,
    pub(crate) defaults: TopicDefaults,
    pub(crate) supported: SupportedFeatures,
    pub(crate) entropy: Entropy,
    pub(crate) footprint: Footprint,
}

/// The writer.
pub(crate) struct Writer {
    pub(crate) raft: MetadataQuorum,
    pub(crate) queue: JobReceiver,
    pub(crate) images: watch::Receiver<SharedImage>,
    pub(crate) stop: watch::Receiver<bool>,
    pub(crate) rules: Rules,
    /// Receives decisions that failed to commit. Set only with the planted stale-controller defect.
    pub(crate) stale_sender: Option<mpsc::UnboundedSender<Bytes>>,
}

/// A batch of decided commands, ready to propose.
struct DecidedBatch {
    jobs: Vec<Box<dyn Job>>,
    based_on: i64,
    records: Bytes,
    unclean_elections: u64,
}

impl Writer {
    /// Runs until stopped or all senders are gone. Commands left in the queue are dropped, which notifies their
    /// callers.
    pub(crate) async fn run(mut self, commits: Arc<Mutex<CommitTotals>>) {
        let mut waiting: VecDeque<Box<dyn Job>> = VecDeque::new();
        loop {
            if waiting.is_empty() {
                let job = tokio::select! {
                    biased;
                    _ = self.stop.wait_for(|stop| *stop) => return,
                    job = self.queue.recv() => job,
                };
                let Some(job) = job else { return };
                waiting.push_back(job);
            }
            self.queue.fill(&mut waiting);
            self.write_batch(&mut waiting, &commits).await;
        }
    }

    /// Executes at least one command from the front of the queue.
    async fn write_batch(&mut self, waiting: &mut VecDeque<Box<dyn Job>>, commits: &Mutex<CommitTotals>) {
        for _ in 0..MAX_ATTEMPTS {
            if let Err(error) = self.wait_until_ready().await {
                return complete_all(waiting.drain(..), Err(error));
            }
            waiting.retain(|job| !job.is_overdue());
            let decided = self.decide(waiting).await;
            if decided.records.is_empty() {
                return complete_all(decided.jobs, self.confirm_current(decided.based_on).await);
            }
            let records = decided.records.clone();
            let data = EntryData { based_on: decided.based_on, records: decided.records };
            let proposed = Instant::now();
            match self.propose(data, waiting).await.inspect(|_| commits.lock().record(proposed.elapsed())) {
                Ok(written) if written.data == Applied::Done => {
                    commits.lock().unclean_elections += decided.unclean_elections;
                    return complete_all(decided.jobs, Ok(()));
                }
                // Another leader changed the image after the decision: requeue at the front.
                Ok(_) => decided.jobs.into_iter().rev().for_each(|job| waiting.push_front(job)),
                Err(error) => {
                    if let Some(stale_sender) = &self.stale_sender {
                        stale_sender.send(records).ok();
                    }
                    return complete_all(decided.jobs, Err(submit_error(error)));
                }
            }
        }
        complete_all(waiting.drain(..), Err(SubmitError::NotLeader { leader: None }));
    }

    /// Commits an entry. Without a majority that takes until one returns, so the commands behind it fail meanwhile.
    /// They would otherwise act on what their callers knew long before.
    async fn propose(
        &mut self,
        data: EntryData,
        waiting: &mut VecDeque<Box<dyn Job>>,
    ) -> Result<ClientWriteResponse<MetadataRaft>, RaftError<MetadataRaft, ClientWriteError<MetadataRaft>>> {
        let lease = Duration::from_millis(self.raft.config().election_timeout_max);
        let mut write = std::pin::pin!(self.raft.client_write(data));
        loop {
            if let Ok(written) = tokio::time::timeout(lease / 2, &mut write).await {
                return written;
            }
            let metrics = self.raft.metrics().borrow_watched().clone();
            let has_voters = metrics.membership_config.voter_ids().any(|voter| voter != metrics.id);
            if has_voters && metrics.last_quorum_acked.is_none_or(|acked| acked.elapsed() > lease) {
                self.queue.fill(waiting);
                complete_all(waiting.drain(..), Err(SubmitError::NotLeader { leader: None }));
            }
        }
    }

    /// Confirms with a majority that the image of a decision without records was current. No commit shows that, and a
    /// deposed leader would reject what its successor has created.
    async fn confirm_current(&self, based_on: i64) -> Result<(), SubmitError> {
        let is_leader = self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok();
        let is_current = is_leader && self.images.borrow().changed_index == based_on;
        if is_current { Ok(()) } else { Err(SubmitError::NotLeader { leader: None }) }
    }

    /// Waits until this node leads and has applied all entries of earlier terms. Fails if another node may be the
    /// leader. A sole voter always becomes leader once its vote is on disk.
    async fn wait_until_ready(&self) -> Result<(), SubmitError> {
        let mut metrics = self.raft.metrics();
        loop {
            {
                let current = metrics.borrow_watched().clone();
                if current.running_state.is_err() {
                    return Err(SubmitError::Stopped);
                }
                // In term 0 openraft calls the only voter of a new quorum a leader for a moment, before it votes for
                // itself.
                let is_leader = current.state == ServerState::Leader && current.current_term > 0;
                if !is_leader && !current.membership_config.voter_ids().eq([current.id]) {
                    let leader = current.current_leader.and_then(|id| i32::try_from(id).ok());
                    return Err(SubmitError::NotLeader { leader });
                }
                if is_leader
                    && current.last_applied.is_some_and(|applied| applied.leader_id.term == current.current_term)
                {
                    return Ok(());
                }
            }
            metrics.changed().await.map_err(|_| SubmitError::Stopped)?;
        }
    }

    /// Decides commands from the front of the queue until the entry is full, or an urgent command waits.
    async fn decide(&mut self, waiting: &mut VecDeque<Box<dyn Job>>) -> DecidedBatch {
        let image = self.images.borrow().clone();
        let based_on = image.changed_index;
        let mut newest = MetadataImage::clone(&image);
        let mut out = BytesMut::new();
        let mut jobs = Vec::new();
        let mut unclean_elections = 0;
        while out.len() < BATCH_BYTES
            && let Some(mut job) = waiting.pop_front()
        {
            let is_urgent = job.is_urgent();
            match self.decide_one(&mut *job, &newest, &mut out) {
                Ok((after, records)) => {
                    newest = after;
                    unclean_elections += records.iter().filter(|record| is_unclean_election(record)).count() as u64;
                    jobs.push(job);
                }
                Err(error) => job.complete(Err(error)),
            }
            if !is_urgent && !waiting.is_empty() {
                // Raft and heartbeats share this thread.
                tokio::task::yield_now().await;
                if self.queue.has_urgent() {
                    break;
                }
            }
        }
        DecidedBatch { jobs, based_on, records: out.freeze(), unclean_elections }
    }

    /// Decides one command, appends its records to `out` and returns the resulting image and the records.
    fn decide_one(
        &mut self,
        job: &mut dyn Job,
        image: &MetadataImage,
        out: &mut BytesMut,
    ) -> Result<(MetadataImage, Vec<MetadataRecord>), SubmitError> {
        let Rules { validator, defaults, supported, entropy, footprint } = &mut self.rules;
        let mut cx = Context { image, validator: &**validator, defaults, supported, entropy };
        let records = job.decide(&mut cx);
        let mut after = image.clone();
        let start = out.len();
        for record in &records {
            let encoded = record.encode(out).map_err(|error| SubmitError::TooLarge(error.to_string()));
            let replayed = encoded
                .and_then(|()| replay(&mut after, record).map_err(|error| SubmitError::Defect(error.to_string())));
            let fits = replayed.and_then(|()| match out.len() - start > MAX_ENTRY {
                true => Err(SubmitError::TooLarge(format!("more than {MAX_ENTRY} bytes of records"))),
                false => Ok(()),
            });
            if let Err(error) = fits {
                out.truncate(start);
                return Err(error);
            }
        }
        if let Err(reason) = footprint.admit(image, &records, &after, || validator.capacity()) {
            out.truncate(start);
            return Err(SubmitError::TooLarge(reason));
        }
        Ok((after, records))
    }
}

fn is_unclean_election(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::PartitionChange(change) if change.unclean)
}

fn complete_all(jobs: impl IntoIterator<Item = Box<dyn Job>>, outcome: Result<(), SubmitError>) {
    for job in jobs {
        job.complete(outcome.clone());
    }
}

pub(super) fn submit_error(error: RaftError<MetadataRaft, ClientWriteError<MetadataRaft>>) -> SubmitError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            SubmitError::NotLeader { leader: forward.leader_id.and_then(|id| i32::try_from(id).ok()) }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => SubmitError::Unknown,
        RaftError::APIError(other) => SubmitError::Defect(other.to_string()),
        RaftError::Fatal(_) => SubmitError::Stopped,
    }
}
