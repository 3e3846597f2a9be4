//! Carries an HTTP user's Kafka requests to the brokers, and keeps the throttle times that they return.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_auth::groups::Groups;
use goatq_auth::login::Login;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_node::Node;
use goatq_protocol::PartitionId;
use goatq_protocol::frame::PREFIX_LEN;
use goatq_rpc::forward::{ForwardRequest, ForwardResponse, VERSION};
use parking_lot::Mutex;

use super::{RequestContext, forward};

/// What is muted when a user exceeds a quota, as a Kafka connection would be.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Channel {
    pub principal: String,
    /// Separates kinds of requests, so that exceeding a byte rate does not lock the user out of the others.
    pub kind: &'static str,
}

/// The state that all users' requests share.
pub struct Relay {
    brokers: InterBrokerClient,
    listener: String,
    /// Holds only the channels that were muted at the last insertion.
    muted_until: Mutex<BTreeMap<Channel, Duration>>,
}

impl Relay {
    /// Responses list the endpoints of `listener`.
    pub fn new(brokers: InterBrokerClient, listener: String) -> Self {
        Self { brokers, listener, muted_until: Mutex::default() }
    }

    async fn send(
        &self,
        broker: i32,
        partition: Option<PartitionId>,
        request: &ForwardRequest,
    ) -> io::Result<ForwardResponse> {
        let response =
            self.brokers.send_for(broker, partition.as_slice(), request, VERSION).await.map_err(io::Error::other)?;
        if response.error_code != 0 {
            return Err(io::Error::other(
                "this node may not forward requests; it needs ClusterAction and the brokers' inter.broker.listener.name",
            ));
        }
        Ok(response)
    }
}

/// Reaches the brokers as one user.
#[derive(Clone)]
pub struct User {
    pub node: Arc<Node>,
    pub relay: Arc<Relay>,
    pub channel: Channel,
    pub groups: Groups,
    pub peer: SocketAddr,
}

impl User {
    /// Sends an encoded request to one broker or to any, and returns the response without its length prefix.
    pub async fn exchange(&self, broker: Option<i32>, request: Vec<Bytes>) -> io::Result<Bytes> {
        self.exchange_for(broker, None, request).await
    }

    /// Like [`Self::exchange`], for a request that waits for a partition. See [`InterBrokerClient::send_for`].
    pub async fn exchange_for(
        &self,
        broker: Option<i32>,
        partition: Option<PartitionId>,
        request: Vec<Bytes>,
    ) -> io::Result<Bytes> {
        let frame = Bytes::from(request.concat()).slice(PREFIX_LEN..);
        drop(request);
        let request = ForwardRequest {
            principal: self.channel.principal.as_str().into(),
            peer: self.peer.to_string().into(),
            listener: self.relay.listener.as_str().into(),
            frame,
            groups: self.groups.principals().to_vec(),
        };
        let response = self.route(broker, partition, request).await?;
        if let Ok(ms @ 1..) = u64::try_from(response.user_throttle_ms) {
            self.throttle(Duration::from_millis(ms));
        }
        Ok(response.frame)
    }

    /// Returns how long the user remains throttled.
    pub fn throttle_time(&self) -> Duration {
        let until = self.relay.muted_until.lock().get(&self.channel).copied();
        until.unwrap_or_default().saturating_sub(self.node.clock.monotonic())
    }

    /// Returns whether the ACLs allow an operation, for filtering a listing.
    pub fn is_authorized(&self, operation: AclOperation, kind: ResourceType, name: &str) -> bool {
        self.node.access.is_none() || self.context().is_authorized(operation, kind, name)
    }

    /// Returns whether the ACLs allow an operation on some name that starts with `prefix`.
    pub fn is_authorized_for_any(&self, operation: AclOperation, kind: ResourceType, prefix: &str) -> bool {
        let cx = self.context();
        cx.authorizer().is_none_or(|access| {
            access.allows_any_with_prefix(&cx.connection.principal_context(), operation, kind, prefix)
        })
    }

    /// Like [`Self::is_authorized`], but writes a denial to the audit log.
    pub fn authorize(&self, operation: AclOperation, kind: ResourceType, name: &str) -> bool {
        self.node.access.is_none() || self.context().authorize(operation, kind, name)
    }

    /// Writes a change to the audit log.
    pub fn log_change(&self, action: &'static str, resource: &str, details: &str) {
        self.context().log_change(action, resource, details);
    }

    fn context(&self) -> RequestContext {
        let login = Login::vouched_for(&self.channel.principal, self.groups.clone());
        forward::context(self.node.clone(), login, self.peer, &self.relay.listener)
    }

    fn throttle(&self, time: Duration) {
        let now = self.node.clock.monotonic();
        let mut muted = self.relay.muted_until.lock();
        muted.retain(|_, until| now < *until);
        let until = muted.entry(self.channel.clone()).or_default();
        *until = now.saturating_add(time).max(*until);
    }

    async fn route(
        &self,
        broker: Option<i32>,
        partition: Option<PartitionId>,
        request: ForwardRequest,
    ) -> io::Result<ForwardResponse> {
        if self.node.config.current().quorum.is_broker && broker.is_none_or(|id| id == self.node.id) {
            return forward::dispatch(&self.node, request).await.map(|(response, _charge)| response);
        }
        let live = || self.node.image().brokers.iter().filter(|it| !it.fenced).map(|it| it.id).collect();
        let mut failure = io::Error::other("no broker is online");
        for id in broker.map_or_else(live, |id| vec![id]) {
            match Box::pin(self.relay.send(id, partition, &request)).await {
                Ok(response) => return Ok(response),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}
