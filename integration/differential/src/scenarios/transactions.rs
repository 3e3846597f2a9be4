//! Transactions and idempotent producers.

use super::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[];
