//! Authorization checks for handlers, each returning the matching Kafka error code.
//!
//! The `check_` methods write denials to the audit log. The others are for filtering a listing, and for a permission
//! that has an alternative.

use std::sync::Arc;

use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;
pub(crate) use goatq_auth::authorizer::CLUSTER;
use goatq_auth::authorizer::{Authorizer, PrincipalContext};

impl RequestContext {
    /// Returns the authorizer, or `None` if the client may do everything.
    pub(crate) fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        let actor = self.connection.actor();
        self.node.access.as_ref().filter(|access| !access.is_super_user(actor.principal, actor.listener))
    }

    pub(crate) fn principal_context(&self) -> PrincipalContext<'_> {
        let connection = &self.connection;
        PrincipalContext { principal: connection.login.principal(), address: connection.peer.ip().to_canonical() }
    }

    /// Returns whether the client is authorized for `operation` on the resource.
    pub(crate) fn is_authorized(&self, operation: AclOperation, kind: ResourceType, name: &str) -> bool {
        self.authorizer().is_none_or(|access| access.allows(self.principal_context(), operation, kind, name))
    }

    /// Returns whether the client is authorized for `operation` on at least one resource of this type.
    pub(crate) fn is_authorized_for_any(&self, operation: AclOperation, kind: ResourceType) -> bool {
        self.authorizer().is_none_or(|access| access.allows_any(self.principal_context(), operation, kind))
    }

    /// Returns whether the client is authorized for `operation` on the cluster.
    pub(crate) fn may_on_cluster(&self, operation: AclOperation) -> bool {
        self.is_authorized(operation, ResourceType::Cluster, CLUSTER)
    }

    /// Returns whether a listing may show this topic to the client.
    pub(crate) fn may_list_topic(&self, name: &str) -> bool {
        self.is_authorized(AclOperation::Describe, ResourceType::Topic, name)
    }

    /// Like [`Self::is_authorized`], but logs a denial.
    pub(crate) fn authorize(&self, operation: AclOperation, kind: ResourceType, name: &str) -> bool {
        let is_authorized = self.is_authorized(operation, kind, name);
        if !is_authorized {
            self.node.audit.denied(
                self.connection.actor(),
                format_args!("{operation:?}"),
                format_args!("{kind:?}:{name}"),
            );
        }
        is_authorized
    }

    /// Authorizes the creation of a topic, which needs Create on the cluster or the topic.
    ///
    /// # Errors
    /// Returns `TOPIC_AUTHORIZATION_FAILED` if denied.
    pub(crate) fn check_topic_creation(&self, name: &str) -> Result<(), ErrorCode> {
        if self.may_on_cluster(AclOperation::Create) { Ok(()) } else { self.check_topic(AclOperation::Create, name) }
    }

    /// Authorizes `operation` on a topic.
    ///
    /// # Errors
    /// Returns `TOPIC_AUTHORIZATION_FAILED` if denied.
    pub(crate) fn check_topic(&self, operation: AclOperation, name: &str) -> Result<(), ErrorCode> {
        let is_authorized = self.authorize(operation, ResourceType::Topic, name);
        is_authorized.then_some(()).ok_or(ErrorCode::TopicAuthorizationFailed)
    }

    /// Authorizes `operation` on a topic for an `action` that implies it. Create and Delete on the cluster count too.
    ///
    /// # Errors
    /// Returns `TOPIC_AUTHORIZATION_FAILED` with a message that names the right.
    pub(crate) fn require_on_topic(&self, operation: AclOperation, name: &str, action: &str) -> Result<(), WireError> {
        if matches!(operation, AclOperation::Create | AclOperation::Delete) && self.may_on_cluster(operation) {
            return Ok(());
        }
        let message = || format!("{action} needs {operation:?} on topic {name:.249}.").into();
        self.check_topic(operation, name).map_err(|code| (code, message()))
    }

    /// Like [`Self::require_on_topic`], for a group.
    ///
    /// # Errors
    /// Returns `GROUP_AUTHORIZATION_FAILED` with a message that names the right.
    pub(crate) fn require_on_group(&self, operation: AclOperation, id: &str, action: &str) -> Result<(), WireError> {
        let message = || format!("{action} needs {operation:?} on group {id:.249}.").into();
        self.check_group(operation, id).map_err(|code| (code, message()))
    }

    /// Authorizes `operation` on a group.
    ///
    /// # Errors
    /// Returns `GROUP_AUTHORIZATION_FAILED` if denied.
    pub(crate) fn check_group(&self, operation: AclOperation, id: &str) -> Result<(), ErrorCode> {
        let is_authorized = self.authorize(operation, ResourceType::Group, id);
        is_authorized.then_some(()).ok_or(ErrorCode::GroupAuthorizationFailed)
    }

    /// Authorizes `operation` on a transactional id.
    ///
    /// # Errors
    /// Returns `TRANSACTIONAL_ID_AUTHORIZATION_FAILED` if denied.
    pub(crate) fn check_transaction(&self, operation: AclOperation, id: &str) -> Result<(), ErrorCode> {
        let is_authorized = self.authorize(operation, ResourceType::TransactionalId, id);
        is_authorized.then_some(()).ok_or(ErrorCode::TransactionalIdAuthorizationFailed)
    }

    /// Authorizes `operation` on the cluster.
    ///
    /// # Errors
    /// Returns `CLUSTER_AUTHORIZATION_FAILED` if denied.
    pub(crate) fn check_cluster(&self, operation: AclOperation) -> Result<(), ErrorCode> {
        let is_authorized = self.authorize(operation, ResourceType::Cluster, CLUSTER);
        is_authorized.then_some(()).ok_or(ErrorCode::ClusterAuthorizationFailed)
    }
}
