//! The types of `exchange` in a build without the `gssapi` feature. They have no values.

use super::Accepted;
use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::jaas::LoginModule;

fn not_built() -> SaslError {
    SaslError::Config("this build has no GSSAPI: use another mechanism, or build with --features gssapi".to_owned())
}

/// A broker's Kerberos identity.
#[derive(Debug)]
pub enum Acceptor {}

/// The broker's side of one exchange.
#[derive(Debug)]
pub enum AcceptorExchange {}

pub(in crate::sasl) enum Initiator {}

pub(in crate::sasl) enum InitiatorExchange {}

impl Acceptor {
    /// Returns an error that names the missing feature.
    pub fn new(_: &Properties, _: &LoginModule) -> Result<Self, SaslError> {
        Err(not_built())
    }

    /// Processes a client's token.
    pub fn step(&self, _: &mut Option<AcceptorExchange>, _: &[u8]) -> Result<Accepted, SaslError> {
        match *self {}
    }
}

impl Initiator {
    pub(in crate::sasl) fn new(_: &Properties, _: &LoginModule) -> Result<Self, SaslError> {
        Err(not_built())
    }

    pub(in crate::sasl) async fn prepare(&self, _: &str) -> Result<(), SaslError> {
        match *self {}
    }

    pub(in crate::sasl) fn start(&self, _: &str) -> Result<InitiatorExchange, SaslError> {
        match *self {}
    }
}

impl InitiatorExchange {
    pub(in crate::sasl) fn step(&mut self, _: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match *self {}
    }
}
