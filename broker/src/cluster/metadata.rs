//! Applies metadata changes on this node: [`plan`] computes the steps, [`apply`] runs them and [`applied`] tracks
//! progress. [`reconcile`] deletes, quarantines and restores logs.

pub(crate) mod applied;
pub(crate) mod apply;
mod opening;
mod plan;
mod reconcile;
