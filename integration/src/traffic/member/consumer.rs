//! The KIP-848 protocol, in which the coordinator assigns partitions through heartbeat responses.

use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeldPartitions,
};

use super::{GROUP, Member};
use crate::traffic::LOAD;
use crate::traffic::client::Client;

const HEARTBEAT: i16 = 1;
const REBALANCE_MS: i32 = 5_000;

impl Member {
    /// Joins with no owned partitions and returns the initial assignment.
    pub(super) async fn first_heartbeat(&mut self, client: &mut Client) -> Option<Vec<i32>> {
        if self.id.is_empty() {
            self.id = format!("member-{}-{}", self.number, self.lives).into();
        }
        self.generation = 0;
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: REBALANCE_MS,
            subscribed_topic_names: Some(vec![LOAD.into()]),
            topic_partitions: Some(Vec::new()),
            ..self.request(0)
        };
        self.beat(client, &request).await.map(Option::unwrap_or_default)
    }

    /// Reports the owned partitions and immediately revokes any that are no longer assigned.
    pub(super) async fn next_heartbeat(&mut self, client: &mut Client) -> bool {
        let held = HeldPartitions { topic_id: self.topic, partitions: self.positions.keys().copied().collect() };
        let held = if held.partitions.is_empty() { Vec::new() } else { vec![held] };
        let request = ConsumerGroupHeartbeatRequest { topic_partitions: Some(held), ..self.request(self.generation) };
        let Some(news) = self.beat(client, &request).await else { return false };
        let Some(mine) = news else { return true };
        self.positions.retain(|partition, _| mine.contains(partition));
        let new = mine.into_iter().filter(|partition| !self.positions.contains_key(partition)).collect();
        self.take(client, new).await
    }

    pub(super) async fn last_heartbeat(&self, client: &mut Client) {
        let _ = client.ask(self.node, &self.request(-1), HEARTBEAT).await;
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        let (group_id, member_id) = (GROUP.into(), self.id.clone());
        ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, ..ConsumerGroupHeartbeatRequest::default() }
    }

    /// Sends a heartbeat and returns the new assignment, if any. The outer `None` means that the member must rejoin.
    async fn beat(&mut self, client: &mut Client, request: &ConsumerGroupHeartbeatRequest) -> Option<Option<Vec<i32>>> {
        let answer: ConsumerGroupHeartbeatResponse = client.ask(self.node, request, HEARTBEAT).await.ok()?;
        match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::None) => self.generation = answer.member_epoch,
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                self.id = ByteString::new();
                return None;
            }
            _ => return None,
        }
        let Some(assigned) = answer.assignment else { return Some(None) };
        let topic = assigned.topic_partitions.into_iter().next();
        self.topic = topic.as_ref().map_or(self.topic, |topic| topic.topic_id);
        Some(Some(topic.map(|topic| topic.partitions).unwrap_or_default()))
    }
}
