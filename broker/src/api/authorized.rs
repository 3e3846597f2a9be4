//! The "authorized operations" fields (KIP-430): a bit set of the resource type's operations that the client may
//! perform.

use goatq_controller::image::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use goatq_controller::image::ResourceType;

use super::RequestContext;
use super::access::CLUSTER;

/// The client did not request authorized operations.
pub(super) const NOT_ASKED: i32 = i32::MIN;

const TOPIC: &[AclOperation] = &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const GROUP: &[AclOperation] = &[Read, Delete, Describe, DescribeConfigs, AlterConfigs];
const OF_CLUSTER: &[AclOperation] =
    &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite];

fn bits(cx: &RequestContext, known: &[AclOperation], kind: ResourceType, name: &str) -> i32 {
    let allowed = known.iter().filter(|operation| cx.may(**operation, kind, name));
    allowed.fold(0, |bits, operation| bits | 1 << operation.id())
}

/// Returns the client's authorized operations on a topic.
pub(super) fn on_topic(cx: &RequestContext, asked: bool, name: &str) -> i32 {
    if asked { bits(cx, TOPIC, ResourceType::Topic, name) } else { NOT_ASKED }
}

/// Returns the client's authorized operations on a group.
pub(super) fn on_group(cx: &RequestContext, asked: bool, id: &str) -> i32 {
    if asked { bits(cx, GROUP, ResourceType::Group, id) } else { NOT_ASKED }
}

/// Operations allowed on the cluster. A principal without Describe on the cluster is shown none.
pub(super) fn on_cluster(cx: &RequestContext, asked: bool) -> i32 {
    if asked && cx.check_cluster(Describe).is_err() {
        return 0;
    }
    if asked { bits(cx, OF_CLUSTER, ResourceType::Cluster, CLUSTER) } else { NOT_ASKED }
}
