//! Both sides of the exchange: they establish a Kerberos context, then agree to use no security layer.
//!
//! Each exchange acquires its credential anew, so a replaced keytab or a renewed ticket needs no restart.

use std::ffi::{CStr, CString};
use std::fmt::Display;

use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx};
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL};
use libgssapi_sys::{GSS_C_ACCEPT, GSS_C_INITIATE};

use super::credential::acquire;
use super::{Accepted, ShortNameRules};
use crate::Properties;
use crate::sasl::jaas::{LoginModule, system_property};
use crate::sasl::{SaslError, read_text, setting};

/// The offer and the choice of no security layer, with a buffer size of zero.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

type Store = Vec<(&'static CStr, CString)>;

fn rejected(reason: impl Display) -> SaslError {
    SaslError::Rejected(format!("Kerberos authentication failed: {reason}"))
}

fn store(options: &[(&'static CStr, Option<&str>)]) -> Result<Store, SaslError> {
    let set = options.iter().filter_map(|(key, value)| Some((*key, (*value)?.trim_start_matches("file:"))));
    let converted: Result<_, _> = set.map(|(key, value)| CString::new(value).map(|value| (key, value))).collect();
    converted.map_err(|_| SaslError::Config("a Kerberos setting contains a NUL character".to_owned()))
}

/// Checks that the keytab has a key for the principal. Does not contact the KDC.
fn check_keytab(principal: Option<&str>, keytab: Option<&str>) -> Result<Store, SaslError> {
    let store = store(&[(c"keytab", keytab)])?;
    let keytab = keytab.unwrap_or("of KRB5_KTNAME");
    let invalid = |error| SaslError::Config(format!("cannot use the keytab {keytab}: {error}"));
    acquire(principal, GSS_C_ACCEPT, &store).map(|_| store).map_err(invalid)
}

/// Returns `default_realm` of Java's `krb5.conf` if `KAFKA_OPTS` names one, and otherwise that of the library's.
fn default_realm() -> Option<String> {
    if let Some(path) = system_property("java.security.krb5.conf") {
        let text = read_text(&path).ok()?;
        let mut settings = text.lines().filter_map(|line| line.split_once('='));
        return settings.find(|(key, _)| key.trim() == "default_realm").map(|(_, realm)| realm.trim().to_owned());
    }
    let name = Name::new(b"user", Some(GSS_NT_KRB5_PRINCIPAL)).ok()?.canonicalize(Some(GSS_MECH_KRB5)).ok()?;
    realm_of(std::str::from_utf8(&name.display_name().ok()?).ok()?)
}

fn realm_of(principal: &str) -> Option<String> {
    principal.split_once('@').map(|(_, realm)| realm.to_owned())
}

/// A broker's Kerberos identity.
#[derive(Debug)]
pub struct Acceptor {
    /// `None` accepts tickets for any principal in the keytab.
    principal: Option<String>,
    store: Store,
    rules: ShortNameRules,
}

/// The broker's side of one exchange.
#[derive(Debug)]
pub struct AcceptorExchange {
    context: ServerCtx,
    has_offered: bool,
}

impl Acceptor {
    /// Reads the options `keyTab` and `principal`, and checks the keytab.
    ///
    /// # Errors
    /// The keytab is unusable, or a setting is invalid.
    pub fn new(properties: &Properties, module: &LoginModule) -> Result<Self, SaslError> {
        let missing = || SaslError::Config("GSSAPI needs a Krb5LoginModule with keyTab and principal".to_owned());
        let principal = Some(module.option("principal").ok_or_else(missing)?).filter(|name| *name != "*");
        let realm = default_realm().or_else(|| realm_of(principal?)).unwrap_or_default();
        let rules = setting(properties, "sasl.kerberos.principal.to.local.rules").unwrap_or("DEFAULT");
        Ok(Self {
            principal: principal.map(str::to_owned),
            store: check_keytab(principal, module.option("keyTab"))?,
            rules: ShortNameRules::new(rules, &realm)?,
        })
    }

    /// Processes a client's token. `exchange` is `None` for the first. Blocks on files, but never on the KDC.
    ///
    /// # Errors
    /// The token is invalid, or no rule maps the client's principal.
    pub fn step(&self, exchange: &mut Option<AcceptorExchange>, token: &[u8]) -> Result<Accepted, SaslError> {
        let AcceptorExchange { context, has_offered } = match exchange {
            Some(exchange) => exchange,
            None => {
                let credential = acquire(self.principal.as_deref(), GSS_C_ACCEPT, &self.store).map_err(rejected)?;
                exchange.insert(AcceptorExchange { context: ServerCtx::new(Some(credential)), has_offered: false })
            }
        };
        if !context.is_complete()
            && let Some(challenge) = context.step(token, None).map_err(rejected)?
        {
            return Ok(Accepted::Challenge(challenge.to_vec()));
        }
        if !std::mem::replace(has_offered, true) {
            return Ok(Accepted::Challenge(context.wrap(false, &NO_SECURITY_LAYER).map_err(rejected)?.to_vec()));
        }
        // An authorization id may follow. As in Kafka, the ticket alone decides who the client is.
        if context.unwrap(token).map_err(rejected)?.first() != NO_SECURITY_LAYER.first() {
            return Err(rejected("the client requires a security layer"));
        }
        let name = context.source_name().and_then(|name| name.display_name()).map_err(rejected)?;
        let name = std::str::from_utf8(&name).map_err(rejected)?;
        let unmapped = || rejected(format!("sasl.kerberos.principal.to.local.rules gives no user name for {name:?}"));
        self.rules.apply(name).map(Accepted::User).ok_or_else(unmapped)
    }
}

pub(in crate::sasl) struct Initiator {
    principal: Option<String>,
    service: String,
    store: Store,
}

pub(in crate::sasl) struct InitiatorExchange {
    context: ClientCtx,
    has_chosen: bool,
}

impl Initiator {
    pub(in crate::sasl) fn new(properties: &Properties, module: &LoginModule) -> Result<Self, SaslError> {
        let value = |option, key| module.option(option).or(setting(properties, key));
        let principal = value("principal", "sasl.kerberos.principal");
        let service = value("serviceName", "sasl.kerberos.service.name").unwrap_or("kafka").to_owned();
        let store = match value("keyTab", "sasl.kerberos.keytab") {
            Some(keytab) => {
                check_keytab(principal, Some(keytab))?;
                // The library obtains and refreshes tickets. A private cache leaves the user's untouched.
                let cache = format!("MEMORY:{}:{keytab}", principal.unwrap_or_default());
                store(&[(c"client_keytab", Some(keytab)), (c"ccache", Some(&cache))])?
            }
            None => store(&[(c"ccache", module.option("ticketCache"))])?,
        };
        Ok(Self { principal: principal.map(str::to_owned), service, store })
    }

    pub(in crate::sasl) fn start(&self, host: &str) -> Result<InitiatorExchange, SaslError> {
        let credential = acquire(self.principal.as_deref(), GSS_C_INITIATE, &self.store).map_err(rejected)?;
        let target = format!("{}@{host}", self.service);
        let target = Name::new(target.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)).map_err(rejected)?;
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
        let context = ClientCtx::new(Some(credential), target, flags, Some(GSS_MECH_KRB5));
        Ok(InitiatorExchange { context, has_chosen: false })
    }
}

impl InitiatorExchange {
    pub(in crate::sasl) fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        if !self.context.is_complete() {
            let token = self.context.step((!challenge.is_empty()).then_some(challenge), None).map_err(rejected)?;
            return Ok(Some(token.map(|token| token.to_vec()).unwrap_or_default()));
        }
        if std::mem::replace(&mut self.has_chosen, true) {
            return Ok(None);
        }
        if self.context.unwrap(challenge).map_err(rejected)?.first().is_none_or(|layers| layers & 1 == 0) {
            return Err(rejected("the broker requires a security layer"));
        }
        Ok(Some(self.context.wrap(false, &NO_SECURITY_LAYER).map_err(rejected)?.to_vec()))
    }
}
