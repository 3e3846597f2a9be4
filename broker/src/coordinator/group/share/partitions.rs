//! Tracks the initialization and deletion of a share group's partitions on the share coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::request::{Missing, ShareGroupRequest, ShareGroupResponse};
use super::{Change, ShareGroup, Sharer, States};
use crate::coordinator::group::consumer::{Partitions, hash};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::request::GroupResponse;
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::turn::Turn;
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::CallId;

/// The partitions of all subscribed topics.
pub(super) struct Wanted {
    /// Initialized partitions, which can be assigned.
    pub(super) ready: Partitions,
    /// Partitions the share coordinator has not initialized yet.
    pub(super) missing: Partitions,
    /// Hash of `ready`.
    pub(super) hash: i64,
}

impl GroupShard {
    pub(in crate::coordinator::group) fn on_share_request(
        &mut self,
        turn: &mut Turn<'_>,
        call: CallId,
        request: ShareGroupRequest,
    ) {
        let answer = match request {
            ShareGroupRequest::Heartbeat(request) => self.share_heartbeat(turn, &request),
            ShareGroupRequest::Leave { group, member } => self.share_leave(turn, &group, &member),
            ShareGroupRequest::Describe(group) => self.describe_shares(&group),
            ShareGroupRequest::Begun { group, partitions, image } => self.begun(turn, &group, &partitions, &image),
            ShareGroupRequest::Restart(group) => self.restart(turn, &group),
            ShareGroupRequest::ValidateRestart(group) => self.restart_epoch(&group).map(|_| ShareGroupResponse::Done),
            ShareGroupRequest::GiveUp { group, topics } => self.give_up(turn, &group, topics.as_deref()),
            ShareGroupRequest::Forgotten { group, topics } => self.forgotten(turn, &group, &topics),
        };
        turn.reply_committed(call, GroupResponse::Share(answer));
    }

    fn begun(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        partitions: &Partitions,
        image: &MetadataImage,
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        let mut states = group.states.clone();
        for (topic, begun) in partitions {
            let Some(known) = image.topics.by_id(topic) else { continue };
            states.forgetting.remove(topic);
            let (_, all) = states.begun.entry(*topic).or_insert_with(|| (own(&known.name), BTreeSet::new()));
            all.extend(begun);
        }
        if states != group.states {
            turn.write_shares(&own(id), vec![Change::States(Some(states))]);
        }
        Ok(ShareGroupResponse::Done)
    }

    /// Bumps the group epoch for an offset reset. The share coordinator discards older state when it sees the new
    /// epoch.
    fn restart(&self, turn: &mut Turn<'_>, id: &ByteString) -> Result<ShareGroupResponse, GroupError> {
        let (epoch, hash) = self.restart_epoch(id)?;
        turn.write_shares(&own(id), vec![Change::Epoch(Some((epoch, hash)))]);
        Ok(ShareGroupResponse::Epoch(epoch))
    }

    /// The epoch and partition hash of a group after a restart.
    fn restart_epoch(&self, id: &ByteString) -> Result<(i32, i64), GroupError> {
        match self.shares.get(id) {
            Some(group) if !group.is_empty() => Err(GroupError::NonEmptyGroup),
            Some(group) => Ok((group.epoch.saturating_add(1), group.partitions_hash)),
            None if self.has_group(id) => Err(GroupError::GroupNotFound),
            None if self.is_full() => Err(GroupError::GroupFull),
            None => Ok((1, 0)),
        }
    }

    fn give_up(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        topics: Option<&[Uuid]>,
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        if !group.is_empty() {
            return Err(GroupError::NonEmptyGroup);
        }
        let is_meant = |topic: &Uuid| topics.is_none_or(|topics| topics.contains(topic));
        let mut states = group.states.clone();
        let given: Vec<_> = states.begun.extract_if(.., |topic, _| is_meant(topic)).collect();
        states.forgetting.extend(given.iter().map(|(topic, (name, _))| (*topic, name.clone())));
        if !given.is_empty() {
            turn.write_shares(&own(id), vec![Change::States(Some(states.clone()))]);
        }
        let mut partitions: Partitions = given.into_iter().map(|(topic, (_, all))| (topic, all)).collect();
        // Retry unfinished deletions for all of the topic's partitions.
        for topic in states.forgetting.keys().filter(|topic| is_meant(topic)) {
            let count = self.metadata.topics.by_id(topic).map_or(0, |topic| topic.partition_count());
            partitions.entry(*topic).or_default().extend(0..count);
        }
        Ok(ShareGroupResponse::GivenUp(partitions))
    }

    fn forgotten(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        topics: &[Uuid],
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        let mut states = group.states.clone();
        states.forgetting.retain(|topic, _| !topics.contains(topic));
        if states != group.states {
            turn.write_shares(&own(id), vec![Change::States(Some(states))]);
        }
        Ok(ShareGroupResponse::Done)
    }

    /// Stops tracking share state for deleted topics.
    pub(in crate::coordinator::group) fn delete_shared_topics(&self, turn: &mut Turn<'_>, deleted: &BTreeSet<Uuid>) {
        for (id, group) in &self.shares {
            let mut states = group.states.clone();
            states.begun.retain(|topic, _| !deleted.contains(topic));
            states.forgetting.retain(|topic, _| !deleted.contains(topic));
            if states != group.states {
                turn.write_shares(id, vec![Change::States(Some(states))]);
            }
        }
    }
}

impl ShareGroup {
    pub(super) fn wanted<'a>(&self, members: impl Iterator<Item = &'a Arc<Sharer>>, image: &MetadataImage) -> Wanted {
        let names: BTreeSet<&ByteString> = members.flat_map(|member| &member.topics).collect();
        let (mut ready, mut missing) = (Partitions::new(), Partitions::new());
        for topic in names.into_iter().filter_map(|name| image.topics.by_name(name)) {
            let begun = self.states.begun.get(&topic.id).map(|(_, begun)| begun);
            for partition in 0..topic.partition_count() {
                let is_ready = begun.is_some_and(|begun| begun.contains(&partition));
                let to = if is_ready { &mut ready } else { &mut missing };
                to.entry(topic.id).or_default().insert(partition);
            }
        }
        let hash = hash(ready.iter().flat_map(|(topic, all)| all.iter().map(move |partition| (topic, *partition))));
        Wanted { ready, missing, hash }
    }

    pub(super) fn missing(&self, epoch: i32, partitions: Partitions) -> Missing {
        let stale = partitions.keys().filter(|topic| self.states.forgetting.contains_key(*topic)).copied().collect();
        Missing { epoch, partitions, stale }
    }
}

impl Turn<'_> {
    pub(in crate::coordinator::group) fn write_shares(&mut self, group: &ByteString, changes: Vec<Change>) {
        changes.into_iter().for_each(|change| self.write(GroupRecord::Share { group: group.clone(), change }));
    }
}

impl States {
    /// Returns the initialized partitions, by topic.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (Uuid, &ByteString, &BTreeSet<i32>)> {
        self.begun.iter().map(|(topic, (name, all))| (*topic, name, all))
    }
}
