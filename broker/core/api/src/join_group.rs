//! JoinGroup (11), versions 0-9: joins a classic group.
//!
//! Version 4 makes new members rejoin with an assigned id (KIP-394), 5 adds static members (KIP-345), and 9 adds
//! `skip_assignment` (KIP-814). Kafka never responds to a join superseded by a newer one from the same member; goatQ
//! returns REBALANCE_IN_PROGRESS.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_coordinator::group::request::{JoinRequest, Protocol};
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse, JoinGroupResponseMember,
};

use super::RequestContext;
use super::common::group_error::error_code;
use super::common::group_membership::{client_host, consumer_assignment};

pub(crate) async fn handle(cx: &RequestContext, request: JoinGroupRequest) -> JoinGroupResponse {
    if let Err(error) = cx.check_group(AclOperation::Read, &request.group_id) {
        return JoinGroupResponse { error_code: error.code(), ..JoinGroupResponse::default() };
    }
    let version = cx.api_version;
    let reason = request.reason.as_deref().unwrap_or_default();
    tracing::debug!(group = %request.group_id, member = %request.member_id, reason, "received JoinGroup request");
    // Version 0 uses the session timeout as the rebalance timeout.
    let rebalance_timeout_ms = if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    let joined = cx.node.groups.join(
        cx.holder(),
        JoinRequest {
            assignment: consumer_assignment(cx, &request.group_id),
            group: request.group_id,
            member: request.member_id,
            instance: request.group_instance_id,
            client_id: cx.client_id.clone().unwrap_or_default(),
            client_host: client_host(cx),
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms,
            protocol_type: request.protocol_type,
            protocols: distinct(request.protocols),
            new_member: ByteString::new(),
            requires_known_member_id: version >= 4,
            supports_skip_assignment: version >= 9,
            image: cx.node.image(),
        },
    );
    match joined.await {
        Ok(joined) => JoinGroupResponse {
            generation_id: joined.generation,
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol,
            leader: joined.leader,
            skip_assignment: joined.skip_assignment,
            member_id: joined.member,
            members: joined
                .members
                .into_iter()
                .map(|entry| JoinGroupResponseMember {
                    member_id: entry.member,
                    group_instance_id: entry.instance,
                    metadata: entry.metadata,
                })
                .collect(),
            ..JoinGroupResponse::default()
        },
        Err(rejection) => JoinGroupResponse {
            error_code: error_code(rejection.error).code(),
            member_id: rejection.member,
            ..JoinGroupResponse::default()
        },
    }
}

/// Deduplicates protocols by name, keeping the first occurrence.
fn distinct(protocols: Vec<JoinGroupRequestProtocol>) -> Vec<Protocol> {
    let mut seen = BTreeSet::new();
    let offers = protocols.into_iter().filter(|offer| seen.insert(offer.name.clone()));
    offers.map(|offer| Protocol { name: offer.name, metadata: offer.metadata }).collect()
}
