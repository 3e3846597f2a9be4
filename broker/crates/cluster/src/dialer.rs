//! Connects to other nodes with this node's certificate and credentials.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::LiveConfig;
use goatq_config::listener::SecurityProtocol;
use goatq_controller::image::Endpoint;
use goatq_controller::service::RecentAddresses;
use goatq_net::dialer::secure;
use goatq_net::transport::{Stream, Transport};
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use goatq_security::Properties;
use goatq_security::client::ClientSecurity;
use parking_lot::Mutex;

/// Timeout for opening a TCP connection to one address, and the initial timeout for the handshakes that follow.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of the handshakes doubles up to this whenever they exceed it, as they do with distant or slow nodes.
const MAX_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// The head start of a node's name over the address from which the node has connected.
const NAME_HEAD_START: Duration = Duration::from_millis(250);

/// Returns the timeout for the next handshakes with a node, after the last took or failed in `elapsed`.
pub(crate) fn next_handshake_timeout(elapsed: Duration) -> Duration {
    (elapsed * 2).clamp(CONNECT_TIMEOUT, MAX_HANDSHAKE_TIMEOUT)
}

/// A TCP connection to a node.
pub struct Opened {
    pub stream: Stream,
    /// Whether it goes to the node's recent address instead of its name. Behind address translation, that can be
    /// another node, so the caller must check.
    pub(crate) is_by_address: bool,
}

/// Opens every connection between nodes. Clones share the loaded credentials.
#[derive(Clone)]
pub struct NodeDialer {
    transport: Transport,
    config: Arc<LiveConfig>,
    /// The credentials for each listener in this node's configuration.
    loaded: Arc<Mutex<BTreeMap<String, Loaded>>>,
    log_limiter: Arc<SharedLogLimiter>,
    addresses: Arc<OnceLock<RecentAddresses>>,
}

struct Loaded {
    properties: Properties,
    security: Arc<ClientSecurity>,
}

impl NodeDialer {
    pub fn new(transport: Transport, config: Arc<LiveConfig>) -> Self {
        Self { transport, config, loaded: Arc::default(), log_limiter: Arc::default(), addresses: Arc::default() }
    }

    /// Lets this dialer and its clones fall back on the addresses from which nodes have connected.
    pub fn use_addresses(&self, addresses: RecentAddresses) {
        self.addresses.get_or_init(|| addresses);
    }

    /// Returns the endpoints to try: the one on the first of `controller.listener.names`, or else all.
    pub fn select<'a>(&self, endpoints: &'a [Endpoint]) -> &'a [Endpoint] {
        let config = self.config.current();
        let name = config.quorum.listener_names.first().map(String::as_str);
        endpoints.iter().find(|endpoint| Some(&*endpoint.listener) == name).map_or(endpoints, std::slice::from_ref)
    }

    /// Returns whether the endpoint's host refuses TCP connections.
    pub(crate) async fn is_refused(&self, endpoint: &Endpoint) -> bool {
        let connected = self.transport.connect(&endpoint.host, endpoint.port).await;
        connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Returns the endpoint of a controller at this address.
    pub(crate) fn controller_endpoint(&self, host: ByteString, port: u16) -> Endpoint {
        let listener = self.config.current().quorum.listener_names.first().cloned().unwrap_or_default();
        let security = self.config.listener_protocol(&listener).unwrap_or_default();
        Endpoint { listener: listener.into(), host, port, security }
    }

    /// Opens a TCP connection by the endpoint's name. If that hangs or fails, as with a stale DNS cache, also tries the
    /// address from which `node` has recently connected. `limit` applies to each attempt.
    pub async fn open(&self, node: Option<i32>, endpoint: &Endpoint, limit: Duration) -> io::Result<Opened> {
        let address = || self.recent_address(node?, endpoint);
        let connect = |address: Option<IpAddr>| async move {
            let stream = self.transport.connect_within(&address?.to_string(), endpoint.port, limit).await.ok()?;
            Some(Opened { stream, is_by_address: true })
        };
        let known = address();
        let late = async {
            tokio::time::sleep(NAME_HEAD_START).await;
            let Some(opened) = connect(known).await else { return std::future::pending().await };
            opened
        };
        let error = tokio::select! {
            biased;
            by_name = self.transport.connect_within(&endpoint.host, endpoint.port, limit) => match by_name {
                Ok(stream) => return Ok(Opened { stream, is_by_address: false }),
                // The host exists, and the node is down.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Err(error),
                Err(error) => error,
            },
            opened = late => return Ok(opened),
        };
        let is_tried = |address: &IpAddr| error.kind() == io::ErrorKind::TimedOut && Some(*address) == known;
        let untried = address().filter(|address| !is_tried(address));
        connect(untried).await.ok_or(error)
    }

    /// SASL without TLS would show this node's credentials to whatever listens at the address.
    fn recent_address(&self, node: i32, endpoint: &Endpoint) -> Option<IpAddr> {
        let address = self.addresses.get()?.get(node).filter(|_| endpoint.host.parse::<IpAddr>().is_err())?;
        (self.protocol(endpoint) != SecurityProtocol::SaslPlaintext).then_some(address)
    }

    /// This node's own protocol for the listener overrides the one that the peer registered.
    fn protocol(&self, endpoint: &Endpoint) -> SecurityProtocol {
        self.config.listener_protocol(&endpoint.listener).unwrap_or(endpoint.security)
    }

    /// Authenticates for quorum requests. A broker that polls for those is only checked for refusing connections.
    pub(crate) async fn authenticate_quorum(&self, stream: Stream, endpoint: &Endpoint) -> io::Result<Stream> {
        if endpoint.security == SecurityProtocol::Plaintext || self.config.is_controller_listener(&endpoint.listener) {
            return self.authenticate(stream, endpoint).await;
        }
        Err(io::Error::other("the broker has not connected to this controller"))
    }

    /// Runs TLS, which checks the certificate against the endpoint's name, and SASL.
    pub async fn authenticate(&self, stream: Stream, endpoint: &Endpoint) -> io::Result<Stream> {
        let protocol = self.protocol(endpoint);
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
