//! Connects to other nodes with this node's certificate and credentials.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::LiveConfig;
use goatq_config::listener::SecurityProtocol;
use goatq_config::settings::Problem;
use goatq_controller::service::RecentAddresses;
use goatq_metadata::image::Endpoint;
use goatq_net::credentials::{ClientSettings, Credentials};
use goatq_net::dialer::secure;
use goatq_net::reloads::{Name, Reloads};
use goatq_net::transport::{Stream, Transport};
use goatq_runtime::threads::offload::Offload;
use goatq_security::Properties;
use goatq_security::names;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Timeout for opening a TCP connection to one address, and the initial timeout for the handshakes that follow.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of the handshakes doubles up to this whenever they exceed it, as they do with distant or slow nodes.
const MAX_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// The head start of a node's name over the address from which the node has connected.
const NAME_HEAD_START: Duration = Duration::from_millis(250);
/// The timeout for the last address of a name. It is short, because a replaced node returns at another address.
const LAST_ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the timeout for the next handshakes with a node, after the last took or failed in `elapsed`.
pub(crate) fn next_handshake_timeout(elapsed: Duration) -> Duration {
    (elapsed * 2).clamp(CONNECT_TIMEOUT, MAX_HANDSHAKE_TIMEOUT)
}

/// A TCP connection to a node.
pub(crate) struct Opened {
    pub(crate) stream: Stream,
    /// Whether it goes to the node's recent address instead of its name. Behind address translation, that can be
    /// another node, so the caller must check.
    pub(crate) is_by_address: bool,
}

/// Opens every connection between nodes. Clones share the loaded credentials.
#[derive(Clone)]
pub struct NodeDialer {
    transport: Transport,
    config: Arc<LiveConfig>,
    reloads: Arc<Reloads>,
    credentials: Arc<Mutex<ByListener>>,
    addresses: Arc<OnceLock<RecentAddresses>>,
}

/// The credentials for each listener's name and protocol.
type ByListener = BTreeMap<(String, &'static str), Arc<Credentials>>;

struct PeerSettings {
    config: Arc<LiveConfig>,
    listener: String,
    protocol: SecurityProtocol,
}

impl ClientSettings for PeerSettings {
    fn properties(&self) -> Result<Properties, String> {
        self.config.peer_properties(&self.listener, self.protocol)
    }
}

impl NodeDialer {
    /// Returns a dialer that is not part of a running node, and only logs its failures to reload.
    pub fn new(transport: Transport, config: Arc<LiveConfig>) -> Self {
        let reloads = Reloads::new(config.clone(), Offload::Threads, Arc::default(), CancellationToken::new());
        Self::of_node(transport, config, reloads)
    }

    pub fn of_node(transport: Transport, config: Arc<LiveConfig>, reloads: Arc<Reloads>) -> Self {
        Self { transport, config, reloads, credentials: Arc::default(), addresses: Arc::default() }
    }

    /// Loads the stores and credentials, so that no connection waits for them. Returns what is wrong with them. Blocks.
    pub fn load_credentials(&self) -> Vec<Problem> {
        self.config.load_peer_credentials(|listener, protocol| self.credentials(listener, protocol).load())
    }

    /// Lets this dialer and its clones fall back on the addresses from which nodes have connected.
    pub fn use_addresses(&self, addresses: RecentAddresses) {
        self.addresses.get_or_init(|| addresses);
    }

    /// Returns the endpoints to try: the one on the first of `controller.listener.names`, or else all.
    pub(crate) fn select<'a>(&self, endpoints: &'a [Endpoint]) -> &'a [Endpoint] {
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
    /// address from which `node` has recently connected, and the name's last addresses. `limit` bounds each attempt.
    pub(crate) async fn open(&self, node: Option<i32>, endpoint: &Endpoint, limit: Duration) -> io::Result<Opened> {
        let address = || self.recent_address(node?, endpoint);
        let connect = |address: Option<IpAddr>| async move {
            let others = self.last_addresses(endpoint).into_iter().filter(|last| Some(*last) != address);
            let others = others.map(|last| (last, LAST_ADDRESS_TIMEOUT));
            for (address, limit) in address.map(|recent| (recent, limit)).into_iter().chain(others) {
                if let Ok(stream) = self.transport.connect_within(&address.to_string(), endpoint.port, limit).await {
                    return Some(Opened { stream, is_by_address: true });
                }
            }
            None
        };
        let known = address();
        let late = async {
            tokio::time::sleep(NAME_HEAD_START).await;
            match connect(known).await {
                Some(opened) => Ok(opened),
                None if self.last_addresses(endpoint).is_empty() => std::future::pending().await,
                // The node may return long before the lookup ends. That goes on, and the caller's next attempt joins it.
                None => {
                    Err(io::Error::new(io::ErrorKind::TimedOut, "no answer from the name server or the last address"))
                }
            }
        };
        let error = tokio::select! {
            biased;
            by_name = self.transport.connect_within(&endpoint.host, endpoint.port, limit) => match by_name {
                Ok(stream) => return Ok(Opened { stream, is_by_address: false }),
                // The host exists, and the node is down.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Err(error),
                Err(error) => error,
            },
            opened = late => return opened,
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

    /// Returns the last addresses of a name that does not resolve now. Those of a denied name may have a new owner, so
    /// SASL without TLS uses them only while the name server is silent.
    fn last_addresses(&self, endpoint: &Endpoint) -> Vec<IpAddr> {
        let shows_credentials = self.protocol(endpoint) == SecurityProtocol::SaslPlaintext;
        let stale = names::stale(&endpoint.host).filter(|stale| !(stale.is_denied && shows_credentials));
        stale.map(|stale| stale.addresses).unwrap_or_default()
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
    pub(crate) async fn authenticate(&self, stream: Stream, endpoint: &Endpoint) -> io::Result<Stream> {
        let protocol = self.protocol(endpoint);
        if protocol == SecurityProtocol::Plaintext {
            return Ok(stream);
        }
        let listener = &endpoint.listener;
        let security = self.credentials(listener, protocol).get().await.map_err(|cause| {
            io::Error::other(format!("this node has no usable credentials for listener {listener}: {cause}"))
        })?;
        secure(stream, &endpoint.host, &security).await
    }

    fn credentials(&self, listener: &str, protocol: SecurityProtocol) -> Arc<Credentials> {
        let create = || {
            let user = format!("its connections to other nodes on listener {listener}");
            let name = Name { label: listener.to_owned(), user, settings: Vec::new() };
            let settings = PeerSettings { config: self.config.clone(), listener: listener.to_owned(), protocol };
            Arc::new(Credentials::new(name, settings, self.reloads.clone()))
        };
        self.credentials.lock().entry((listener.to_owned(), protocol.name())).or_insert_with(create).clone()
    }
}
