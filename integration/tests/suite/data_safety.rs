//! Operator mistakes and upgrades, on real processes and directories: no log is deleted without evidence.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "the tests change real files, as an operator does")]

mod quarantine;
mod refusals;
mod support;
mod upgrade;
