//! Consumer group members that use the classic protocol.
//!
//! The coordinator assigns partitions to them like any other member; only the delivery differs. REBALANCE_IN_PROGRESS
//! prompts a rejoin, JoinGroup returns the member epoch as the generation, and SyncGroup returns the assignment. There
//! is no group-wide barrier.

use bytestring::ByteString;
use goatq_config::group::MemberTimes;
use goatq_metadata::image::MetadataImage;

use super::embedded::{CONSUMER, by_id, decode_subscription, encode_classic_assignment};
use super::{ConsumerGroup, protocol_names};
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::request::{ConsumerHeartbeat, HeartbeatRequest, JoinRequest, SyncRequest, Synced, TopicFilter};
use crate::group::rules::ConsumerRules;
use crate::group::state::classic::{Protocol, deep_copy_protocols};
use crate::group::state::consumer::{ClassicMetadata, CurrentAssignment, MemberState, Subscriber};
use crate::group::state::millis;
use crate::group::state::partitions::iter_partitions;
use crate::own::own;

impl ConsumerGroup {
    /// Returns whether the migration policy and the other members allow the protocols of a JoinGroup.
    pub(in crate::group) fn allows_join(&self, rules: &ConsumerRules, request: &JoinRequest) -> bool {
        (rules.upgrades || rules.downgrades)
            && request.protocol_type == *CONSUMER
            && self.supports(&request.member, &request.protocols)
    }

    /// Translates a JoinGroup into the equivalent ConsumerGroupHeartbeat.
    pub(in crate::group) fn as_heartbeat(
        &self,
        request: &JoinRequest,
        image: &MetadataImage,
    ) -> Result<ConsumerHeartbeat, GroupError> {
        let first = request.protocols.first().ok_or(GroupError::InconsistentProtocol)?;
        let decoded = decode_subscription(&first.metadata)?;
        if request.instance.is_some() && !request.member.is_empty() {
            self.check_identity(&request.member, request.instance.as_ref())?;
        }
        let known = self.members.get(&request.member).filter(|member| member.classic.is_some());
        let member = if request.member.is_empty() { &request.new_member } else { &request.member };
        let classic = ClassicMetadata {
            session_timeout_ms: request.session_timeout_ms,
            protocols: deep_copy_protocols(&request.protocols),
        };
        Ok(ConsumerHeartbeat {
            group: request.group.clone(),
            member: member.clone(),
            epoch: known.map_or(0, |_| self.current_assignment(member).epoch),
            instance: request.instance.clone(),
            rack: decoded.rack_id,
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            rebalance_timeout_ms: Some(request.rebalance_timeout_ms),
            topics: Some(decoded.topics),
            pattern: Some(ByteString::new()),
            describable: TopicFilter::default(),
            assignor: None,
            owned: Some(by_id(decoded.owned_partitions.iter().map(|entry| (&entry.topic, &entry.partitions)), image)),
            timeouts: MemberTimes { session_timeout: millis(request.session_timeout_ms), heartbeat_interval_ms: 0 },
            assignment: request.assignment,
            image: request.image.clone(),
            classic: Some(classic),
        })
    }

    /// Records that a member has joined and must send SyncGroup before its rebalance timer fires.
    pub(in crate::group) fn expect_sync(&mut self, member: ByteString) {
        self.pending_classic.insert(member);
    }

    /// Returns whether all other classic members support one of these protocols, which a later downgrade requires.
    fn supports(&self, member: &str, protocols: &[Protocol]) -> bool {
        let known = self.members.get(member).filter(|known| known.classic.is_some());
        let own = known.map(|known| protocol_names(known)).unwrap_or_default();
        let others = self.classic_members - usize::from(known.is_some());
        let support = |name: &ByteString| self.classic_protocols.count(name) - usize::from(own.contains(name));
        protocols.iter().any(|offer| support(&offer.name) == others)
    }

    /// Looks up a classic protocol member and validates its generation.
    fn classic_member(
        &self,
        member: &ByteString,
        instance: Option<&ByteString>,
        generation: i32,
    ) -> Result<(&Subscriber, &ClassicMetadata, CurrentAssignment), GroupError> {
        self.check_identity(member, instance)?;
        let subscriber = self.members.get(member).ok_or(GroupError::UnknownMember)?;
        let classic = subscriber.classic.as_ref().ok_or(GroupError::UnknownMember)?;
        let current = self.current_assignment(member);
        if current.epoch == generation {
            Ok((subscriber, classic, current))
        } else {
            Err(GroupError::IllegalGeneration)
        }
    }

    /// Handles Heartbeat. The member must rejoin when it has partitions to revoke or receive.
    pub(in crate::group) fn classic_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        request: &HeartbeatRequest,
    ) -> Result<(), GroupError> {
        let (subscriber, classic, current) =
            self.classic_member(&request.member, request.instance.as_ref(), request.generation)?;
        let id = own(&request.group);
        let member = own(&request.member);
        cx.reset_consumer_session(&id, &member, millis(classic.session_timeout_ms));
        let must_rejoin = match current.state {
            _ if current.epoch < self.epoch => true,
            MemberState::Stable => false,
            MemberState::Revoking => true,
            MemberState::Waiting => !self.has_unreleased_partitions(&member, &current),
        };
        if !must_rejoin {
            return Ok(());
        }
        let timeout_ms = subscriber.rebalance_timeout_ms;
        self.schedule_rejoin_timeout(cx, &id, &member, timeout_ms);
        Err(GroupError::RebalanceInProgress)
    }

    /// Handles SyncGroup, returning the member's current assignment.
    pub(in crate::group) fn classic_sync(
        &mut self,
        cx: &mut EventContext<'_>,
        request: &SyncRequest,
        image: &MetadataImage,
    ) -> Result<Synced, GroupError> {
        let (subscriber, classic, current) =
            self.classic_member(&request.member, request.instance.as_ref(), request.generation)?;
        let first = classic.protocols.first().ok_or(GroupError::InconsistentProtocol)?;
        let differs = |requested: &Option<ByteString>, ours: &str| {
            requested.as_ref().is_some_and(|requested| *requested != *ours)
        };
        if differs(&request.protocol_type, CONSUMER) || differs(&request.protocol, &first.name) {
            return Err(GroupError::InconsistentProtocol);
        }
        let id = own(&request.group);
        let member = own(&request.member);
        // A revoking member has already rejoined for this epoch, and rejoins again once it has revoked.
        // A rejoin gains nothing while the next assignment is still to come.
        if current.epoch < self.assignment_epoch && current.state != MemberState::Revoking {
            let timeout_ms = subscriber.rebalance_timeout_ms;
            self.schedule_rejoin_timeout(cx, &id, &member, timeout_ms);
            return Err(GroupError::RebalanceInProgress);
        }
        let synced = Synced {
            protocol_type: Some(CONSUMER.into()),
            protocol: Some(first.name.clone()),
            assignment: encode_classic_assignment(&current.assigned, &first.metadata, image),
        };
        cx.reset_consumer_session(&id, &member, millis(classic.session_timeout_ms));
        cx.cancel_timer(GroupTimer::Rebalance(id, member.clone()));
        self.pending_classic.remove(&member);
        Ok(synced)
    }

    /// Returns whether other members still own partitions in this member's target assignment.
    fn has_unreleased_partitions(&self, member: &ByteString, current: &CurrentAssignment) -> bool {
        let target = self.target(member);
        let mut target_partitions = iter_partitions(&target);
        let has =
            |(topic, partition): &(_, i32)| current.assigned.get(topic).is_some_and(|all| all.contains(partition));
        target_partitions.any(|topic_partition| !has(&topic_partition) && self.owners.contains_key(&topic_partition))
    }

    /// Starts the member's rejoin timer. Repeated calls do not extend it.
    fn schedule_rejoin_timeout(
        &mut self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        member: &ByteString,
        timeout_ms: i32,
    ) {
        if self.pending_classic.insert(member.clone()) {
            cx.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(timeout_ms));
        }
    }
}
