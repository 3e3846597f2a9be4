//! Produce, Fetch, ListOffsets, DeleteRecords and OffsetForLeaderEpoch.

use super::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[];
