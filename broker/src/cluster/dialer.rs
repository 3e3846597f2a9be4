//! Connects to other nodes with this node's certificate and credentials.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::Endpoint;
use goatq_security::Properties;
use goatq_security::client::ClientSecurity;
use parking_lot::Mutex;

use crate::config::LiveConfig;
use crate::config::listener::SecurityProtocol;
use crate::net::dialer::secure;
use crate::net::transport::{Stream, Transport};
use crate::telemetry::log_limiter::SharedLogLimiter;
use crate::telemetry::log_limiter::log_limited;

/// Opens every connection between nodes. Clones share the loaded credentials.
#[derive(Clone)]
pub(crate) struct NodeDialer {
    transport: Transport,
    config: Arc<LiveConfig>,
    /// The credentials for each listener in this node's configuration.
    loaded: Arc<Mutex<BTreeMap<String, Loaded>>>,
    log_limiter: Arc<SharedLogLimiter>,
}

struct Loaded {
    properties: Properties,
    security: Arc<ClientSecurity>,
}

impl NodeDialer {
    pub(crate) fn new(transport: Transport, config: Arc<LiveConfig>) -> Self {
        Self { transport, config, loaded: Arc::default(), log_limiter: Arc::default() }
    }

    /// Returns the endpoints to try: the one on the first of `controller.listener.names`, or else all.
    pub(crate) fn select<'a>(&self, endpoints: &'a [Endpoint]) -> &'a [Endpoint] {
        let config = self.config.current();
        let name = config.quorum.listener_names.first().map(String::as_str);
        endpoints.iter().find(|endpoint| Some(&*endpoint.listener) == name).map_or(endpoints, std::slice::from_ref)
    }

    /// Returns whether the endpoint's host refuses TCP connections.
    pub(crate) async fn is_refused(&self, endpoint: &Endpoint) -> bool {
        let connected = self.open(endpoint).await;
        connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Returns the endpoint of a controller at this address.
    pub(crate) fn controller_endpoint(&self, host: ByteString, port: u16) -> Endpoint {
        let listener = self.config.current().quorum.listener_names.first().cloned().unwrap_or_default();
        let security = self.config.listener_protocol(&listener).unwrap_or_default();
        Endpoint { listener: listener.into(), host, port, security }
    }

    /// Opens a TCP connection.
    pub(crate) async fn open(&self, endpoint: &Endpoint) -> io::Result<Stream> {
        self.transport.connect(&endpoint.host, endpoint.port).await
    }

    /// Authenticates for quorum requests. A broker that polls for those is only checked for refusing connections.
    pub(crate) async fn authenticate_quorum(&self, stream: Stream, endpoint: &Endpoint) -> io::Result<Stream> {
        if endpoint.security == SecurityProtocol::Plaintext || self.config.is_controller_listener(&endpoint.listener) {
            return self.authenticate(stream, endpoint).await;
        }
        Err(io::Error::other("the broker has not connected to this controller"))
    }

    /// Connects and authenticates.
    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> io::Result<Stream> {
        self.authenticate(self.open(endpoint).await?, endpoint).await
    }

    /// This node's own protocol for the listener overrides the one that the peer registered.
    async fn authenticate(&self, stream: Stream, endpoint: &Endpoint) -> io::Result<Stream> {
        let protocol = self.config.listener_protocol(&endpoint.listener).unwrap_or(endpoint.security);
        if protocol == SecurityProtocol::Plaintext {
            return Ok(stream);
        }
        let (dialer, listener) = (self.clone(), endpoint.listener.clone());
        let security =
            tokio::task::spawn_blocking(move || dialer.load(&listener, protocol)).await?.map_err(|cause| {
                io::Error::other(format!(
                    "this node has no usable credentials for listener {}: {cause}",
                    endpoint.listener
                ))
            })?;
        secure(stream, &endpoint.host, &security).await
    }

    /// Reads the stores for every connection, so that rotated keys and CAs apply at once. Blocks.
    fn load(&self, listener: &str, protocol: SecurityProtocol) -> Result<Arc<ClientSecurity>, String> {
        let properties = self.config.peer_properties(listener, protocol)?;
        let mut loaded = self.loaded.lock();
        if let Some(Loaded { security, .. }) = loaded.get(listener).filter(|known| known.properties == properties) {
            if let Err(error) = security.reload() {
                log_limited!(self.log_limiter, warn, listener, %error, "failed to reload TLS stores; connecting with the previous ones");
            }
            return Ok(Arc::clone(security));
        }
        let security = Arc::new(ClientSecurity::new(&properties).map_err(|error| error.to_string())?);
        loaded.insert(listener.to_owned(), Loaded { properties, security: Arc::clone(&security) });
        Ok(security)
    }
}
