//! The authentication state of a connection.
//!
//! On a SASL listener, only ApiVersions and the SASL APIs are served until authentication completes. A session may
//! have an end, after which the client must re-authenticate as the same principal (KIP-368).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use goatq_protocol::ApiKey;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::groups::Groups;
use super::revocations::{Revocation, Revocations, StoredCredential};
use super::users::{Exchange, Identity};

/// Maximum request size in bytes before authentication: Kafka's `sasl.server.max.receive.size`.
const MAX_UNAUTHENTICATED_REQUEST: usize = 512 << 10;
/// Minimum time between a connection's re-authentications, as in Kafka.
const MIN_REAUTHENTICATION_INTERVAL: Duration = Duration::from_secs(1);
/// The end of a session that does not expire.
const NEVER: u64 = u64::MAX;

/// The authentication state of one connection.
#[derive(Debug)]
pub struct Login {
    /// Set once the peer has authenticated.
    principal: OnceLock<String>,
    /// When the session ends on the monotonic clock. Zero while the peer authenticates, and after a failure.
    session_end_ms: AtomicU64,
    has_failed: AtomicBool,
    /// Whether the session has a stored credential, so that other connections need no lock to find out.
    is_revocable: AtomicBool,
    /// Whether the session has groups, for the same reason.
    has_groups: AtomicBool,
    sasl: Mutex<SaslState>,
    /// The client used SaslHandshake v0, so its tokens have no request header.
    raw_tokens: AtomicBool,
}

#[derive(Debug, Default)]
struct SaslState {
    exchange: Option<Box<Exchange>>,
    /// The mechanism of the first session.
    mechanism: Option<&'static str>,
    used_delegation_token: bool,
    /// Those of the latest session. A new token may have other groups.
    groups: Groups,
    revocation: Option<Revocation>,
    next_reauthentication: Duration,
}

impl Login {
    /// The principal on listeners without authentication.
    pub const ANONYMOUS: &str = "User:ANONYMOUS";

    /// Creates the state of a new connection, which is anonymous unless authentication is required.
    pub fn new(is_required: bool) -> Self {
        Self {
            principal: if is_required { OnceLock::new() } else { Self::ANONYMOUS.to_owned().into() },
            session_end_ms: AtomicU64::new(if is_required { 0 } else { NEVER }),
            has_failed: AtomicBool::new(false),
            is_revocable: AtomicBool::new(false),
            has_groups: AtomicBool::new(false),
            sasl: Mutex::default(),
            raw_tokens: AtomicBool::new(false),
        }
    }

    /// Creates the state of a connection that a client certificate has authenticated.
    pub fn of_certificate(user: &str) -> Self {
        Self { principal: format!("User:{user}").into(), ..Self::new(false) }
    }

    /// Creates the state for an HTTP user's request. The HTTP port has authenticated the user.
    pub fn vouched_for(principal: &str, groups: Groups) -> Self {
        let login = Self::of_certificate(principal.strip_prefix("User:").unwrap_or(principal));
        login.set_groups(&mut login.sasl.lock(), groups);
        login
    }

    fn set_groups(&self, sasl: &mut SaslState, groups: Groups) {
        self.has_groups.store(!groups.principals().is_empty(), Ordering::Relaxed);
        sasl.groups = groups;
    }

    pub fn groups(&self) -> Groups {
        if self.has_groups.load(Ordering::Relaxed) { self.sasl.lock().groups.clone() } else { Groups::default() }
    }

    /// Returns the principal as `Type:name`, or an empty string before authentication.
    pub fn principal(&self) -> &str {
        self.principal.get().map_or("", String::as_str)
    }

    /// Returns whether the peer has authenticated or does not need to.
    pub fn is_done(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Whether the peer has yet to complete its authentication or re-authentication.
    pub fn is_pending(&self) -> bool {
        self.session_end_ms.load(Ordering::Relaxed) == 0
    }

    /// Whether authentication or re-authentication has failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Ends authentication, with no second attempt.
    pub fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Treats every frame as a SASL token until authentication ends.
    pub fn use_raw_tokens(&self) {
        self.raw_tokens.store(true, Ordering::Relaxed);
    }

    /// Whether the next frame is a SASL token instead of a request.
    pub fn expects_raw_token(&self) -> bool {
        !self.is_done() && self.raw_tokens.load(Ordering::Relaxed)
    }

    /// Returns this connection's maximum request size, given the `limit` for authenticated clients.
    pub fn max_request_size(&self, limit: usize) -> usize {
        if self.is_done() { limit } else { limit.min(MAX_UNAUTHENTICATED_REQUEST) }
    }

    /// Whether the peer may send any request. Reads the clock only if the session can expire.
    pub fn has_session(&self, now: impl FnOnce() -> Duration) -> bool {
        let end_ms = self.session_end_ms.load(Ordering::Relaxed);
        end_ms == NEVER || now() < Duration::from_millis(end_ms)
    }

    /// Whether this API is the next step towards a session.
    pub fn admits_without_session(&self, key: ApiKey) -> bool {
        let has_exchange = self.sasl.lock().exchange.is_some();
        !self.has_failed()
            && match key {
                ApiKey::SaslHandshake => true,
                ApiKey::SaslAuthenticate => has_exchange,
                ApiKey::ApiVersions => !has_exchange && !self.is_done(),
                _ => false,
            }
    }

    /// Ends the session for re-authentication. Returns `false` if it does not expire, or was just re-authenticated.
    pub fn begin_reauthentication(&self, now: Duration) -> bool {
        let mut sasl = self.sasl.lock();
        if self.session_end_ms.load(Ordering::Relaxed) == NEVER || now < sasl.next_reauthentication {
            return false;
        }
        sasl.next_reauthentication = now + MIN_REAUTHENTICATION_INTERVAL;
        self.session_end_ms.store(0, Ordering::Relaxed);
        true
    }

    /// Starts or continues a SASL exchange.
    pub fn begin(&self, exchange: Box<Exchange>) {
        self.sasl.lock().exchange = Some(exchange);
    }

    /// Takes the SASL exchange in progress, if any. Pass it back to [`Self::begin`] to continue.
    pub fn take(&self) -> Option<Box<Exchange>> {
        self.sasl.lock().exchange.take()
    }

    /// Opens a session until `end`. Returns `false` if an earlier session had another principal or mechanism.
    pub fn open_session(
        &self,
        identity: &Identity,
        mechanism: &'static str,
        end: Option<Duration>,
        revocations: &Revocations,
    ) -> bool {
        let mut sasl = self.sasl.lock();
        let principal = self.principal.get_or_init(|| identity.principal.clone());
        if *principal != identity.principal || *sasl.mechanism.get_or_insert(mechanism) != mechanism {
            return false;
        }
        self.set_groups(&mut sasl, identity.groups.clone());
        sasl.used_delegation_token = matches!(identity.stored, Some(StoredCredential::Token(_)));
        sasl.revocation = identity.stored.clone().map(|credential| revocations.follow(credential));
        self.is_revocable.store(sasl.revocation.is_some(), Ordering::Relaxed);
        let end_ms = end.and_then(|end| u64::try_from(end.as_millis()).ok());
        self.session_end_ms.store(end_ms.unwrap_or(NEVER), Ordering::Relaxed);
        true
    }

    /// Returns when this node learned that the session's SCRAM user or delegation token was deleted.
    pub fn revoked_at(&self) -> Option<Instant> {
        if !self.is_revocable.load(Ordering::Relaxed) {
            return None;
        }
        self.sasl.lock().revocation.as_ref()?.time()
    }

    /// Returns the SASL mechanism, once the peer has authenticated by one.
    pub fn mechanism(&self) -> Option<&'static str> {
        self.sasl.lock().mechanism
    }

    pub fn used_delegation_token(&self) -> bool {
        self.sasl.lock().used_delegation_token
    }
}
