//! Connections to other brokers.

use std::io;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_protocol::client::ClientCodec;
use goatq_protocol::message::fetch::{FetchRequest, FetchResponse};
use goatq_protocol::wire::{Request, Versioned};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::dialer::NodeDialer;
use super::lost::LostBrokers;
use super::metadata::applied::AppliedMetadata;
use crate::fetch::ahead::{self, FETCH_VERSION, FetchAheadRequest, SyncingPartition};
use crate::net::client::{Client, ClientError};

/// Why a request to another broker failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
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
pub(crate) trait Peers: Send + Sync + 'static {
    /// Connects to a broker.
    fn connect(&self, broker: i32) -> BoxFuture<'_, Result<Box<dyn LeaderConnection>, PeerError>>;
}

/// A connection to one leader.
pub(crate) trait LeaderConnection: Send {
    /// Sends a fetch and waits for the response. The connection is unusable after an error or if the future is dropped.
    /// With `syncing` partitions, it is a [fetch ahead](ahead).
    fn fetch(
        &mut self,
        request: FetchRequest,
        syncing: Vec<SyncingPartition>,
    ) -> BoxFuture<'_, Result<FetchResponse, PeerError>>;
}

/// Settings for inter-broker connections.
#[derive(Debug, Clone)]
pub(crate) struct PeerConfig {
    /// `inter.broker.listener.name`.
    pub(crate) listener: String,
    /// Timeout for connecting and for each socket read.
    pub(crate) timeout: Duration,
    /// Timeout for a whole request: `replica.socket.timeout.ms`.
    pub(crate) request_timeout: Duration,
    /// Maximum response size.
    pub(crate) max_response_bytes: usize,
    /// The client id that this broker sends.
    pub(crate) client_id: ByteString,
}

/// Connects over TCP to the endpoints that brokers have registered.
pub(crate) struct TcpPeers {
    pub(crate) dialer: NodeDialer,
    pub(crate) applied: AppliedMetadata,
    pub(crate) lost: LostBrokers,
    pub(crate) config: PeerConfig,
}

impl TcpPeers {
    /// Connects to a broker.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub(crate) async fn dial(&self, broker: i32) -> Result<TcpConnection, PeerError> {
        let image = self.applied.image();
        let registered = image.brokers.get(broker).ok_or(PeerError::NoEndpoint(broker))?;
        // A node that is only a controller need not name an inter-broker listener.
        let first = registered.endpoints.first().filter(|_| self.config.listener.is_empty());
        let endpoint = registered.endpoint(&self.config.listener).or(first).ok_or(PeerError::NoEndpoint(broker))?;
        let connecting = self.dialer.connect(endpoint);
        let connected = timeout(self.config.timeout, connecting).await.inspect_err(|_| self.lost.mark_failed(broker));
        let connected = connected.map_err(|_| PeerError::Timeout)?;
        let stream = connected.inspect_err(|_| self.lost.mark_lost(broker))?;
        self.lost.mark_reachable(broker);
        let codec = ClientCodec::new(self.config.client_id.clone());
        let client = Client {
            stream,
            codec,
            read_timeout: self.config.timeout,
            max_response_bytes: self.config.max_response_bytes,
        };
        Ok(TcpConnection { client, broker, lost: self.lost.clone(), request_timeout: self.config.request_timeout })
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
}

impl LeaderConnection for TcpConnection {
    fn fetch(
        &mut self,
        request: FetchRequest,
        syncing: Vec<SyncingPartition>,
    ) -> BoxFuture<'_, Result<FetchResponse, PeerError>> {
        async move {
            if syncing.is_empty() {
                return self.send(&request, FETCH_VERSION).await;
            }
            let call = async {
                let request = FetchAheadRequest { fetch: request.to_bytes(FETCH_VERSION)?, syncing };
                let chunks = self.client.codec.encode(&request, ahead::VERSION)?;
                let frame = self.client.call_encoded(chunks).await?;
                Ok(self.client.codec.decode(frame, FETCH_VERSION)?)
            };
            let response = timeout(self.request_timeout, call).await;
            self.finish(response)
        }
        .boxed()
    }
}

impl TcpConnection {
    /// Sends a request and waits for the response. The connection is unusable after an error or if the future is
    /// dropped.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, PeerError> {
        self.send_until(request, version, std::future::pending::<()>()).await
    }

    /// Like [`Self::send`], but also times out when `give_up` completes.
    pub(super) async fn send_until<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        give_up: impl Future<Output = ()>,
    ) -> Result<R::Response, PeerError> {
        let response = tokio::select! {
            biased;
            response = timeout(self.request_timeout, self.client.call(request, version)) => response,
            () = give_up => Ok(Err(ClientError::Timeout)),
        };
        self.finish(response)
    }

    /// Acts on a timeout or a broken connection.
    fn finish<T>(&mut self, response: Result<Result<T, ClientError>, Elapsed>) -> Result<T, PeerError> {
        let response = response.unwrap_or(Err(ClientError::Timeout)).map_err(PeerError::from);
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
