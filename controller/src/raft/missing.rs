//! What a node has lost through damage, and what it must refrain from until it has that back.
//!
//! 1. A node that lacks entries does not campaign, and votes only for a log that reaches as far as its own did. The log
//!    of a node that has every committed entry lowers that bound.
//! 2. A node that lacks its vote takes part in nothing until every other voter has reported its term. It then votes
//!    only in later terms, and follows no leader of an earlier one.

use std::{io, path::Path};

use goatq_storage::io::{Disk, replace_file};
use serde::{Deserialize, Serialize};

use super::{LogId, Vote, history::Position, network::QuorumRequest, salvage::Content};

/// Holds a [`Missing`] as JSON and its CRC-32C, in the metadata folder.
const FILE_NAME: &str = "restoring";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Missing {
    /// Names the damaged files.
    pub(crate) cause: String,
    /// If entries are lost: a bound on the last one that the node acknowledged.
    pub(crate) entries_up_to: Option<Position>,
    /// Whether the vote is lost.
    pub(crate) vote: bool,
}

impl Missing {
    /// Blocks.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(FILE_NAME);
        if !disk.exists(&path)? {
            return Ok(None);
        }
        let bytes = Content::read(disk, &path)?.bytes;
        let intact = bytes.split_last_chunk::<4>().filter(|(json, crc)| crc32c::crc32c(json).to_be_bytes() == **crc);
        Ok(Some(intact.and_then(|(json, _)| serde_json::from_slice(json).ok()).unwrap_or_else(|| Self {
            cause: format!("{} is corrupt", path.display()),
            entries_up_to: Some(Position { term: u64::MAX, index: u64::MAX }),
            vote: true,
        })))
    }

    /// Blocks.
    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let mut bytes = serde_json::to_vec(self)?;
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        replace_file(disk, &dir.join(FILE_NAME), &bytes)
    }

    /// Blocks.
    pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        match disk.remove_file(&dir.join(FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| disk.sync_dir(dir)),
        }
    }
}

/// The limits on a node's part in Raft. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    /// The node lacks entries until its log reaches this one.
    pub(crate) entries_up_to: Option<LogId>,
    /// A bound on the term of a lost vote.
    pub(crate) voted_up_to: Option<u64>,
}

impl Limits {
    pub(crate) fn new(missing: &Missing) -> Self {
        Self { entries_up_to: missing.entries_up_to.map(LogId::from), voted_up_to: missing.vote.then_some(u64::MAX) }
    }

    pub(crate) fn needs_terms(&self) -> bool {
        self.voted_up_to == Some(u64::MAX)
    }

    pub(crate) fn may_lead(&self) -> bool {
        self.entries_up_to.is_none() && !self.needs_terms()
    }

    pub(crate) fn may_vote(&self, term: u64, last: Option<LogId>) -> bool {
        Some(term) > self.voted_up_to && last >= self.entries_up_to
    }

    pub(crate) fn may_follow(&self, term: u64) -> bool {
        Some(term) >= self.voted_up_to
    }

    /// Whether Raft may see a leader's request.
    pub(crate) fn admit(&self, request: &QuorumRequest) -> bool {
        match request {
            QuorumRequest::Append(append) => self.may_follow(append.vote.leader_id.term),
            QuorumRequest::Snapshot { vote, .. } => self.may_follow(vote.leader_id.term),
            QuorumRequest::TransferLeader(_) => self.may_lead(),
            QuorumRequest::Vote { .. } | QuorumRequest::PreVote(_) | QuorumRequest::Call(_) => true,
        }
    }

    /// Whether Raft's own rules suffice again, given the saved vote.
    pub(crate) fn are_met(&self, vote: Vote) -> bool {
        self.entries_up_to.is_none() && vote.committed && self.may_follow(vote.leader_id.term)
    }
}
