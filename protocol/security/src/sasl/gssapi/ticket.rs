//! A client's ticket for one broker, from a keytab. It is renewed in the background halfway through its lifetime.
//!
//! The library would renew inside a login, and empties the ticket cache when it does. So renewals alternate between
//! two private caches, and logins use the one that is not being filled.

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::get_current_timestamp;
use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext};
use libgssapi::credential::Cred;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE};
use libgssapi_sys::GSS_C_INITIATE;
use parking_lot::Mutex;

use super::credential::{acquire, rejected, store};
use super::keytab::{Keytab, KeytabName};
use crate::sasl::SaslError;
use crate::sasl::renewal::{Credential, Description, Renewed, Source, Timing};

/// A broker gives a client this long to log in.
const KDC_TIMEOUT: Duration = Duration::from_secs(10);

/// Who obtains tickets.
pub(super) struct Client {
    pub(super) principal: Option<String>,
    pub(super) keytab_name: String,
    pub(super) keytab: Keytab,
}

pub(super) struct Ticket {
    client: Arc<Client>,
    /// `SERVICE@HOST`.
    target: String,
    /// The name of both caches, without the suffix.
    cache: String,
    held: Mutex<Option<Held>>,
}

#[derive(Clone)]
struct Held {
    credential: Cred,
    /// The credential refers to it.
    _keytab: KeytabName,
    is_in_first_cache: bool,
    /// In seconds since 1970.
    expires_at: u64,
}

/// Prepares a login to `target`, which is `SERVICE@HOST`.
pub(super) fn context(credential: Cred, target: &str, flags: CtxFlags) -> Result<ClientCtx, SaslError> {
    let target = Name::new(target.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)).map_err(rejected)?;
    Ok(ClientCtx::new(Some(credential), target, flags, Some(GSS_MECH_KRB5)))
}

impl Ticket {
    pub(super) fn renewed(client: Arc<Client>, target: &str) -> Result<Renewed<Self>, SaslError> {
        let cache =
            format!("MEMORY:{}:{}:{target}", client.principal.as_deref().unwrap_or_default(), client.keytab_name);
        let description = Description {
            credential: Credential::Ticket,
            name: format!("the Kerberos ticket for {target}"),
            settings: cache.clone(),
            timing: Timing::of_server(100, 10_000, KDC_TIMEOUT),
        };
        Renewed::new(description, Self { client, target: target.to_owned(), cache, held: Mutex::default() })
    }

    fn valid(&self) -> Option<Held> {
        self.held.lock().clone().filter(|held| get_current_timestamp() < held.expires_at)
    }

    /// Returns a credential whose cache has a valid ticket, so that a login with it does not contact the KDC.
    pub(super) fn credential(&self) -> Option<Cred> {
        self.valid().map(|held| held.credential)
    }
}

impl Source for Ticket {
    fn renew(&self) -> Result<Duration, SaslError> {
        let previous = self.held.lock().clone();
        let is_in_first_cache = previous.as_ref().is_none_or(|held| !held.is_in_first_cache);
        let cache = format!("{}:{is_in_first_cache}", self.cache);
        let keytab = self.client.keytab.current()?;
        let store = store(&[(c"client_keytab", keytab.name.as_deref()), (c"ccache", Some(&cache))])?;
        let credential = acquire(self.client.principal.as_deref(), GSS_C_INITIATE, &store).map_err(rejected)?;
        // Without mutual authentication, the first step gets the ticket and completes the context.
        let mut context = context(credential.clone(), &self.target, CtxFlags::empty())?;
        let lifetime = context.step(None, None).and_then(|_| context.lifetime());
        let lifetime = lifetime.map_err(|error| SaslError::Rejected(format!("the KDC gave no ticket: {error}")))?;
        let expires_at = get_current_timestamp().saturating_add(lifetime.as_secs());
        // If the KDC fails, the library silently goes on with the old tickets of the cache.
        if lifetime.is_zero() || previous.is_some_and(|held| expires_at <= held.expires_at) {
            return Err(SaslError::Unavailable("the KDC has not issued a new ticket".to_owned()));
        }
        *self.held.lock() = Some(Held { credential, _keytab: keytab, is_in_first_cache, expires_at });
        Ok(lifetime / 2)
    }

    /// The broker may have left the cluster, and the KDC may no longer know it.
    fn is_retried(&self) -> bool {
        self.valid().is_some()
    }
}
