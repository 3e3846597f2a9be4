//! An outgoing Kafka connection, for inter-broker requests and the CLI.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::{BoxFuture, try_join};
use goatq_protocol::client::{ClientCodec, ResponseError, response_length};
use goatq_protocol::frame::PREFIX_LEN;
use goatq_protocol::wire::{EncodeError, Request};
use goatq_security::client::{ClientSecurity, Renewal, RequestChannel};
use tokio::time::timeout;

use super::transport::{ReadSide, SaslSession, Stream, WriteSide};

/// A response with one batch of the producers' default `batch.size` takes one read, and is not copied.
const INITIAL_BUFFER_BYTES: usize = 20 << 10;
/// How much a length prefix alone may allocate. A fetch response of the default size fits, so it is never copied.
const MAX_PREALLOCATED_BYTES: usize = 16 << 20;

/// Why a request got no valid response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the request timed out")]
    Timeout,
    #[error(transparent)]
    Response(#[from] ResponseError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

/// A connection to a broker.
pub struct Client {
    pub stream: Stream,
    pub codec: ClientCodec,
    /// How long the broker may send nothing while a response is due.
    pub read_timeout: Duration,
    pub max_response_bytes: usize,
}

impl Client {
    /// Sends a request and waits for its response. The connection is unusable after an error or cancellation.
    pub async fn call<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, ClientError> {
        let chunks = self.codec.encode(request, version)?;
        let frame = self.call_encoded(chunks).await?;
        Ok(self.codec.decode(frame, version)?)
    }

    async fn renew_session(&mut self) -> io::Result<()> {
        if let Some(session) = self.stream.sasl_session.take_if(|session| session.renewal.is_due()) {
            self.authenticate(&session.security, &session.host, Some(session.renewal)).await?;
        }
        Ok(())
    }

    /// Runs the SASL exchange, if `security` has one. Later calls repeat it before the session expires (KIP-368).
    pub(super) fn authenticate<'a>(
        &'a mut self,
        security: &'a Arc<ClientSecurity>,
        host: &'a str,
        previous: Option<Renewal>,
    ) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let mut channel = SaslChannel { client: self, codec: ClientCodec::new("goatq") };
            let renewal = security.open_session(&mut channel, host, previous).await?;
            self.stream.sasl_session = renewal.map(|renewal| {
                Box::new(SaslSession { security: Arc::clone(security), host: host.to_owned(), renewal })
            });
            Ok(())
        })
    }

    /// Like [`Client::call`], for an encoded request. Returns the response frame without its length prefix.
    pub async fn call_encoded(&mut self, request: Vec<Bytes>) -> Result<Bytes, ClientError> {
        self.renew_session().await?;
        self.write_frame(request).await?;
        self.read_frame().await
    }

    /// Like [`Client::call_encoded`], for several requests that do not wait for each other's responses.
    pub async fn call_pipelined(&mut self, requests: &[Vec<Bytes>]) -> Result<Vec<Bytes>, ClientError> {
        self.renew_session().await?;
        let (mut responses, writer) = self.split();
        let joined = Bytes::from(requests.concat().concat());
        // A broker stops reading while its responses are not read.
        let write = async { Ok(write_chunks(writer, vec![joined]).await?) };
        let read = async {
            let mut frames = Vec::new();
            for _ in requests {
                frames.push(responses.next().await?);
            }
            Ok(frames)
        };
        try_join(write, read).await.map(|((), frames)| frames)
    }

    /// Like [`Client::call_encoded`], for a request that the broker may hold. Returns `None` if `interrupt` completes
    /// before the response begins, and the connection is then unusable. A response has no deadline while bytes arrive.
    pub async fn long_poll(
        &mut self,
        request: Vec<Bytes>,
        send_timeout: Duration,
        interrupt: BoxFuture<'_, ()>,
    ) -> Result<Option<Bytes>, ClientError> {
        let send = async {
            self.renew_session().await?;
            self.write_frame(request).await
        };
        timeout(send_timeout, send).await.map_err(|_| ClientError::Timeout)??;
        let (mut responses, _) = self.split();
        tokio::select! {
            biased;
            begun = responses.fill(1) => begun?,
            () = interrupt => return Ok(None),
        }
        responses.next().await.map(Some)
    }

    async fn write_frame(&mut self, chunks: Vec<Bytes>) -> io::Result<()> {
        write_chunks(self.stream.split().1, chunks).await
    }

    async fn read_frame(&mut self) -> Result<Bytes, ClientError> {
        self.split().0.next().await
    }

    fn split(&mut self) -> (Responses<'_>, WriteSide<'_>) {
        let (reader, writer) = self.stream.split();
        let buffer = BytesMut::with_capacity(INITIAL_BUFFER_BYTES);
        (Responses { reader, buffer, timeout: self.read_timeout, max_bytes: self.max_response_bytes }, writer)
    }
}

async fn write_chunks(mut writer: WriteSide<'_>, chunks: Vec<Bytes>) -> io::Result<()> {
    for mut chunk in chunks {
        while !chunk.is_empty() {
            match writer.write(&[IoSlice::new(&chunk)]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => chunk.advance(written),
            }
        }
    }
    Ok(())
}

/// Reads the responses that are due.
struct Responses<'a> {
    reader: ReadSide<'a>,
    buffer: BytesMut,
    timeout: Duration,
    max_bytes: usize,
}

impl Responses<'_> {
    async fn next(&mut self) -> Result<Bytes, ClientError> {
        self.fill(PREFIX_LEN).await?;
        let length = response_length(self.buffer.get_i32().to_be_bytes(), self.max_bytes)?;
        self.fill(length).await?;
        Ok(self.buffer.split_to(length).freeze())
    }

    async fn fill(&mut self, length: usize) -> Result<(), ClientError> {
        let buffer = &mut self.buffer;
        while buffer.len() < length {
            buffer.reserve((length - buffer.len()).min(buffer.len().max(MAX_PREALLOCATED_BYTES)));
            let read = timeout(self.timeout, self.reader.read(buffer)).await.map_err(|_| ClientError::Timeout)?;
            if read? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        Ok(())
    }
}

/// Numbers the SASL requests separately, because a request that the client's codec has encoded may wait for them.
struct SaslChannel<'a> {
    client: &'a mut Client,
    codec: ClientCodec,
}

impl RequestChannel for SaslChannel<'_> {
    async fn round_trip<R: Request + Sync>(&mut self, request: &R, version: i16) -> io::Result<R::Response> {
        self.client.write_frame(self.codec.encode(request, version).map_err(io::Error::other)?).await?;
        let frame = self.client.read_frame().await.map_err(|error| match error {
            ClientError::Io(error) => error,
            error => io::Error::other(error),
        })?;
        self.codec.decode(frame, version).map_err(io::Error::other)
    }
}
