//! HTTP endpoints for metrics, health and the console, on loopback by default.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | OpenMetrics text, or Prometheus's text format for `Accept: text/plain` |
//! | `/metrics/clients` | the metrics that clients push, as Prometheus text |
//! | `/livez` | 200 while the process responds |
//! | `/healthz` | 200 unless a disk or the controller failed |
//! | `/readyz` | 200 while serving, once the quorum reaches the node and its replicas have been in sync; else 503 |
//! | any other | the console and its API |
//!
//! Both health routes add a `degraded:` line for a lost quorum and for each full disk. The status code stays the same:
//! a restart fixes neither, and the node can still serve reads.
//!
//! The server handles up to 128 connections at a time, each for up to a minute. A further one replaces an old one.

pub(super) mod connection;
pub(super) mod error;
pub(super) mod guard;
pub(super) mod login;
mod scrapes;
mod sessions;

use std::fmt;
use std::future::IntoFuture;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use goatq_admin::ErrorKind;
use goatq_net::certificates::ListenerTls;
use goatq_net::transport::Listener;
use goatq_runtime::clock::Clock;
use goatq_runtime::connection_table::RESERVED_CONNECTIONS;
use goatq_runtime::telemetry::health::{Health, Phase};
use goatq_runtime::telemetry::metrics::{Metrics, plain_text};
use goatq_runtime::threads::offload::Offload;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::console::Console;
use connection::{BoundedListener, ConnectionLimits, Peer};
use error::HttpError;
use login::Authenticator;
use scrapes::UnreadScrapes;

/// State shared by the HTTP handlers.
#[derive(Clone)]
pub(crate) struct HttpState {
    /// The node's phase.
    pub(crate) health: Arc<Health>,
    /// The metrics exposed at `/metrics`.
    pub(crate) metrics: Arc<Metrics>,
    /// Used to rotate quantile windows.
    pub(crate) clock: Arc<dyn Clock>,
    /// Runs the `/metrics` encoding, which takes milliseconds with thousands of partitions.
    offload: Offload,
    /// Serializes scrapes so that they never occupy more than one thread.
    scrape: Arc<Mutex<UnreadScrapes>>,
    access: Arc<Access>,
}

/// What the port serves, and to whom. The health routes never need a login.
pub(super) struct Access {
    pub(super) tls: Option<Arc<ListenerTls>>,
    pub(super) protects_metrics: bool,
    pub(super) max_metrics_bytes: usize,
    pub(super) has_console: bool,
    pub(super) services: OnceLock<NodeServices>,
}

/// The parts that need a started node.
pub(super) struct NodeServices {
    pub(super) logins: Authenticator,
    pub(super) console: Console,
}

impl Access {
    fn services(&self) -> error::Result<&NodeServices> {
        self.services.get().ok_or_else(|| HttpError::new(ErrorKind::Unreachable, "the node is starting; see /readyz"))
    }

    async fn authorize_scrape(&self, peer: &Peer, headers: &HeaderMap) -> error::Result<()> {
        if !self.protects_metrics {
            return Ok(());
        }
        let visitor = self.services()?.logins.visitor(peer, headers)?;
        visitor.authorize_scrape().await
    }
}

impl HttpState {
    /// Creates the handler state.
    pub(super) fn new(
        health: Arc<Health>,
        metrics: Arc<Metrics>,
        clock: Arc<dyn Clock>,
        offload: Offload,
        access: Arc<Access>,
    ) -> Self {
        Self { health, metrics, clock, offload, scrape: Arc::default(), access }
    }

    /// Waits for the earlier scrapes, runs `prepare`, and then `encode` on a blocking thread.
    async fn scrape(
        &self,
        peer: &Peer,
        content_type: &'static str,
        prepare: impl Future<Output = ()>,
        encode: impl FnOnce(&Metrics, Duration, usize) -> Result<String, fmt::Error> + Send + 'static,
    ) -> Response {
        // The thread keeps the lock even if the scraper leaves.
        let mut unread = self.scrape.clone().lock_owned().await;
        prepare.await;
        let state = self.clone();
        let eviction = peer.eviction();
        let body = self.offload.run(move || {
            let max_bytes = state.access.max_metrics_bytes;
            encode(&state.metrics, state.clock.monotonic(), max_bytes).map(|text| unread.add(text, eviction, max_bytes))
        });
        match body.await {
            Ok(body) => ([(header::CONTENT_TYPE, content_type)], body).into_response(),
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
        }
    }
}

/// The port has only its reserve, which the clients of other ports cannot take. Scrapers and probes reconnect.
const LIMITS: ConnectionLimits = ConnectionLimits {
    port: "http.listener",
    count: RESERVED_CONNECTIONS,
    idle_timeout: Duration::from_secs(15),
    lifetime: Some(Duration::from_secs(60)),
};

/// How long in-flight requests may take at shutdown.
const GRACE: Duration = Duration::from_millis(500);

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Serves until cancelled, then completes in-flight requests without waiting for idle connections.
pub(super) async fn serve(listener: Listener, state: HttpState, cancel: CancellationToken) {
    let listener = BoundedListener::new(listener, state.access.tls.clone(), LIMITS, &state.metrics.resources);
    let served = axum::serve(listener, router(state).into_make_service_with_connect_info::<Peer>());
    let served = served.with_graceful_shutdown(cancel.clone().cancelled_owned());
    let grace_period = async {
        cancel.cancelled().await;
        tokio::time::sleep(GRACE).await;
    };
    tokio::select! {
        served = served.into_future() => if let Err(error) = served {
            tracing::error!(%error, "HTTP server failed; metrics and health probes are unavailable");
        },
        () = grace_period => {}
    }
}

fn router(state: HttpState) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/metrics/clients", get(client_metrics))
        .route_layer(from_fn_with_state(state.clone(), protect_metrics))
        .route("/livez", get(|| async { "alive\n" }))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .fallback(console)
        .layer(from_fn(connection::track))
        .with_state(state)
}

async fn console(State(state): State<HttpState>, ConnectInfo(peer): ConnectInfo<Peer>, request: Request) -> Response {
    if !state.access.has_console {
        return (StatusCode::NOT_FOUND, "not found; the console is off (console.enable)\n").into_response();
    }
    match state.access.services() {
        Ok(NodeServices { logins, console }) => console.respond(logins, &peer, request).await,
        Err(error) => error.into_response(),
    }
}

async fn protect_metrics(
    State(state): State<HttpState>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    if let Err(error) = state.access.authorize_scrape(&peer, request.headers()).await {
        return ([(header::WWW_AUTHENTICATE, r#"Basic realm="goatQ", charset="UTF-8""#)], error).into_response();
    }
    next.run(request).await
}

async fn metrics(State(state): State<HttpState>, ConnectInfo(peer): ConnectInfo<Peer>, headers: HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let plain = accept.is_some_and(plain_text::is_requested);
    let content_type = if plain { plain_text::CONTENT_TYPE } else { OPENMETRICS };
    let convert = move |text: String| if plain { plain_text::from_openmetrics(&text) } else { text };
    let encode = move |metrics: &Metrics, now, max_bytes| metrics.encode_within(now, max_bytes).map(convert);
    state.scrape(&peer, content_type, state.metrics.remote_watermarks.refresh(), encode).await
}

async fn client_metrics(State(state): State<HttpState>, ConnectInfo(peer): ConnectInfo<Peer>) -> Response {
    let encode = |metrics: &Metrics, now, max_bytes| metrics.clients.encode_within(now, max_bytes);
    state.scrape(&peer, plain_text::CONTENT_TYPE, async {}, encode).await
}

/// One line per problem. Where the metrics need a login, so do the names of topics, groups and users.
fn degraded(state: &HttpState) -> String {
    let problems =
        if state.access.protects_metrics { state.health.anonymous_problems() } else { state.health.problems() };
    problems.iter().map(|problem| format!("degraded: {problem}\n")).collect()
}

/// The reason may name a partition's files.
fn failed(state: &HttpState, reason: &str) -> String {
    format!("failed: {}\n", if state.access.protects_metrics { "see the node's log" } else { reason })
}

async fn healthz(State(state): State<HttpState>) -> Response {
    let problems = degraded(&state);
    match state.health.phase() {
        Phase::Failed(reason) => (StatusCode::SERVICE_UNAVAILABLE, failed(&state, &reason)).into_response(),
        _ if problems.is_empty() => "healthy\n".into_response(),
        _ => problems.into_response(),
    }
}

async fn readyz(State(state): State<HttpState>) -> Response {
    let unavailable = |text: String| (StatusCode::SERVICE_UNAVAILABLE, text);
    let awaited = state.health.awaited();
    let (status, text) = match state.health.phase() {
        Phase::Serving if state.health.is_blocked() => unavailable("not serving clients\n".to_owned()),
        Phase::Serving if awaited.is_some() => unavailable(awaited.unwrap_or_default() + "\n"),
        Phase::Serving if state.health.has_caught_up() => (StatusCode::OK, "ready\n".to_owned()),
        Phase::Serving => unavailable("serving; its replicas are not all in sync yet\n".to_owned()),
        Phase::Starting(step) => unavailable(format!("starting: {step}\n")),
        Phase::Stopping => unavailable("stopping\n".to_owned()),
        Phase::Failed(reason) => unavailable(failed(&state, &reason)),
    };
    (status, text + &degraded(&state)).into_response()
}
