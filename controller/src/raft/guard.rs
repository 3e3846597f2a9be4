//! Applies the rules of [`super::history`] to this node's Raft traffic.

use std::{collections::BTreeMap, io, time::Duration};

use goatq_metadata::SubmitError;
use openraft::{EntryPayload, RaftLogReader, raft::VoteRequest};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Entry, LogId, MetadataRaft, QuorumNode,
    history::{EntryDigest, LogSummary, Position, divergence},
    log_store::LogReader,
    membership,
    missing::Limits,
    network::{LeaderCall, QuorumRequest, QuorumResponse, QuorumTransport, TransportError},
};

/// Entries that one summary describes.
const WINDOW: u64 = 16;

/// Requests a node's [`LogSummary`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProbeLog {
    /// The summary describes the last entries up to this index.
    pub(crate) up_to: u64,
}

/// Notifies a node that its log belongs to another history than the leader's.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogDiverged {
    pub(crate) leader: u64,
    pub(crate) index: u64,
}

pub(crate) const PROBE_LOG: &str = "ProbeLog";
pub(crate) const LOG_DIVERGED: &str = "LogDiverged";

/// Sends requests that one particular node handles, whether or not it is the leader.
pub(crate) struct NodeClient<'a> {
    pub(crate) transport: &'a dyn QuorumTransport,
    pub(crate) target: u64,
    pub(crate) node: &'a QuorumNode,
    pub(crate) timeout: Duration,
}

impl NodeClient<'_> {
    /// Returns the node's summary, or `None` if its release has no such request.
    pub(crate) async fn probe(&self, up_to: u64) -> Result<Option<LogSummary>, TransportError> {
        self.call(PROBE_LOG, &ProbeLog { up_to }).await
    }

    /// Returns the response, or `None` if the node's release has no request of that name.
    pub(crate) async fn call<R: DeserializeOwned>(
        &self,
        name: &str,
        request: &impl Serialize,
    ) -> Result<Option<R>, TransportError> {
        let body = serde_json::to_vec(request).map_err(|error| self.error(error))?.into();
        let call = LeaderCall { name: name.into(), body, deadline: self.timeout, relayed: true };
        let response = self.transport.send(self.target, self.node, QuorumRequest::Call(call), self.timeout).await?;
        let QuorumResponse::Call(response) = response else { return Err(self.error("unexpected response type")) };
        match response.result {
            Ok(body) => serde_json::from_slice(&body).map(Some).map_err(|error| self.error(error)),
            Err(SubmitError::Defect(_)) => Ok(None),
            Err(error) => Err(self.error(error)),
        }
    }

    fn error(&self, reason: impl ToString) -> TransportError {
        TransportError { target: self.target, reason: reason.to_string(), sent: true }
    }
}

/// Decides whether this node takes part in an election.
#[derive(Debug, Default)]
pub(crate) struct ElectionGate {
    /// Set once the node has probed the other voters or heard from a leader.
    pub(crate) open: bool,
    /// The newest entry that another node reported as committed. A restored disk has forgotten that it acknowledged
    /// this entry, so the node's own log is too weak a test of a candidate.
    pub(crate) committed: Option<LogId>,
    /// Set while the membership lists this node with a disk that it no longer has.
    pub(crate) disk_replaced: bool,
    /// What damage to the metadata files rules out.
    pub(crate) limits: Limits,
}

impl ElectionGate {
    /// Whether this node may grant the request.
    pub(crate) fn may_vote_for(&self, request: &VoteRequest<MetadataRaft>) -> bool {
        let last = request.last_log_id;
        self.open && last >= self.committed && self.limits.may_vote(request.vote.leader_id.term, last)
    }

    /// Whether this node may send the request.
    pub(crate) fn may_campaign(&self, request: &VoteRequest<MetadataRaft>) -> bool {
        self.may_vote_for(request) && !self.disk_replaced && self.limits.may_lead()
    }
}

/// State that the Raft network clients share with the controller service.
pub(crate) struct HistoryGuard {
    pub(crate) log: LogReader,
    pub(crate) elections: Mutex<ElectionGate>,
}

impl HistoryGuard {
    pub(crate) fn new(log: LogReader) -> Self {
        Self { log, elections: Mutex::default() }
    }

    /// Summarizes the local log, with digests of its last entries up to index `up_to`.
    pub(crate) async fn summary(&self, term: u64, committed: Option<LogId>, up_to: u64) -> io::Result<LogSummary> {
        let mut log = self.log.clone();
        let last = log.last_entry_id().await?;
        let mut entries = BTreeMap::new();
        // While a snapshot is being installed, the log may still hold entries that the snapshot overrides.
        if let Some(last) = last.filter(|last| Some(*last) >= committed) {
            let end = last.index.min(up_to) + 1;
            // Entry 0 is left out: each voter builds it from its own configuration.
            for entry in log.try_get_log_entries(end.saturating_sub(WINDOW).max(1)..end).await? {
                let Position { term, index } = entry.log_id.into();
                let committed = committed.is_some_and(|committed| index <= committed.index);
                entries.insert(index, EntryDigest { term, crc: checksum(&entry)?, committed });
            }
        }
        let (last, committed) =
            (last.or(log.purged()).max(committed).map(Position::from), committed.map(Position::from));
        Ok(LogSummary { term, last, committed, entries, ..LogSummary::default() })
    }

    /// Checks that a follower's log belongs to the history of this leader, and notifies the follower if it does not.
    pub(crate) async fn verify(
        &self,
        follower: &NodeClient<'_>,
        vote: super::Vote,
        committed: Option<LogId>,
    ) -> Result<(), TransportError> {
        let last_entry = async || self.log.last_entry_id().await.map_err(|error| follower.error(error));
        let last = last_entry().await?.max(committed).map_or(0, |last| last.index);
        let Some(theirs) = follower.probe(last).await? else { return Ok(()) };
        let up_to = theirs.entries.keys().next_back().copied().unwrap_or(0);
        let ours = self.summary(vote.leader_id.term, committed, up_to).await.map_err(|error| follower.error(error))?;
        // This node was deposed meanwhile and has installed a snapshot, unless a repair has emptied its log.
        let purged_term = self.log.purged().map(|purged| purged.leader_id.term);
        if last_entry().await?.is_none() && purged_term != Some(vote.leader_id.term) {
            return Err(follower.error("the local metadata log is empty"));
        }
        let Some(index) = divergence(&ours, &theirs) else { return Ok(()) };
        // Raft lets a deposed leader's requests finish. Its successor may have truncated the log that was compared.
        let saved = self.log.clone().read_vote().await.map_err(|error| follower.error(error))?;
        if saved.is_none_or(|saved| saved.leader_id != vote.leader_id) {
            return Err(follower.error("this node no longer leads"));
        }
        let notice = LogDiverged { leader: vote.leader_id.voted_for, index };
        if follower.call(LOG_DIVERGED, &notice).await? == Some(true) {
            tracing::error!(
                node = follower.target,
                offset = index,
                "refused a node whose metadata log has diverged from this cluster's; its own log has the remedy"
            );
        }
        Err(follower.error("its metadata log has diverged"))
    }
}

fn checksum(entry: &Entry) -> io::Result<u32> {
    Ok(match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Normal(data) => {
            crc32c::crc32c_append(crc32c::crc32c(&data.based_on.to_be_bytes()), &data.records)
        }
        EntryPayload::Membership(members) => crc32c::crc32c(&membership::encode(members).map_err(io::Error::other)?),
    })
}
