//! The authentication state of a connection.
//!
//! On a SASL listener, only ApiVersions and the SASL APIs are served until authentication completes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use goatq_protocol::ApiKey;
use parking_lot::Mutex;

use super::users::Exchange;

/// Maximum request size in bytes before authentication: Kafka's `sasl.server.max.receive.size`.
const MAX_UNAUTHENTICATED_REQUEST: usize = 512 << 10;

/// The authentication state of one connection.
#[derive(Debug)]
pub struct Login {
    /// Set once the peer has authenticated.
    principal: OnceLock<String>,
    step: Mutex<Step>,
    /// The client used SaslHandshake v0, so its tokens have no request header.
    raw_tokens: AtomicBool,
}

#[derive(Debug)]
enum Step {
    /// Waiting for the peer to choose a mechanism.
    Handshake,
    /// The SASL exchange is in progress.
    Exchange(Exchange),
    /// Authentication has succeeded or failed.
    Finished,
}

impl Login {
    /// The principal on listeners without authentication.
    pub const ANONYMOUS: &str = "User:ANONYMOUS";

    /// Creates the state of a new connection, which is anonymous unless authentication is required.
    pub fn new(is_required: bool) -> Self {
        let (principal, step) = match is_required {
            true => (OnceLock::new(), Step::Handshake),
            false => (Self::ANONYMOUS.to_owned().into(), Step::Finished),
        };
        Self { principal, step: Mutex::new(step), raw_tokens: AtomicBool::new(false) }
    }

    /// Creates the state of a connection that a client certificate has authenticated.
    pub(crate) fn of_certificate(user: &str) -> Self {
        Self { principal: format!("User:{user}").into(), ..Self::new(false) }
    }

    /// Returns the principal as `Type:name`, or an empty string before authentication.
    pub fn principal(&self) -> &str {
        self.principal.get().map_or("", String::as_str)
    }

    /// Returns whether the peer has authenticated or does not need to.
    pub fn is_done(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Whether authentication ended without a principal. Call it between requests: a handler takes the exchange out.
    pub(crate) fn has_failed(&self) -> bool {
        !self.is_done() && matches!(*self.step.lock(), Step::Finished)
    }

    /// Treats every frame as a SASL token until authentication ends.
    pub(crate) fn use_raw_tokens(&self) {
        self.raw_tokens.store(true, Ordering::Relaxed);
    }

    /// Whether the next frame is a SASL token instead of a request.
    pub(crate) fn expects_raw_token(&self) -> bool {
        !self.is_done() && self.raw_tokens.load(Ordering::Relaxed)
    }

    /// Returns this connection's maximum request size, given the `limit` for authenticated clients.
    pub(crate) fn max_request_size(&self, limit: usize) -> usize {
        if self.is_done() { limit } else { limit.min(MAX_UNAUTHENTICATED_REQUEST) }
    }

    /// Returns whether this API is allowed in the current state.
    pub(crate) fn admits(&self, key: ApiKey) -> bool {
        self.is_done()
            || match *self.step.lock() {
                Step::Handshake => matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake),
                Step::Exchange(_) => matches!(key, ApiKey::SaslAuthenticate | ApiKey::SaslHandshake),
                Step::Finished => false,
            }
    }

    /// Starts or continues a SASL exchange. `None`, as for an unsupported mechanism, ends authentication with no second
    /// attempt.
    pub(crate) fn begin(&self, exchange: Option<Exchange>) {
        *self.step.lock() = exchange.map_or(Step::Finished, Step::Exchange);
    }

    /// Takes the SASL exchange in progress, if any. Pass it back to [`Self::begin`] to continue; otherwise
    /// authentication ends.
    pub(crate) fn take(&self) -> Option<Exchange> {
        match std::mem::replace(&mut *self.step.lock(), Step::Finished) {
            Step::Exchange(exchange) => Some(exchange),
            Step::Handshake | Step::Finished => None,
        }
    }

    /// Marks the peer as authenticated as `user`.
    pub(crate) fn set_authenticated(&self, user: &str) {
        self.principal.get_or_init(|| format!("User:{user}"));
    }
}
