//! The client side of a SASL exchange, configured by Java's or librdkafka's properties.

use std::fmt;
use std::sync::Arc;

use super::iam::{self, IamLogin, OpenAwsKeys};
use super::jaas::{self, LoginModule};
use super::oauth::{Token, TokenSource};
use super::scram::{self, ScramUser};
use super::{SaslError, gssapi, setting};
use crate::Properties;

/// A client's mechanism and credentials, shared by its connections.
#[derive(Clone)]
pub struct ClientCredentials {
    mechanism: String,
    secret: Secret,
}

#[derive(Clone)]
enum Secret {
    Plain(String),
    Scram(Arc<ScramUser>),
    Bearer(Arc<TokenSource>),
    Kerberos(Arc<gssapi::Initiator>),
    Iam(Arc<IamLogin>),
}

impl fmt::Debug for ClientCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCredentials").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

fn login_modules(properties: &Properties) -> Result<Vec<LoginModule>, SaslError> {
    if let Some(text) = setting(properties, "sasl.jaas.config") {
        return jaas::parse(text).map_err(|error| SaslError::Config(format!("sasl.jaas.config: {error}")));
    }
    match jaas::system_property(jaas::FILE_PROPERTY) {
        Some(file) if !properties.contains_key("sasl.username") => jaas::read_section(&file, &["KafkaClient"]),
        _ => Ok(Vec::new()),
    }
}

impl ClientCredentials {
    /// Reads `sasl.mechanism` and the credentials: `sasl.jaas.config`, else `sasl.username` and `sasl.password`, else
    /// the `KafkaClient` section of the JAAS file that `KAFKA_OPTS` names. May read files.
    ///
    /// # Errors
    /// A setting is missing or invalid.
    pub fn new(properties: &Properties) -> Result<Self, SaslError> {
        Self::with_aws(properties, &|| Err("only commands and mirrors can log in with IAM".to_owned()))
    }

    pub(crate) fn with_aws(properties: &Properties, open: OpenAwsKeys<'_>) -> Result<Self, SaslError> {
        const CHOICES: &str =
            "set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, GSSAPI or AWS_MSK_IAM";
        let modules = login_modules(properties)?;
        let named = setting(properties, "sasl.mechanism").or_else(|| setting(properties, "sasl.mechanisms"));
        let mechanism = named.or_else(|| modules.first()?.mechanisms().last().copied());
        let mechanism = mechanism.ok_or_else(|| SaslError::Config(CHOICES.to_owned()))?.to_ascii_uppercase();
        // Java takes the user name and password from a module of any class.
        let module = modules.iter().find(|module| module.mechanisms().contains(&mechanism.as_str()));
        let module = module.or(modules.first()).cloned().unwrap_or_default();
        let option = |name: &str| {
            let value = module.option(name).or(properties.get(&format!("sasl.{name}")).map(String::as_str));
            let missing = || SaslError::Config(format!("{mechanism} needs a {name} in sasl.jaas.config"));
            value.filter(|value| !value.is_empty()).ok_or_else(missing)
        };
        let secret = match mechanism.as_str() {
            "PLAIN" => Secret::Plain(format!("\0{}\0{}", option("username")?, option("password")?)),
            "SCRAM-SHA-256" | "SCRAM-SHA-512" => {
                let name = option("username")?;
                let password = option("password")?;
                Secret::Scram(ScramUser::new(&mechanism, name, password, module.flag("tokenauth")).into())
            }
            iam::MECHANISM | "OAUTHBEARER" if iam::is_requested(properties) => {
                Secret::Iam(IamLogin::new(&mechanism, &module, open)?.into())
            }
            "OAUTHBEARER" => Secret::Bearer(TokenSource::new(properties, &module)?.into()),
            "GSSAPI" => Secret::Kerberos(gssapi::Initiator::new(properties, &module)?.into()),
            _ => return Err(SaslError::Config(format!("SASL mechanism {mechanism} is not supported: {CHOICES}"))),
        };
        Ok(Self { mechanism, secret })
    }

    /// Returns the mechanism name for SaslHandshake.
    pub(crate) fn mechanism(&self) -> &str {
        &self.mechanism
    }

    /// Waits until there is a valid token, or a ticket for `host`, so that no step holds a thread for that.
    pub(crate) async fn prepare(&self, host: Option<&str>) -> Result<(), SaslError> {
        match (&self.secret, host) {
            (Secret::Bearer(source), _) => source.prepare().await,
            (Secret::Iam(login), _) => login.prepare().await,
            (Secret::Kerberos(initiator), Some(host)) => initiator.prepare(host).await,
            _ => Ok(()),
        }
    }

    /// Starts an exchange with the broker at `host`. Does not block.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn start(&self, host: &str) -> Result<ClientExchange, SaslError> {
        Ok(ClientExchange(match self.secret.clone() {
            Secret::Plain(message) => State::Plain(message),
            Secret::Scram(user) => State::ScramFirst(user, scram::nonce()?),
            Secret::Bearer(source) => State::Bearer(source),
            Secret::Iam(login) => State::Iam(login, host.to_owned()),
            Secret::Kerberos(initiator) => State::KerberosFirst(initiator, host.to_owned()),
        }))
    }
}

/// One connection's authentication.
pub struct ClientExchange(State);

enum State {
    Plain(String),
    ScramFirst(Arc<ScramUser>, String),
    ScramProof(Arc<ScramUser>, String),
    ScramVerify(String),
    Bearer(Arc<TokenSource>),
    BearerSent(Arc<TokenSource>, Arc<Token>),
    Iam(Arc<IamLogin>, String),
    IamSent(Arc<IamLogin>),
    KerberosFirst(Arc<gssapi::Initiator>, String),
    Kerberos(gssapi::InitiatorExchange),
    Complete,
    Failed,
}

impl fmt::Debug for ClientExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientExchange").finish_non_exhaustive()
    }
}

impl ClientExchange {
    /// Takes the broker's token, which is empty in the first call. Returns the token to send, which may be empty, or
    /// `None` when authentication is complete.
    ///
    /// # Errors
    /// See [`SaslError`]. The exchange cannot continue.
    pub fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        let kerberos = |mut exchange: gssapi::InitiatorExchange| {
            exchange.step(challenge).map(|token| (token, State::Kerberos(exchange)))
        };
        let (token, next) = match std::mem::replace(&mut self.0, State::Failed) {
            State::Plain(message) => (Some(message.into()), State::Complete),
            State::ScramFirst(user, nonce) => {
                (Some(format!("n,,{}", user.first(&nonce)).into()), State::ScramProof(user, nonce))
            }
            State::ScramProof(user, nonce) => {
                let (message, expected) = user.prove(&nonce, challenge)?;
                (Some(message.into()), State::ScramVerify(expected))
            }
            State::ScramVerify(expected) => scram::verify(&expected, challenge).map(|()| (None, State::Complete))?,
            State::Bearer(source) => {
                let (message, token) = source.initial_response()?;
                (Some(message.into()), State::BearerSent(source, token))
            }
            State::BearerSent(source, token) => {
                source.on_response(token, challenge).map(|()| (None, State::Complete))?
            }
            State::Iam(login, host) => {
                (Some(login.message(&host, jsonwebtoken::get_current_timestamp())?.into()), State::IamSent(login))
            }
            State::IamSent(login) => login.on_response(challenge).map(|()| (None, State::Complete))?,
            State::KerberosFirst(initiator, host) => kerberos(initiator.start(&host)?)?,
            State::Kerberos(exchange) => kerberos(exchange)?,
            State::Complete => (None, State::Complete),
            State::Failed => return Err(SaslError::Rejected("the SASL exchange has failed".to_owned())),
        };
        self.0 = next;
        Ok(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(settings: &[(&str, &str)]) -> Result<ClientExchange, SaslError> {
        let properties = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        ClientCredentials::new(&properties)?.start("localhost")
    }

    #[test]
    fn java_and_librdkafka_settings_give_the_same_login() {
        let java = [("sasl.jaas.config", "PlainLoginModule required username='ada' password='a b';")];
        let librdkafka = [("sasl.mechanisms", "PLAIN"), ("sasl.username", "ada"), ("sasl.password", "a b")];
        for settings in [&java[..], &librdkafka] {
            let mut exchange = start(settings).unwrap();
            assert_eq!(exchange.step(b""), Ok(Some(b"\0ada\0a b".to_vec())));
            assert_eq!(exchange.step(b""), Ok(None));
        }
        assert_eq!(start(&librdkafka[..2]).unwrap_err().to_string(), "PLAIN needs a password in sasl.jaas.config");
    }
}
