//! Operator mistakes and upgrades, on real processes and directories: no log is deleted without evidence.

mod quarantine;
mod refusals;
pub(crate) mod support;
pub(crate) mod upgrade;
