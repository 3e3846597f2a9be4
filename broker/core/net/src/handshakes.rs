//! Runs a listener's TLS handshakes within bounds: [`MAX_PENDING`] at a time, each with rustls's 64 KiB of input and a
//! timeout.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::audit::{Actor, AuditLog};
use goatq_auth::login::Login;
use goatq_runtime::telemetry::metrics::network::ListenerCounts;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::certificates::ListenerTls;
use super::info::ConnectionInfo;
use super::transport::{Incoming, Stream};

const MAX_PENDING: usize = 1024;
/// At the limit, a handshake that is older than this yields to a new connection.
const EVICTION_AGE: Duration = Duration::from_secs(2);
/// How often a listener at the limit checks again.
const FULL_BACKOFF: Duration = Duration::from_millis(10);

/// The handshakes of one listener.
pub struct Handshakes {
    tls: Arc<ListenerTls>,
    audit: Arc<AuditLog>,
    /// `connection.failed.authentication.delay.ms`.
    failure_delay: Duration,
    /// Ordered by connection id and therefore by age.
    pending: Mutex<BTreeMap<u64, Pending>>,
}

struct Pending {
    started: Instant,
    evicted: CancellationToken,
}

/// One handshake. It counts as pending until it is dropped.
pub(super) struct Handshake {
    listener: Arc<Handshakes>,
    id: u64,
    evicted: CancellationToken,
}

impl Handshakes {
    pub fn new(tls: Arc<ListenerTls>, audit: Arc<AuditLog>, failure_delay: Duration) -> Arc<Self> {
        Arc::new(Self { tls, audit, failure_delay, pending: Mutex::default() })
    }

    /// Returns how long the listener must wait before it accepts a connection, if at all.
    pub(super) fn backoff(&self) -> Option<Duration> {
        let mut pending = self.pending.lock();
        if pending.len() >= MAX_PENDING
            && let Some(oldest) = pending.first_entry().filter(|oldest| oldest.get().started.elapsed() >= EVICTION_AGE)
        {
            oldest.remove().evicted.cancel();
        }
        (pending.len() >= MAX_PENDING).then_some(FULL_BACKOFF)
    }

    pub(super) fn begin(self: &Arc<Self>, id: u64) -> Handshake {
        let evicted = CancellationToken::new();
        self.pending.lock().insert(id, Pending { started: Instant::now(), evicted: evicted.clone() });
        Handshake { listener: Arc::clone(self), id, evicted }
    }
}

impl Handshake {
    /// Completes the handshake. On a listener without SASL, the client's certificate becomes the principal in `info`.
    /// Returns `None` if the connection is closed.
    pub(super) async fn run(
        self,
        incoming: Incoming,
        info: &mut ConnectionInfo,
        timeout: Duration,
        counts: &ListenerCounts,
    ) -> Option<Incoming> {
        let Handshakes { tls, audit, failure_delay, .. } = &*self.listener;
        let mut stream = incoming.with_tls(tls.context.config()).and_then(Incoming::attach).ok()?;
        let exchange = tokio::time::timeout(timeout, self.authenticate(&mut stream, info, counts));
        let reason = match self.evicted.run_until_cancelled(exchange).await {
            Some(Ok(Ok(()))) => return stream.detach().ok(),
            Some(Ok(Err(error))) if error.kind() == io::ErrorKind::InvalidData => error.to_string(),
            // Health checks connect and disconnect.
            Some(Ok(Err(_))) => return None,
            Some(Err(_)) => format!("the TLS handshake took more than {timeout:?}"),
            None => format!("the TLS handshake was the oldest of {MAX_PENDING} in progress"),
        };
        tls.failed_handshakes.add(1);
        counts.failed_logins.add(1);
        audit.login_failed(Actor { principal: "", ..info.actor() }, "SSL", reason);
        // The delay also lets the client read the alert before a reset discards it.
        self.evicted.run_until_cancelled(tokio::time::sleep(*failure_delay)).await;
        stream.split().1.shut_down().await.ok();
        None
    }

    async fn authenticate(
        &self,
        stream: &mut Stream,
        info: &mut ConnectionInfo,
        counts: &ListenerCounts,
    ) -> io::Result<()> {
        let certificate = stream.finish_handshake().await?;
        // With SASL, the certificate only admits the client.
        if info.login.is_done() {
            let user = self.listener.tls.context.principal(Some(certificate.as_slice()));
            if let Some(user) = user.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))? {
                info.login = Login::of_certificate(&user);
                counts.logins.add(1);
                self.listener.audit.login(info.actor(), "SSL");
            }
        }
        Ok(())
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.listener.pending.lock().remove(&self.id);
    }
}
