//! Handling of a failed SASL handshake or authentication.

use std::fmt::Display;

use crate::net::ConnectionInfo;
use crate::node::Node;

/// Counts and logs a failed authentication, then delays the response.
pub(in crate::api) async fn on_failure(node: &Node, connection: &ConnectionInfo, reason: impl Display) {
    let (peer, listener) = (connection.peer, &connection.listener);
    node.metrics.network.listener(listener).failed_logins.add(1);
    if let Some(suppressed) = node.users.on_failure(node.clock.monotonic()) {
        tracing::warn!(%peer, listener, %reason, suppressed, "SASL authentication failed");
    }
    tokio::time::sleep(node.users.failure_delay).await;
}
