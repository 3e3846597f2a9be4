//! Decides which connections may use the quorum's APIs.

use std::collections::BTreeSet;
use std::sync::Arc;

use goatq_auth::audit::AuditLog;
use goatq_auth::authorizer::Authorizer;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_net::ConnectionInfo;
use goatq_net::sasl::SaslServer;

/// Authenticates and authorizes other nodes.
#[derive(Clone)]
pub struct PeerAccess {
    pub sasl: Arc<SaslServer>,
    pub authorizer: Option<Arc<Authorizer>>,
    pub audit: Arc<AuditLog>,
    /// The PLAINTEXT controller listeners. Nodes have no principal there, and the network has to keep others out.
    pub open_listeners: BTreeSet<String>,
}

impl PeerAccess {
    /// Requires ClusterAction. Until the node has loaded its ACLs, only super users have it, as in Kafka.
    pub(super) fn authorize(&self, connection: &ConnectionInfo, has_acls: bool) -> Result<(), String> {
        let Some(authorizer) = &self.authorizer else { return Ok(()) };
        let principal = connection.login.principal();
        let peer = &connection.principal_context();
        if self.open_listeners.contains(&connection.listener)
            || authorizer.is_super_user(principal, &connection.listener)
            || (has_acls
                && authorizer.allows(peer, AclOperation::ClusterAction, ResourceType::Cluster, "kafka-cluster"))
        {
            return Ok(());
        }
        self.audit.denied(connection.actor(), "ClusterAction", "Cluster:kafka-cluster");
        Err(format!(
            "CLUSTER_AUTHORIZATION_FAILED: {principal} lacks ClusterAction; add the nodes' principals to super.users \
             on every node"
        ))
    }
}
