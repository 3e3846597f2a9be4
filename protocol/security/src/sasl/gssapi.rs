//! GSSAPI (RFC 4752): Kerberos authentication, without a security layer.
//!
//! It needs the `gssapi` feature, which links to MIT Kerberos. Without the feature, the constructors return an error.

#[cfg(feature = "gssapi")]
mod credential;
#[cfg(not(feature = "gssapi"))]
mod disabled;
#[cfg(feature = "gssapi")]
mod exchange;
#[cfg(feature = "gssapi")]
mod keytab;
mod rules;
#[cfg(feature = "gssapi")]
mod ticket;

#[cfg(not(feature = "gssapi"))]
use disabled as exchange;
pub use exchange::{Acceptor, AcceptorExchange};
pub(super) use exchange::{Initiator, InitiatorExchange};
pub use rules::ShortNameRules;

/// The result of one step on the broker.
#[derive(Debug)]
pub enum Accepted {
    /// The broker sends this token and awaits another.
    Challenge(Vec<u8>),
    /// The client is this user.
    User(String),
}
