//! Accepts connections and distributes them over the network threads.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use goatq_auth::login::Login;
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::resources::Resources;
use goatq_runtime::telemetry::log_limiter::LogLimiter;
use goatq_runtime::telemetry::metrics::network::{ListenerCounts, NetworkMetrics};
use goatq_runtime::threads::sockets::ListedSocket;
use goatq_runtime::threads::workers::Workers;
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::close::{CloseReason, Fault};
use super::connection::{Connection, ConnectionConfig, Shared};
use super::handshakes::Handshake;
use super::info::ConnectionInfo;
use super::limits::{Accepting, Admission, ConnectionLimits, LimitConfig};
use super::memory::{ConnectionMemory, ServerMemory};
use super::policy::ListenerPolicy;
use super::service::Service;
use super::transport::{Incoming, Listener, SocketConfig, Transport};

/// Backoff after an accept error that is not specific to one connection, such as running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A turn of this length is logged with its client.
const LONG_TURN: Duration = Duration::from_millis(250);

/// Listeners that are bound but not yet accepting, so that their ports are known before the node advertises them.
#[derive(Debug, Default)]
pub struct BoundListeners {
    transport: Transport,
    listeners: Vec<(String, Listener, ListenerSecurity)>,
    policies: BTreeMap<String, Arc<ListenerPolicy>>,
    resources: Option<Arc<Resources>>,
    expects_nodes: bool,
}

/// The security requirements of a listener.
#[derive(Debug, Clone, Default)]
pub struct ListenerSecurity {
    /// The TLS config, if the listener uses TLS.
    pub tls: Option<Arc<ServerConfig>>,
    /// Whether clients must authenticate.
    pub login: bool,
}

/// A listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error(
    "listener {name} cannot bind {address}: {source}. Another node may be running here: stop it, or choose \
     another address with listeners"
)]
pub struct BindError {
    name: String,
    address: SocketAddr,
    #[source]
    source: io::Error,
}

/// Network settings.
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// Per-connection limits.
    pub connection: ConnectionConfig,
    /// Connection count and rate limits.
    pub limits: LimitConfig,
    /// Memory for requests in flight.
    pub request_budget: MemoryBudget,
}

/// Serves listeners until it is drained.
pub struct Server {
    state: Arc<State>,
    tracker: TaskTracker,
    /// Force-closes connections that do not drain in time.
    kill: CancellationToken,
}

struct State {
    shared: Arc<Shared>,
    limits: Mutex<ConnectionLimits>,
    slot_freed: Notify,
    next_id: AtomicU64,
    workers: Arc<Workers>,
    log: Mutex<LogLimiter>,
    started: Instant,
}

impl BoundListeners {
    /// Creates an empty set of listeners on the given transport.
    pub fn of(transport: Transport) -> Self {
        Self { transport, ..Self::default() }
    }

    /// Sets the admission rules of the listener called `name`.
    pub fn set_policy(&mut self, name: &str, policy: ListenerPolicy) {
        self.policies.insert(name.to_owned(), Arc::new(policy));
    }

    /// Charges connections, requests and responses to the node's pools, in place of [`NetConfig::request_budget`].
    /// `expects_nodes` says whether other nodes connect to one of these listeners.
    pub fn set_resources(&mut self, resources: Arc<Resources>, expects_nodes: bool) {
        self.resources = Some(resources);
        self.expects_nodes = expects_nodes;
    }

    /// Binds one more listener called `name`. Needs a runtime, which then runs its acceptor.
    ///
    /// # Errors
    /// See [`BindError`].
    pub fn bind(
        &mut self,
        name: &str,
        address: SocketAddr,
        config: &SocketConfig,
        security: &ListenerSecurity,
    ) -> Result<SocketAddr, BindError> {
        let failed = |source| BindError { name: name.to_owned(), address, source };
        let listener = self.transport.bind(address, config).map_err(failed)?.with_tls(security.tls.clone());
        let bound = listener.address();
        self.listeners.push((name.to_owned(), listener, security.clone()));
        Ok(bound)
    }

    /// Starts accepting. The `workers` take new connections in turn.
    pub fn serve(
        self,
        config: NetConfig,
        workers: Arc<Workers>,
        service: Arc<dyn Service>,
        metrics: Arc<NetworkMetrics>,
    ) -> Server {
        let memory = Arc::new(ServerMemory::new(config.request_budget, self.resources.as_deref()));
        metrics.watch_memory(memory.requests.clone());
        let mut limits = ConnectionLimits::new(config.limits, Duration::ZERO);
        limits.expects_nodes = self.expects_nodes;
        let shared = Shared {
            config: config.connection,
            service,
            memory,
            metrics,
            tuning: Arc::clone(workers.tuning()),
            drain: CancellationToken::new(),
        };
        let state = Arc::new(State {
            shared: Arc::new(shared),
            limits: Mutex::new(limits),
            slot_freed: Notify::new(),
            next_id: AtomicU64::new(1),
            workers,
            log: Mutex::new(LogLimiter::default()),
            started: Instant::now(),
        });
        let tracker = TaskTracker::new();
        let kill = CancellationToken::new();
        for (name, listener, security) in self.listeners {
            let acceptor = Acceptor {
                state: Arc::clone(&state),
                tracker: tracker.clone(),
                kill: kill.clone(),
                counts: state.shared.metrics.listener(&name),
                login: security.login,
                policy: self.policies.get(&name).cloned(),
                name,
            };
            tracker.spawn(acceptor.run(listener));
        }
        Server { state, tracker, kill }
    }
}

impl Server {
    /// Returns the number of open connections.
    pub fn connections(&self) -> usize {
        self.state.limits.lock().open()
    }

    /// Updates the limits for future connections.
    pub fn set_limits(&self, limits: LimitConfig) {
        self.state.limits.lock().set_config(limits);
        self.state.slot_freed.notify_waiters();
    }

    /// Stops accepting and reading, completes in-flight requests, and returns when all connections are closed.
    /// Connections still open after `grace_period` are force-closed; returns their number.
    pub async fn drain(&self, grace_period: Duration) -> usize {
        self.state.shared.drain.cancel();
        self.tracker.close();
        if tokio::time::timeout(grace_period, self.tracker.wait()).await.is_ok() {
            return 0;
        }
        let force_closed = self.connections();
        self.kill.cancel();
        self.tracker.wait().await;
        force_closed
    }
}

struct Acceptor {
    state: Arc<State>,
    tracker: TaskTracker,
    kill: CancellationToken,
    counts: Arc<ListenerCounts>,
    /// Whether clients must authenticate.
    login: bool,
    policy: Option<Arc<ListenerPolicy>>,
    name: String,
}

/// Counts an open connection; dropping it frees the slot, also when the connection's task panics.
struct Slot {
    state: Arc<State>,
    ip: IpAddr,
    policy: Option<Arc<ListenerPolicy>>,
    counts: Arc<ListenerCounts>,
}

impl Acceptor {
    async fn run(self, listener: Listener) {
        let drain = self.state.shared.drain.clone();
        loop {
            let accepted = tokio::select! {
                biased;
                () = drain.cancelled() => return,
                accepted = self.accept(&listener) => accepted,
            };
            match accepted {
                Ok(incoming) => self.admit(incoming),
                Err(error) => {
                    if let Some(suppressed) = self.state.on_line("accept") {
                        tracing::warn!(listener = self.name, %error, suppressed, "failed to accept connection; retrying");
                    }
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn accept(&self, listener: &Listener) -> io::Result<Incoming> {
        loop {
            // Subscribe before checking the limits, so that a slot freed in between is not missed.
            let freed = self.state.slot_freed.notified();
            let mut accepting = self.state.limits.lock().may_accept(&self.name, self.state.started.elapsed());
            if accepting == Accepting::Now
                && let Some(policy) = &self.policy
            {
                accepting = policy.may_accept();
            }
            match accepting {
                Accepting::Now if !self.state.shared.memory.may_accept() => tokio::time::sleep(ACCEPT_BACKOFF).await,
                Accepting::Now => return listener.accept().await,
                Accepting::WhenOneCloses => freed.await,
                Accepting::After(time) => tokio::time::sleep(time).await,
            }
        }
    }

    fn admit(&self, incoming: Incoming) {
        let state = &self.state;
        let peer = incoming.peer;
        if let Some(policy) = &self.policy
            && let Some(delay) = policy.throttle_time(peer.ip())
        {
            if let Some(closing) = policy.close_later(incoming, delay) {
                self.tracker.spawn(state.shared.drain.clone().run_until_cancelled_owned(closing));
            }
            return self.refuse(peer, "connection_creation_rate");
        }
        if state.limits.lock().on_accept(&self.name, peer.ip()) == Admission::RefuseAddress {
            return self.refuse(peer, "max.connections.per.ip");
        }
        if let Some(policy) = &self.policy {
            policy.on_accept(peer.ip());
        }
        self.counts.accepted.add(1);
        self.counts.connections.add(1);
        let id = state.next_id.fetch_add(1, Ordering::Relaxed);
        let slot = Slot {
            state: Arc::clone(state),
            ip: peer.ip(),
            policy: self.policy.clone(),
            counts: Arc::clone(&self.counts),
        };
        let info = ConnectionInfo::new(id, self.name.clone(), peer, Login::new(self.login));
        let worker = state.workers.assign(id);
        let handshakes = self.policy.as_ref().and_then(|policy| policy.handshakes.as_ref());
        let handshake = handshakes.map(|handshakes| handshakes.begin(id));
        let _listed = incoming.descriptor().map(|descriptor| state.workers.sockets(worker).list(descriptor, peer));
        let task = ConnectionTask { slot, worker, kill: self.kill.child_token(), _listed };
        let memory =
            ConnectionMemory::new(&state.shared.memory, handshake.is_some(), state.limits.lock().is_exceeded());
        let task = Box::pin(task.run(handshake, incoming, info, memory));
        state.workers.spawn_connection(worker, self.tracker.track_future(task));
    }

    fn refuse(&self, peer: SocketAddr, limit: &'static str) {
        self.counts.refused.add(1);
        if let Some(suppressed) = self.state.on_line(limit) {
            tracing::warn!(%peer, listener = self.name, suppressed, "connection rejected: too many connections from this address ({limit})");
        }
    }
}

/// The handles that accompany a connection to its thread.
struct ConnectionTask {
    slot: Slot,
    worker: usize,
    /// The connection's own token, because each poll locks it.
    kill: CancellationToken,
    _listed: Option<ListedSocket>,
}

impl ConnectionTask {
    /// Runs the TLS handshake, if there is one, and then the connection.
    async fn run(
        self,
        handshake: Option<Handshake>,
        mut incoming: Incoming,
        mut info: ConnectionInfo,
        memory: ConnectionMemory,
    ) {
        let State { shared, workers, .. } = &*self.slot.state;
        let activity = workers.activity(self.worker);
        if let Some(handshake) = handshake {
            let secured = handshake.run(incoming, &mut info, shared.config.deadlines.login, &self.slot.counts);
            let secured = activity.turns.share(Box::pin(secured), |_| true);
            let Some(secured) = shared.drain.run_until_cancelled(secured).await.flatten() else { return };
            incoming = secured;
        }
        let info = Arc::new(info);
        shared.service.on_open(&info);
        let connection =
            Box::new(Connection::new(Arc::clone(&info), Arc::clone(shared), Arc::clone(&activity), memory));
        let on_turn = |turn| {
            if turn >= LONG_TURN
                && let Some(suppressed) = self.slot.state.on_line("long_turn")
            {
                tracing::info!(peer = %info.peer, client = %info.latest_holder(), ?turn, suppressed, "a connection kept its network thread from serving others");
            }
            !info.is_node()
        };
        let reason = match incoming.attach() {
            Ok(stream) => tokio::select! {
                reason = activity.turns.share(Box::pin(connection.serve(stream)), on_turn) => reason,
                () = self.kill.cancelled() => CloseReason::Shutdown,
            },
            Err(error) => CloseReason::Broken(error.kind()),
        };
        self.slot.closed(&reason, &info);
    }
}

impl Slot {
    fn closed(&self, reason: &CloseReason, info: &ConnectionInfo) {
        match reason.fault() {
            Some(Fault::Protocol) => self.counts.protocol_errors.add(1),
            Some(Fault::Time) => self.counts.timed_out.add(1),
            None => {}
        }
        if reason.fault().is_none() {
            tracing::debug!(peer = %info.peer, %reason, "connection closed");
        } else if let Some(suppressed) = self.state.on_line(reason.label()) {
            tracing::warn!(peer = %info.peer, listener = info.listener, %reason, suppressed, "connection closed");
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.state.limits.lock().on_close(self.ip);
        if let Some(policy) = &self.policy {
            policy.on_close(self.ip);
        }
        self.counts.connections.add(-1);
        self.state.slot_freed.notify_waiters();
    }
}

impl State {
    fn on_line(&self, label: &'static str) -> Option<u64> {
        self.log.lock().on_line(label, self.started.elapsed())
    }
}

#[cfg(test)]
mod tests;
