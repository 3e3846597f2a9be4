//! The request generators, by area.

mod admin;
mod groups;
mod records;
mod security;
mod transactions;

use crate::Sequence;

/// A name of the form `area/subject`, and the function that generates one sequence.
pub(crate) type Scenario = (&'static str, fn(&Sequence) -> anyhow::Result<()>);

/// Returns every scenario. A run takes them in turn.
pub(crate) fn all() -> Vec<Scenario> {
    [admin::SCENARIOS, groups::SCENARIOS, records::SCENARIOS, security::SCENARIOS, transactions::SCENARIOS].concat()
}
