//! Authorization checks for handlers, each returning the matching Kafka error code.
//!
//! The `check_` methods write denials to the audit log. The others are for filtering a listing, and for a permission
//! that has an alternative.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::format::Gate;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;
use goatq_auth::authorizer::Authorizer;
pub(crate) use goatq_auth::authorizer::CLUSTER;

impl RequestContext {
    /// Returns the authorizer, or `None` if the client may do everything.
    pub(crate) fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        let actor = self.connection.actor();
        self.node.access.as_ref().filter(|access| !access.is_super_user(actor.principal, actor.listener))
    }

    /// Returns whether the client is authorized for `operation` on the resource.
    pub(crate) fn is_authorized(&self, operation: AclOperation, kind: ResourceType, name: &str) -> bool {
        let Some(access) = self.authorizer() else { return true };
        let connection = &self.connection;
        connection.latest_decision.allows(access, &connection.principal_context(), operation, (kind, name))
    }

    /// Returns whether the client is authorized for `operation` on at least one resource of this type.
    pub(crate) fn is_authorized_for_any(&self, operation: AclOperation, kind: ResourceType) -> bool {
        self.authorizer().is_none_or(|access| access.allows_any(&self.connection.principal_context(), operation, kind))
    }

    /// Returns whether the client is authorized for `operation` on the cluster.
    pub(crate) fn may_on_cluster(&self, operation: AclOperation) -> bool {
        self.is_authorized(operation, ResourceType::Cluster, CLUSTER)
    }

    /// Returns whether the client may vouch for others: it has ClusterAction, and uses the inter-broker listener.
    pub(crate) fn is_from_node(&self) -> bool {
        self.check_cluster(AclOperation::ClusterAction).is_ok()
            && self.connection.listener == self.node.config.current().network.inter_broker_listener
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

    /// Returns the groups to store with what outlasts the client's session.
    pub(crate) fn groups_to_store(&self) -> Vec<ByteString> {
        if !self.node.image().features.allows(Gate::Roles) {
            return Vec::new();
        }
        self.connection.login.groups().principals().to_vec()
    }

    /// Checks that a right does not end with the client's bearer token, because the broker will use it later.
    ///
    /// # Errors
    /// The client has the right only through one of its groups.
    pub(crate) fn require_lasting(&self, operation: AclOperation, topic: &str, action: &str) -> Result<(), WireError> {
        let Some(access) = self.authorizer() else { return Ok(()) };
        let mut client = self.connection.principal_context();
        let has_now = access.allows_on_topic(&client, operation, topic);
        client.groups = client.groups.lasting();
        if !has_now || access.allows_on_topic(&client, operation, topic) {
            return Ok(());
        }
        let principal = client.principal;
        let message = format!(
            "{action} goes on after your token has expired, but {principal} has {operation:?} on topic {topic:.249} only \
             through a group of that token. Do this as a service account, or have {principal} itself added to a role \
             with that right."
        );
        Err((ErrorCode::PolicyViolation, message.into()))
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
