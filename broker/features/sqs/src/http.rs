//! One HTTP request: its action, its signature, its body and its response.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_api::relay::{Channel, User};
use goatq_auth::access_keys::AccessKey;
use goatq_auth::audit::Actor;
use goatq_auth::groups::Groups;
use goatq_auth::login::Login;
use goatq_config::http::HTTP_LISTENER;
use goatq_runtime::resources::Resource;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, Request, Response, StatusCode};
use jiff::fmt::rfc2822::DateTimePrinter;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::actions::{Action, MAX_SEND_BYTES};
use crate::call::Call;
use crate::error::{
    ACCESS_DENIED, EXPIRED_KEY, Error, INVALID_ACTION, MALFORMED, Result, THROTTLED, TOO_LARGE, UNAVAILABLE,
    UNKNOWN_KEY,
};
use crate::input::Input;
use crate::listener::Client;
use crate::service::Sqs;
use crate::signature::{Signature, TARGET};
use crate::text::{is_name, uuid};
use crate::{query, xml};

const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for memory before it is throttled.
pub(crate) const MEMORY_TIMEOUT: Duration = Duration::from_secs(20);
/// How much of a refused body the broker still reads. A client that cannot finish sending misses the response.
const MAX_DISCARDED_BYTES: usize = 64 << 20;
/// A user who is throttled for longer gets an error instead, or an empty response to a receive.
pub(crate) const MAX_THROTTLE_WAIT: Duration = Duration::from_secs(2);
/// Smaller bodies are part of a connection's memory.
const UNCHARGED_BYTES: usize = 16 << 10;
const DEFAULT_REGION: &str = "us-east-1";
const JSON: &str = "application/x-amz-json-1.0";
const XML: &str = "text/xml";

#[derive(Clone, Copy)]
enum Protocol {
    /// A header names the action, which may be unknown.
    Json(Option<Action>),
    /// A parameter names the action.
    Query,
}

impl Protocol {
    fn action(self) -> Option<Action> {
        if let Self::Json(action) = self { action } else { None }
    }
}

/// The request is in a box of its own, so that it takes no memory while a long poll waits.
pub(crate) fn respond(client: Arc<Client>, request: Request<Incoming>) -> impl Future<Output = Response<Bytes>> {
    let target = request.headers().get(TARGET).map(|target| target.to_str().unwrap_or_default());
    let protocol = target.map_or(Protocol::Query, |target| Protocol::Json(Action::from_target(target)));
    let own = client.clone();
    let admitted = async move {
        admit(&own, protocol, request).await.map(|(action, call, input)| (action, action.run(call, input)))
    };
    let admitted = admitted.boxed();
    async move {
        let (action, result) = match admitted.await {
            Ok((action, running)) => (Some(action), running.await),
            Err(error) => (protocol.action(), Err(error)),
        };
        client.slot.set_busy(false);
        to_response(&client, protocol, action, result)
    }
}

fn to_response(
    client: &Client,
    protocol: Protocol,
    action: Option<Action>,
    result: Result<Vec<u8>>,
) -> Response<Bytes> {
    let request_id = uuid(client.sqs.random());
    let (media_type, result) = match (protocol, action) {
        (Protocol::Query, Some(action)) => (XML, result.and_then(|json| xml::response(action, &json, &request_id))),
        _ => (JSON, result),
    };
    let mut response = match result {
        Ok(body) => with_type(charged(client, body), media_type),
        Err(error) => error_response(protocol, &error, &request_id),
    };
    client.sqs.metrics.count(action, response.status().as_u16());
    // SDKs correct their clocks by the date.
    let now = jiff::Timestamp::from_millisecond(client.sqs.node.clock.wall_ms()).unwrap_or_default();
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&now).unwrap_or_default();
    for (name, value) in [("date", date), ("x-amzn-requestid", request_id)] {
        set_header(&mut response, name, value);
    }
    response
}

fn with_type(body: Bytes, media_type: &'static str) -> Response<Bytes> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

fn set_header(response: &mut Response<Bytes>, name: &'static str, value: String) {
    if let Ok(value) = HeaderValue::try_from(value) {
        response.headers_mut().insert(name, value);
    }
}

fn error_response(protocol: Protocol, error: &Error, request_id: &str) -> Response<Bytes> {
    let Error { kind, message } = error;
    let mut response = match protocol {
        Protocol::Query => with_type(xml::error(error, request_id).into(), XML),
        Protocol::Json(_) => {
            let body = json!({ "__type": format!("com.amazonaws.sqs#{}", kind.shape), "message": message });
            let mut response = with_type(body.to_string().into(), JSON);
            set_header(&mut response, "x-amzn-query-error", format!("{};{}", kind.code, kind.fault()));
            response
        }
    };
    *response.status_mut() = StatusCode::from_u16(kind.status).unwrap_or(StatusCode::BAD_REQUEST);
    response
}

fn charged(client: &Client, bytes: Vec<u8>) -> Bytes {
    if bytes.len() <= UNCHARGED_BYTES {
        return bytes.into();
    }
    let lease = client.sqs.pool(Resource::Responses).force(&client.holder.lock(), bytes.capacity());
    lease.attach(bytes)
}

/// Reads and authenticates a request.
async fn admit(client: &Client, protocol: Protocol, request: Request<Incoming>) -> Result<(Action, Call, Input)> {
    let (request, mut stream) = request.into_parts();
    let read = async {
        check_headers(client, protocol, &request)?;
        // Nobody without a key's id gets any memory.
        let key = client.port.checks_signatures.then(|| find_key(client, &request)).transpose()?;
        let limit = protocol.action().map_or(MAX_SEND_BYTES, Action::max_body_bytes);
        Ok((key, read_body(client, &mut stream, limit).await?))
    };
    let late = |_| MALFORMED.because(format!("The request's body did not arrive within {BODY_TIMEOUT:?}."));
    let (key, body) = match timeout(BODY_TIMEOUT, read).await.map_err(late)? {
        Ok(admitted) => admitted,
        Err(error) => {
            let _ = timeout(BODY_TIMEOUT, discard(stream)).await;
            return Err(error);
        }
    };
    let (key_id, principal, signature) = match key {
        Some((signature, key)) => {
            (Some(authenticate(client, &signature, &key, &body)?), key.principal, Some(signature))
        }
        None => (None, Login::ANONYMOUS.to_owned(), Signature::parse(&request).ok()),
    };
    let (action, input) = to_input(protocol, &request, body)?;
    client.slot.set_busy(true);
    let sqs = client.sqs.clone();
    let channel = Channel { principal, kind: action.quota_channel() };
    let user = User {
        node: sqs.node.clone(),
        relay: sqs.relay.clone(),
        channel,
        groups: Groups::default(),
        peer: client.peer,
    };
    match user.throttle_time() {
        Duration::ZERO => {}
        _ if action == Action::ReceiveMessage => {}
        time if time <= MAX_THROTTLE_WAIT => sleep(time).await,
        time => {
            return Err(THROTTLED.because(format!("This user has exceeded a quota; retry in {} ms.", time.as_millis())));
        }
    }
    let region = signature.map(|signature| signature.region).filter(|region| is_name(region));
    let origin = origin(client, &request);
    let region = region.unwrap_or(DEFAULT_REGION).to_owned();
    let trace = header(&request, "x-amzn-trace-id").filter(|_| action.is_send()).map(str::to_owned);
    let call = Call { sqs, user, key_id, origin, region, trace, waits: client.waits.clone() };
    *client.holder.lock() = call.holder();
    Ok((action, call, input))
}

fn to_input(protocol: Protocol, request: &Parts, body: Bytes) -> Result<(Action, Input)> {
    if let Some(action) = protocol.action() {
        return Ok((action, Input { body, form: None }));
    }
    let (action, form) = query::parse(&request.uri, &body)?;
    if body.len() > action.max_body_bytes() {
        return Err(too_large(action.max_body_bytes()));
    }
    Ok((action, Input { body, form: Some(form) }))
}

fn check_headers(client: &Client, protocol: Protocol, request: &Parts) -> Result<()> {
    if !client.port.checks_signatures && may_be_from_web_page(request) {
        return Err(ACCESS_DENIED.because(
            "The broker checks no signatures, so it refuses requests that web pages can send. Use POST, without Origin.",
        ));
    }
    match (protocol, &request.method) {
        (Protocol::Json(Some(_)), &Method::POST) | (Protocol::Query, &Method::POST | &Method::GET) => Ok(()),
        _ => Err(INVALID_ACTION.because("Send a POST request whose X-Amz-Target is an action of AmazonSQS.")),
    }
}

/// A browser gives each POST an origin, but not each GET. A page can sign such a GET only for its own host name, which
/// it can make resolve to this broker.
fn may_be_from_web_page(request: &Parts) -> bool {
    let has_fixed_host = || {
        let authority = header(request, HOST.as_str()).and_then(|host| host.parse::<Authority>().ok());
        authority
            .is_some_and(|it| it.host() == "localhost" || it.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok())
    };
    request.headers.contains_key(ORIGIN)
        || (request.method == Method::GET && !(Signature::parse(request).is_ok() && has_fixed_host()))
}

fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name)?.to_str().ok()
}

fn origin(client: &Client, request: &Parts) -> String {
    let is_secure = client.port.tls.is_some() || header(request, "x-forwarded-proto") == Some("https");
    let host = header(request, HOST.as_str()).unwrap_or("localhost");
    format!("http{}://{host:.300}", if is_secure { "s" } else { "" })
}

fn too_large(limit: usize) -> Error {
    TOO_LARGE.because(format!("The body of this request must be shorter than {limit} bytes."))
}

impl Sqs {
    /// Counts a refusal for lack of memory. SDKs retry its error with a backoff.
    pub(crate) fn refuse(&self, resource: Resource, bytes: usize) -> Error {
        THROTTLED.because(format!("The request is throttled: {}.", self.pool(resource).refuse(bytes)))
    }

    /// Returns an access key that is valid now.
    pub(crate) fn access_key(&self, id: &str) -> Result<AccessKey> {
        let key = AccessKey::find(&self.node.image(), id).ok_or_else(|| {
            UNKNOWN_KEY.because("The access key is unknown or revoked. Create one with `goatq user create-key`.")
        })?;
        if key.is_expired(self.node.clock.wall_ms()) {
            return Err(EXPIRED_KEY.because("The access key has expired. Create one with `goatq user create-key`."));
        }
        key.revealed(id, self.node.config.keyring())
            .map_err(|error| UNAVAILABLE.because(format!("The broker's {error}.")))
    }
}

fn find_key<'a>(client: &Client, request: &'a Parts) -> Result<(Signature<'a>, AccessKey)> {
    let node = &client.sqs.node;
    // This broker would not learn of a revocation.
    if node.is_fenced_unaware() {
        return Err(UNAVAILABLE.because("The broker has lost contact with its cluster."));
    }
    // The log omits an unknown id, which may be a secret in the wrong place.
    let signature = Signature::parse(request).inspect_err(|error| audit_failure(client, "", error))?;
    let key = client.sqs.access_key(signature.key_id).inspect_err(|error| audit_failure(client, "", error))?;
    let form = signature.check_form(node.clock.unchecked_ms()).or_else(|_| signature.check_form(node.clock.wall_ms()));
    form.inspect_err(|error| audit_failure(client, &key.principal, error))?;
    Ok((signature, key))
}

/// Returns the id of the key.
fn authenticate(client: &Client, signature: &Signature<'_>, key: &AccessKey, body: &[u8]) -> Result<String> {
    signature.verify(&key.secret, body).inspect_err(|error| audit_failure(client, &key.principal, error))?;
    let mut audited = client.audited_key.lock();
    if *audited != signature.key_id {
        signature.key_id.clone_into(&mut audited);
        client.sqs.node.audit.login(actor(client, &key.principal), &format!("SigV4 {audited}"));
    }
    Ok(audited.clone())
}

fn actor<'a>(client: &Client, principal: &'a str) -> Actor<'a> {
    Actor { principal, peer: client.peer, listener: HTTP_LISTENER }
}

fn audit_failure(client: &Client, claimed: &str, error: &Error) {
    client.sqs.node.audit.login_failed(actor(client, claimed), "SigV4", error.kind.code);
}

/// A large body waits for all of its memory once its first bytes have arrived. Bodies that grew step by step could wait
/// for each other.
async fn read_body(client: &Client, stream: &mut Incoming, limit: usize) -> Result<Bytes> {
    if stream.size_hint().lower() > limit as u64 {
        return Err(too_large(limit));
    }
    let expected = stream.size_hint().exact().map_or(limit, |bytes| bytes as usize);
    let mut bytes = Vec::new();
    let mut lease = None;
    while let Some(frame) = stream.frame().await {
        let frame = frame.map_err(|_| MALFORMED.because("The request's body is incomplete."))?;
        let chunk = frame.into_data().unwrap_or_default();
        if bytes.len() + chunk.len() > limit {
            return Err(too_large(limit));
        }
        if lease.is_none() && bytes.len() + chunk.len() > UNCHARGED_BYTES {
            let holder = client.holder.lock().clone();
            let leasing = timeout(MEMORY_TIMEOUT, client.sqs.pool(Resource::Requests).lease(&holder, expected));
            lease = Some(leasing.await.map_err(|_| client.sqs.refuse(Resource::Requests, expected))?);
            bytes.reserve_exact(expected.saturating_sub(bytes.len()));
        }
        bytes.extend_from_slice(&chunk);
    }
    let Some(mut lease) = lease else { return Ok(bytes.into()) };
    bytes.shrink_to_fit();
    lease.resize(bytes.len());
    Ok(lease.attach(bytes))
}

async fn discard(mut stream: Incoming) {
    if stream.size_hint().lower() > MAX_DISCARDED_BYTES as u64 {
        return;
    }
    let mut bytes = 0;
    while bytes <= MAX_DISCARDED_BYTES
        && let Some(Ok(frame)) = stream.frame().await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}
