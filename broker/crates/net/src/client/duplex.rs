//! Reads the parts of a response while it sends further requests.
//!
//! Neither direction waits for the other. Otherwise a client and a broker that both write could block each other.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use goatq_protocol::client::response_length;
use goatq_protocol::frame::PREFIX_LEN;
use tokio::time::{Instant, timeout};

use super::{Client, ClientError, INITIAL_BUFFER_BYTES, MAX_PREALLOCATED_BYTES};
use crate::timer::LazyTimer;

/// The partial frames of both directions. The client is unusable until [`Duplex::finish`] has succeeded.
pub struct Duplex {
    unsent: VecDeque<Bytes>,
    received: BytesMut,
    last_read: Instant,
    timer: LazyTimer,
}

impl Duplex {
    /// Sends the request whose response comes in parts.
    pub async fn start(client: &mut Client, request: Vec<Bytes>, send_timeout: Duration) -> Result<Self, ClientError> {
        client.send(request, send_timeout).await?;
        Ok(Self {
            unsent: VecDeque::new(),
            received: BytesMut::new(),
            last_read: Instant::now(),
            timer: LazyTimer::default(),
        })
    }

    /// Queues a request that gets no response. [`Self::read_frame`] sends it.
    pub fn queue(&mut self, request: Vec<Bytes>) {
        self.unsent.extend(request.into_iter().filter(|chunk| !chunk.is_empty()));
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Returns the next frame without its length prefix. Cancel-safe.
    pub async fn read_frame(&mut self, client: &mut Client) -> Result<Bytes, ClientError> {
        let (mut reader, mut writer) = client.stream.split();
        loop {
            let length = match self.received.first_chunk() {
                Some(prefix) => PREFIX_LEN + response_length(*prefix, client.max_response_bytes)?,
                None => INITIAL_BUFFER_BYTES,
            };
            if self.received.len() >= length {
                self.received.advance(PREFIX_LEN);
                return Ok(self.received.split_to(length - PREFIX_LEN).freeze());
            }
            self.received.reserve((length - self.received.len()).min(self.received.len().max(MAX_PREALLOCATED_BYTES)));
            let unsent = self.unsent.front().cloned().unwrap_or_default();
            let slices = [IoSlice::new(&unsent)];
            let read = self.timer.limit(self.last_read + client.read_timeout, reader.read(&mut self.received));
            tokio::select! {
                biased;
                written = writer.write(&slices), if !unsent.is_empty() => match written? {
                    0 => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                    written if written == unsent.len() => drop(self.unsent.pop_front()),
                    written => self.unsent[0].advance(written),
                },
                read = read => match read.ok_or(ClientError::Timeout)?? {
                    0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                    _ => self.last_read = Instant::now(),
                },
            }
        }
    }

    /// Sends what is still queued, after the last part.
    pub async fn finish(self, client: &mut Client, send_timeout: Duration) -> Result<(), ClientError> {
        if !self.received.is_empty() {
            return Err(io::Error::other("the broker has sent more after the last part of its response").into());
        }
        Ok(timeout(send_timeout, client.write_frame(self.unsent.into())).await.map_err(|_| ClientError::Timeout)??)
    }
}
