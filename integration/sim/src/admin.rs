//! The client of goatQ's commands, on the simulated network.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use goatq_admin::cluster::Broker;
use goatq_admin::{Admin, Connection, Connector};
use goatq_net::client::Client;
use goatq_net::transport::{Network, Transport};
use goatq_protocol::client::ClientCodec;

use crate::machine::{PORT, host};

const CLIENT_ID: &str = "operator";
/// For responses and for retries.
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 16 << 20;

struct PlaintextConnector {
    transport: Transport,
    bootstrap: (String, u16),
}

impl Connector for PlaintextConnector {
    fn connect<'a>(&'a self, broker: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let (host, port) = broker.map_or((&self.bootstrap.0, self.bootstrap.1), |broker| (&broker.host, broker.port));
        Box::pin(async move {
            let stream = self.transport.connect(host, port).await?;
            let codec = ClientCodec::new(CLIENT_ID);
            let client = Client { stream, codec, read_timeout: TIMEOUT, max_response_bytes: MAX_RESPONSE_BYTES };
            Ok(Box::new(client) as Box<dyn Connection>)
        })
    }
}

/// Returns a client that begins at a node. It sends no request yet.
pub(crate) fn admin_at(network: Arc<dyn Network>, node: i32) -> Admin {
    let connector = PlaintextConnector { transport: Transport::StandIn(network), bootstrap: (host(node), PORT) };
    Admin::new(Arc::new(connector), CLIENT_ID, TIMEOUT)
}
