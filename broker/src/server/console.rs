//! The web console: its embedded files, built from broker/console, and its JSON API.
//!
//! An API call passes the [`guard`] and the login, and then runs as Kafka requests of that user ([`connector`]).

mod call;
mod changes;
mod connector;
mod identity;
mod incidents;
mod produce;
mod queues;
mod range;
mod records;
mod rights;
mod roles;
mod routes;
mod schemas;
mod session;
mod summaries;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Query, Request};
use axum::http::request::Parts;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use goatq_admin::{Admin, ErrorKind};
use goatq_api::relay::{Channel, Relay, User};
use goatq_auth::users::Identity;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_config::http::HttpConfig;
use percent_encoding::percent_decode;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::http::connection::Peer;
use super::http::error::{HttpError, Result};
use super::http::guard;
use super::http::login::{Authenticator, Visitor};
use call::{Call, invalid, read_body};
use connector::UserConnector;

const API_PREFIX: &str = "/api/v1/";
const CLIENT_ID: &str = "goatq-console";
const MAX_BODY_BYTES: usize = 4 << 20;
/// Further calls wait. The limit on HTTP connections bounds their number.
const MAX_CONCURRENT_CALLS: usize = 8;
const SEARCH_ROUTE: &str = "records/search";
/// Each search keeps a core busy. Further ones take turns, call by call.
const MAX_CONCURRENT_SEARCHES: usize = 2;
/// Includes those that wait. The node refuses more, because they would hold the connections that probes need.
const MAX_ADMITTED_SEARCHES: usize = 8;
const CALL_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a call retries transient failures, such as a change of leader.
const RETRY_TIME: Duration = Duration::from_secs(5);
/// A call waits out a throttle time up to this, and is refused during a longer one.
const MAX_THROTTLE_WAIT: Duration = Duration::from_secs(1);

/// The path, media type and content of each file.
const FILES: [(&str, &str, &str); 4] = [
    ("/", "text/html; charset=utf-8", include_str!("../../console/src/index.html")),
    ("/icon.svg", "image/svg+xml", include_str!("../../console/src/icon.svg")),
    ("/console.css", "text/css; charset=utf-8", include_str!("../../console/dist/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("../../console/dist/console.js")),
];

/// The header in which a page names the principal that it shows.
const SHOWN_PRINCIPAL: &str = "goatq-principal";

const RESPONSE_HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
    // Idle browsers must not hold the connection slots that probes need.
    ("connection", "close"),
];

pub(super) struct Console {
    allowed_hosts: Vec<String>,
    relay: Arc<Relay>,
    calls: Arc<Semaphore>,
    searches: Arc<Semaphore>,
    admitted_searches: Semaphore,
    shutdown: CancellationToken,
}

impl Console {
    pub(super) fn new(config: &HttpConfig, brokers: InterBrokerClient, shutdown: CancellationToken) -> Self {
        Self {
            allowed_hosts: config.allowed_hosts.clone(),
            relay: Arc::new(Relay::new(brokers, config.login_listener.name.clone())),
            calls: Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS)),
            searches: Arc::new(Semaphore::new(MAX_CONCURRENT_SEARCHES)),
            admitted_searches: Semaphore::new(MAX_ADMITTED_SEARCHES),
            shutdown,
        }
    }

    pub(super) async fn respond(&self, logins: &Authenticator, peer: &Peer, request: Request) -> Response {
        let response = tokio::time::timeout(CALL_TIMEOUT, self.route(logins, peer, request)).await;
        let timed_out =
            |_| HttpError::new(ErrorKind::Unreachable, "the call timed out; a change may still take effect");
        (RESPONSE_HEADERS, response.map_err(timed_out)).into_response()
    }

    async fn route(&self, logins: &Authenticator, peer: &Peer, request: Request) -> Result<Response> {
        let (request, body) = request.into_parts();
        guard::check_host(&request.headers, &self.allowed_hosts)?;
        let Some(route) = request.uri.path().strip_prefix(API_PREFIX) else {
            let file = FILES.into_iter().find(|(path, ..)| *path == request.uri.path());
            let (_, media_type, content) = file.ok_or_else(|| HttpError::new(ErrorKind::NotFound, "no such file"))?;
            return Ok(([(header::CONTENT_TYPE, media_type)], content).into_response());
        };
        guard::check_origin(&request.method, &request.headers)?;
        let visitor = logins.visitor(peer, &request.headers)?;
        if route == "session" {
            return session::handle(&visitor, &request, body).await;
        }
        let call = self.admit(&visitor, route, &request, body).await?;
        peer.extend_deadline();
        self.run(request.method.clone(), route.to_owned(), call).await
    }

    /// Identifies the user, applies their throttle time and reads the arguments.
    async fn admit(&self, visitor: &Visitor<'_>, route: &str, request: &Parts, body: Body) -> Result<Call> {
        let kind = if route.starts_with("records") { "records" } else { "other" };
        let Identity { principal, groups, .. } = visitor.identify().await?;
        if let Some(shown) = request.headers.get(SHOWN_PRINCIPAL).filter(|shown| !shown.is_empty())
            && !percent_decode(shown.as_bytes()).eq(principal.bytes())
        {
            return Err(HttpError::new(
                ErrorKind::Unauthenticated,
                "this browser has logged in as another user meanwhile",
            ));
        }
        let channel = Channel { principal, kind };
        let node = visitor.node.clone();
        let relay = self.relay.clone();
        let user = User { node, relay, channel, groups, peer: visitor.peer.address };
        let body = read_body(body, MAX_BODY_BYTES).await?;
        match user.throttle_time() {
            Duration::ZERO => {}
            time if time <= MAX_THROTTLE_WAIT => tokio::time::sleep(time).await,
            time => return Err(HttpError::Throttled(time)),
        }
        let Query(query) = Query::try_from_uri(&request.uri).map_err(|error| invalid(error.body_text()))?;
        Ok(Call { admin: Admin::new(Arc::new(UserConnector(user.clone())), CLIENT_ID, RETRY_TIME), user, query, body })
    }

    /// Runs a call on a blocking thread, because the HTTP server shares its thread with group commit and the
    /// coordinators. A query ends when its client leaves; a change runs to its end.
    async fn run(&self, method: Method, route: String, call: Call) -> Result<Response> {
        // These take seconds, and must leave threads to the other calls.
        let is_search = [SEARCH_ROUTE, "clients/traffic", "audit"].contains(&&*route);
        let busy = |_| HttpError::new(ErrorKind::Unreachable, "this node is busy with other searches; try again");
        let _admission = is_search.then(|| self.admitted_searches.try_acquire()).transpose().map_err(busy)?;
        let turn = if is_search { Some(self.searches.clone().acquire_owned().await) } else { None };
        let permit = self.calls.clone().acquire_owned().await;
        let cancel = self.shutdown.child_token();
        let _abandon = (method == Method::GET || is_search).then(|| cancel.clone().drop_guard());
        let finished = tokio::task::spawn_blocking(move || {
            let _permits = (turn, permit);
            let dispatch = Box::pin(routes::dispatch(method.as_str(), &route, &call));
            Handle::current().block_on(cancel.run_until_cancelled(dispatch))
        });
        let response = finished.await.map_err(|error| HttpError::new(ErrorKind::Failed, error.to_string()))?;
        response.ok_or_else(|| HttpError::new(ErrorKind::Unreachable, "the node is stopping"))?
    }
}
