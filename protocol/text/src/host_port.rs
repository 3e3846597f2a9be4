//! An address as `host:port`, in settings and on command lines.

use std::fmt;

/// A host and a TCP port. It is displayed as `host:port`, with an IPv6 address in brackets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Creates an address from its parts.
    pub fn new(host: &str, port: u16) -> Self {
        Self { host: host.to_owned(), port }
    }

    /// Parses `host:port`. As in Kafka, the brackets around an IPv6 address are optional. The caller decides whether
    /// the host may be empty, or the port 0.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        Some(Self::new(host, port.trim().parse().ok()?))
    }

    /// Like [`Self::parse`], but the host may have only the characters that Kafka allows.
    pub fn parse_strict(text: &str) -> Option<Self> {
        Self::parse(text).filter(|it| it.host.chars().all(|c| c.is_ascii_alphanumeric() || "-%._:".contains(c)))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Drops the `NAME://` that Kafka's clients allow before an address.
pub fn without_listener_name(text: &str) -> &str {
    text.split_once("://").map_or(text, |(_, address)| address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_and_displayed() {
        for (text, host, port, displayed) in [
            ("a-1.example:9092", "a-1.example", 9092, "a-1.example:9092"),
            ("[fe80::1%eth0]:1", "fe80::1%eth0", 1, "[fe80::1%eth0]:1"),
            ("::1: 65535", "::1", 65535, "[::1]:65535"),
            (":0", "", 0, ":0"),
        ] {
            assert_eq!(HostPort::parse_strict(text), Some(HostPort::new(host, port)), "{text}");
            assert_eq!(HostPort::new(host, port).to_string(), displayed);
        }
        for text in ["", "a", "a:", "a:-1", "a:65536", "a:1/", "[::1]"] {
            assert_eq!(HostPort::parse(text), None, "{text}");
        }
        for text in ["a b:1", "a/b:1", "[::1:1", "${env:HOST}:1"] {
            assert!(HostPort::parse(text).is_some() && HostPort::parse_strict(text).is_none(), "{text}");
        }
    }
}
