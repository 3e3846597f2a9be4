//! The schema registry's HTTP port. It shares TLS and logins with the console's port.

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use goatq_admin::ErrorKind;
use goatq_config::http::HTTP_LISTENER;
use goatq_net::certificates::ListenerTls;
use goatq_node::schemas::{Call, Caller, MAX_BODY_BYTES, Response};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::http::connection::{BoundedListener, ConnectionLimits, Peer};
use super::http::error::HttpError;
use super::http::guard;
use super::http::login::Authenticator;

/// Each serializer keeps a connection. The idle timeout is longer than a call may take.
const LIMITS: ConnectionLimits =
    ConnectionLimits { count: 4096, idle_timeout: Duration::from_secs(30), lifetime: None };
/// The limit on the bodies of all requests in progress.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

pub(super) struct RegistryServer {
    logins: Authenticator,
    allowed_hosts: Vec<String>,
    buffered: Semaphore,
}

impl RegistryServer {
    pub(super) fn new(logins: Authenticator, allowed_hosts: Vec<String>) -> Self {
        Self { logins, allowed_hosts, buffered: Semaphore::new(MAX_BUFFERED_BYTES) }
    }

    pub(super) async fn serve(self, listener: TcpListener, tls: Option<Arc<ListenerTls>>) {
        let service = Router::new().fallback(respond).with_state(Arc::new(self));
        let listener = BoundedListener::new(listener, tls, LIMITS);
        if let Err(error) =
            axum::serve(listener, service.into_make_service_with_connect_info::<Peer>()).into_future().await
        {
            tracing::error!(%error, "the schema registry's HTTP server failed");
        }
    }

    async fn call(&self, peer: &Peer, request: &Parts, body: Body) -> Result<Response, Response> {
        self.check_browser(&request.headers).map_err(error_response)?;
        let visitor = self.logins.visitor(peer, &request.headers).map_err(error_response)?;
        let principal = visitor.identify().await.map_err(error_response)?;
        let (body, _charge) = self.read_body(body).await?;
        peer.extend_deadline();
        let call = Call {
            caller: Caller { principal, peer: peer.address, listener: HTTP_LISTENER.to_owned() },
            method: request.method.as_str().replace("HEAD", "GET"),
            target: request.uri.path_and_query().map_or("/", |target| target.as_str()).to_owned(),
            body,
        };
        Ok(visitor.node.schemas.call(&call).await)
    }

    /// Keeps a web page from using its visitor's access. Other clients may use any host name.
    fn check_browser(&self, headers: &HeaderMap) -> Result<(), HttpError> {
        if headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/")) {
            guard::check_host(headers, &self.allowed_hosts)?;
        }
        guard::check_same_origin(headers)
    }

    /// Charges the bytes as they arrive, so that a slow client holds no more than it has sent.
    async fn read_body(&self, body: Body) -> Result<(Bytes, Option<SemaphorePermit<'_>>), Response> {
        let (mut chunks, mut bytes, mut charge) = (body.into_data_stream(), BytesMut::new(), None::<SemaphorePermit>);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| Response::error(400, "The request's body is incomplete"))?;
            let size = u32::try_from(chunk.len()).ok().filter(|_| bytes.len() + chunk.len() <= MAX_BODY_BYTES);
            let too_large = || Response::error(413, format!("The limit on a request's body is {MAX_BODY_BYTES} bytes"));
            let more = self.buffered.try_acquire_many(size.ok_or_else(too_large)?);
            let more =
                more.map_err(|_| Response::error(503, "The registry is receiving too many large requests; retry"))?;
            match &mut charge {
                Some(charge) => charge.merge(more),
                None => charge = Some(more),
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes.freeze(), charge))
    }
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
