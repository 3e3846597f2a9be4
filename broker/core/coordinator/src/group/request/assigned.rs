//! The result of an assignment that ran in the background.

use std::sync::Weak;

use bytestring::ByteString;

use crate::group::state::partitions::Partitions;
use crate::group::state::streams::Tasks;

#[derive(Debug, Clone)]
pub struct Assigned {
    pub(in crate::group) group: ByteString,
    /// Dangles once the job is cancelled.
    pub(in crate::group) job: Weak<()>,
    pub(in crate::group) targets: Option<Targets>,
}

/// The targets for a group epoch, by member. Some of the members may have left since.
#[derive(Debug, Clone)]
pub(in crate::group) enum Targets {
    Consumer { epoch: i32, changed: Vec<(ByteString, Partitions)> },
    Share { epoch: i32, all: Vec<(ByteString, Partitions)> },
    Streams { epoch: i32, changed: Vec<(ByteString, Tasks)> },
}
