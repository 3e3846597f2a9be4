//! The KIP-848 protocol, in which the coordinator assigns partitions through heartbeat responses.

use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeldPartitions,
};

use super::{GROUP, Member};
use crate::LOAD;
use crate::client::Client;

const HEARTBEAT: i16 = 1;
const REBALANCE_MS: i32 = 5_000;

impl Member {
    /// Joins with no owned partitions and returns the initial assignment.
    pub(super) async fn first_heartbeat(&mut self, client: &mut Client) -> Option<Vec<i32>> {
        if self.id.is_empty() {
            self.id = format!("member-{}-{}", self.number, self.incarnations).into();
        }
        self.generation = 0;
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: REBALANCE_MS,
            subscribed_topic_names: Some(vec![LOAD.into()]),
            topic_partitions: Some(Vec::new()),
            ..self.request(0)
        };
        self.send_heartbeat(client, &request).await.map(Option::unwrap_or_default)
    }

    /// Reports the owned partitions and immediately revokes any that are no longer assigned.
    pub(super) async fn next_heartbeat(&mut self, client: &mut Client) -> bool {
        let owned = HeldPartitions { topic_id: self.topic, partitions: self.positions.keys().copied().collect() };
        let owned = if owned.partitions.is_empty() { Vec::new() } else { vec![owned] };
        let request = ConsumerGroupHeartbeatRequest { topic_partitions: Some(owned), ..self.request(self.generation) };
        let Some(update) = self.send_heartbeat(client, &request).await else { return false };
        let Some(assigned) = update else { return true };
        self.adopt(client, assigned).await
    }

    pub(super) async fn last_heartbeat(&self, client: &mut Client) {
        let _ = client.request(self.node, &self.request(-1), HEARTBEAT).await;
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        let (group_id, member_id) = (GROUP.into(), self.id.clone());
        ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, ..ConsumerGroupHeartbeatRequest::default() }
    }

    /// Sends a heartbeat and returns the new assignment, if any. The outer `None` means that the member must rejoin.
    async fn send_heartbeat(
        &mut self,
        client: &mut Client,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Option<Option<Vec<i32>>> {
        let response: ConsumerGroupHeartbeatResponse = client.request(self.node, request, HEARTBEAT).await.ok()?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => self.generation = response.member_epoch,
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                self.id = ByteString::new();
                return None;
            }
            _ => return None,
        }
        let Some(assigned) = response.assignment else { return Some(None) };
        let topic = assigned.topic_partitions.into_iter().next();
        self.topic = topic.as_ref().map_or(self.topic, |topic| topic.topic_id);
        Some(Some(topic.map(|topic| topic.partitions).unwrap_or_default()))
    }
}
