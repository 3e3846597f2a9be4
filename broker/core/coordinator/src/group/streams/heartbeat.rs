//! Heartbeats of joining and existing members.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::assignment::AssignmentSettings;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::streams_group_heartbeat::{KeyValue, Status, TaskOffset};
use goatq_protocol::message::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::target::client_tag;
use super::topics::{ResolvedTopology, resolve};
use super::topology::normalize;
use super::{
    ReportedOffsets, STATIC_LEAVE_EPOCH, StreamsGroup, VolatileState, VolatileStates, deep_copy_message,
    member_tombstones,
};
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::streams::Change;
use crate::group::request::assigned::Targets;
use crate::group::request::streams::{StatusCode, StreamsError, StreamsHeartbeat, StreamsResponse, summarize};
use crate::group::schedule::{Schedule, Turn};
use crate::group::state::millis;
use crate::group::state::streams::{GroupMetadata, MemberMetadata, Tasks, encode};
use crate::own::own;
use crate::runtime::machine::Now;

/// How long a member has to send the topology description before the coordinator requests it again.
const DESCRIPTION_BACKOFF: Duration = Duration::from_secs(30);

/// A heartbeat in progress, and the group as it will be once `changes` are replayed.
struct Update<'a> {
    heartbeat: &'a StreamsHeartbeat,
    member: ByteString,
    /// The tasks that the member reports, if it does.
    owned: Option<Tasks>,
    group: Cow<'a, StreamsGroup>,
    changes: Vec<Change>,
}

impl StreamsGroup {
    /// Handles a heartbeat for `group`, which is `None` if the member creates it. Returns the response and the records
    /// that the caller must write.
    pub(in crate::group) fn heartbeat(
        group: Option<&Self>,
        cx: &mut EventContext<'_>,
        heartbeat: &StreamsHeartbeat,
        volatile: &mut VolatileStates,
        schedule: &mut Schedule,
        image: &MetadataImage,
    ) -> Result<(StreamsResponse, Vec<Change>), StreamsError> {
        let request = &heartbeat.request;
        let id = own(&request.group_id);
        let member = own(&request.member_id);
        let group = group.map_or_else(Cow::default, Cow::Borrowed);
        let was_empty = group.is_empty();
        let before = group.assignment(&member);
        let had_stopped = request.member_epoch == 0 && group.have_all_left();
        let reported = request.active_tasks.as_ref().zip(request.standby_tasks.as_ref());
        let owned = reported.map(|(active, standby)| Tasks::decode(active, standby));
        let mut update = Update { heartbeat, member: member.clone(), owned, group, changes: Vec::new() };

        let replaced = update.admit()?;
        update.adopt_topology()?;
        let resolved = update.resolve(volatile.get(&id).filter(|_| !was_empty), image)?;
        cx.counts.rebalances += u64::from(update.update_membership(&resolved, replaced)?);

        let volatile = volatile.entry(id.clone()).or_default();
        if was_empty {
            let assign_after = cx.now.monotonic.saturating_add(heartbeat.settings.initial_rebalance_delay);
            *volatile = VolatileState { assign_after, ..VolatileState::default() };
        }
        if had_stopped {
            volatile.shutdown_requester = None;
        }
        volatile.resolved = Some((image.changed_index, resolved.clone()));
        volatile.record(request);
        let delay = update.update_targets(cx, schedule, &resolved, volatile);
        volatile.has_assigned = !update.group.targets.is_empty();
        if let Some(next) = update.group.reconcile(&member, update.owned.as_ref()) {
            if let Some(metadata) = update.group.members.get(&member).filter(|_| !next.revoking.is_empty()) {
                cx.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(metadata.rebalance_timeout_ms));
            }
            update.apply(Change::Assignment(member.clone(), Some(Arc::new(next))));
        }
        cx.set_timer(GroupTimer::Member(id, member), heartbeat.settings.timeouts.session_timeout);

        let mut response = update.response(&before.assigned, volatile, image, cx.now);
        response.status = Some(update.statuses(delay, &resolved, volatile));
        let missing_topics = resolved.missing_topics.clone();
        Ok((StreamsResponse::Heartbeat { response: Box::new(response), missing_topics }, update.changes))
    }

    /// Merges the heartbeat into the member's metadata. Omitted fields are unchanged.
    pub(super) fn member_metadata(&self, heartbeat: &StreamsHeartbeat) -> MemberMetadata {
        let request = &heartbeat.request;
        let known = self.members.get(&request.member_id).map(|known| (**known).clone()).unwrap_or_default();
        let mut client_tags = request.client_tags.clone().unwrap_or(known.client_tags);
        client_tags.sort_by(|one, other| one.key.cmp(&other.key));
        MemberMetadata {
            instance_id: request.instance_id.clone().or(known.instance_id),
            rack_id: request.rack_id.clone().or(known.rack_id),
            client_id: heartbeat.client_id.clone(),
            client_host: heartbeat.client_host.clone(),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                ..0 => known.rebalance_timeout_ms,
                timeout => timeout,
            },
            topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |topology| topology.epoch),
            process_id: request.process_id.clone().unwrap_or(known.process_id),
            user_endpoint: request.user_endpoint.clone().or(known.user_endpoint),
            client_tags,
        }
    }
}

impl VolatileState {
    /// Keeps the parts of a heartbeat that are not written to the log.
    pub(super) fn record(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if request.shutdown_application && self.shutdown_requester.is_none() {
            let group = &request.group_id;
            let member = &request.member_id;
            tracing::warn!(%group, %member, "streams group member requested the shutdown of its application");
            self.shutdown_requester = Some(own(member));
        }
        // Leaving is never refused, so it must not add memory.
        if request.member_epoch < 0 {
            return;
        }
        let copy = |offsets: &[TaskOffset]| {
            offsets.iter().map(|task| TaskOffset { subtopology_id: own(&task.subtopology_id), ..*task }).collect()
        };
        if request.task_offsets.is_some() || request.task_end_offsets.is_some() {
            let known = self.task_offsets.remove(&request.member_id).unwrap_or_default();
            let restored = request.task_offsets.as_deref().map_or(known.restored, copy);
            let end = request.task_end_offsets.as_deref().map_or(known.end, copy);
            self.task_offsets.insert(own(&request.member_id), ReportedOffsets { restored, end });
        }
    }
}

impl Update<'_> {
    fn apply(&mut self, change: Change) {
        self.group.to_mut().replay(change.clone());
        self.changes.push(change);
    }

    /// Checks the member's identity and epoch. Returns the static member that it replaces, if any.
    fn admit(&self) -> Result<Option<ByteString>, GroupError> {
        let request = &self.heartbeat.request;
        let group = &self.group;
        if request.member_epoch != 0 {
            group.check_identity(request)?;
            let is_valid = group.assignment(&self.member).accepts(request.member_epoch, self.owned.as_ref());
            return if is_valid { Ok(None) } else { Err(GroupError::FencedEpoch) };
        }
        let is_full = group.member_count() >= self.heartbeat.settings.max_members;
        match request.instance_id.as_ref().and_then(|instance| group.static_member(instance)) {
            Some(holder) if *holder == self.member => Ok(None),
            Some(holder) if group.assignment(holder).epoch == STATIC_LEAVE_EPOCH => Ok(Some(holder.clone())),
            Some(_) => Err(GroupError::UnreleasedInstance),
            None if is_full && !group.members.contains_key(&self.member) => Err(GroupError::GroupFull),
            None => Ok(None),
        }
    }

    /// Stores the topology of the first member. Later members must run the same one, or one with an older epoch.
    fn adopt_topology(&mut self) -> Result<(), StreamsError> {
        let Some(topology) = self.heartbeat.request.topology.as_ref().map(normalize) else { return Ok(()) };
        if topology == *self.group.topology || topology.epoch < self.group.topology.epoch {
            return Ok(());
        }
        if !self.group.is_empty() {
            let message = "The topology differs from the one that the group's members run. Stop all instances, and \
                           start the new version when the group is empty.";
            return Err(StreamsError::InvalidRequest(message.to_owned()));
        }
        self.apply(Change::Topology(Some(Arc::new(deep_copy_message(&topology)?))));
        Ok(())
    }

    /// Resolves the topology and checks that the tasks that the member reports are part of it.
    fn resolve(
        &self,
        volatile: Option<&VolatileState>,
        image: &MetadataImage,
    ) -> Result<Arc<ResolvedTopology>, StreamsError> {
        let resolved = match volatile.and_then(|volatile| volatile.resolved.as_ref()) {
            Some((index, resolved)) if *index == image.changed_index => resolved.clone(),
            _ => Arc::new(resolve(&self.group.topology, image)?),
        };
        let current = self.group.assignment(&self.member);
        let owned = self.owned.iter().filter(|_| resolved.not_ready.is_none());
        for task @ (id, partition) in owned.flat_map(|owned| owned.active.union(&owned.standby)) {
            let exists = resolved.tasks.get(id).is_some_and(|tasks| (0..tasks.count).contains(partition));
            // An assigned task ceases to exist when its topic is created again with fewer partitions.
            if !exists && !current.assigned.contains(task) && !current.revoking.contains(task) {
                return Err(StreamsError::InvalidRequest(format!("The topology has no task {id:.255}_{partition}.")));
            }
        }
        Ok(resolved)
    }

    /// Stores the member, and bumps the group epoch if an input of the assignor changed. Returns whether it did.
    fn update_membership(
        &mut self,
        resolved: &ResolvedTopology,
        replaced: Option<ByteString>,
    ) -> Result<bool, GroupError> {
        let settings = &self.heartbeat.settings;
        let config = |key: &str, value: String| KeyValue { key: key.into(), value: value.into() };
        let metadata = GroupMetadata {
            epoch: self.group.metadata.epoch,
            metadata_hash: resolved.metadata_hash,
            validated_topology_epoch: if resolved.not_ready.is_none() { self.group.topology.epoch } else { -1 },
            last_assignment_configs: Some(vec![
                config("num.standby.replicas", settings.standby_replicas.to_string()),
                config("rack.aware.assignment.tags", settings.rack_aware_tags.join(",")),
            ]),
        };
        let member = self.group.member_metadata(self.heartbeat);
        let member_changed = self.group.members.get(&self.member).is_none_or(|known| **known != member);
        if !member_changed && metadata == self.group.metadata {
            return Ok(false);
        }
        self.apply(Change::Metadata(Some(GroupMetadata { epoch: metadata.epoch.saturating_add(1), ..metadata })));
        let inherited = replaced.as_ref().map(|replaced| self.group.target(replaced));
        replaced.iter().flat_map(member_tombstones).for_each(|change| self.apply(change));
        if member_changed {
            self.apply(Change::Member(self.member.clone(), Some(Arc::new(deep_copy_message(&member)?))));
        }
        if inherited.is_some() {
            self.apply(Change::Target(self.member.clone(), inherited));
        }
        Ok(true)
    }

    /// Computes the target assignment if it is outdated. Returns the name of the setting that delays it, if any.
    fn update_targets(
        &mut self,
        cx: &mut EventContext<'_>,
        schedule: &mut Schedule,
        resolved: &Arc<ResolvedTopology>,
        volatile: &VolatileState,
    ) -> Option<&'static str> {
        let now = cx.now;
        let settings = &self.heartbeat.settings;
        let group = &self.group;
        if group.target_metadata.assignment_epoch >= group.metadata.epoch {
            return None;
        }
        if now.monotonic < volatile.assign_after {
            return Some("streams.initial.rebalance.delay.ms");
        }
        let age_ms = now.wall_ms.saturating_sub(group.target_metadata.assignment_timestamp);
        if (0..settings.assignment_interval_ms).contains(&age_ms) {
            return Some("streams.assignment.interval.ms");
        }
        // The stored timestamp has already enforced the interval.
        let timing = AssignmentSettings { interval: Duration::ZERO, offloads: settings.offloads_assignor };
        let copies = resolved.task_count().saturating_mul(settings.standby_replicas + 1);
        let turn = schedule.start(timing, now.monotonic, group.member_count(), copies)?;
        let epoch = group.metadata.epoch;
        let assign =
            StreamsGroup::clone(group).into_assignor(resolved.clone(), volatile.task_offsets.clone(), settings.clone());
        match turn {
            Turn::Inline => group.adopt_targets(epoch, assign(), now).into_iter().for_each(|change| self.apply(change)),
            Turn::Background => {
                let id = own(&self.heartbeat.request.group_id);
                schedule.offload(cx, id, move || Targets::Streams { epoch, changed: assign() });
            }
        }
        None
    }

    fn response(
        &self,
        assigned_before: &Tasks,
        volatile: &mut VolatileState,
        image: &MetadataImage,
        now: Now,
    ) -> StreamsGroupHeartbeatResponse {
        let StreamsHeartbeat { request, settings, version, .. } = self.heartbeat;
        let current = self.group.assignment(&self.member);
        // A member that reports other tasks may have lost the response that carried its assignment.
        let sends_tasks = request.member_epoch == 0
            || current.assigned != *assigned_before
            || self.owned.as_ref().is_some_and(|owned| *owned != current.assigned);
        let compute = || Arc::new(self.group.endpoints(image));
        let endpoints =
            if self.changes.is_empty() { volatile.endpoints.get_or_insert_with(compute).clone() } else { compute() };
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: self.member.clone(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: settings.timeouts.heartbeat_interval_ms,
            active_tasks: sends_tasks.then(|| encode(&current.assigned.active)),
            standby_tasks: sends_tasks.then(|| encode(&current.assigned.standby)),
            warmup_tasks: sends_tasks.then(Vec::new),
            endpoint_information_epoch: endpoints.epoch,
            partitions_by_user_endpoint: (request.endpoint_information_epoch != endpoints.epoch)
                .then(|| endpoints.entries.clone()),
            ..StreamsGroupHeartbeatResponse::default()
        };
        if *version >= 1 {
            response.task_offset_interval_ms = settings.task_offset_interval_ms;
            response.acceptable_recovery_lag = settings.acceptable_recovery_lag;
            let is_due = volatile.description.is_none() && now.monotonic >= volatile.request_description_after;
            if is_due && !self.has_stale_topology() {
                volatile.request_description_after = now.monotonic.saturating_add(DESCRIPTION_BACKOFF);
                response.topology_description_required = true;
            }
        }
        response
    }

    fn has_stale_topology(&self) -> bool {
        self.group.members.get(&self.member).is_some_and(|member| member.topology_epoch < self.group.topology.epoch)
    }

    fn statuses(&self, delay: Option<&str>, resolved: &ResolvedTopology, volatile: &VolatileState) -> Vec<Status> {
        let mut statuses = Vec::new();
        if self.has_stale_topology() {
            let detail = format!("The group runs a newer topology, with epoch {}.", self.group.topology.epoch);
            statuses.push(StatusCode::StaleTopology.with_detail(detail));
        }
        if let Some(setting) = delay {
            statuses.push(StatusCode::AssignmentDelayed.with_detail(format!("The assignment waits for {setting}.")));
        }
        statuses.extend(resolved.not_ready.clone());
        if let Some(member) = &volatile.shutdown_requester {
            let detail = format!("Member {member:.255} failed and requested the shutdown of the application.");
            statuses.push(StatusCode::ShutdownApplication.with_detail(detail));
        }
        let member = self.group.members.get(&self.member).filter(|_| self.heartbeat.version >= 1);
        let is_missing = |key: &&String| member.is_some_and(|member| client_tag(member, key).is_none());
        let missing = summarize(self.heartbeat.settings.rack_aware_tags.iter().filter(is_missing));
        if !missing.is_empty() {
            let detail = format!("Rack-aware assignment needs the client tags {missing}. Set client.tag.<key>.");
            statuses.push(StatusCode::MissingClientTags.with_detail(detail));
        }
        statuses
    }
}
