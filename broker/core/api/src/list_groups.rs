//! ListGroups (16), versions 0-5: the groups that this broker coordinates.
//!
//! Version 4 filters by state (KIP-518), 5 by type (KIP-848).

use goatq_coordinator::group::request::ListFilter;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::message::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};

use super::RequestContext;
use super::common::group_error::error_code;

pub(crate) async fn handle(cx: &RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
    let filter = ListFilter { states: request.states_filter, types: request.types_filter };
    match cx.node.groups.list(filter).await {
        Ok(listed) => {
            let may_describe_all = cx.may_on_cluster(AclOperation::Describe);
            let may_describe =
                |id: &str| may_describe_all || cx.is_authorized(AclOperation::Describe, ResourceType::Group, id);
            let groups = listed.into_iter().filter(|entry| may_describe(&entry.group)).map(|entry| ListedGroup {
                group_id: entry.group,
                protocol_type: entry.protocol_type,
                group_state: entry.state.into(),
                group_type: entry.kind.into(),
            });
            ListGroupsResponse { groups: groups.collect(), ..ListGroupsResponse::default() }
        }
        Err(error) => ListGroupsResponse { error_code: error_code(error).code(), ..ListGroupsResponse::default() },
    }
}
