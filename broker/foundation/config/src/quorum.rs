//! Controller addresses in Kafka's formats: `id@host:port` and `host:port`.

use std::collections::BTreeMap;

use goatq_text::host_port::HostPort;

use super::listener::Listener;

/// Parses `host:port`, with IPv6 addresses in brackets.
///
/// # Errors
/// Returns a message stating the expected format.
pub(super) fn address(text: &str) -> Result<HostPort, String> {
    let address = HostPort::parse_strict(text).filter(|address| !address.host.is_empty() && address.port != 0);
    address.ok_or_else(|| format!("{text:?} is not host:port"))
}

/// Parses `id@host:port` entries.
///
/// # Errors
/// Fails on a malformed entry, or a duplicate id or address.
pub(super) fn voters<'a>(items: impl Iterator<Item = &'a str>) -> Result<BTreeMap<i32, HostPort>, String> {
    let mut voters = BTreeMap::new();
    let items: Vec<_> = items.collect();
    for item in &items {
        let malformed = || format!("{item:?} is not id@host:port");
        let (id, rest) = item.split_once('@').ok_or_else(malformed)?;
        let id = id.trim().parse().ok().filter(|id| *id >= 0).ok_or_else(malformed)?;
        // A sole voter never connects to its own address, so Kafka takes a wildcard for it.
        let port = rest.trim_start_matches("0.0.0.0").strip_prefix(':').filter(|_| items.len() == 1);
        let rest = port.map_or_else(|| rest.to_owned(), |port| format!("localhost:{port}"));
        let address = address(rest.trim()).map_err(|_| malformed())?;
        if address.host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
            return Err(format!("{item:?} is not an address that another node could connect to"));
        }
        if let Some((other, _)) = voters.iter().find(|(_, known)| **known == address) {
            return Err(format!("nodes {other} and {id} have the same address"));
        }
        if voters.insert(id, address).is_some() {
            return Err(format!("node {id} is listed twice"));
        }
    }
    Ok(voters)
}

/// Returns whether `address` refers to this local listener.
pub(super) fn is_own_address(listener: &Listener, address: &HostPort, host_name: &str) -> bool {
    let local = |host: &str| host.eq_ignore_ascii_case("localhost") || host == host_name || host == "127.0.0.1";
    let same = listener.host.eq_ignore_ascii_case(&address.host);
    listener.port == address.port
        && (same || (local(&address.host) && (listener.is_wildcard() || listener.is_loopback())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_like_kafka() {
        let at = |host: &str, port| Ok(HostPort::new(host, port));
        assert_eq!(address("a.example:9093"), at("a.example", 9093));
        assert_eq!(address("[::1]:1"), at("::1", 1));
        for wrong in ["a", "a:", ":1", "a:0", "a:65536", "a b:1", ""] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
        let read = |items: &[&'static str]| voters(items.iter().copied());
        assert_eq!(read(&["1@a:1", " 2@b:1 ".trim(), "3@a:2"]).map(|voters| voters.len()), Ok(3));
        for (items, expected) in [
            (&["a:1"][..], "is not id@host:port"),
            (&["-1@a:1"], "is not id@host:port"),
            (&["1@a"], "is not id@host:port"),
            (&["1@0.0.0.0:1", "2@b:1"], "could connect to"),
            (&["1@a:1", "2@a:1"], "the same address"),
            (&["1@a:1", "1@b:1"], "listed twice"),
        ] {
            assert!(read(items).is_err_and(|error| error.contains(expected)), "{items:?}");
        }
    }
}
