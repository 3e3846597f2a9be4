//! The target assignment of a share group.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;

use super::ShareGroup;
use super::assignor::assign;
use super::partitions::SubscribedPartitions;
use crate::group::state::partitions::Partitions;
use crate::group::state::share::ShareMember;
use crate::group::table::Table;

/// The assignor's result for a group epoch. Epoch 0 means that there is none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) epoch: i32,
    pub(super) members: Table<Partitions>,
}

impl Target {
    pub(super) fn new(epoch: i32, all: Vec<(ByteString, Partitions)>) -> Self {
        let mut members = Table::default();
        for (id, partitions) in all {
            members.insert(id, partitions);
        }
        Self { epoch, members }
    }

    /// Returns a member's partitions. Those of queues do not depend on the assignor.
    pub(super) fn for_member(
        &self,
        id: &str,
        member: &ShareMember,
        subscribed: &SubscribedPartitions,
        image: &MetadataImage,
    ) -> Partitions {
        let partitions = |topic| match subscribed.open.contains(&topic) {
            true => subscribed.ready.get(&topic),
            false => self.members.get(id)?.get(&topic),
        };
        topic_ids(member, image).into_iter().filter_map(|topic| Some((topic, partitions(topic)?.clone()))).collect()
    }
}

/// Runs the assignor, on any thread.
pub(super) fn compute(
    members: &Table<Arc<ShareMember>>,
    ready: &Partitions,
    image: &MetadataImage,
) -> Vec<(ByteString, Partitions)> {
    let members = members.iter().map(|(id, member)| (id, topic_ids(member, image))).collect();
    assign(&members, ready).into_iter().collect()
}

fn topic_ids(member: &ShareMember, image: &MetadataImage) -> BTreeSet<Uuid> {
    member.topics.iter().filter_map(|name| image.topics.id_of(name)).collect()
}

impl ShareGroup {
    /// Takes the result of a background assignment.
    pub(in crate::group) fn adopt_targets(&mut self, epoch: i32, all: Vec<(ByteString, Partitions)>) {
        self.cached_target = Target::new(epoch, all);
    }
}
