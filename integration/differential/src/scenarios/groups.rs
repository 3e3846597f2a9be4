//! Classic, consumer and share groups, offsets and share state.

use super::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[];
