//! Online migration between group protocols (KIP-848).
//!
//! A classic group is upgraded when the first consumer protocol member joins, also during a rebalance. Its members
//! keep their last assignments and what they have reported to own, and are prompted to rejoin when that changes (see
//! `consumer::classic`). Once only classic members remain, their next request downgrades the group. So a member that
//! only restarts causes no classic rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::internal::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_lenient};

use super::GroupShard;
use crate::group::classic::Group;
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::embedded::{CONSUMER, by_id, decode_subscription, encode_classic_assignment};
use crate::group::consumer::subscription::SubscribedTopics;
use crate::group::context::{EventContext, Written};
use crate::group::error::GroupError;
use crate::group::records::consumer::Change;
use crate::group::state::classic::{GroupState, Member, Protocol};
use crate::group::state::consumer::{ClassicMetadata, ConsumerState, CurrentAssignment, MemberState, Subscriber};
use crate::group::state::partitions::{Partitions, iter_partitions};
use crate::own::own;
use crate::runtime::machine::CallId;

/// With this assignor, librdkafka copies a member's subscription data into its assignment. No member needs the copy.
const COOPERATIVE_STICKY: &str = "cooperative-sticky";

/// An upgraded group and the records that create it.
pub(super) type Upgrade = (ConsumerGroup, Vec<Change>);

impl GroupShard {
    /// Converts a non-empty classic group to a consumer group. Returns `None` if there is nothing to convert.
    pub(super) fn upgraded(&self, id: &ByteString) -> Result<Option<Upgrade>, GroupError> {
        let Some(classic) = self.groups.get(id).filter(|group| group.state != GroupState::Empty) else {
            return Ok(None);
        };
        let rules = &self.rules.consumers;
        if !rules.upgrades || !classic.is_consumer_group() || classic.member_count() > rules.max_members {
            return Err(GroupError::GroupNotFound);
        }
        let changes = upgrade_records(classic, &self.metadata)?;
        let mut group = ConsumerGroup::default();
        changes.iter().cloned().for_each(|change| group.replay(change));
        Ok(Some((group, changes)))
    }

    /// Downgrades a consumer group if all its members use the classic protocol. `joins` is true if the call is a
    /// JoinGroup.
    pub(super) fn downgrade(&mut self, cx: &mut EventContext<'_>, call: CallId, id: &ByteString, joins: bool) {
        let Some(group) = self.consumers.get(id) else { return };
        let is_classic = group.has_only_classic_members();
        if !is_classic || !cx.rules.consumers.downgrades || group.member_count() > cx.rules.max_members {
            return;
        }
        tracing::info!(group = %id, "downgraded consumer group to the classic protocol");
        let mut classic = as_classic(group, &own(id), &self.metadata, cx.now.wall_ms);
        cx.write_consumer_changes(&own(id), group.tombstones());
        cx.write(classic.to_record(|member| member.assignment.clone()));
        cx.effects.written = Some(Written::Created { group: own(id), call });
        classic.members().for_each(|member| cx.keep_alive(id, member));
        if joins || group.state() != ConsumerState::Stable {
            // An upgrade during this rebalance must know who has each partition, not who was to get it.
            assign_each(&mut classic, &self.metadata, |member| group.owned(member));
            classic.prepare_rebalance(cx, "group was downgraded to the classic protocol");
        }
        self.groups.insert(own(id), classic);
    }
}

/// Builds the records that upgrade a classic group.
fn upgrade_records(classic: &Group, image: &MetadataImage) -> Result<Vec<Change>, GroupError> {
    let epoch = classic.generation.max(1);
    let mut members = BTreeMap::new();
    let mut ownership = BTreeMap::new();
    for member in classic.members() {
        // A consumer group expects SyncGroup with a member's first protocol.
        let mut protocols = member.protocols.clone();
        protocols.sort_by_key(|offer| Some(&offer.name) != classic.protocol.as_ref());
        let decoded = protocols.first().and_then(|offer| decode_subscription(&offer.metadata).ok());
        let decoded = decoded.ok_or(GroupError::GroupNotFound)?;
        let assigned = match member.assignment.is_empty() {
            true => Partitions::new(),
            false => {
                let read = decode_lenient::<ConsumerProtocolAssignment>(member.assignment.clone());
                let (_, read) = read.map_err(|_| GroupError::GroupNotFound)?;
                let has_data = read.user_data.as_ref().is_some_and(|data| !data.is_empty());
                if has_data && classic.protocol.as_deref() != Some(COOPERATIVE_STICKY) {
                    return Err(GroupError::CustomAssignor);
                }
                by_id(read.assigned_partitions.iter().map(|entry| (&entry.topic, &entry.partitions)), image)
            }
        };
        ownership.insert(
            &member.id,
            (by_id(decoded.owned_partitions.iter().map(|entry| (&entry.topic, &entry.partitions)), image), assigned),
        );
        members.insert(&member.id, Arc::new(subscriber(member, &decoded, protocols)));
    }
    let names: BTreeSet<_> = members.values().flat_map(|member| &member.topics).collect();
    let topics = SubscribedTopics::named(names.into_iter(), image);
    let mut taken: BTreeSet<_> = ownership.values().flat_map(|(_, assigned)| iter_partitions(assigned)).collect();
    // During a rebalance, or if a partition is unassigned, a stale hash makes the next heartbeat assign anew.
    let fully_assigned =
        topics.partitions.iter().all(|(id, count)| (0..*count).all(|partition| taken.contains(&(*id, partition))));
    let hash = if fully_assigned && classic.state == GroupState::Stable { topics.hash } else { 0 };
    let mut changes = vec![Change::Epoch(Some((epoch, hash))), Change::AssignedEpoch(Some(epoch))];
    for (id, (owned, assigned)) in ownership {
        // The member may not yet have revoked partitions that it owned when it joined and that are now unassigned.
        let mut revoking = Partitions::new();
        for (topic, partition) in iter_partitions(&owned).filter(|topic_partition| taken.insert(*topic_partition)) {
            revoking.entry(topic).or_default().insert(partition);
        }
        let state = if revoking.is_empty() { MemberState::Stable } else { MemberState::Revoking };
        changes.push(Change::Member(id.clone(), members.get(id).cloned()));
        changes.push(Change::Target(id.clone(), Some(assigned.clone())));
        let current = CurrentAssignment {
            epoch,
            previous_epoch: epoch,
            state,
            assigned,
            revoking,
            ..CurrentAssignment::default()
        }
        .with_assignment_epochs();
        changes.push(Change::CurrentAssignment(id.clone(), Some(current)));
    }
    Ok(changes)
}

fn subscriber(member: &Member, decoded: &ConsumerProtocolSubscription, protocols: Vec<Protocol>) -> Subscriber {
    Subscriber {
        instance: member.instance.clone(),
        rack: decoded.rack_id.as_ref().map(own),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: decoded.topics.iter().map(own).collect(),
        pattern: None,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        assignor: None,
        classic: Some(ClassicMetadata { session_timeout_ms: member.session_timeout_ms, protocols }),
    }
}

/// Converts to a classic group in which every member has its target assignment.
fn as_classic(group: &ConsumerGroup, id: &ByteString, image: &MetadataImage, now_ms: i64) -> Group {
    let mut classic = Group::new(id, Some(now_ms));
    classic.protocol_type = Some(CONSUMER.into());
    classic.generation = group.assignment_epoch;
    for (member, metadata) in group.members() {
        let Some(classic_metadata) = &metadata.classic else { continue };
        classic.insert(Member {
            id: member.clone(),
            instance: metadata.instance.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            rebalance_timeout_ms: metadata.rebalance_timeout_ms,
            session_timeout_ms: classic_metadata.session_timeout_ms,
            protocols: classic_metadata.protocols.clone(),
            assignment: Bytes::new(),
            joining: None,
            syncing: None,
            is_new: false,
        });
    }
    classic.protocol = classic.elect_protocol();
    classic.update_topics();
    classic.enter(GroupState::Stable, now_ms);
    assign_each(&mut classic, image, |member| group.target(member));
    classic
}

fn assign_each(classic: &mut Group, image: &MetadataImage, partitions: impl Fn(&str) -> Partitions) {
    let protocol = classic.protocol.clone();
    for id in classic.member_ids() {
        if let Some(member) = classic.member_mut(&id) {
            member.assignment = encode_classic_assignment(&partitions(&id), &member.metadata(protocol.as_ref()), image);
        }
    }
}
