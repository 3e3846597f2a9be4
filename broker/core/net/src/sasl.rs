//! The broker's side of SaslHandshake and SaslAuthenticate, with re-authentication (KIP-368).
//!
//! It needs no running node, because nodes authenticate each other before they can form a quorum.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_auth::audit::{Actor, AuditLog};
use goatq_auth::mechanisms::{EnabledMechanism, MAX_VERIFICATIONS, Verifier};
use goatq_auth::users::{Exchange, INVALID_TOKEN, Identity, SaslStep, StepResult, Users};
use goatq_metadata::image::SharedImage;
use goatq_protocol::frame::encode_response;
use goatq_protocol::header::RequestHeader;
use goatq_protocol::message::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use goatq_protocol::wire::{DecodeError, Versioned};
use goatq_protocol::{ApiKey, ErrorCode};
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::log_limiter::LogLimiter;
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::threads::offload::Offload;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{CloseReason, ConnectionInfo, Outcome, Reply, Started};

/// Authenticates a node's connections.
pub struct SaslServer {
    pub users: Arc<Users>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    audit: Arc<AuditLog>,
    offload: Offload,
    http_slots: Arc<Semaphore>,
    failure_log: Mutex<LogLimiter>,
}

fn error_response(error: ErrorCode, message: &'static str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse { error_code: error.code(), error_message: Some(message.into()), ..Default::default() }
}

fn reply(chunks: impl IntoIterator<Item = Bytes>) -> Outcome {
    Outcome::Reply(Reply { chunks: chunks.into_iter().map(Into::into).collect(), ..Reply::default() })
}

impl SaslServer {
    pub fn new(
        users: Users,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        audit: Arc<AuditLog>,
        offload: Offload,
    ) -> Self {
        let users = Arc::new(users);
        let http_slots = Arc::new(Semaphore::new(MAX_VERIFICATIONS));
        Self { users, clock, metrics, audit, offload, http_slots, failure_log: Mutex::default() }
    }

    /// Whether the peer has authenticated or need not, and its session has not ended.
    pub fn has_session(&self, connection: &ConnectionInfo) -> bool {
        connection.login.has_session(|| self.clock.monotonic())
    }

    /// Checks that the connection's authentication state allows a request.
    pub fn admit(&self, connection: &ConnectionInfo, key: ApiKey) -> Result<(), CloseReason> {
        if self.has_session(connection) || connection.login.admits_without_session(key) {
            Ok(())
        } else if connection.login.is_done() {
            Err(CloseReason::InvalidRequest(format!(
                "{key} after the SASL session expired; the client must log in again"
            )))
        } else {
            Err(CloseReason::NotProved(key))
        }
    }

    /// Serves a SaslHandshake v1 or SaslAuthenticate frame while the node is starting. Returns `None` for other frames.
    pub fn serve(
        self: &Arc<Self>,
        connection: &Arc<ConnectionInfo>,
        frame: &Bytes,
        image: SharedImage,
    ) -> Option<Started> {
        let (header, body) = RequestHeader::decode(frame.clone()).ok()?;
        let RequestHeader { api_key, api_version: version, correlation_id, .. } = header;
        if !matches!((api_key, version), (ApiKey::SaslHandshake, 1) | (ApiKey::SaslAuthenticate, 0..=2)) {
            return None;
        }
        let server = self.clone();
        let connection = connection.clone();
        let respond = async move {
            server.admit(&connection, api_key)?;
            let invalid = |error: DecodeError| CloseReason::InvalidRequest(error.to_string());
            let encoded = if api_key == ApiKey::SaslHandshake {
                let request = SaslHandshakeRequest::from_bytes(body, version).map_err(invalid)?;
                encode_response(
                    correlation_id,
                    &server.handshake(&connection, &request.mechanism, version).await,
                    version,
                )
            } else {
                let request = SaslAuthenticateRequest::from_bytes(body, version).map_err(invalid)?;
                let response = server.authenticate(&connection, request.auth_bytes, image).await;
                encode_response(correlation_id, &response, version)
            };
            encoded.map_err(|error| CloseReason::Encode(error.to_string()))
        };
        Some(Started::Alone(Box::pin(async { respond.await.map_or_else(Outcome::Close, reply) })))
    }

    /// Starts authentication or re-authentication by the named mechanism.
    pub async fn handshake(&self, connection: &ConnectionInfo, name: &str, version: i16) -> SaslHandshakeResponse {
        let login = &connection.login;
        let illegal = SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() };
        if let Some(exchange) = login.take() {
            self.fail(connection, Some(&exchange), "second SaslHandshake request").await;
            return illegal;
        }
        if login.is_done() && (version == 0 || !login.begin_reauthentication(self.clock.monotonic())) {
            return illegal;
        }
        let enabled = self.users.config.listeners.get(&connection.listener).map_or(&[][..], Vec::as_slice);
        let mechanisms = enabled.iter().map(|mechanism| mechanism.name().into()).collect();
        let Some(selected) = enabled.iter().find(|mechanism| mechanism.name() == name) else {
            self.fail(connection, None, "the client's mechanism is not in sasl.enabled.mechanisms").await;
            return SaslHandshakeResponse { error_code: ErrorCode::UnsupportedSaslMechanism.code(), mechanisms };
        };
        login.begin(Exchange::new(selected.clone()));
        if version == 0 {
            login.use_raw_tokens();
        }
        SaslHandshakeResponse { error_code: ErrorCode::None.code(), mechanisms }
    }

    /// Advances the exchange by one client token.
    pub async fn authenticate(
        &self,
        connection: &ConnectionInfo,
        token: Bytes,
        image: SharedImage,
    ) -> SaslAuthenticateResponse {
        let Some(exchange) = connection.login.take() else {
            let message = "No SASL authentication is in progress on this connection.";
            return error_response(ErrorCode::IllegalSaslState, message);
        };
        let mechanism = exchange.mechanism.clone();
        let (step, exchange) = self.step(exchange, token, image).await;
        let auth_bytes = match step {
            Ok(SaslStep::Challenge(challenge)) => challenge,
            Ok(SaslStep::Complete(auth_bytes, identity)) => {
                if let Some(session_lifetime_ms) = self.open_session(connection, &mechanism, &identity) {
                    return SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() };
                }
                let message = "Re-authentication cannot change the principal or the mechanism.";
                self.fail(connection, Some(&exchange), message).await;
                return error_response(ErrorCode::SaslAuthenticationFailed, message);
            }
            Ok(SaslStep::TokenRejected(reason)) => {
                self.on_failure(connection, Some(&exchange), reason).await;
                INVALID_TOKEN.into()
            }
            Ok(SaslStep::RejectionAcknowledged) => {
                connection.login.fail();
                return error_response(ErrorCode::SaslAuthenticationFailed, INVALID_TOKEN);
            }
            Err(reason) => {
                self.fail(connection, Some(&exchange), reason).await;
                let message = match mechanism.verifier {
                    Verifier::Plain(_) | Verifier::Scram { .. } => {
                        "Authentication failed: unknown user or wrong password."
                    }
                    _ => "Authentication failed: invalid credentials. The broker's log has the cause.",
                };
                return error_response(ErrorCode::SaslAuthenticationFailed, message);
            }
        };
        connection.login.begin(exchange);
        SaslAuthenticateResponse { auth_bytes, ..Default::default() }
    }

    /// A login that waits for a new signing key holds no slot, so that it delays no other.
    async fn step(&self, mut exchange: Box<Exchange>, token: Bytes, image: SharedImage) -> (StepResult, Box<Exchange>) {
        let slots = exchange.mechanism.slots.clone();
        loop {
            let token = token.clone();
            let image = image.clone();
            let step =
                move |users: &Users, now_ms| (users.authenticate(&mut exchange, &token, &image, now_ms), exchange);
            let result;
            (result, exchange) = self.verify(&slots, step).await;
            if !exchange.await_key().await {
                return (result, exchange);
            }
        }
    }

    /// Handles a token that follows SaslHandshake v0. This framing has no error code, so a failure gets no response.
    /// Neither does the last token of GSSAPI.
    pub async fn authenticate_raw(&self, connection: &ConnectionInfo, token: Bytes, image: SharedImage) -> Outcome {
        let challenge = self.authenticate(connection, token, image).await.auth_bytes;
        if connection.login.has_failed() || connection.login.mechanism() == Some("GSSAPI") {
            return Outcome::NoReply;
        }
        match i32::try_from(challenge.len()) {
            Ok(length) => reply([[&length.to_be_bytes()[..], &challenge].concat().into()]),
            Err(_) => Outcome::Close(CloseReason::Encode("the SASL challenge is too long".to_owned())),
        }
    }

    /// Checks a PLAIN or SCRAM user's password for the HTTP port.
    pub async fn verify_password(&self, user: &str, password: &str, image: SharedImage) -> Option<Identity> {
        let user = user.to_owned();
        let password = password.to_owned();
        let check = move |users: &Users, _| users.has_password(&user, &password, &image).then(|| Identity::user(&user));
        self.delay_failure(self.verify(&self.http_slots, check).await).await
    }

    /// Checks a bearer token for the HTTP port.
    pub async fn verify_bearer(&self, token: &str) -> Option<Identity> {
        self.delay_failure(self.bearer_identity(token).await).await
    }

    async fn bearer_identity(&self, token: &str) -> Option<Identity> {
        let check = |may_fetch| {
            let token = token.to_owned();
            self.verify(&self.http_slots, move |users, now_ms| users.bearer_identity(&token, now_ms, may_fetch))
        };
        let fetches = match check(true).await {
            Ok(user) => return Some(user),
            Err(fetches) => fetches,
        };
        for mut fetch in fetches {
            while fetch.next().await {
                if let Ok(user) = check(false).await {
                    return Some(user);
                }
            }
        }
        None
    }

    async fn delay_failure(&self, user: Option<Identity>) -> Option<Identity> {
        if user.is_none() {
            tokio::time::sleep(self.users.failure_delay).await;
        }
        user
    }

    /// Runs a check, which may derive keys or use Kerberos, off the network thread.
    async fn verify<T: Send + 'static>(
        &self,
        slots: &Arc<Semaphore>,
        check: impl FnOnce(&Users, i64) -> T + Send + 'static,
    ) -> T {
        let slot = slots.clone().acquire_owned().await;
        let users = self.users.clone();
        let now_ms = self.clock.wall_ms();
        let work = move || {
            let _slot = slot;
            check(&users, now_ms)
        };
        self.offload.run(work).await
    }

    /// Returns `session_lifetime_ms`, or `None` if the connection belongs to another principal or mechanism.
    fn open_session(
        &self,
        connection: &ConnectionInfo,
        mechanism: &EnabledMechanism,
        identity: &Identity,
    ) -> Option<i64> {
        let remaining_ms = identity.expiry_ms.map(|expiry_ms| expiry_ms.saturating_sub(self.clock.wall_ms()).max(1));
        let remaining = remaining_ms.map(|ms| Duration::from_millis(ms.unsigned_abs()));
        let lifetime = remaining.into_iter().chain(mechanism.max_session).min();
        let end = lifetime.map(|lifetime| self.clock.monotonic().saturating_add(lifetime));
        if !connection.login.open_session(identity, mechanism.name(), end, &self.users.revocations) {
            return None;
        }
        self.metrics.network.listener(&connection.listener).logins.add(1);
        self.audit.login(connection.actor(), mechanism.name());
        Some(lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX)))
    }

    /// Reports a failure, and has the connection closed after the response.
    async fn fail(&self, connection: &ConnectionInfo, exchange: Option<&Exchange>, reason: impl Display) {
        connection.login.fail();
        self.on_failure(connection, exchange, reason).await;
    }

    /// Counts and logs a failed authentication, then delays the response.
    async fn on_failure(&self, connection: &ConnectionInfo, exchange: Option<&Exchange>, reason: impl Display) {
        let peer = connection.peer;
        let listener = &connection.listener;
        let (mechanism, principal) =
            exchange.map_or(("", ""), |exchange| (exchange.mechanism.name(), &exchange.claimed));
        self.metrics.network.listener(listener).failed_logins.add(1);
        self.audit.login_failed(Actor { principal, ..connection.actor() }, mechanism, &reason);
        let suppressed = self.failure_log.lock().on_line("login", self.clock.monotonic());
        if let Some(suppressed) = suppressed {
            tracing::warn!(%peer, listener, reason = reason.to_string(), suppressed, "SASL authentication failed");
        }
        tokio::time::sleep(self.users.failure_delay).await;
    }
}
