//! Accepts connections, and serves each on a network thread.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_config::sqs::LISTENER;
use goatq_net::certificates::ListenerTls;
use goatq_net::http_port::{self, HttpPort};
use goatq_net::transport::{ByteStream, Incoming, Listener};
use goatq_runtime::connection_table::{ConnectionTable, Slot};
use goatq_runtime::resources::{Holder, Resource};
use goatq_runtime::threads::workers::Workers;
use http_body_util::Full;
use hyper::header::CONNECTION;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, Version};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::TaskTracker;

use crate::http;
use crate::metrics::Counted;
use crate::parked::Parked;
use crate::service::Sqs;

/// Longer than SDKs and load balancers keep an idle connection, so that they close it first. A client also has this
/// long to read its response and to send the next request's headers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(65);
/// Ends a request that has outlasted the timeouts of all its steps.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a new connection has ended a request. It slows clients that displace each other by retrying.
const INTERRUPTION_BACKOFF: Duration = Duration::from_millis(10);
/// The limit on a request's headers, and on each read.
const MAX_BUFFER_BYTES: usize = 32 << 10;

/// How a broker serves the API.
pub struct Port {
    pub tls: Option<Arc<ListenerTls>>,
    /// Whether requests need an access key.
    pub checks_signatures: bool,
    pub max_connections: usize,
    pub workers: Arc<Workers>,
    /// Tracks the connections. Once the node is stopping, each ends after its current request.
    pub connections: TaskTracker,
}

/// What the requests of a connection share.
pub(crate) struct Client {
    pub(crate) sqs: Arc<Sqs>,
    pub(crate) port: Arc<Port>,
    pub(crate) peer: SocketAddr,
    pub(crate) slot: Slot,
    /// The user of the latest authenticated request.
    pub(crate) holder: Mutex<Holder>,
    /// The access key whose login the audit log has.
    pub(crate) audited_key: Mutex<String>,
    /// Notified when a long poll begins to wait.
    pub(crate) waits: Arc<Notify>,
    deadline: Mutex<Instant>,
}

impl Client {
    fn new(sqs: Arc<Sqs>, port: Arc<Port>, peer: SocketAddr, slot: Slot) -> Self {
        let holder = Mutex::new(slot.holder.clone());
        let deadline = Mutex::new(Instant::now());
        Self { sqs, port, peer, slot, holder, audited_key: Mutex::default(), waits: Arc::default(), deadline }
    }
}

impl Sqs {
    pub fn serve(self: &Arc<Self>, listener: Listener, port: Port) {
        let accepting = accept(self.clone(), listener, Arc::new(port));
        self.spawn(self.node.fetch.stopping.clone().run_until_cancelled_owned(accepting).map(drop));
    }
}

async fn accept(sqs: Arc<Sqs>, listener: Listener, port: Arc<Port>) {
    let pool = sqs.pool(Resource::Connections).clone();
    let table = ConnectionTable::new(LISTENER, port.max_connections, port.tls.is_some(), pool);
    let http_port = HttpPort::new(listener, table);
    for number in 0..u64::MAX {
        let (incoming, slot) = http_port.accept().await;
        let peer = incoming.peer;
        let has_interrupted = slot.has_interrupted;
        let client = Arc::new(Client::new(sqs.clone(), port.clone(), peer, slot));
        let connection = async move {
            let _counted = Counted::new(&client.sqs.metrics.connections);
            let serving = client.slot.evicted.run_until_cancelled(Box::pin(serve(&client, incoming)));
            if let Some(Err(error)) = client.sqs.cancel.run_until_cancelled(serving).await.flatten() {
                tracing::debug!(%peer, %error, "SQS connection closed");
            }
        };
        port.workers.spawn_on(port.workers.assign(number), port.connections.track_future(connection));
        if has_interrupted {
            sleep(INTERRUPTION_BACKOFF).await;
        }
    }
}

async fn serve(client: &Arc<Client>, incoming: Incoming) -> io::Result<()> {
    let opening = timeout(HANDSHAKE_TIMEOUT, http_port::open(incoming, client.port.tls.as_deref()));
    let mut stream = Box::pin(opening).await??.stream;
    while let Some((returned, parked)) = Box::pin(serve_requests(client, stream)).await? {
        stream = returned;
        client.slot.set_parked(true);
        if !timeout(IDLE_TIMEOUT, parked.finish(&mut stream)).await?? {
            break;
        }
        client.slot.set_parked(false);
    }
    Ok(())
}

/// Serves requests until the connection ends or a long poll waits. The library drops a request whose client has left.
async fn serve_requests(
    client: &Arc<Client>,
    stream: Box<dyn ByteStream>,
) -> io::Result<Option<(Box<dyn ByteStream>, Parked)>> {
    *client.deadline.lock() = Instant::now() + IDLE_TIMEOUT;
    let own = client.clone();
    let (parking, mut parked) = mpsc::channel(1);
    let service = service_fn(move |request| respond(own.clone(), request, parking.clone()).boxed());
    let mut builder = http1::Builder::new();
    // The date comes from the node's clock.
    builder.max_buf_size(MAX_BUFFER_BYTES).header_read_timeout(None).auto_date_header(false);
    let mut connection = builder.serve_connection(TokioIo::new(stream), service);
    let mut stopping = pin!(client.sqs.node.fetch.stopping.cancelled());
    let mut is_stopping = false;
    loop {
        // The deadline moves closer when a request ends.
        let check_at = (Instant::now() + IDLE_TIMEOUT).min(*client.deadline.lock());
        tokio::select! {
            biased;
            result = &mut connection => return result.map(|()| None).map_err(io::Error::other),
            Some(Parked { responding, is_last }) = parked.recv() => {
                let parts = connection.into_parts();
                let is_last = is_last || !parts.read_buf.is_empty();
                return Ok(Some((parts.io.into_inner(), Parked { responding, is_last })));
            }
            () = stopping.as_mut(), if !is_stopping => {
                is_stopping = true;
                std::pin::Pin::new(&mut connection).graceful_shutdown();
            }
            () = sleep_until(check_at) => if *client.deadline.lock() <= Instant::now() {
                return Err(io::ErrorKind::TimedOut.into());
            },
        }
    }
}

/// Returns the response, unless the request becomes a waiting long poll and goes to `parking`.
async fn respond(
    client: Arc<Client>,
    request: Request<hyper::body::Incoming>,
    parking: mpsc::Sender<Parked>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    *client.deadline.lock() = Instant::now() + REQUEST_TIMEOUT;
    let asks_to_close =
        request.headers().get(CONNECTION).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"close"));
    let is_last = asks_to_close || request.version() != Version::HTTP_11;
    let own = client.clone();
    let mut responding = http::respond(own, request).boxed();
    tokio::select! {
        biased;
        () = client.waits.notified() => {}
        response = &mut responding => {
            *client.deadline.lock() = Instant::now() + IDLE_TIMEOUT;
            return Ok(response.map(Full::new));
        }
    }
    // The channel is open and empty, because a connection has one request at a time.
    let _ = parking.try_send(Parked { responding, is_last });
    pending().await
}
