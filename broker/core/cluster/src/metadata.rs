//! Applies metadata changes on this node: [`plan`] computes the steps, [`apply`] runs them and [`applied`] tracks
//! progress. [`reconcile`] deletes, quarantines and restores logs.

pub mod applied;
pub mod apply;
mod opening;
pub mod plan;
pub mod reconcile;
pub mod vain_waits;
