//! What the peer of a connection has proved so far.
//!
//! On a listener with SASL nothing is answered before it is over but ApiVersions, and what belongs to it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use goatq_protocol::ApiKey;
use parking_lot::Mutex;

use super::users::Exchange;

/// Longest request of a peer that has yet to say who it is, bytes: Kafka's `sasl.server.max.receive.size`.
const LONGEST: usize = 512 << 10;

/// See the module.
#[derive(Debug)]
pub struct Login {
    /// There once it is proved.
    principal: OnceLock<String>,
    step: Mutex<Step>,
    /// The client used SaslHandshake v0, so its tokens have no request header.
    raw_tokens: AtomicBool,
}

#[derive(Debug)]
enum Step {
    /// The peer has to name a mechanism.
    Handshake,
    /// It has, and goes by it.
    Exchange(Exchange),
    /// It has proved who it is, or failed to.
    Over,
}

impl Login {
    /// The principal of a peer that nobody asks who it is.
    pub const ANONYMOUS: &str = "User:ANONYMOUS";

    /// The peer may be anybody, or has to prove who it is.
    pub fn new(is_required: bool) -> Self {
        let (principal, step) = match is_required {
            true => (OnceLock::new(), Step::Handshake),
            false => (Self::ANONYMOUS.to_owned().into(), Step::Over),
        };
        Self { principal, step: Mutex::new(step), raw_tokens: AtomicBool::new(false) }
    }

    /// Who it is, as `Type:name`; empty until it is proved.
    pub fn principal(&self) -> &str {
        self.principal.get().map_or("", String::as_str)
    }

    /// Whether the peer may ask for what it wants.
    pub fn is_done(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Whether authentication ended without a principal. Call it between requests: a handler takes the exchange out.
    pub(crate) fn has_failed(&self) -> bool {
        !self.is_done() && matches!(*self.step.lock(), Step::Over)
    }

    /// Treats every frame as a SASL token until authentication ends.
    pub(crate) fn use_raw_tokens(&self) {
        self.raw_tokens.store(true, Ordering::Relaxed);
    }

    /// Whether the next frame is a SASL token instead of a request.
    pub(crate) fn expects_raw_token(&self) -> bool {
        !self.is_done() && self.raw_tokens.load(Ordering::Relaxed)
    }

    /// Longest request that is taken, of `most` bytes that others may send.
    pub(crate) fn longest_request(&self, most: usize) -> usize {
        if self.is_done() { most } else { most.min(LONGEST) }
    }

    /// Whether a request may be answered now.
    pub(crate) fn admits(&self, key: ApiKey) -> bool {
        self.is_done()
            || match *self.step.lock() {
                Step::Handshake => matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake),
                Step::Exchange(_) => matches!(key, ApiKey::SaslAuthenticate | ApiKey::SaslHandshake),
                Step::Over => false,
            }
    }

    /// The peer has named a mechanism; without one that is served it gets no second chance.
    pub(crate) fn begin(&self, exchange: Option<Exchange>) {
        *self.step.lock() = exchange.map_or(Step::Over, Step::Exchange);
    }

    /// Takes the SASL exchange in progress, if any. Pass it back to [`Self::begin`] to continue; otherwise
    /// authentication ends.
    pub(crate) fn take(&self) -> Option<Exchange> {
        match std::mem::replace(&mut *self.step.lock(), Step::Over) {
            Step::Exchange(exchange) => Some(exchange),
            Step::Handshake | Step::Over => None,
        }
    }

    /// The peer is this user.
    pub(crate) fn prove(&self, user: &str) {
        self.principal.get_or_init(|| format!("User:{user}"));
    }
}
