//! Authorization checks for handlers, each returning the matching Kafka error code.

use goatq_controller::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;

use super::RequestContext;
use crate::security::access::Asker;

/// The cluster's ACL resource name.
pub(super) const CLUSTER: &str = "kafka-cluster";

impl RequestContext {
    fn asker(&self) -> Asker<'_> {
        let connection = &self.connection;
        Asker { principal: connection.login.principal(), address: connection.peer.ip().to_canonical() }
    }

    /// Returns whether the client is authorized for `operation` on the resource.
    pub(super) fn may(&self, operation: AclOperation, kind: ResourceType, name: &str) -> bool {
        let access = self.node.access.as_ref();
        access.is_none_or(|access| access.allows(self.asker(), operation, kind, name))
    }

    /// Returns whether the client is authorized for `operation` on at least one resource of this type.
    pub(super) fn may_with_any(&self, operation: AclOperation, kind: ResourceType) -> bool {
        let access = self.node.access.as_ref();
        access.is_none_or(|access| access.allows_any(self.asker(), operation, kind))
    }

    /// Authorizes `operation` on a topic.
    ///
    /// # Errors
    /// Returns `TOPIC_AUTHORIZATION_FAILED` if denied.
    pub(super) fn check_topic(&self, operation: AclOperation, name: &str) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::Topic, name);
        may.then_some(()).ok_or(ErrorCode::TopicAuthorizationFailed)
    }

    /// Authorizes `operation` on a group.
    ///
    /// # Errors
    /// Returns `GROUP_AUTHORIZATION_FAILED` if denied.
    pub(super) fn check_group(&self, operation: AclOperation, id: &str) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::Group, id);
        may.then_some(()).ok_or(ErrorCode::GroupAuthorizationFailed)
    }

    /// Authorizes `operation` on a transactional id.
    ///
    /// # Errors
    /// Returns `TRANSACTIONAL_ID_AUTHORIZATION_FAILED` if denied.
    pub(super) fn check_transaction(&self, operation: AclOperation, id: &str) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::TransactionalId, id);
        may.then_some(()).ok_or(ErrorCode::TransactionalIdAuthorizationFailed)
    }

    /// Authorizes `operation` on the cluster.
    ///
    /// # Errors
    /// Returns `CLUSTER_AUTHORIZATION_FAILED` if denied.
    pub(super) fn check_cluster(&self, operation: AclOperation) -> Result<(), ErrorCode> {
        let may = self.may(operation, ResourceType::Cluster, CLUSTER);
        may.then_some(()).ok_or(ErrorCode::ClusterAuthorizationFailed)
    }
}
