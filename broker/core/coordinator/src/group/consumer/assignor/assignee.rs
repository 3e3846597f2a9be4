//! The input of the assignors.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use crate::group::state::partitions::Partitions;

/// The assignor's view of a member.
#[derive(Debug)]
pub(in crate::group::consumer) struct Assignee<'a> {
    pub(in crate::group::consumer) id: &'a ByteString,
    pub(in crate::group::consumer) instance: Option<&'a ByteString>,
    /// The subscribed topics that exist.
    pub(in crate::group::consumer) topics: BTreeSet<Uuid>,
    /// The member's previous target assignment.
    pub(in crate::group::consumer) previous: Partitions,
}
