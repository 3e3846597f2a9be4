//! The schema registry's HTTP port. It shares TLS and logins with the console's port.

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::from_fn;
use axum::response::IntoResponse;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use goatq_admin::ErrorKind;
use goatq_auth::users::Identity;
use goatq_config::http::HTTP_LISTENER;
use goatq_config::schemas::LISTENER;
use goatq_net::certificates::ListenerTls;
use goatq_net::transport::Listener;
use goatq_node::schemas::{Call, Caller, MAX_BODY_BYTES, Response};
use goatq_runtime::resources::{Exhausted, Holder, Lease, Pool, Resource, Resources};

use super::http::connection::{BoundedListener, ConnectionLimits, Peer, track};
use super::http::error::HttpError;
use super::http::guard;
use super::http::login::Authenticator;

/// Each serializer keeps a connection. The idle timeout is longer than a call may take.
const LIMITS: ConnectionLimits =
    ConnectionLimits { port: LISTENER, count: 4096, idle_timeout: Duration::from_secs(30), lifetime: None };
/// Smaller bodies are part of a connection's memory.
const UNCHARGED_BYTES: usize = 16 << 10;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

pub(super) struct RegistryServer {
    logins: Authenticator,
    allowed_hosts: Vec<String>,
    resources: Arc<Resources>,
}

impl RegistryServer {
    pub(super) fn new(logins: Authenticator, allowed_hosts: Vec<String>, resources: Arc<Resources>) -> Self {
        Self { logins, allowed_hosts, resources }
    }

    pub(super) async fn serve(self, listener: Listener, tls: Option<Arc<ListenerTls>>) {
        let listener = BoundedListener::new(listener, tls, LIMITS, &self.resources);
        let service = Router::new().fallback(respond).layer(from_fn(track)).with_state(Arc::new(self));
        if let Err(error) =
            axum::serve(listener, service.into_make_service_with_connect_info::<Peer>()).into_future().await
        {
            tracing::error!(%error, "the schema registry's HTTP server failed");
        }
    }

    async fn call(&self, peer: &Peer, request: &Parts, body: Body) -> Result<Response, Response> {
        self.check_browser(&request.headers).map_err(error_response)?;
        let visitor = self.logins.visitor(peer, &request.headers).map_err(error_response)?;
        let Identity { principal, groups, .. } = visitor.identify().await.map_err(error_response)?;
        let caller = Caller { principal, groups, peer: peer.address, listener: HTTP_LISTENER.to_owned() };
        let holder = caller.holder();
        let (body, _lease) = self.read_body(&holder, body).await?;
        peer.extend_deadline();
        let call = Call {
            caller,
            method: request.method.as_str().replace("HEAD", "GET"),
            target: request.uri.path_and_query().map_or("/", |target| target.as_str()).to_owned(),
            body,
        };
        let Response { status, body } = visitor.node.schemas.call(&call).await;
        let body =
            charged(self.resources.pool(Resource::Responses), &holder, body).map_err(|error| overloaded(&error))?;
        Ok(Response { status, body })
    }

    /// Keeps a web page from using its visitor's access. Other clients may use any host name.
    fn check_browser(&self, headers: &HeaderMap) -> Result<(), HttpError> {
        if headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/")) {
            guard::check_host(headers, &self.allowed_hosts)?;
        }
        guard::check_same_origin(headers)
    }

    /// Charges the bytes as they arrive, so that a slow client holds no more than it has sent.
    async fn read_body(&self, holder: &Holder, body: Body) -> Result<(Bytes, Lease), Response> {
        let mut chunks = body.into_data_stream();
        let mut bytes = BytesMut::new();
        let mut lease = self.resources.pool(Resource::Requests).force(holder, 0);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| Response::error(400, "The request's body is incomplete"))?;
            let size = bytes.len() + chunk.len();
            if size > MAX_BODY_BYTES {
                return Err(Response::error(413, format!("The limit on a request's body is {MAX_BODY_BYTES} bytes")));
            }
            if size > UNCHARGED_BYTES && !lease.try_resize(size) {
                return Err(overloaded(&lease.pool().refuse(size)));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes.freeze(), lease))
    }
}

/// A body needs room for at most half of the pool, so that one of any size can be sent.
fn charged(pool: &Pool, holder: &Holder, body: Bytes) -> Result<Bytes, Exhausted> {
    if body.len() <= UNCHARGED_BYTES {
        return Ok(body);
    }
    pool.admit(holder, body.len().min(pool.limit() / 2))?;
    Ok(pool.force(holder, body.len()).attach(body))
}

fn overloaded(error: &Exhausted) -> Response {
    Response::error(503, format!("The registry is overloaded: {error}"))
}

async fn respond(
    State(server): State<Arc<RegistryServer>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
) -> axum::response::Response {
    let (request, body) = request.into_parts();
    let (Ok(Response { status, body }) | Err(Response { status, body })) = server.call(&peer, &request, body).await;
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = (status, Body::from(body)).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type(&request.headers)));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(r#"Basic realm="goatQ", charset="UTF-8""#));
    }
    response
}

fn media_type(headers: &HeaderMap) -> &'static str {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    if accept.contains("application/json") && !accept.contains(MEDIA_TYPE) { "application/json" } else { MEDIA_TYPE }
}

fn error_response(error: HttpError) -> Response {
    match error {
        HttpError::Failed(error) => {
            let code = match error.kind {
                ErrorKind::Unauthenticated => 40101,
                ErrorKind::Denied => 40301,
                _ => 503,
            };
            Response::error(code, error.to_string())
        }
        HttpError::Body(status, message) => Response::error(status.as_u16().into(), message),
        HttpError::Throttled(_) => Response::error(429, "This user has exceeded a quota"),
    }
}
