//! Refuses requests that another site made a browser send.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode};
use goatq_admin::ErrorKind;

use crate::server::http::error::{HttpError, Result};

/// Returns a header, or an empty string if it is not ASCII.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Guards against DNS rebinding, where another site's name resolves to this node. An IP address cannot be rebound.
pub(in crate::server) fn check_host(headers: &HeaderMap, allowed: &[String]) -> Result<()> {
    let host = host_name(header(headers, "host").unwrap_or_default());
    let matches = |pattern: &String| match pattern.strip_prefix('*') {
        Some("") => true,
        Some(suffix) => suffix.starts_with('.') && host.ends_with(&host_name(suffix)),
        None => !host.is_empty() && host == host_name(pattern),
    };
    if host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || allowed.iter().any(matches) {
        return Ok(());
    }
    Err(HttpError::new(ErrorKind::Denied, format!("to use the console as {host:?}, add it to console.allowed.hosts")))
}

/// Returns the host of `[scheme://]host[:port]` in lower case, or an empty string.
fn host_name(address: &str) -> String {
    let authority = address.split_once("://").map_or(address, |(_, rest)| rest).trim_end_matches('/');
    authority.parse().map(|it: Authority| it.host().trim_end_matches('.').to_ascii_lowercase()).unwrap_or_default()
}

/// Refuses a request that the browser marks as coming from another origin.
pub(in crate::server) fn check_same_origin(headers: &HeaderMap) -> Result<()> {
    let is_same_origin = match (header(headers, "sec-fetch-site"), header(headers, "origin")) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, host)| Some(host) == header(headers, "host")),
        (None, None) => true,
    };
    if !is_same_origin {
        return Err(HttpError::new(ErrorKind::Denied, "requests from other origins are not allowed"));
    }
    Ok(())
}

/// Guards against cross-site requests. Browsers do not let another origin send JSON without a CORS preflight, which
/// this server never approves.
pub(in crate::server) fn check_origin(method: &Method, headers: &HeaderMap) -> Result<()> {
    check_same_origin(headers)?;
    let media_type = header(headers, "content-type").and_then(|value| value.split(';').next()).unwrap_or_default();
    if method == Method::POST && !media_type.trim().eq_ignore_ascii_case("application/json") {
        return Err(HttpError::Body(StatusCode::UNSUPPORTED_MEDIA_TYPE, "send Content-Type: application/json".into()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_listed_names_are_allowed() {
        let allowed = ["https://Console.example:8443/", "*.corp.example", ""].map(String::from);
        let is_allowed = |host: &str| {
            check_host(&HeaderMap::from_iter([(axum::http::header::HOST, host.parse().unwrap())]), &allowed).is_ok()
        };
        for host in ["localhost:1", "[::1]:9644", "192.0.2.1", "CONSOLE.example.", "a.b.corp.example:80"] {
            assert!(is_allowed(host), "{host}");
        }
        for host in ["", "a b", "localhost.example", "127.0.0.1.example", "notcorp.example", "a.console.example"] {
            assert!(!is_allowed(host), "{host}");
        }
    }
}
