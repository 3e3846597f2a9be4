//! Starts the HTTP server, and adds logins and the console once the node can serve them.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_config::http::{HTTP_LISTENER, HttpConfig};
use goatq_net::transport::{Listener, SocketConfig, Transport};
use goatq_node::Node;
use goatq_runtime::telemetry::health::Health;
use goatq_runtime::telemetry::metrics::activity::{INTERVAL_MS, Reading};
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;
use tokio_util::sync::CancellationToken;

use super::error::StartError;
use super::replication::peers;
use super::start::StartupContext;
use crate::server::console::Console;
use crate::server::http::login::Authenticator;
use crate::server::http::{self, Access, HttpState, NodeServices};

/// How long a broker may work on a forwarded request.
const FORWARD_WAIT: Duration = Duration::from_secs(30);

/// An HTTP server that so far serves only what needs no login.
pub(super) struct StartedHttp {
    address: SocketAddr,
    config: HttpConfig,
    access: Arc<Access>,
}

/// Starts the HTTP server. It comes up first so that probes can see startup progress.
pub(super) async fn start_http(starting: &StartupContext) -> Result<Option<StartedHttp>, StartError> {
    let address = starting.config.current().network.http_listener.clone();
    let Some((address, config)) = address.zip(starting.config.http()) else { return Ok(None) };
    // Probes get a thread of their own, because a hung disk can block the main thread.
    let stopped = CancellationToken::new();
    let mut thread = Background::current(starting.tracker.clone(), stopped.clone());
    if starting.offload == Offload::Threads {
        thread = thread.on_thread("http");
        thread.spawn(
            starting.cancel.clone().run_until_cancelled_owned(starting.metrics.threads.sampler("http")).map(drop),
        );
    }
    let stop_thread = stopped.drop_guard();
    let listener = bind(starting, &thread, "http.listener", address).await?;
    let address = listener.address();
    let access = Arc::new(Access {
        tls: starting.certificates.of(HTTP_LISTENER),
        protects_metrics: config.protects_metrics,
        max_metrics_bytes: config.max_metrics_bytes,
        has_console: config.has_console(address),
        services: OnceLock::new(),
    });
    if !address.ip().is_loopback() {
        if access.has_console && config.mechanisms.is_none() && !config.requires_certificate {
            tracing::warn!(%address, "the console is reachable from other machines, and no listener authenticates clients");
        } else if (access.has_console || access.protects_metrics) && config.is_unencrypted() && !config.needs_tls() {
            tracing::warn!(%address, "HTTP logins are not encrypted; set http.ssl.enable=true or use a TLS proxy and set http.ssl.proxy.enable=true");
        }
    }
    let health = starting.health.clone();
    let metrics = starting.metrics.clone();
    let state = HttpState::new(health, metrics, starting.clock.clone(), starting.offload, access.clone());
    let serve = http::serve(listener, state, starting.cancel.clone());
    thread.spawn(async move {
        serve.await;
        drop(stop_thread);
    });
    Ok(Some(StartedHttp { address, config, access }))
}

/// Binds the address of the config `key` on the thread that will serve it.
pub(super) async fn bind(
    starting: &StartupContext,
    thread: &Background,
    key: &str,
    address: String,
) -> Result<Listener, StartError> {
    let failed = |source| StartError::Http { address: format!("{address} ({key})"), source };
    let mut bound = Err(io::ErrorKind::NotFound.into());
    for resolved in starting.own_hosts.of_address(&address).map_err(failed)? {
        if bound.is_err() {
            bound = thread.run(async move { Transport::System.bind(resolved, &SocketConfig::default()) }).await;
        }
    }
    bound.map_err(failed)
}

impl StartedHttp {
    /// Connects the server to the node, and returns its address.
    pub(super) fn attach(self, starting: &mut StartupContext, node: &Arc<Node>) -> SocketAddr {
        // A bad forwarded request closes the connection, which must not make the broker count as lost.
        let routing = (starting.dialer.clone(), node.applied.clone(), LostBrokers::default());
        let brokers = InterBrokerClient::new(peers(&node.config.current(), routing, ("console", FORWARD_WAIT)));
        self.access.services.get_or_init(|| NodeServices {
            console: Console::new(&self.config, brokers, starting.cancel.clone()),
            logins: Authenticator::new(node, self.config, self.address, starting.seed()),
        });
        starting.spawn(sample_activity(node.clone(), starting.health.clone(), starting.cancel.clone()));
        self.address
    }
}

/// Runs even where the console is off, because the consoles of other nodes show this broker too.
async fn sample_activity(node: Arc<Node>, health: Arc<Health>, cancel: CancellationToken) {
    let read = || Reading::new(&node.metrics, node.clock.monotonic());
    let mut earlier = read();
    loop {
        // Wake at a multiple of the interval that is at least half an interval away.
        let pause_ms = INTERVAL_MS * 3 / 2 - (node.clock.wall_ms() + INTERVAL_MS / 2).rem_euclid(INTERVAL_MS);
        let pause = tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs()));
        if cancel.run_until_cancelled(pause).await.is_none() {
            return;
        }
        let later = read();
        let mut activity = node.metrics.activity.lock();
        activity.record(&earlier, &later, node.clock.wall_ms());
        activity.problems = health.problems();
        earlier = later;
    }
}
