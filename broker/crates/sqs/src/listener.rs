//! Accepts connections, and serves each on a network thread.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use goatq_net::certificates::ListenerTls;
use goatq_net::transport::{Incoming, Listener};
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_runtime::threads::workers::Workers;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::TaskTracker;

use crate::http;
use crate::metrics::Counted;
use crate::service::Sqs;

/// Longer than SDKs and load balancers keep an idle connection, so that they close it first. A client also has this
/// long to read its response and to send the next request's headers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(65);
/// Ends a request that has outlasted the timeouts of all its steps.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after a failed accept, for example when out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);
/// The limit on a request's headers, and on each read.
const MAX_BUFFER_BYTES: usize = 32 << 10;

/// How a broker serves the API.
pub struct Port {
    pub tls: Option<Arc<ListenerTls>>,
    /// Whether requests need an access key.
    pub checks_signatures: bool,
    pub max_connections: usize,
    /// Memory for the bodies of requests in flight.
    pub request_budget: MemoryBudget,
    pub workers: Arc<Workers>,
    /// Tracks the connections. Once the node is stopping, each ends after its current request.
    pub connections: TaskTracker,
}

/// What the requests of a connection share.
pub(crate) struct Client {
    pub(crate) sqs: Arc<Sqs>,
    pub(crate) port: Arc<Port>,
    pub(crate) peer: SocketAddr,
    /// The access key whose login the audit log has.
    pub(crate) audited_key: Mutex<String>,
    deadline: Mutex<Instant>,
}

impl Sqs {
    pub fn serve(self: &Arc<Self>, listener: Listener, port: Port) {
        let accepting = accept(self.clone(), listener, Arc::new(port));
        self.spawn(self.node.fetch.stopping.clone().run_until_cancelled_owned(accepting).map(drop));
    }
}

async fn accept(sqs: Arc<Sqs>, listener: Listener, port: Arc<Port>) {
    let slots = Arc::new(Semaphore::new(port.max_connections));
    for number in 0.. {
        if slots.available_permits() == 0 {
            log_limited!(
                sqs.node.log_limiter,
                warn,
                limit = port.max_connections,
                "the SQS API is at sqs.max.connections; further clients wait"
            );
        }
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        let incoming = match listener.accept().await {
            Ok(incoming) => incoming,
            Err(error) => {
                log_limited!(sqs.node.log_limiter, warn, %error, "the SQS API failed to accept a connection; retrying");
                sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let (peer, deadline) = (incoming.peer, Mutex::new(Instant::now() + IDLE_TIMEOUT));
        let client =
            Arc::new(Client { sqs: sqs.clone(), port: port.clone(), peer, audited_key: Mutex::default(), deadline });
        let connection = async move {
            let (_slot, _counted) = (slot, Counted::new(&client.sqs.metrics.connections));
            if let Some(Err(error)) = client.sqs.cancel.run_until_cancelled(Box::pin(serve(&client, incoming))).await {
                tracing::debug!(%peer, %error, "SQS connection closed");
            }
        };
        port.workers.spawn_on(port.workers.assign(number), port.connections.track_future(connection));
    }
}

/// The library drops a request when its client closes the connection, which is how an abandoned long poll ends.
async fn serve(client: &Arc<Client>, incoming: Incoming) -> io::Result<()> {
    let mut stream = incoming.attach()?.into_byte_stream()?;
    if let Some(tls) = &client.port.tls {
        let handshake = Box::pin(timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls.context.config()).accept(stream)));
        stream = Box::new(handshake.await?.inspect_err(|_| tls.failed_handshakes.add(1))?);
    }
    let own = client.clone();
    let service = service_fn(move |request| {
        let client = own.clone();
        *client.deadline.lock() = Instant::now() + REQUEST_TIMEOUT;
        async move {
            let response = http::respond(&client, request).await;
            *client.deadline.lock() = Instant::now() + IDLE_TIMEOUT;
            Ok::<_, Infallible>(response)
        }
        .boxed()
    });
    let mut builder = http1::Builder::new();
    // The date comes from the node's clock.
    builder.max_buf_size(MAX_BUFFER_BYTES).header_read_timeout(None).auto_date_header(false);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let (mut stopping, mut is_stopping) = (pin!(client.sqs.node.fetch.stopping.cancelled()), false);
    loop {
        // The deadline moves closer when a request ends.
        let check_at = (Instant::now() + IDLE_TIMEOUT).min(*client.deadline.lock());
        tokio::select! {
            biased;
            result = connection.as_mut() => return result.map_err(io::Error::other),
            () = stopping.as_mut(), if !is_stopping => {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
            }
            () = sleep_until(check_at) => if *client.deadline.lock() <= Instant::now() {
                return Err(io::ErrorKind::TimedOut.into());
            },
        }
    }
}
