//! One HTTP request: its action, its signature, its body and its response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_api::relay::{Channel, User};
use goatq_auth::access_keys::AccessKey;
use goatq_auth::audit::Actor;
use goatq_auth::login::Login;
use goatq_config::http::HTTP_LISTENER;
use goatq_config::queue::KEEPING_LEVEL;
use goatq_runtime::resources::Resource;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use jiff::fmt::rfc2822::DateTimePrinter;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::actions::Action;
use crate::call::Call;
use crate::error::{
    ACCESS_DENIED, EXPIRED_KEY, Error, INVALID_ACTION, MALFORMED, Result, THROTTLED, TOO_LARGE, UNAVAILABLE,
    UNKNOWN_KEY, UNSUPPORTED,
};
use crate::listener::Client;
use crate::service::Sqs;
use crate::signature::{Signature, TARGET};
use crate::text::{is_name, uuid};

const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for memory before it is throttled.
pub(crate) const MEMORY_TIMEOUT: Duration = Duration::from_secs(20);
/// How much of a refused body the broker still reads. A client that cannot finish sending misses the response.
const MAX_DISCARDED_BYTES: usize = 64 << 20;
/// A user who is throttled for longer gets an error instead.
const MAX_THROTTLE_WAIT: Duration = Duration::from_secs(2);
/// Smaller bodies are part of a connection's memory.
const UNCHARGED_BYTES: usize = 16 << 10;
const DEFAULT_REGION: &str = "us-east-1";
/// An old SDK can only show an error in its own protocol.
const NO_QUERY_PROTOCOL: &str = "<ErrorResponse><Error><Type>Sender</Type><Code>InvalidAction</Code><Message>This \
    port serves only the JSON protocol of SQS, which AWS SDKs use since November 2023. It has no SNS and no query \
    protocol.</Message></Error></ErrorResponse>";

/// The request is in a box of its own, so that it takes no memory while a long poll waits.
pub(crate) fn respond(client: Arc<Client>, request: Request<Incoming>) -> impl Future<Output = Response<Bytes>> {
    let target = request.headers().get(TARGET).map(|target| target.to_str().unwrap_or_default());
    let (action, is_json, own) = (target.and_then(Action::from_target), target.is_some(), client.clone());
    let admitted = async move { admit(&own, action, request).await.map(|(action, call, body)| action.run(call, body)) };
    let admitted = admitted.boxed();
    async move {
        let result = match admitted.await {
            Ok(running) => running.await,
            Err(error) => Err(error),
        };
        client.slot.set_busy(false);
        to_response(&client, (action, is_json), result)
    }
}

fn to_response(client: &Client, (action, is_json): (Option<Action>, bool), result: Result<Vec<u8>>) -> Response<Bytes> {
    let mut response = match result {
        Ok(json) => with_type(charged(client, json), "application/x-amz-json-1.0"),
        Err(error) if is_json => error_response(&error),
        Err(_) => {
            let mut response = with_type(NO_QUERY_PROTOCOL.into(), "text/xml");
            *response.status_mut() = StatusCode::BAD_REQUEST;
            response
        }
    };
    client.sqs.metrics.count(action, response.status().as_u16());
    // SDKs correct their clocks by the date.
    let now = jiff::Timestamp::from_millisecond(client.sqs.node.clock.wall_ms()).unwrap_or_default();
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&now).unwrap_or_default();
    for (name, value) in [("date", date), ("x-amzn-requestid", uuid(client.sqs.random()))] {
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

fn error_response(Error { kind, message }: &Error) -> Response<Bytes> {
    let body = json!({ "__type": format!("com.amazonaws.sqs#{}", kind.shape), "message": message });
    let mut response = with_type(body.to_string().into(), "application/x-amz-json-1.0");
    *response.status_mut() = StatusCode::from_u16(kind.status).unwrap_or(StatusCode::BAD_REQUEST);
    let fault = if kind.is_sender_fault() { "Sender" } else { "Receiver" };
    set_header(&mut response, "x-amzn-query-error", format!("{};{fault}", kind.code));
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
async fn admit(client: &Client, action: Option<Action>, request: Request<Incoming>) -> Result<(Action, Call, Bytes)> {
    let (request, mut stream) = request.into_parts();
    let read = async {
        let action = check_headers(client, action, &request)?;
        // Nobody without a key's id gets any memory.
        let key = client.port.checks_signatures.then(|| find_key(client, &request)).transpose()?;
        Ok((action, key, read_body(client, &mut stream, action.max_body_bytes()).await?))
    };
    let late = |_| MALFORMED.because(format!("The request's body did not arrive within {BODY_TIMEOUT:?}."));
    let (action, key, body) = match timeout(BODY_TIMEOUT, read).await.map_err(late)? {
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
    client.slot.set_busy(true);
    let (sqs, channel) = (client.sqs.clone(), Channel { principal, kind: action.quota_channel() });
    if sqs.node.image().features.format_level() < KEEPING_LEVEL {
        let remedy = "raise it with `goatq cluster upgrade`";
        return Err(UNSUPPORTED.because(format!("The SQS API needs format level {KEEPING_LEVEL}; {remedy}.")));
    }
    let user = User { node: sqs.node.clone(), relay: sqs.relay.clone(), channel, peer: client.peer };
    match user.throttle_time() {
        Duration::ZERO => {}
        time if time <= MAX_THROTTLE_WAIT => sleep(time).await,
        time => {
            return Err(THROTTLED.because(format!("This user has exceeded a quota; retry in {} ms.", time.as_millis())));
        }
    }
    let region = signature.map(|signature| signature.region).filter(|region| is_name(region));
    let (origin, region) = (origin(client, &request), region.unwrap_or(DEFAULT_REGION).to_owned());
    let call = Call { sqs, user, key_id, origin, region, waits: client.waits.clone() };
    *client.holder.lock() = call.holder();
    Ok((action, call, body))
}

fn check_headers(client: &Client, action: Option<Action>, request: &Parts) -> Result<Action> {
    // A page that has made its own name resolve to this broker counts as the same origin.
    if !client.port.checks_signatures && request.headers.contains_key(ORIGIN) {
        return Err(ACCESS_DENIED.because("The broker checks no signatures, so it refuses requests from web pages."));
    }
    let unknown = || INVALID_ACTION.because("Send a POST request whose X-Amz-Target is an action of AmazonSQS.");
    action.filter(|_| request.method == Method::POST).ok_or_else(unknown)
}

fn origin(client: &Client, request: &Parts) -> String {
    let header = |name: &str| request.headers.get(name).and_then(|value| value.to_str().ok());
    let is_secure = client.port.tls.is_some() || header("x-forwarded-proto") == Some("https");
    format!("http{}://{:.300}", if is_secure { "s" } else { "" }, header(HOST.as_str()).unwrap_or("localhost"))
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
        if key.expires_ms.is_some_and(|at_ms| at_ms <= self.node.clock.wall_ms()) {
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
    let too_large = || TOO_LARGE.because(format!("The body of this request must be shorter than {limit} bytes."));
    if stream.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let expected = stream.size_hint().exact().map_or(limit, |bytes| bytes as usize);
    let mut bytes = Vec::new();
    let mut lease = None;
    while let Some(frame) = stream.frame().await {
        let frame = frame.map_err(|_| MALFORMED.because("The request's body is incomplete."))?;
        let chunk = frame.into_data().unwrap_or_default();
        if bytes.len() + chunk.len() > limit {
            return Err(too_large());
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
