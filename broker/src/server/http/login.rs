//! Identifies HTTP clients with the credentials of Kafka clients.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use aws_lc_rs::hmac;
use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use goatq_admin::ErrorKind;
use goatq_api::forward::may_describe_cluster;
use goatq_auth::audit::Actor;
use goatq_auth::users::{self, Identity};
use goatq_config::http::{HTTP_LISTENER, HttpConfig, NEEDS_TLS};
use goatq_metadata::image::{MetadataImage, SecurityProtocol};
use goatq_node::Node;
use goatq_protocol::ErrorCode;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use super::connection::Peer;
use super::error::{HttpError, Result};
use super::sessions::{Key, Session, Sessions};

const COOKIE_LIFETIME: Duration = Duration::from_secs(8 * 3600);
/// How long a verified `Authorization` header is remembered, so that scrapes neither hash nor audit a login each time.
const HEADER_LIFETIME: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::server) enum LoginMethod {
    Password,
    Token,
    Certificate,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(in crate::server) enum Credentials {
    Password { username: String, password: String },
    Token { token: String },
}

impl Credentials {
    fn from_header(value: &str) -> Option<Self> {
        let (scheme, rest) = value.split_once(' ')?;
        match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(Self::Token { token: rest.trim().to_owned() }),
            "basic" => {
                let pair = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
                let (username, password) = pair.split_once(':')?;
                Some(Self::Password { username: username.to_owned(), password: password.to_owned() })
            }
            _ => None,
        }
    }
}

/// Returns the time until a JWT expires. Does not verify it.
fn token_lifetime(token: &str, now_ms: i64) -> Option<Duration> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let expiry = serde_json::from_slice::<serde_json::Value>(&claims).ok()?.get("exp")?.as_f64()?;
    Duration::try_from_secs_f64(expiry - now_ms as f64 / 1000.0).ok()
}

fn unauthenticated(message: &str) -> HttpError {
    HttpError::new(ErrorKind::Unauthenticated, message)
}

pub(in crate::server) struct Authenticator {
    node: Weak<Node>,
    config: HttpConfig,
    refuses_secrets: bool,
    sessions: Mutex<Sessions>,
    key: hmac::Key,
    rng: Mutex<StdRng>,
}

impl Authenticator {
    /// `address` is where the port is bound.
    pub(in crate::server) fn new(node: &Arc<Node>, config: HttpConfig, address: SocketAddr, seed: [u8; 32]) -> Self {
        let mut rng = StdRng::from_seed(seed);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &rng.random::<[u8; 32]>());
        let refuses_secrets = config.needs_tls() && !address.ip().is_loopback();
        Self {
            node: Arc::downgrade(node),
            config,
            refuses_secrets,
            sessions: Mutex::default(),
            key,
            rng: Mutex::new(rng),
        }
    }

    pub(in crate::server) fn visitor<'a>(&'a self, peer: &'a Peer, headers: &'a HeaderMap) -> Result<Visitor<'a>> {
        let node = self.node.upgrade().ok_or_else(|| HttpError::new(ErrorKind::Unreachable, "the node is stopping"))?;
        Ok(Visitor { logins: self, node, peer, headers })
    }

    fn hash(&self, purpose: &str, secret: &str) -> Key {
        hmac::sign(&self.key, format!("{purpose} {secret}").as_bytes()).as_ref().to_vec()
    }

    /// Returns a value that changes when the user is deleted or gets a new SCRAM password.
    fn fingerprint(&self, image: &MetadataImage, principal: &str) -> Key {
        let stored = image.config(&users::resource(principal.strip_prefix("User:").unwrap_or(principal)));
        self.hash("credentials", &stored.iter().flat_map(|stored| stored.values()).map(|it| &**it).collect::<String>())
    }
}

/// The sender of one request.
pub(in crate::server) struct Visitor<'a> {
    logins: &'a Authenticator,
    headers: &'a HeaderMap,
    pub(in crate::server) node: Arc<Node>,
    pub(in crate::server) peer: &'a Peer,
}

impl Visitor<'_> {
    /// Returns the ways to log in, or `None` if no login is required.
    pub(in crate::server) fn methods(&self) -> Option<Vec<LoginMethod>> {
        let config = &self.logins.config;
        if config.requires_certificate && (config.mechanisms.is_none() || self.peer.certified_user().is_none()) {
            return Some(Vec::from_iter(config.has_tls.then_some(LoginMethod::Certificate)));
        }
        if let Some(mechanisms) = &config.mechanisms {
            let has = |prefix| mechanisms.iter().any(|name| name.starts_with(prefix));
            let password = (has("PLAIN") || has("SCRAM")).then_some(LoginMethod::Password);
            return Some(password.into_iter().chain(has("OAUTHBEARER").then_some(LoginMethod::Token)).collect());
        }
        // An open controller listener says nothing about what the brokers require.
        let image = self.node.image();
        let mut endpoints = image.brokers.iter().flat_map(|broker| broker.endpoints.iter());
        let is_open = self.node.config.current().quorum.is_broker
            || endpoints.all(|endpoint| endpoint.security == SecurityProtocol::Plaintext);
        (!is_open).then(|| vec![LoginMethod::Password])
    }

    pub(in crate::server) async fn identify(&self) -> Result<Identity> {
        let methods = self.methods();
        let certified = self.peer.certified_user();
        if self.logins.config.requires_certificate && certified.is_none() {
            return Err(unauthenticated("a client certificate is required"));
        }
        if methods.is_none_or(|methods| methods == [LoginMethod::Certificate]) {
            return Ok(certified.map_or_else(|| Identity::user("ANONYMOUS"), |user| self.on_certificate(user)));
        }
        if let Some(user) = self.cookie_key().and_then(|key| self.resume(&key)) {
            return Ok(user);
        }
        let value = self.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let credentials = Credentials::from_header(value)
            .ok_or_else(|| unauthenticated("log in, or send Basic or Bearer credentials"))?;
        let key = self.logins.hash("header", &format!("{} {value}", self.peer.address.ip()));
        match self.resume(&key) {
            Some(user) => Ok(user),
            None => self.verify(&credentials, key, HEADER_LIFETIME).await,
        }
    }

    /// Requires a login and Describe on the cluster.
    pub(super) async fn authorize_scrape(&self) -> Result<()> {
        let user = self.identify().await?;
        let listener = &self.logins.config.login_listener.name;
        if self.methods().is_none() && self.peer.certified_user().is_none() {
            return Err(unauthenticated("no listener authenticates clients, so nobody can log in"));
        }
        let is_allowed = may_describe_cluster(self.node.clone(), user, self.peer.address, listener);
        is_allowed.then_some(()).ok_or_else(|| ErrorCode::ClusterAuthorizationFailed.into())
    }

    /// Starts a session. Returns the principal and the `Set-Cookie` value.
    pub(in crate::server) async fn log_in(&self, credentials: &Credentials) -> Result<(String, String)> {
        let secret = URL_SAFE_NO_PAD.encode(self.logins.rng.lock().random::<[u8; 32]>());
        let user = self.verify(credentials, self.logins.hash("cookie", &secret), COOKIE_LIFETIME).await?;
        Ok((user.principal, self.cookie(&secret)))
    }

    /// Ends the session. Returns the `Set-Cookie` value.
    pub(in crate::server) fn log_out(&self) -> String {
        if let Some(key) = self.cookie_key() {
            self.logins.sessions.lock().remove(&key);
        }
        self.cookie("") + "; Max-Age=0"
    }

    /// Checks the credentials, audits the result and remembers a success under `key`.
    async fn verify(&self, credentials: &Credentials, key: Key, mut lifetime: Duration) -> Result<Identity> {
        if self.logins.refuses_secrets {
            return Err(unauthenticated(NEEDS_TLS));
        }
        let node = &self.node;
        let methods = self.methods().unwrap_or_default();
        let image = self.node.image();
        let (mechanism, claimed, user) = match credentials {
            Credentials::Password { username, password } if methods.contains(&LoginMethod::Password) => {
                let user = node.sasl.verify_password(username, password, image.clone()).await;
                ("password", format!("User:{username}"), user)
            }
            Credentials::Token { token } if methods.contains(&LoginMethod::Token) => {
                lifetime = lifetime.min(token_lifetime(token, node.clock.wall_ms()).unwrap_or_default());
                ("token", String::new(), node.sasl.verify_bearer(token).await)
            }
            _ => return Err(unauthenticated("this node does not accept that kind of credentials")),
        };
        let Some(user) = user else {
            node.audit.login_failed(self.actor(&claimed), mechanism, "invalid credentials");
            return Err(unauthenticated("login failed: the credentials are wrong or have expired"));
        };
        self.remember(key, &user, mechanism, lifetime, &image);
        Ok(user)
    }

    /// Returns the user of a certificate, and audits the login unless that happened recently.
    fn on_certificate(&self, name: &str) -> Identity {
        let user = Identity::user(name);
        let key = self.logins.hash("certificate", &format!("{} {name}", self.peer.address.ip()));
        if self.resume(&key).is_none() {
            self.remember(key, &user, "certificate", HEADER_LIFETIME, &self.node.image());
        }
        user
    }

    fn remember(&self, key: Key, user: &Identity, mechanism: &str, lifetime: Duration, image: &MetadataImage) {
        self.node.audit.login(self.actor(&user.principal), mechanism);
        let now = self.node.clock.monotonic();
        let credentials = self.logins.fingerprint(image, &user.principal);
        let session = Session { user: user.clone(), expires_at: now + lifetime, credentials };
        self.logins.sessions.lock().insert(key, session, now);
    }

    fn resume(&self, key: &Key) -> Option<Identity> {
        let Session { user, credentials, .. } = self.logins.sessions.lock().get(key, self.node.clock.monotonic())?;
        (credentials == self.logins.fingerprint(&self.node.image(), &user.principal)).then_some(user)
    }

    fn actor<'a>(&self, principal: &'a str) -> Actor<'a> {
        Actor { principal, peer: self.peer.address, listener: HTTP_LISTENER }
    }

    /// Browsers share cookies between the ports of a host, so each node has its own name.
    fn cookie_prefix(&self) -> String {
        format!("goatq_{:08x}_{}=", crc32c::crc32c(self.node.image().cluster_id.as_bytes()), self.node.id)
    }

    /// Without a `Path`, the cookie applies to the API's directory, also below a proxy's prefix.
    fn cookie(&self, secret: &str) -> String {
        let origin = self.headers.get(header::ORIGIN);
        let is_secure = origin.map_or(self.logins.config.has_tls, |origin| origin.as_bytes().starts_with(b"https:"));
        let secure = if is_secure { "; Secure" } else { "" };
        format!("{}{secret}; HttpOnly; SameSite=Strict{secure}", self.cookie_prefix())
    }

    fn cookie_key(&self) -> Option<Key> {
        let prefix = self.cookie_prefix();
        let headers = self.headers.get_all(header::COOKIE);
        let mut cookies = headers.iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
        let secret = cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix))?;
        Some(self.logins.hash("cookie", secret))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_session_does_not_outlive_its_token() {
        let token = format!("a.{}.b", URL_SAFE_NO_PAD.encode(r#"{"exp":100}"#));
        assert_eq!(token_lifetime(&token, 40_000), Some(Duration::from_secs(60)));
        assert_eq!(token_lifetime(&token, 101_000), None);
    }

    proptest! {
        #[test]
        fn basic_credentials_round_trip(user in "[^:]*", secret in ".*") {
            let parsed = Credentials::from_header(&format!("basic {}", STANDARD.encode(format!("{user}:{secret}"))));
            let Some(Credentials::Password { username, password }) = parsed else { panic!("not parsed") };
            prop_assert_eq!((username, password), (user, secret));
        }
    }
}
