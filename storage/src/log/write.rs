//! The write path: appending, staging, writing out and syncing batches.

pub(super) mod append;
pub(super) mod in_flight;
mod room;
pub(super) mod run;
pub(super) mod staging;
pub(super) mod sync;
pub(super) mod throttled;
