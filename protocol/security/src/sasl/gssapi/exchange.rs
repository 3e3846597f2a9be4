//! Both sides of the exchange: they establish a Kerberos context, then agree to use no security layer.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx};
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_KRB5_PRINCIPAL};
use libgssapi_sys::{GSS_C_ACCEPT, GSS_C_INITIATE};
use parking_lot::Mutex;

use super::credential::{Store, acquire, rejected, store};
use super::keytab::{Keytab, KeytabName};
use super::ticket::{self, Client, Ticket};
use super::{Accepted, ShortNameRules};
use crate::Properties;
use crate::sasl::jaas::{LoginModule, system_property};
use crate::sasl::renewal::Renewed;
use crate::sasl::{SaslError, read_text, setting};

/// The offer and the choice of no security layer, with a buffer size of zero.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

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
pub struct Acceptor {
    /// `None` accepts tickets for any principal in the keytab.
    principal: Option<String>,
    keytab: Keytab,
    rules: ShortNameRules,
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("principal", &self.principal).finish_non_exhaustive()
    }
}

/// The broker's side of one exchange.
#[derive(Debug)]
pub struct AcceptorExchange {
    context: ServerCtx,
    has_offered: bool,
    /// The context refers to it.
    _keytab: KeytabName,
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
            keytab: Keytab::new(principal, module.option("keyTab"))?,
            rules: ShortNameRules::new(rules, &realm)?,
        })
    }

    /// Processes a client's token. `exchange` is `None` for the first. Uses the replay cache, but never the KDC.
    ///
    /// # Errors
    /// The token is invalid, or no rule maps the client's principal.
    pub fn step(&self, exchange: &mut Option<AcceptorExchange>, token: &[u8]) -> Result<Accepted, SaslError> {
        let AcceptorExchange { context, has_offered, .. } = match exchange {
            Some(exchange) => exchange,
            None => {
                let keytab = self.keytab.current()?;
                let store = store(&[(c"keytab", keytab.name.as_deref())])?;
                let credential = acquire(self.principal.as_deref(), GSS_C_ACCEPT, &store).map_err(rejected)?;
                let context = ServerCtx::new(Some(credential));
                exchange.insert(AcceptorExchange { context, has_offered: false, _keytab: keytab })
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
    service: String,
    tickets: Tickets,
}

enum Tickets {
    /// In a cache that another program renews, such as `kinit`.
    Cached { principal: Option<String>, store: Store },
    /// From a keytab, by their target.
    Own { client: Arc<Client>, by_target: Mutex<BTreeMap<String, Arc<Renewed<Ticket>>>> },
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
        let tickets = match value("keyTab", "sasl.kerberos.keytab") {
            Some(name) => {
                let keytab = Keytab::new(principal, Some(name))?;
                let client = Client { principal: principal.map(str::to_owned), keytab_name: name.to_owned(), keytab };
                Tickets::Own { client: Arc::new(client), by_target: Mutex::default() }
            }
            None => {
                let store = store(&[(c"ccache", module.option("ticketCache"))])?;
                Tickets::Cached { principal: principal.map(str::to_owned), store }
            }
        };
        Ok(Self { service, tickets })
    }

    fn target(&self, host: &str) -> String {
        format!("{}@{host}", self.service)
    }

    /// Waits until there is a valid ticket for `host`, if this client obtains its own.
    pub(in crate::sasl) async fn prepare(&self, host: &str) -> Result<(), SaslError> {
        let Tickets::Own { client, by_target } = &self.tickets else { return Ok(()) };
        let ticket = ticket_for(client, &mut by_target.lock(), &self.target(host))?;
        ticket.obtain(Ticket::credential).await.map(drop)
    }

    pub(in crate::sasl) fn start(&self, host: &str) -> Result<InitiatorExchange, SaslError> {
        let target = self.target(host);
        let credential = match &self.tickets {
            Tickets::Cached { principal, store } => {
                acquire(principal.as_deref(), GSS_C_INITIATE, store).map_err(rejected)?
            }
            Tickets::Own { client, by_target } => {
                let ticket = ticket_for(client, &mut by_target.lock(), &target)?;
                ticket.obtain_blocking(Ticket::credential)?
            }
        };
        let context = ticket::context(credential, &target, CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG)?;
        Ok(InitiatorExchange { context, has_chosen: false })
    }
}

fn ticket_for(
    client: &Arc<Client>,
    by_target: &mut BTreeMap<String, Arc<Renewed<Ticket>>>,
    target: &str,
) -> Result<Arc<Renewed<Ticket>>, SaslError> {
    if let Some(ticket) = by_target.get(target) {
        return Ok(ticket.clone());
    }
    let ticket = Arc::new(Ticket::renewed(client.clone(), target)?);
    by_target.insert(target.to_owned(), ticket.clone());
    Ok(ticket)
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
