//! Finds the intact entries in the bytes of metadata segments. Does no I/O.

use std::{collections::BTreeMap, ops::Range, path::Path, sync::Arc};

use bytes::Bytes;
use goatq_protocol::record::{self, BATCH_HEADER_LEN, Batch};
use openraft::EntryPayload;

use crate::{
    raft::{LogId, Membership, entry, log_id, quorum_state::QuorumState},
    recovery::TERM_GAP,
};

/// An entry whose CRC matches.
pub(super) struct Found {
    pub(super) id: LogId,
    pub(super) file: Arc<Path>,
    pub(super) bytes: Range<usize>,
    /// Whether it is the entry with which a leader begins its term.
    begins_term: bool,
}

#[derive(Default)]
pub(super) struct Scan {
    entries: BTreeMap<u64, Found>,
    files: BTreeMap<u64, Arc<Path>>,
    /// The last membership and its index.
    pub(super) membership: Option<(u64, Membership)>,
    /// The index after the last entry that is unreadable or has a wrong term. No crash causes either.
    pub(super) doubtful_end: u64,
}

impl Scan {
    /// Adds the next segment.
    pub(super) fn add_segment(&mut self, path: &Path, base: u64, bytes: &Bytes, unreadable_end: usize) {
        let file: Arc<Path> = path.into();
        self.files.insert(base, file.clone());
        let mut next = base;
        let mut position = 0;
        let mut intact_end = 0;
        while position + BATCH_HEADER_LEN <= bytes.len() {
            // No CRC covers the offset, so it must fit the number of bytes that were skipped.
            let skipped = position - intact_end;
            let indexes = next + u64::from(skipped > 0)..next + (skipped / BATCH_HEADER_LEN) as u64 + 1;
            let Some((id, batch)) = entry_at(bytes, position, &indexes) else {
                position += 1;
                continue;
            };
            let control = batch.header().is_control().then(|| entry::decode(&batch).ok()).flatten();
            let payload = control.map(|entry| entry.payload);
            let begins_term = matches!(payload, Some(EntryPayload::Blank));
            if let Some(EntryPayload::Membership(membership)) = payload {
                self.membership = Some((id.index, membership));
            }
            intact_end = position + batch.size();
            self.entries.insert(id.index, Found { id, file: file.clone(), bytes: position..intact_end, begins_term });
            position = intact_end;
            next = id.index + 1;
        }
        if unreadable_end > 0 {
            self.doubtful_end = next + u64::from(unreadable_end > intact_end);
        }
    }

    /// Drops the entries whose terms, which no CRC covers, contradict their neighbors or the quorum state.
    pub(super) fn drop_wrong_terms(&mut self, state: Option<&QuorumState>) {
        let term = |found: &Found| found.id.leader_id.term;
        let mut wrong = Vec::new();
        for (before, after) in self.entries.values().zip(self.entries.values().skip(1)) {
            let fits = match term(after).checked_sub(term(before)) {
                None => false,
                Some(_) if after.id.index != before.id.index + 1 => true,
                Some(step) if after.begins_term => step > 0,
                Some(step) => step == 0 || step >= TERM_GAP,
            };
            if !fits {
                wrong.extend([before.id.index, after.id.index]);
            }
        }
        if let (Some(state), Some(last)) = (state, self.entries.values().next_back()) {
            // Several entries of a term above the vote show that the state is an older copy. One may be corrupt.
            let is_alone = self.entries.values().nth_back(1).is_none_or(|before| term(before) != term(last));
            let is_above_vote = term(last) > state.vote.map_or(0, |vote| vote.leader_id.term);
            wrong.extend((is_alone && is_above_vote).then_some(last.id.index));
        }
        for index in wrong {
            self.entries.remove(&index);
            self.doubtful_end = self.doubtful_end.max(index + 1);
        }
    }

    /// The entries from index `start` to the first gap.
    pub(super) fn run_from(&self, start: u64) -> impl Iterator<Item = &Found> {
        (start..u64::MAX).map_while(|index| self.entries.get(&index))
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.entries.values().next_back().map(|found| found.id)
    }

    /// The index that the entries and the names of the segments reach.
    pub(super) fn end(&self) -> u64 {
        self.last().map(|last| last.index + 1).max(self.files.keys().next_back().copied()).unwrap_or(0)
    }

    /// The segment that should hold an entry.
    pub(super) fn file_of(&self, index: u64) -> Option<&Path> {
        self.files.range(..=index).next_back().map(|(_, file)| &**file)
    }
}

fn entry_at(bytes: &Bytes, position: usize, indexes: &Range<u64>) -> Option<(LogId, Batch)> {
    let index = Some(u64::from_be_bytes(*bytes.get(position..)?.first_chunk()?)).filter(|it| indexes.contains(it))?;
    let batch = record::split(&bytes.slice(position..)).next()?.ok()?;
    batch.verify_crc().ok()?;
    Some((log_id(u64::try_from(batch.header().partition_leader_epoch).ok()?, index), batch))
}
