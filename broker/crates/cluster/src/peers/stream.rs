//! A follower's end of a [stream](goatq_rpc::fetch_stream).

use goatq_net::client::{ClientError, Duplex};
use goatq_protocol::client::decode_correlated;
use goatq_protocol::message::ApiVersionsRequest;
use goatq_protocol::message::api_versions::ApiVersion;
use goatq_protocol::wire::Request;
use goatq_rpc::fetch_stream::{self, FetchStreamRequest, FetchStreamResponse};
use goatq_rpc::stream_progress::{self, StreamProgressRequest};

use super::{PeerError, TcpConnection};

/// A stream on a connection, which is unusable until [`Self::finish`] has succeeded.
pub struct LeaderStream<'a> {
    connection: &'a mut TcpConnection,
    duplex: Duplex,
    correlation_id: i32,
}

impl TcpConnection {
    /// Asks the leader once for each connection, because the next one may reach another release.
    pub(super) async fn ask_for_streams(&mut self) -> Result<bool, PeerError> {
        if self.has_streams.is_none() {
            let response = self.send(&ApiVersionsRequest::default(), 0).await?;
            let is_stream = |api: &ApiVersion| {
                api.api_key == FetchStreamRequest::API.code()
                    && (api.min_version..=api.max_version).contains(&fetch_stream::VERSION)
            };
            self.has_streams = Some(response.api_keys.iter().any(is_stream));
        }
        Ok(self.has_streams == Some(true))
    }
}

impl<'a> LeaderStream<'a> {
    pub(super) async fn open(
        connection: &'a mut TcpConnection,
        request: FetchStreamRequest,
    ) -> Result<Self, PeerError> {
        let chunks = connection.client.codec.encode(&request, fetch_stream::VERSION).map_err(ClientError::from)?;
        let started = Duplex::start(&mut connection.client, chunks, connection.request_timeout).await;
        let duplex = connection.finish(started)?;
        Ok(Self { correlation_id: connection.client.codec.correlation_id(), connection, duplex })
    }

    /// Waits for the next part, and sends the queued report meanwhile. Cancel-safe.
    pub(crate) async fn next_part(&mut self) -> Result<FetchStreamResponse, PeerError> {
        let frame = self.duplex.read_frame(&mut self.connection.client).await;
        let part = frame.and_then(|frame| Ok(decode_correlated(frame, self.correlation_id, fetch_stream::VERSION)?));
        self.connection.finish(part)
    }

    /// Returns whether the socket has yet to take an earlier report.
    pub(crate) fn has_queued_report(&self) -> bool {
        self.duplex.has_unsent()
    }

    pub(crate) fn queue_report(&mut self, report: &StreamProgressRequest) -> Result<(), PeerError> {
        let chunks = self.connection.client.codec.encode(report, stream_progress::VERSION);
        self.duplex.queue(chunks.map_err(ClientError::from)?);
        Ok(())
    }

    /// Returns whether the SASL session must be renewed, which happens only between streams.
    pub(crate) fn needs_login(&self) -> bool {
        self.connection.client.is_renewal_due()
    }

    /// Makes the connection usable again, after the last part.
    pub(crate) async fn finish(self) -> Result<(), PeerError> {
        let finished = self.duplex.finish(&mut self.connection.client, self.connection.request_timeout).await;
        self.connection.finish(finished)
    }
}
