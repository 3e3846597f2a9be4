//! Consumer group members that use the classic protocol.
//!
//! The coordinator assigns partitions to them like any other member; only the delivery differs. REBALANCE_IN_PROGRESS
//! prompts a rejoin, JoinGroup returns the member epoch as the generation, and SyncGroup returns the assignment. There
//! is no group-wide barrier.

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;

use super::ConsumerGroup;
use super::member::{Classic, Holding, MemberState, Subscriber, places};
use super::migration::{CONSUMER, assignment, by_id, subscription};
use crate::config::group::MemberTimes;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::member::own_protocols;
use crate::coordinator::group::request::{
    ConsumerHeartbeat, GroupResponse, HeartbeatRequest, JoinRequest, Joined, Protocol, SyncRequest, Synced, TopicFilter,
};
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::state::millis;
use crate::coordinator::group::turn::{GroupTimer, Turn};
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::CallId;

impl GroupShard {
    /// Handles JoinGroup for a consumer group.
    pub(in crate::coordinator::group) fn join_consumers(
        &mut self,
        turn: &mut Turn<'_>,
        call: CallId,
        request: &JoinRequest,
    ) {
        let Some(group) = self.consumers.get(&request.group) else { return };
        let heartbeat = match group.as_heartbeat(request, &self.metadata) {
            Ok(heartbeat) => heartbeat,
            // Kafka returns an empty member id when it cannot parse the subscription.
            Err(GroupError::Unexpected) => return turn.refuse_join(call, GroupError::Unexpected, &ByteString::new()),
            Err(error) => return turn.refuse_join(call, error, &request.member),
        };
        let is_new = request.member.is_empty();
        if is_new && request.instance.is_none() && request.two_steps {
            return turn.refuse_join(call, GroupError::MemberIdRequired, &own(&request.new_member));
        }
        let beat = match self.hear(turn, &heartbeat) {
            Ok(beat) => beat,
            Err(error) => return turn.refuse_join(call, error, &request.member),
        };
        // The member must send SyncGroup within its rebalance timeout.
        let (id, member) = (own(&request.group), own(&heartbeat.member));
        turn.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(request.rebalance_timeout_ms));
        if let Some(group) = self.consumers.get_mut(&id) {
            group.awaited.insert(member.clone());
        }
        let joined = Joined {
            member,
            generation: beat.epoch,
            protocol_type: Some(CONSUMER.into()),
            protocol: request.protocols.first().map(|offer| own(&offer.name)),
            leader: ByteString::new(),
            skip_assignment: false,
            members: Vec::new(),
        };
        turn.reply_committed(call, GroupResponse::Join(Ok(joined)));
    }
}

impl ConsumerGroup {
    /// Translates a JoinGroup into the equivalent ConsumerGroupHeartbeat.
    fn as_heartbeat(&self, request: &JoinRequest, image: &MetadataImage) -> Result<ConsumerHeartbeat, GroupError> {
        if request.protocol_type != *CONSUMER || !self.supports(&request.member, &request.protocols) {
            return Err(GroupError::InconsistentProtocol);
        }
        let first = request.protocols.first().ok_or(GroupError::InconsistentProtocol)?;
        let said = subscription(&first.metadata)?;
        if request.instance.is_some() && !request.member.is_empty() {
            self.check_identity(&request.member, request.instance.as_ref())?;
        }
        let known = self.members.get(&request.member).filter(|member| member.classic.is_some());
        let member = if request.member.is_empty() { &request.new_member } else { &request.member };
        let classic =
            Classic { session_timeout_ms: request.session_timeout_ms, protocols: own_protocols(&request.protocols) };
        Ok(ConsumerHeartbeat {
            group: request.group.clone(),
            member: member.clone(),
            epoch: known.map_or(0, |_| self.holding(member).epoch),
            instance: request.instance.clone(),
            rack: said.rack_id,
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            rebalance_timeout_ms: Some(request.rebalance_timeout_ms),
            topics: Some(said.topics),
            pattern: Some(ByteString::new()),
            describable: TopicFilter::default(),
            assignor: None,
            held: Some(by_id(said.owned_partitions.iter().map(|one| (&one.topic, &one.partitions)), image)),
            times: MemberTimes { session_timeout: millis(request.session_timeout_ms), heartbeat_interval_ms: 0 },
            image: request.image.clone(),
            classic: Some(classic),
        })
    }

    /// Returns whether all other classic members support one of these protocols, which a later downgrade requires.
    fn supports(&self, member: &str, protocols: &[Protocol]) -> bool {
        let others = self.members.iter().filter(|(id, _)| **id != *member);
        let others: Vec<&Classic> = others.filter_map(|(_, other)| other.classic.as_ref()).collect();
        let knows = |other: &Classic, name: &ByteString| other.protocols.iter().any(|known| known.name == *name);
        protocols.iter().any(|offer| others.iter().all(|other| knows(other, &offer.name)))
    }

    /// Looks up a classic protocol member and validates its generation.
    fn classic_member(
        &self,
        member: &ByteString,
        instance: Option<&ByteString>,
        generation: i32,
    ) -> Result<(&Subscriber, &Classic, Holding), GroupError> {
        self.check_identity(member, instance)?;
        let about = self.members.get(member).ok_or(GroupError::UnknownMember)?;
        let classic = about.classic.as_ref().ok_or(GroupError::UnknownMember)?;
        let holding = self.holding(member);
        if holding.epoch == generation { Ok((about, classic, holding)) } else { Err(GroupError::IllegalGeneration) }
    }

    /// Handles Heartbeat. The member must rejoin when it has partitions to revoke or receive.
    pub(in crate::coordinator::group) fn classic_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        request: &HeartbeatRequest,
    ) -> Result<(), GroupError> {
        let (about, classic, holding) =
            self.classic_member(&request.member, request.instance.as_ref(), request.generation)?;
        let (id, member) = (own(&request.group), own(&request.member));
        turn.hear_of_consumer(&id, &member, millis(classic.session_timeout_ms));
        let is_called = match holding.state {
            _ if holding.epoch < self.epoch => true,
            MemberState::Stable => false,
            MemberState::Revoking => true,
            MemberState::Waiting => !self.waits(&member, &holding),
        };
        if !is_called {
            return Ok(());
        }
        let patience = about.rebalance_timeout_ms;
        self.call(turn, &id, &member, patience);
        Err(GroupError::RebalanceInProgress)
    }

    /// Handles SyncGroup, returning the member's current assignment.
    pub(in crate::coordinator::group) fn classic_sync(
        &mut self,
        turn: &mut Turn<'_>,
        request: &SyncRequest,
        image: &MetadataImage,
    ) -> Result<Synced, GroupError> {
        let (about, classic, holding) =
            self.classic_member(&request.member, request.instance.as_ref(), request.generation)?;
        let first = classic.protocols.first().ok_or(GroupError::InconsistentProtocol)?;
        let is_other = |said: &Option<ByteString>, ours: &str| said.as_ref().is_some_and(|said| *said != *ours);
        if is_other(&request.protocol_type, CONSUMER) || is_other(&request.protocol, &first.name) {
            return Err(GroupError::InconsistentProtocol);
        }
        let (id, member) = (own(&request.group), own(&request.member));
        // A revoking member has already rejoined for this epoch, and rejoins again once it has revoked.
        if holding.epoch < self.epoch && holding.state != MemberState::Revoking {
            let patience = about.rebalance_timeout_ms;
            self.call(turn, &id, &member, patience);
            return Err(GroupError::RebalanceInProgress);
        }
        let synced = Synced {
            protocol_type: Some(CONSUMER.into()),
            protocol: Some(first.name.clone()),
            assignment: assignment(&holding.assigned, &first.metadata, image),
        };
        turn.hear_of_consumer(&id, &member, millis(classic.session_timeout_ms));
        turn.cancel_timer(GroupTimer::Rebalance(id, member.clone()));
        self.awaited.remove(&member);
        Ok(synced)
    }

    /// Returns whether other members still own partitions in this member's target assignment.
    fn waits(&self, member: &ByteString, holding: &Holding) -> bool {
        let target = self.target(member);
        let mut wanted = places(&target);
        let has =
            |(topic, partition): &(_, i32)| holding.assigned.get(topic).is_some_and(|all| all.contains(partition));
        wanted.any(|place| !has(&place) && self.holders.contains_key(&place))
    }

    /// Starts the member's rejoin timer. Repeated calls do not extend it.
    fn call(&mut self, turn: &mut Turn<'_>, id: &ByteString, member: &ByteString, patience_ms: i32) {
        if self.awaited.insert(member.clone()) {
            turn.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(patience_ms));
        }
    }
}
