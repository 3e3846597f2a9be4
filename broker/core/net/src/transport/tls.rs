//! TLS over a socket: decrypts on read and encrypts on write.
//!
//! `sendfile` is not available, so file data is loaded into memory first.

use std::io::{self, BufRead, IoSlice, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Maximum encrypted bytes buffered ahead of the socket.
const WRITE_BUFFER_LIMIT: usize = 256 << 10;
/// Maximum encrypted bytes read with one system call after the handshake. rustls alone would read 4 KiB.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// TLS session state, without the socket.
#[derive(Debug)]
pub(super) struct Session {
    tls: Connection,
    /// Encrypted bytes that rustls has not taken yet. An idle connection holds no buffer.
    received: BytesMut,
    /// Bytes accepted for writing but not yet reported to the caller, whose write may have been cancelled.
    unreported: usize,
}

/// A socket with a session.
#[derive(Debug)]
pub(super) struct TlsSocket {
    pub(super) socket: TcpStream,
    session: Mutex<Box<Session>>,
}

/// Adapts the socket to non-blocking `Read` and `Write`.
struct NonBlocking<'a>(&'a TcpStream);

impl Read for NonBlocking<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Maps `WouldBlock` to `None`.
fn none_if_blocked<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        result => result.map(Some),
    }
}

impl Session {
    pub(super) fn new(config: Arc<ServerConfig>) -> io::Result<Box<Self>> {
        Ok(Self::of(ServerConnection::new(config).map_err(io::Error::other)?.into()))
    }

    fn of(mut tls: Connection) -> Box<Self> {
        tls.set_buffer_limit(Some(WRITE_BUFFER_LIMIT));
        Box::new(Self { tls, received: BytesMut::new(), unreported: 0 })
    }

    /// Writes pending TLS records. Returns whether all were written.
    fn flush(&mut self, socket: &TcpStream) -> io::Result<bool> {
        while self.tls.wants_write() {
            if none_if_blocked(self.tls.write_tls(&mut NonBlocking(socket)))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Passes encrypted bytes, or EOF, to rustls.
    fn read_records(&mut self, socket: &TcpStream) -> io::Result<()> {
        if self.tls.is_handshaking() {
            return self.tls.read_tls(&mut NonBlocking(socket)).map(drop);
        }
        let mut received = std::mem::take(&mut self.received);
        if received.is_empty() {
            received.reserve(READ_BUFFER_BYTES);
            socket.try_read_buf(&mut received)?;
        }
        let taken = self.tls.read_tls(&mut &received[..])?;
        // rustls takes nothing after close_notify.
        if 0 < taken && taken < received.len() {
            received.advance(taken);
            self.received = received;
        }
        Ok(())
    }

    /// Reads and processes the available TLS records.
    fn receive(&mut self, socket: &TcpStream) -> io::Result<()> {
        if none_if_blocked(self.read_records(socket))?.is_none() {
            return Ok(());
        }
        if let Err(error) = self.tls.process_new_packets() {
            // Try to send the alert to the peer.
            self.flush(socket).ok();
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(())
    }

    /// Returns the number of decrypted, unread bytes: 0 at EOF, or `None` if no data is available yet.
    fn plaintext_len(&mut self) -> io::Result<Option<usize>> {
        match none_if_blocked(self.tls.reader().fill_buf().map(<[u8]>::len)) {
            // Treat a missing close_notify as EOF. Frames are length-prefixed, so a truncation attack is still
            // detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(Some(0)),
            found => found,
        }
    }

    fn read(&mut self, buffer: &mut BytesMut) -> io::Result<Option<usize>> {
        let Some(available) = self.plaintext_len()? else { return Ok(None) };
        let len = (buffer.capacity() - buffer.len()).min(available);
        if len > 0 {
            let mut reader = self.tls.reader();
            buffer.extend_from_slice(&reader.fill_buf()?[..len]);
            reader.consume(len);
        }
        Ok(Some(len))
    }
}

impl TlsSocket {
    pub(super) fn new(socket: TcpStream, session: Box<Session>) -> Self {
        Self { socket, session: Mutex::new(session) }
    }

    /// Runs the client's side of the handshake.
    pub(super) async fn connect(
        socket: TcpStream,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
        let socket = Self::new(socket, Session::of(tls.into()));
        socket.finish_handshake().await?;
        Ok(socket)
    }

    pub(super) fn into_parts(self) -> (TcpStream, Box<Session>) {
        (self.socket, self.session.into_inner())
    }

    /// Completes the handshake and returns the peer's certificate.
    pub(super) async fn finish_handshake(&self) -> io::Result<Option<CertificateDer<'static>>> {
        while self.session.lock().tls.is_handshaking() {
            if self.session.lock().plaintext_len()? == Some(0) {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.wait_for_input().await?;
        }
        let mut session = self.session.lock();
        session.flush(&self.socket)?;
        Ok(session.tls.peer_certificates().and_then(<[_]>::first).cloned())
    }

    /// See [`ReadSide::readable`](super::ReadSide::readable).
    pub(super) async fn readable(&self) -> io::Result<()> {
        while self.session.lock().plaintext_len()?.is_none() {
            self.wait_for_input().await?;
        }
        Ok(())
    }

    /// See [`ReadSide::read`](super::ReadSide::read).
    pub(super) async fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        loop {
            if let Some(read) = self.session.lock().read(buffer)? {
                return Ok(read);
            }
            self.wait_for_input().await?;
        }
    }

    /// Waits for incoming data, flushing pending TLS protocol messages in the meantime.
    async fn wait_for_input(&self) -> io::Result<()> {
        if !self.session.lock().received.is_empty() {
            return self.session.lock().receive(&self.socket);
        }
        let has_pending_output = !self.session.lock().flush(&self.socket)?;
        let interest = if has_pending_output { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        let ready = self.socket.ready(interest).await?;
        if ready.is_readable() {
            self.session.lock().receive(&self.socket)?;
        }
        Ok(())
    }

    /// See [`WriteSide::write`](super::WriteSide::write). After cancellation, the caller must retry with the same
    /// bytes.
    pub(super) async fn write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        loop {
            {
                let mut session = self.session.lock();
                if session.unreported == 0 {
                    session.unreported = session.tls.writer().write_vectored(slices)?;
                }
                if session.flush(&self.socket)? && session.unreported > 0 {
                    return Ok(std::mem::take(&mut session.unreported));
                }
            }
            self.socket.writable().await?;
        }
    }

    /// See [`WriteSide::shut_down`](super::WriteSide::shut_down).
    pub(super) fn shut_down(&self) -> io::Result<()> {
        let mut session = self.session.lock();
        session.tls.send_close_notify();
        session.flush(&self.socket)?;
        SockRef::from(&self.socket).shutdown(Shutdown::Write)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use rustls::pki_types::pem::PemObject;
    use rustls::{RootCertStore, StreamOwned};

    use super::super::{SocketConfig, Stream, Transport};
    use super::*;

    const PEM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/localhost.pem");
    /// More than the socket and session buffers hold.
    const BYTES: usize = 5 << 20;

    fn server_config() -> Arc<ServerConfig> {
        goatq_security::tls::ServerTls::new(&[("ssl.keystore.location".into(), PEM.into())].into()).unwrap().config()
    }

    fn byte(at: usize) -> u8 {
        u8::try_from(at % 251).unwrap()
    }

    /// Sends everything and reads it back.
    fn client(address: std::net::SocketAddr) {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(PEM).unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots).with_no_client_auth();
        let session = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(session, std::net::TcpStream::connect(address).unwrap());
        let sent: Vec<u8> = (0..BYTES).map(byte).collect();
        for part in sent.chunks(100_000) {
            stream.write_all(part).unwrap();
            let mut back = vec![0; part.len()];
            stream.read_exact(&mut back).unwrap();
            assert!(back == part);
        }
        stream.conn.send_close_notify();
        stream.flush().unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the server sends close_notify");
    }

    /// Echoes data until EOF or until `bytes` have been echoed.
    async fn echo(stream: &mut Stream, mut bytes: usize) {
        let (mut read, mut write) = stream.split();
        while bytes > 0 {
            let mut buffer = BytesMut::with_capacity(30_000.min(bytes));
            read.readable().await.unwrap();
            if read.read(&mut buffer).await.unwrap() == 0 {
                return write.shut_down().await.unwrap();
            }
            bytes -= buffer.len();
            while !buffer.is_empty() {
                let written = write.write(&[IoSlice::new(&buffer)]).await.unwrap();
                buffer.advance(written);
            }
        }
    }

    #[tokio::test]
    async fn tls_session_survives_reattaching() {
        let tls = server_config();
        let listener = Transport::System.bind("127.0.0.1:0".parse().unwrap(), &SocketConfig::default()).unwrap();
        let listener = listener.with_tls(Some(tls));
        let address = listener.address();
        let client = tokio::task::spawn_blocking(move || client(address));
        let mut stream = listener.accept().await.unwrap().attach().unwrap();
        echo(&mut stream, 1_234_567).await;
        let mut stream = stream.detach().unwrap().attach().unwrap();
        echo(&mut stream, usize::MAX).await;
        client.await.unwrap();
    }

    #[tokio::test]
    async fn plaintext_input_fails_with_an_alert() {
        let tls = server_config();
        let listener = Transport::System.bind("127.0.0.1:0".parse().unwrap(), &SocketConfig::default()).unwrap();
        let listener = listener.with_tls(Some(tls));
        let mut client = std::net::TcpStream::connect(listener.address()).unwrap();
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
        let mut stream = listener.accept().await.unwrap().attach().unwrap();
        let error = stream.split().0.readable().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        drop(stream);
        let mut received = Vec::new();
        // Closing a socket with unread data may reset the connection.
        let _ = client.read_to_end(&mut received);
        assert!(received.is_empty() || received[0] == 21, "an alert: {received:?}");
    }
}
