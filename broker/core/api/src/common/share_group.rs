//! Checks and lookups for the share group APIs.

use bytestring::ByteString;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::share::request::{ShareGroupDescription, ShareGroupRequest, ShareGroupResponse};
use goatq_metadata::feature::SHARE_VERSION;

use crate::RequestContext;

/// The length of a UUID in text form.
const MAX_MEMBER_ID_LEN: usize = 36;

/// Returns whether the cluster's `share.version` enables share groups.
pub(crate) fn share_groups_enabled(cx: &RequestContext) -> bool {
    cx.node.image().features.level(SHARE_VERSION) >= 1
}

/// Returns whether a share group accepts this member id.
pub(crate) fn is_valid_member_id(member: &str) -> bool {
    !member.is_empty() && member.encode_utf16().count() <= MAX_MEMBER_ID_LEN
}

/// Requests a share group's state from its coordinator.
pub(crate) async fn describe_share_group(
    cx: &RequestContext,
    group: &ByteString,
) -> Result<ShareGroupDescription, GroupError> {
    match cx.node.groups.share(group, ShareGroupRequest::Describe(group.clone())).await? {
        ShareGroupResponse::Described(found) => Ok(found),
        _ => Err(GroupError::Unexpected),
    }
}
