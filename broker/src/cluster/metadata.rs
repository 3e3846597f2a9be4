//! What happens on this node when the metadata image changes: [`plan`] says what, [`apply`] does it, [`applied`] tells how
//! far it is. [`reconcile`] deletes, quarantines and restores logs.

pub(crate) mod applied;
pub(crate) mod apply;
mod plan;
mod reconcile;
