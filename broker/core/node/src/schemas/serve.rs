//! Serves a call of the registry's API on any broker.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use goatq_cluster::inter_broker::SendOnceError;
use goatq_config::schemas::TOPIC;
use goatq_protocol::ErrorCode;
use goatq_registry::{Kind, Outcome, Request, Response};
use goatq_rpc::schema_leader::{ForwardedCall, SchemaLeaderRequest, VERSION};
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::time::{sleep, timeout};

use super::follow::unreachable_leader;
use super::replay::Snapshot;
use super::{Caller, Leadership, Location, Schemas, Unavailable, WriteError, locate};

/// The limit on a request's body, which holds a schema with JSON's escapes.
pub const MAX_BODY_BYTES: usize = 8 << 20;
const MAX_TARGET_BYTES: usize = 16 << 10;
/// Below the 30 seconds that clients commonly wait.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a change is retried. It covers a change of leader.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// Confluent's error codes. Its clients retry them.
pub(super) const STORE_ERROR: i32 = 50001;
const TIMED_OUT: i32 = 50002;
const NO_LEADER: i32 = 50004;
/// Confluent's code for a schema that is too large.
pub(super) const TOO_LARGE: i32 = 42209;

/// A request of the API, as it arrived.
#[derive(Debug, Clone)]
pub struct Call {
    pub caller: Caller,
    pub method: String,
    /// The percent-encoded path and query.
    pub target: String,
    pub body: Bytes,
}

impl Call {
    pub(super) fn parse(&self) -> Result<Request, Response> {
        if self.body.len() > MAX_BODY_BYTES || self.target.len() + self.method.len() > MAX_TARGET_BYTES {
            let message = format!("The limits are {MAX_BODY_BYTES} bytes for a body and {MAX_TARGET_BYTES} for a URL");
            return Err(Response::error(413, message));
        }
        Request::parse(&self.method, &self.target, self.body.clone())
    }

    /// A second deletion fails, or deletes the version that has become the latest.
    fn is_repeatable(&self) -> bool {
        self.method != "DELETE"
    }
}

impl Schemas {
    pub fn call<'a>(self: &'a Arc<Self>, call: &'a Call) -> Pin<Box<dyn Future<Output = Response> + Send + 'a>> {
        Box::pin(async move {
            let response = match call.parse() {
                Ok(request) => timeout(CALL_TIMEOUT, self.route(call, &request)).await.unwrap_or_else(|_| {
                    Response::error(TIMED_OUT, "The request timed out. If it was a change, it may still take effect")
                }),
                Err(response) => response,
            };
            let result = usize::from(response.status >= 400) + usize::from(response.status >= 500);
            self.counters.requests[result].fetch_add(1, Ordering::Relaxed);
            response
        })
    }

    async fn route(self: &Arc<Self>, call: &Call, request: &Request) -> Response {
        let reason = match self.current().await {
            Ok(snapshot) if request.kind() != Kind::Write => {
                return self.evaluate(snapshot, &call.caller, request).await.response;
            }
            Ok(snapshot) => match Box::pin(self.change(snapshot, call, request)).await {
                Ok(response) => {
                    // So that this copy has the change even if the leader fails next.
                    let _ = self.current().await;
                    return response;
                }
                Err(WriteError::Unavailable(reason)) => reason,
                Err(WriteError::Unknown(reason)) => {
                    return Response::error(TIMED_OUT, format!("The change may still take effect: {reason}"));
                }
            },
            Err(reason) => reason,
        };
        self.serve_from_copy(call, request, &reason).await
    }

    /// Responds without the leader. The copy may lack changes, so it cannot tell that something does not exist. A
    /// serializer that registers a known schema succeeds.
    async fn serve_from_copy(self: &Arc<Self>, call: &Call, request: &Request, reason: &Unavailable) -> Response {
        if let Some(snapshot) = self.snapshot() {
            let outcome = self.evaluate(snapshot, &call.caller, request).await;
            if outcome.records.is_empty() && (outcome.response.status < 300 || outcome.denied.is_some()) {
                return outcome.response;
            }
        }
        Response::error(NO_LEADER, format!("The registry is unavailable: {reason}"))
    }

    /// Runs the rules, on a thread unless the request is cheap.
    pub(super) async fn evaluate(
        self: &Arc<Self>,
        snapshot: Arc<Snapshot>,
        caller: &Caller,
        request: &Request,
    ) -> Outcome {
        if request.kind() == Kind::Read {
            return self.decide(&snapshot, caller, request);
        }
        let caller = caller.clone();
        let request = request.clone();
        let holder = caller.holder();
        let work = move |schemas: &Self| schemas.decide(&snapshot, &caller, &request);
        match self.on_thread(&self.computing, holder, 0, work).await {
            Ok(Some(outcome)) => outcome,
            Ok(None) => {
                Response::error(500, "The registry failed on this request. The broker's log has the details").into()
            }
            Err(error) => {
                let remedy = "Use a smaller schema, or raise validation in memory.limits";
                Response::error(TOO_LARGE, format!("This request {error}. {remedy}")).into()
            }
        }
    }

    /// Has the leader make a change, and retries while that is safe.
    async fn change(
        self: &Arc<Self>,
        snapshot: Arc<Snapshot>,
        call: &Call,
        request: &Request,
    ) -> Result<Response, WriteError> {
        if snapshot.history.is_none() {
            // Only a valid change creates the topic, so that a mirror or a restore can create it instead.
            let outcome = self.evaluate(snapshot, &call.caller, request).await;
            if outcome.records.is_empty() {
                return Ok(outcome.response);
            }
            let created = self.parts.auto_create.schemas().await;
            created.map_err(|error| Unavailable::new(format_args!("cannot create {TOPIC}: {error}")))?;
        }
        let started = tokio::time::Instant::now();
        let mut unknown = None;
        let mut backoff = ExponentialBackoff::CLIENT_REQUEST;
        loop {
            let error = match self.attempt(call).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if let WriteError::Unknown(reason) = &error {
                unknown = Some(reason.clone());
            }
            if started.elapsed() > RETRY_TIME || (unknown.is_some() && !call.is_repeatable()) {
                return Err(unknown.map_or(error, WriteError::Unknown));
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn attempt(self: &Arc<Self>, call: &Call) -> Result<Response, WriteError> {
        let location = locate(&self.parts.applied.image())?;
        let Location { leader, leadership, .. } =
            location.ok_or_else(|| Unavailable::new(format_args!("{TOPIC} was deleted")))?;
        if leader == self.parts.node_id {
            return self.write(leadership, call).await;
        }
        let (_slot, request) = (self.forwarding.acquire().await, forwarded(leadership, call));
        let sent = match call.is_repeatable() {
            true => self.parts.peers.send(leader, &request, VERSION).await.map_err(SendOnceError::NoResponse),
            false => self.parts.peers.send_once(leader, &request, VERSION).await,
        };
        let response = sent.map_err(|error| match error {
            SendOnceError::NotSent(error) => WriteError::Unavailable(unreachable_leader(leader, &error)),
            SendOnceError::NoResponse(error) => WriteError::Unknown(unreachable_leader(leader, &error).0),
        })?;
        let reason = response.error_message.unwrap_or_default().to_string();
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => Ok(Response { status: response.status.unsigned_abs(), body: response.body }),
            Some(ErrorCode::RequestTimedOut) => Err(WriteError::Unknown(reason)),
            _ => Err(Unavailable(reason).into()),
        }
    }
}

fn forwarded(leadership: Leadership, call: &Call) -> SchemaLeaderRequest {
    let call = ForwardedCall {
        principal: call.caller.principal.as_str().into(),
        peer: call.caller.peer.to_string().into(),
        listener: call.caller.listener.as_str().into(),
        method: call.method.as_str().into(),
        target: call.target.as_str().into(),
        body: call.body.clone(),
        groups: call.caller.groups.principals().to_vec(),
        groups_only_deny: call.caller.groups.only_deny(),
    };
    SchemaLeaderRequest { topic_id: leadership.topic_id, leader_epoch: leadership.epoch, offset: -1, call: Some(call) }
}
