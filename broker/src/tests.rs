//! Tests of the inner crates that need a whole node in the same process.

mod clocks;
mod directories;
mod fetcher;
mod metadata;
mod moves;
mod producer_ids;
mod purge;
mod reconcile;
mod status;
mod stored_settings;
