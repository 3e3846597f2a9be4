//! The "authorized operations" fields (KIP-430): a bit set of the resource type's operations that the client may
//! perform.

use goatq_metadata::image::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use goatq_metadata::image::ResourceType;

use super::access::CLUSTER;
use crate::RequestContext;

/// The client did not request authorized operations.
pub(crate) const NOT_REQUESTED: i32 = i32::MIN;

const TOPIC_OPERATIONS: &[AclOperation] =
    &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const GROUP_OPERATIONS: &[AclOperation] = &[Read, Delete, Describe, DescribeConfigs, AlterConfigs];
const CLUSTER_OPERATIONS: &[AclOperation] =
    &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite];

fn bits(cx: &RequestContext, supported: &[AclOperation], kind: ResourceType, name: &str) -> i32 {
    let allowed = supported.iter().filter(|operation| cx.is_authorized(**operation, kind, name));
    allowed.fold(0, |bits, operation| bits | 1 << operation.id())
}

/// Returns the client's authorized operations on a topic.
pub(crate) fn on_topic(cx: &RequestContext, requested: bool, name: &str) -> i32 {
    if requested { bits(cx, TOPIC_OPERATIONS, ResourceType::Topic, name) } else { NOT_REQUESTED }
}

/// Returns the client's authorized operations on a group.
pub(crate) fn on_group(cx: &RequestContext, requested: bool, id: &str) -> i32 {
    if requested { bits(cx, GROUP_OPERATIONS, ResourceType::Group, id) } else { NOT_REQUESTED }
}

/// Operations allowed on the cluster. A principal without Describe on the cluster is shown none.
pub(crate) fn on_cluster(cx: &RequestContext, requested: bool) -> i32 {
    if requested && !cx.may_on_cluster(Describe) {
        return 0;
    }
    if requested { bits(cx, CLUSTER_OPERATIONS, ResourceType::Cluster, CLUSTER) } else { NOT_REQUESTED }
}
