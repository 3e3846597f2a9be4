//! The streams protocol (KIP-1071), with one stateful task per load partition.
//!
//! Invariant: in one member epoch, a task is active on at most one member, which does not also run its standby.

use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};

use super::Member;
use crate::client::Client;
use crate::{LOAD, Shared};

pub(super) const GROUP: &str = "streams";
const HEARTBEAT: i16 = 1;
const REBALANCE_MS: i32 = 5_000;
const SUBTOPOLOGY: &str = "0";

impl Member {
    /// Joins with no tasks and returns the partitions of the first active ones.
    pub(super) async fn join_streams(&mut self, shared: &Shared, client: &mut Client) -> Option<Vec<i32>> {
        if self.id.is_empty() {
            self.id = format!("streams-{}-{}", self.number, self.incarnations).into();
        }
        self.standbys.clear();
        let (name, replication_factor) = ("streams-store-changelog".into(), shared.config.replication);
        let subtopology = Subtopology {
            subtopology_id: SUBTOPOLOGY.into(),
            source_topics: vec![LOAD.into()],
            state_changelog_topics: vec![TopicInfo { name, replication_factor, ..TopicInfo::default() }],
            ..Subtopology::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            rebalance_timeout_ms: REBALANCE_MS,
            topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
            process_id: Some(self.number.to_string().into()),
            ..self.streams_request(0)
        };
        self.send_streams(shared, client, &request).await
    }

    /// Reports the owned tasks and adopts the assignment at once.
    pub(super) async fn streams_heartbeat(&mut self, shared: &Shared, client: &mut Client) -> bool {
        let request = self.streams_request(self.generation);
        let Some(active) = self.send_streams(shared, client, &request).await else { return false };
        self.adopt(client, active).await
    }

    pub(super) async fn leave_streams(&self, client: &mut Client) {
        let _ = client.request(self.node, &self.streams_request(-1), HEARTBEAT).await;
    }

    fn streams_request(&self, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
        let task = |partition: &i32| TaskIds { subtopology_id: SUBTOPOLOGY.into(), partitions: vec![*partition] };
        StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch,
            active_tasks: Some(self.positions.keys().map(task).collect()),
            standby_tasks: Some(self.standbys.iter().map(task).collect()),
            warmup_tasks: Some(Vec::new()),
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    /// Returns the partitions of the member's active tasks, or `None` if it must rejoin.
    async fn send_streams(
        &mut self,
        shared: &Shared,
        client: &mut Client,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Option<Vec<i32>> {
        let response = client.request(self.node, request, HEARTBEAT).await.ok()?;
        let error = ErrorCode::from_code(response.error_code)?;
        if matches!(error, ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) {
            self.id = ByteString::new();
        }
        self.generation = error.is_none().then_some(response.member_epoch)?;
        let partitions = |tasks: Option<&Vec<TaskIds>>| -> Vec<i32> {
            tasks.into_iter().flatten().flat_map(|tasks| tasks.partitions.clone()).collect()
        };
        let active = partitions(response.active_tasks.as_ref().or(request.active_tasks.as_ref()));
        self.standbys = partitions(response.standby_tasks.as_ref().or(request.standby_tasks.as_ref()));
        let (mut history, id, epoch) = (shared.history.borrow_mut(), &self.id, self.generation);
        for task in &active {
            let owner = history.task_owners.entry((epoch, *task)).or_insert_with(|| id.to_string());
            if *id != *owner || self.standbys.contains(task) {
                let message = format!("streams task {task} was assigned twice in epoch {epoch}: to {owner} and {id}");
                history.violation(shared.now(), message);
            }
        }
        Some(active)
    }
}
