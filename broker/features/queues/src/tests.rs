//! Scripted tests for each share partition rule, and randomized tests that every record is delivered.

mod chaos;
mod scripts;

use std::collections::BTreeMap;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::{ShareRules, ShareStart};
use goatq_coordinator::share::runs::{Run, Runs};
use goatq_coordinator::share::state::{ShareProgress, StateChange, UNINITIALIZED_START_OFFSET};

use super::partition::{AcknowledgeType, AcquireRequest, AcquiredRange, Batch, InvalidAcknowledgement, SharePartition};

const RULES: ShareRules = ShareRules {
    start: ShareStart::Earliest,
    read_committed: false,
    lock: Duration::from_secs(30),
    max_deliveries: 5,
    max_records: 20,
    renews: true,
};

/// A share partition with its log and the share coordinator's stored state.
struct Simulation {
    rules: ShareRules,
    log: Vec<Batch>,
    log_start: i64,
    now: Duration,
    partition: SharePartition,
    stored: ShareProgress,
    saving: Option<(u64, StateChange)>,
}

impl Simulation {
    fn new(rules: ShareRules) -> Self {
        let stored = ShareProgress {
            state_epoch: 1,
            leader_epoch: 0,
            start_offset: UNINITIALIZED_START_OFFSET,
            delivery_complete_count: -1,
            records: Runs::default(),
        };
        let partition = SharePartition::new(&stored, 0, 0);
        Self { rules, log: Vec::new(), log_start: 0, now: Duration::ZERO, partition, stored, saving: None }
    }

    fn log_end(&self) -> i64 {
        self.log.last().map_or(0, |batch| batch.last + 1)
    }

    fn fetch(&mut self, member: &ByteString, records: i64, exact: bool) -> Vec<AcquiredRange> {
        self.partition.clamp_to_log(self.log_start, self.log_end());
        let Some(from) = self.partition.next_offset(&self.rules, self.now) else { return Vec::new() };
        let found: Vec<Batch> = self.log.iter().filter(|batch| batch.last >= from).copied().collect();
        let request = AcquireRequest { member, records, exact, batch_size: 500, from, found: &found };
        self.partition.acquire(&request, &self.rules, self.now)
    }

    fn acknowledge(
        &mut self,
        member: &ByteString,
        acks: &[Run<AcknowledgeType>],
    ) -> Result<Option<u64>, InvalidAcknowledgement> {
        self.partition.acknowledge(member, acks, &self.rules, self.now)
    }

    /// Starts a save unless one is in flight.
    fn save(&mut self) -> Option<&StateChange> {
        if self.saving.is_none() {
            self.saving = self.partition.next_save();
        }
        self.saving.as_ref().map(|(_, change)| change)
    }

    /// Completes the save. `persisted` is whether the coordinator applied it; `confirmed` is whether the partition sees
    /// success.
    fn saved(&mut self, persisted: bool, confirmed: bool) {
        let Some((save, change)) = self.saving.take() else { return };
        if persisted {
            self.stored.apply(&change);
        }
        self.partition.on_saved(save, confirmed, &self.rules, self.now);
    }

    /// Simulates a leader change.
    fn elect(&mut self) {
        self.stored.leader_epoch += 1;
        self.saving = None;
        self.partition = SharePartition::new(&self.stored, self.log_start, self.stored.leader_epoch);
    }
}

/// Returns the delivery count of each acquired record.
fn counts(acquired: &[AcquiredRange]) -> BTreeMap<i64, i16> {
    acquired.iter().flat_map(|run| (run.first..=run.last).map(|offset| (offset, run.value))).collect()
}
