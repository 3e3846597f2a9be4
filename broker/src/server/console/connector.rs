//! Carries a user's Kafka requests to the brokers, and enforces the throttle times that they return.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_admin::cluster::Broker;
use goatq_admin::{Connection, Connector};
use goatq_api::forward;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_node::Node;
use goatq_protocol::frame::PREFIX_LEN;
use goatq_rpc::forward::{ForwardRequest, ForwardResponse, VERSION};
use parking_lot::Mutex;

/// What is muted when a user exceeds a quota, as a Kafka connection would be. Record traffic is separate so that
/// exceeding a byte rate does not lock the user out of the other pages.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Channel {
    pub(super) principal: String,
    pub(super) carries_records: bool,
}

/// The state that all users' requests share.
pub(super) struct Relay {
    brokers: InterBrokerClient,
    listener: String,
    /// Holds only the channels that were muted at the last insertion.
    muted_until: Mutex<BTreeMap<Channel, Duration>>,
}

impl Relay {
    pub(super) fn new(brokers: InterBrokerClient, listener: String) -> Self {
        Self { brokers, listener, muted_until: Mutex::default() }
    }

    async fn send(&self, broker: i32, request: &ForwardRequest) -> io::Result<ForwardResponse> {
        let response = self.brokers.send(broker, request, VERSION).await.map_err(io::Error::other)?;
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
pub(super) struct UserConnector {
    pub(super) node: Arc<Node>,
    pub(super) relay: Arc<Relay>,
    pub(super) channel: Channel,
    pub(super) peer: SocketAddr,
}

impl UserConnector {
    /// Returns how long the user remains throttled.
    pub(super) fn throttle_time(&self) -> Duration {
        let until = self.relay.muted_until.lock().get(&self.channel).copied();
        until.unwrap_or_default().saturating_sub(self.node.clock.monotonic())
    }

    fn throttle(&self, time: Duration) {
        let (now, mut muted) = (self.node.clock.monotonic(), self.relay.muted_until.lock());
        muted.retain(|_, until| now < *until);
        let until = muted.entry(self.channel.clone()).or_default();
        *until = now.saturating_add(time).max(*until);
    }

    async fn route(&self, broker: Option<i32>, request: ForwardRequest) -> io::Result<ForwardResponse> {
        if self.node.config.current().quorum.is_broker && broker.is_none_or(|id| id == self.node.id) {
            return forward::dispatch(&self.node, request).await;
        }
        let live = || self.node.image().brokers.iter().filter(|it| !it.fenced).map(|it| it.id).collect();
        let mut failure = io::Error::other("no broker is online");
        for id in broker.map_or_else(live, |id| vec![id]) {
            match self.relay.send(id, &request).await {
                Ok(response) => return Ok(response),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

impl Connector for UserConnector {
    fn connect<'a>(&'a self, broker: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let connection = UserConnection { user: self.clone(), broker: broker.map(|broker| broker.id) };
        Box::pin(async { Ok(Box::new(connection) as Box<dyn Connection>) })
    }
}

struct UserConnection {
    user: UserConnector,
    broker: Option<i32>,
}

impl Connection for UserConnection {
    fn exchange(&mut self, request: Vec<Bytes>) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(async move {
            let request = ForwardRequest {
                principal: self.user.channel.principal.as_str().into(),
                peer: self.user.peer.to_string().into(),
                listener: self.user.relay.listener.as_str().into(),
                frame: Bytes::from(request.concat()).slice(PREFIX_LEN..),
            };
            let response = self.user.route(self.broker, request).await?;
            if let Ok(ms @ 1..) = u64::try_from(response.user_throttle_ms) {
                self.user.throttle(Duration::from_millis(ms));
            }
            Ok(response.frame)
        })
    }
}
