//! Connections to other brokers.

use std::io;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_metadata::image::Endpoint;
use goatq_net::client::{Client, ClientError};
use goatq_net::transport::Stream;
use goatq_protocol::ErrorCode;
use goatq_protocol::client::ClientCodec;
use goatq_protocol::message::ApiVersionsRequest;
use goatq_protocol::message::fetch::{FetchRequest, FetchResponse};
use goatq_protocol::wire::{Request, Versioned};
use goatq_rpc::fetch_ahead::{self, FETCH_VERSION, FetchAheadRequest, SyncingPartition};
use tokio::time::{Instant, timeout};

use crate::dialer::{NodeDialer, Opened};
use crate::lost::LostBrokers;
use crate::metadata::applied::AppliedMetadata;

/// Why a request to another broker failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The metadata has no endpoint for the broker.
    #[error("broker {0} has no endpoint on the inter-broker listener")]
    NoEndpoint(i32),
    /// The connection failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The connection attempt or the request timed out.
    #[error("request timed out")]
    Timeout,
    /// The request could not be encoded, or the response is invalid.
    #[error(transparent)]
    Protocol(ClientError),
}

impl From<ClientError> for PeerError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Io(error) => Self::Io(error),
            ClientError::Timeout => Self::Timeout,
            ClientError::Response(_) | ClientError::Encode(_) => Self::Protocol(error),
        }
    }
}

/// Opens connections to leaders.
pub trait Peers: Send + Sync + 'static {
    /// Connects to a broker.
    fn connect(&self, broker: i32) -> BoxFuture<'_, Result<Box<dyn LeaderConnection>, PeerError>>;
}

/// A connection to one leader.
pub trait LeaderConnection: Send {
    /// Sends a fetch and waits for the response. The connection is unusable after an error or if the future is dropped.
    /// With `syncing` partitions, it is a [fetch ahead](fetch_ahead). Returns `None` if `interrupt` completes before the
    /// response begins, which also ends the connection.
    fn fetch<'a>(
        &'a mut self,
        request: FetchRequest,
        syncing: Vec<SyncingPartition>,
        interrupt: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<Option<FetchResponse>, PeerError>>;

    /// Multiplies the time for which the leader may send nothing, up to `replica.socket.timeout.ms`.
    fn extend_timeout(&mut self, factor: u32);
}

/// Settings for inter-broker connections.
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// `inter.broker.listener.name`.
    pub listener: String,
    /// Timeout for connecting and for each socket read.
    pub timeout: Duration,
    /// Timeout for sending a request: `replica.socket.timeout.ms`. A response has no deadline while its bytes arrive.
    pub request_timeout: Duration,
    /// Maximum response size.
    pub max_response_bytes: usize,
    /// The client id that this broker sends.
    pub client_id: ByteString,
}

/// Connects over TCP to the endpoints that brokers have registered.
pub struct TcpPeers {
    pub dialer: NodeDialer,
    pub applied: AppliedMetadata,
    pub lost: LostBrokers,
    pub config: PeerConfig,
}

impl TcpPeers {
    /// Connects to a broker.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub(crate) fn dial(&self, broker: i32) -> BoxFuture<'_, Result<TcpConnection, PeerError>> {
        Box::pin(async move {
            let image = self.applied.image();
            let registered = image.brokers.get(broker).ok_or(PeerError::NoEndpoint(broker))?;
            // A node that is only a controller need not name an inter-broker listener.
            let first = registered.endpoints.first().filter(|_| self.config.listener.is_empty());
            let endpoint = registered.endpoint(&self.config.listener).or(first).ok_or(PeerError::NoEndpoint(broker))?;
            let (stream, is_by_address) = self.connect_to(broker, endpoint).await.inspect_err(|error| match error {
                PeerError::Timeout => self.lost.mark_failed(broker),
                _ => self.lost.mark_lost(broker),
            })?;
            let codec = ClientCodec::new(self.config.client_id.clone());
            let client = Client {
                stream,
                codec,
                read_timeout: self.config.timeout,
                max_response_bytes: self.config.max_response_bytes,
            };
            let lost = self.lost.clone();
            let request_timeout = self.config.request_timeout;
            let mut connection = TcpConnection { client, broker, lost, request_timeout, is_by_address };
            if is_by_address && !connection.is_intended(image.cluster_id.clone()).await? {
                self.lost.mark_failed(broker);
                return Err(
                    io::Error::other("its name does not respond, and another broker has its last address").into()
                );
            }
            self.lost.mark_reachable(broker);
            Ok(connection)
        })
    }

    /// Connects and authenticates. Also returns [`Opened::is_by_address`].
    async fn connect_to(&self, broker: i32, endpoint: &Endpoint) -> Result<(Stream, bool), PeerError> {
        let Opened { stream, is_by_address } = match self.dialer.open(Some(broker), endpoint, self.config.timeout).await
        {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => return Err(PeerError::Timeout),
            opened => opened?,
        };
        let started = Instant::now();
        let limit = self.lost.handshake_timeout(broker).max(self.config.timeout);
        let authenticated = timeout(limit, self.dialer.authenticate(stream, endpoint)).await;
        self.lost.record_handshakes(broker, started.elapsed());
        Ok((authenticated.map_err(|_| PeerError::Timeout)??, is_by_address))
    }
}

impl Peers for TcpPeers {
    fn connect(&self, broker: i32) -> BoxFuture<'_, Result<Box<dyn LeaderConnection>, PeerError>> {
        async move { Ok(Box::new(self.dial(broker).await?) as Box<dyn LeaderConnection>) }.boxed()
    }
}

/// A connection to another broker.
pub(crate) struct TcpConnection {
    client: Client,
    broker: i32,
    lost: LostBrokers,
    request_timeout: Duration,
    /// See [`Opened::is_by_address`].
    pub(crate) is_by_address: bool,
}

impl LeaderConnection for TcpConnection {
    fn fetch<'a>(
        &'a mut self,
        request: FetchRequest,
        syncing: Vec<SyncingPartition>,
        interrupt: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<Option<FetchResponse>, PeerError>> {
        async move {
            let call = async {
                let chunks = if syncing.is_empty() {
                    self.client.codec.encode(&request, FETCH_VERSION)?
                } else {
                    let request = FetchAheadRequest { fetch: request.to_bytes(FETCH_VERSION)?, syncing };
                    self.client.codec.encode(&request, fetch_ahead::VERSION)?
                };
                let frame = self.client.long_poll(chunks, self.request_timeout, interrupt).await?;
                Ok(frame.map(|frame| self.client.codec.decode(frame, FETCH_VERSION)).transpose()?)
            };
            let response = call.await;
            self.finish(response)
        }
        .boxed()
    }

    fn extend_timeout(&mut self, factor: u32) {
        self.client.read_timeout = self.client.read_timeout.saturating_mul(factor).min(self.request_timeout);
    }
}

impl TcpConnection {
    /// Asks the broker whether it is the one that this connection is meant for.
    pub(crate) async fn is_intended(&mut self, cluster_id: ByteString) -> Result<bool, PeerError> {
        let request = ApiVersionsRequest {
            client_software_name: "goatq".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            cluster_id: Some(cluster_id),
            node_id: self.broker,
        };
        Ok(self.send(&request, 5).await?.error_code != ErrorCode::RebootstrapRequired.code())
    }

    /// Sends a request and waits for the response. The connection is unusable after an error or if the future is
    /// dropped.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, PeerError> {
        self.send_until(request, version, std::future::pending::<()>()).await
    }

    /// Like [`Self::send`], but also times out when `give_up` completes.
    pub(crate) async fn send_until<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        give_up: impl Future<Output = ()>,
    ) -> Result<R::Response, PeerError> {
        let call = async {
            let chunks = self.client.codec.encode(request, version)?;
            let frame = self.client.long_poll(chunks, self.request_timeout, std::future::pending().boxed()).await?;
            Ok(self.client.codec.decode(frame.ok_or(ClientError::Timeout)?, version)?)
        };
        let response = tokio::select! {
            biased;
            response = call => response,
            () = give_up => Err(ClientError::Timeout),
        };
        self.finish(response)
    }

    /// Acts on a timeout or a broken connection.
    fn finish<T>(&mut self, response: Result<T, ClientError>) -> Result<T, PeerError> {
        let response = response.map_err(PeerError::from);
        if matches!(response, Err(PeerError::Timeout)) {
            // The caller may retry, and the original request must not arrive after the retry.
            self.client.stream.abandon();
            self.lost.mark_failed(self.broker);
            return Err(PeerError::Timeout);
        }
        if matches!(response, Err(PeerError::Io(_))) {
            self.lost.mark_lost(self.broker);
        }
        response
    }
}
