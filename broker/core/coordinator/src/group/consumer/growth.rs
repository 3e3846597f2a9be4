//! The memory of a consumer group, and what a request adds to it.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::ConsumerGroup;
use crate::footprint::{Footprint, tree, tree_entry};
use crate::group::request::{ConsumerHeartbeat, JoinRequest};
use crate::group::sizes::{ASSIGNED_PARTITION, Growth, assignment_bytes};

impl Footprint for ConsumerGroup {
    fn footprint(&self) -> usize {
        let members = self.members.footprint() + self.targets.footprint() + self.current_assignments.footprint();
        let usage = self.names.footprint() + self.patterns.footprint() + self.classic_protocols.footprint();
        let owners = tree::<(Uuid, i32, ByteString)>(self.owners.len());
        let instances = tree::<(ByteString, ByteString)>(self.static_members.len());
        let cached = self.cached_topics.as_ref().map_or(0, |cached| cached.topics.footprint());
        tree_entry::<Self>() + members + usage + owners + instances + cached
    }
}

impl ConsumerGroup {
    pub(in crate::group) fn heartbeat_growth(&self, request: &ConsumerHeartbeat) -> Growth {
        let replaced = request.instance.as_ref().and_then(|instance| self.static_members.get(instance));
        let id = replaced.unwrap_or(&request.member);
        let known = self.members.get(id);
        let updated = request.updated(&known.cloned().unwrap_or_default());
        if known.map_or(request.epoch != 0, |known| Arc::ptr_eq(known, &updated)) {
            return Growth::Existing(0);
        }
        let assigned = match &updated.pattern {
            // Members may exceed the pool, so their estimate must not be too low.
            Some(text) if known.is_some() && self.patterns.count(text) == 0 => {
                request.image.topics.partition_count() * ASSIGNED_PARTITION
            }
            _ => assignment_bytes(updated.topics.iter().filter(|name| self.names.count(name) == 0), &request.image),
        };
        let before = known.map(|known| id.footprint() + known.footprint());
        Growth::of_member(before, request.member.footprint() + updated.footprint() + assigned)
    }

    pub(in crate::group) fn join_growth(&self, request: &JoinRequest) -> Growth {
        self.as_heartbeat(request, &request.image).map_or(Growth::Existing(0), |it| self.heartbeat_growth(&it))
    }
}
