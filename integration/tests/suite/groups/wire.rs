//! A blocking connection that sends any version of any API, one request at a time.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::client::{ClientCodec, response_length};
use goatq_protocol::wire::Request;

const READ_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 1 << 30;

pub(crate) struct Connection {
    stream: TcpStream,
    codec: ClientCodec,
}

impl Connection {
    pub(crate) fn open(address: &str) -> Self {
        Self::open_as(address, "walk")
    }

    /// Connects with this client id, which becomes the prefix of member ids.
    pub(crate) fn open_as(address: &str, client: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        Self { stream, codec: ClientCodec::new(client) }
    }

    pub(crate) fn request<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.receive::<R>(version)
    }

    pub(crate) fn send<R: Request>(&mut self, version: i16, request: &R) {
        let frame = self.codec.encode(request, version).unwrap();
        frame.iter().for_each(|chunk| self.stream.write_all(chunk).unwrap());
    }

    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).unwrap_or_else(|error| panic!("no response to {:?}: {error}", R::KEY));
        let mut frame = vec![0; response_length(length, MAX_RESPONSE_BYTES).unwrap()];
        self.stream.read_exact(&mut frame).unwrap();
        self.codec.decode(Bytes::from(frame), version).unwrap()
    }
}
