//! ACLs, quotas, SCRAM credentials and SASL.

use super::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[];
