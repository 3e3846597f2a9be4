//! A member of a classic group.

use bytes::Bytes;
use bytestring::ByteString;

use crate::group::request::{DescribedMember, JoinRequest, JoinedMember};
use crate::group::state::classic::{Member, Protocol, deep_copy_protocols};
use crate::own::own;

impl Member {
    /// Creates a member from its first JoinGroup. The caller attaches the pending call.
    pub(super) fn joining(id: &ByteString, request: &JoinRequest) -> Self {
        Self {
            id: own(id),
            instance: request.instance.as_ref().map(own),
            client_id: own(&request.client_id),
            client_host: own(&request.client_host),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: deep_copy_protocols(&request.protocols),
            assignment: Bytes::new(),
            joining: None,
            syncing: None,
            is_new: true,
        }
    }

    /// Returns the member's metadata for a protocol, or empty bytes if it does not support it.
    pub(in crate::group) fn metadata(&self, protocol: Option<&ByteString>) -> Bytes {
        let offered = protocol.and_then(|name| self.protocols.iter().find(|offer| offer.name == *name));
        offered.map(|offer| offer.metadata.clone()).unwrap_or_default()
    }

    /// Returns whether `protocols` equals the member's current protocols.
    pub(super) fn has_same_protocols(&self, protocols: &[Protocol]) -> bool {
        self.protocols == protocols
    }

    /// Returns whether to ignore a session timeout because the member is blocked on the group.
    pub(super) fn is_kept_alive(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    /// Returns the member as listed in the group leader's JoinGroup response.
    pub(super) fn as_joined(&self, protocol: Option<&ByteString>) -> JoinedMember {
        JoinedMember { member: self.id.clone(), instance: self.instance.clone(), metadata: self.metadata(protocol) }
    }

    /// Returns the member as listed by DescribeGroups, with its metadata for `protocol` if given.
    pub(super) fn as_described(&self, protocol: Option<&ByteString>) -> DescribedMember {
        DescribedMember {
            member: self.id.clone(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            metadata: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }
}
