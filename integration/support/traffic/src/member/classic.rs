//! The classic protocol, in which the group leader assigns partitions.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::heartbeat::HeartbeatRequest;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_versioned, encode_versioned,
};
use goatq_protocol::message::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use goatq_protocol::message::leave_group::{LeaveGroupRequest, MemberIdentity};
use goatq_protocol::message::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};

use super::{GROUP, Member};
use crate::client::Client;
use crate::{LOAD, PARTITIONS, Shared};

const TYPE: &str = "consumer";
const PROTOCOL: &str = "shares";
const JOIN_GROUP: i16 = 7;
const SYNC_GROUP: i16 = 5;
const HEARTBEAT: i16 = 4;
const LEAVE_GROUP: i16 = 4;
/// The session and rebalance timeout in milliseconds.
const SESSION_MS: i32 = 1_000;

/// Builds the JoinGroup request of a new member.
pub fn join_request() -> JoinGroupRequest {
    let subscription = ConsumerProtocolSubscription { topics: vec![LOAD.into()], ..Default::default() };
    let metadata = encode_versioned(&subscription, 0).unwrap_or_default();
    JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: SESSION_MS,
        protocol_type: TYPE.into(),
        protocols: vec![JoinGroupRequestProtocol { name: PROTOCOL.into(), metadata }],
        ..JoinGroupRequest::default()
    }
}

impl Member {
    /// Runs JoinGroup and SyncGroup, and returns the assignment on success.
    pub(super) async fn join_and_sync(&mut self, shared: &Shared, client: &mut Client) -> Option<Vec<i32>> {
        let joined = self.join(client).await?;
        let code = ErrorCode::from_code(joined.error_code);
        shared.history.borrow_mut().trace.note(
            shared.now(),
            format_args!("join {} at {}: {code:?} {}", joined.member_id, self.node, joined.generation_id),
        );
        match code? {
            ErrorCode::None => {}
            ErrorCode::MemberIdRequired => {
                self.id = joined.member_id;
                return None;
            }
            ErrorCode::UnknownMemberId => {
                self.id = ByteString::new();
                return None;
            }
            _ => return None,
        }
        (self.id, self.generation) = (joined.member_id.clone(), joined.generation_id);
        self.sync(client, &joined).await
    }

    async fn join(&self, client: &mut Client) -> Option<JoinGroupResponse> {
        let request = JoinGroupRequest { member_id: self.id.clone(), ..join_request() };
        client.request(self.node, &request, JOIN_GROUP).await.ok()
    }

    async fn sync(&mut self, client: &mut Client, joined: &JoinGroupResponse) -> Option<Vec<i32>> {
        let member_count = joined.members.len();
        let assignment = |(index, member): (usize, _)| SyncGroupRequestAssignment {
            member_id: member,
            assignment: assign(index, member_count),
        };
        let members = joined.members.iter().map(|member| member.member_id.clone());
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            protocol_type: Some(TYPE.into()),
            protocol_name: Some(PROTOCOL.into()),
            assignments: members.enumerate().map(assignment).collect(),
            ..SyncGroupRequest::default()
        };
        let response = client.request(self.node, &request, SYNC_GROUP).await.ok()?;
        if ErrorCode::from_code(response.error_code) == Some(ErrorCode::UnknownMemberId) {
            self.id = ByteString::new();
        }
        if response.error_code != 0 || response.assignment.is_empty() {
            return (response.error_code == 0).then(Vec::new);
        }
        let (_, assigned) = decode_versioned::<ConsumerProtocolAssignment>(response.assignment).ok()?;
        Some(assigned.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    pub(super) async fn classic_heartbeat(&mut self, client: &mut Client) -> bool {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            ..HeartbeatRequest::default()
        };
        let response = client.request(self.node, &request, HEARTBEAT).await.ok();
        let code = response.and_then(|response| ErrorCode::from_code(response.error_code));
        if code == Some(ErrorCode::UnknownMemberId) {
            self.id = ByteString::new();
        }
        code == Some(ErrorCode::None)
    }

    pub(super) async fn leave_group(&self, client: &mut Client) {
        let identity = MemberIdentity { member_id: self.id.clone(), ..MemberIdentity::default() };
        let request =
            LeaveGroupRequest { group_id: GROUP.into(), members: vec![identity], ..LeaveGroupRequest::default() };
        let _ = client.request(self.node, &request, LEAVE_GROUP).await;
    }
}

/// Encodes the round-robin assignment of one member.
fn assign(index: usize, members: usize) -> Bytes {
    let assigned = |partition: &i32| usize::try_from(*partition).is_ok_and(|number| number % members == index);
    let all = AssignedPartition { topic: LOAD.into(), partitions: (0..PARTITIONS).filter(assigned).collect() };
    let assignment = ConsumerProtocolAssignment { assigned_partitions: vec![all], user_data: None };
    encode_versioned(&assignment, 0).unwrap_or_default()
}
