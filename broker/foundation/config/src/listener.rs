//! Listener addresses in Kafka's format: `NAME://host:port`.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

pub use goatq_metadata::image::SecurityProtocol;
use goatq_text::host_port::HostPort;

/// An error parsing a listener or the security protocol map.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ListenerError {
    /// Not of the form `NAME://host:port`.
    #[error("{0:?} is not a listener: expected NAME://host:port")]
    Form(String),
    /// Not the name of a security protocol.
    #[error("{0}")]
    Protocol(String),
    /// Not of the form `NAME:PROTOCOL`.
    #[error("{0:?} is not a pair of listener name and security protocol: expected NAME:PROTOCOL")]
    Pair(String),
    /// A listener whose name has no security protocol.
    #[error("no security protocol is defined for listener {0}: add it to listener.security.protocol.map")]
    Unmapped(String),
}

/// Security protocols by listener name, as in `listener.security.protocol.map`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SecurityMap(BTreeMap<String, SecurityProtocol>);

impl SecurityMap {
    /// Parses `NAME:PROTOCOL` pairs. Names in `default_plaintext` default to PLAINTEXT, as controller listeners do in
    /// Kafka.
    ///
    /// # Errors
    /// Fails on the first malformed pair.
    pub(crate) fn parse<'a>(
        pairs: impl Iterator<Item = &'a str>,
        default_plaintext: impl Iterator<Item = &'a str>,
    ) -> Result<Self, ListenerError> {
        let mut map: BTreeMap<_, _> =
            default_plaintext.map(|name| (name.to_ascii_uppercase(), SecurityProtocol::Plaintext)).collect();
        for pair in pairs {
            let (name, protocol) = pair.rsplit_once(':').ok_or_else(|| ListenerError::Pair(pair.to_owned()))?;
            let protocol = protocol.trim().parse().map_err(ListenerError::Protocol)?;
            map.insert(name.trim().to_ascii_uppercase(), protocol);
        }
        Ok(Self(map))
    }

    pub(super) fn protocol(&self, listener: &str) -> Option<SecurityProtocol> {
        self.0.get(listener).copied()
    }
}

/// A bound or advertised listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// Name in upper case, such as `PLAINTEXT` or `INTERNAL`.
    pub name: String,
    /// Host name or address, with IPv6 unbracketed. Empty means all interfaces.
    pub host: String,
    /// TCP port; 0 lets the system choose (tests).
    pub port: u16,
    /// From `listener.security.protocol.map`.
    pub security: SecurityProtocol,
}

impl Listener {
    /// Parses `NAME://host:port`, with IPv6 addresses in brackets.
    ///
    /// # Errors
    /// See [`ListenerError`].
    pub(crate) fn parse(text: &str, security: &SecurityMap) -> Result<Self, ListenerError> {
        let malformed = || ListenerError::Form(text.to_owned());
        let (name, address) = text.split_once("://").ok_or_else(malformed)?;
        let HostPort { host, port } = HostPort::parse_strict(address).ok_or_else(malformed)?;
        let name = name.trim().to_ascii_uppercase();
        if name.is_empty() {
            return Err(malformed());
        }
        let security = *security.0.get(&name).ok_or_else(|| ListenerError::Unmapped(name.clone()))?;
        Ok(Self { name, host, port, security })
    }

    /// Returns whether the listener binds all interfaces.
    pub fn is_wildcard(&self) -> bool {
        self.host.is_empty() || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    /// Returns whether the listener is reachable only from this machine.
    pub(crate) fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, HostPort::new(&self.host, self.port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_listeners_like_kafka() {
        let map = SecurityMap::parse(["PLAINTEXT:PLAINTEXT", "in:SSL"].into_iter(), ["CONTROLLER"].into_iter());
        let map = map.unwrap();
        let cases = [
            ("PLAINTEXT://:9092", Ok(("PLAINTEXT", "", 9092, true, false))),
            ("plaintext://0.0.0.0:0", Ok(("PLAINTEXT", "0.0.0.0", 0, true, false))),
            ("IN://[::1]:1", Ok(("IN", "::1", 1, false, true))),
            ("PLAINTEXT://127.0.0.9:1", Ok(("PLAINTEXT", "127.0.0.9", 1, false, true))),
            ("PLAINTEXT://localhost:1", Ok(("PLAINTEXT", "localhost", 1, false, true))),
            ("PLAINTEXT://[::]:1", Ok(("PLAINTEXT", "::", 1, true, false))),
            ("CONTROLLER://h-1.example:65535", Ok(("CONTROLLER", "h-1.example", 65535, false, false))),
            ("OUT://h:1", Err(ListenerError::Unmapped("OUT".into()))),
            ("PLAINTEXT://h:65536", Err(ListenerError::Form("PLAINTEXT://h:65536".into()))),
            ("PLAINTEXT://h", Err(ListenerError::Form("PLAINTEXT://h".into()))),
            ("h:9092", Err(ListenerError::Form("h:9092".into()))),
            ("PLAINTEXT://h/x:1", Err(ListenerError::Form("PLAINTEXT://h/x:1".into()))),
        ];
        for (text, expected) in cases {
            let found = Listener::parse(text, &map);
            let found =
                found.as_ref().map(|l| (l.name.as_str(), l.host.as_str(), l.port, l.is_wildcard(), l.is_loopback()));
            assert_eq!(found, expected.as_ref().copied(), "{text}");
        }
        assert_eq!(Listener::parse("in://[::1]:1", &map).unwrap().to_string(), "IN://[::1]:1");
        let unknown = SecurityMap::parse(["A:B"].into_iter(), std::iter::empty());
        assert!(matches!(unknown, Err(ListenerError::Protocol(_))), "{unknown:?}");
        assert_eq!(SecurityMap::parse(["A"].into_iter(), std::iter::empty()), Err(ListenerError::Pair("A".into())));
    }
}
