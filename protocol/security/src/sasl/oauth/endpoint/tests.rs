#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a server on a real socket")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use super::*;

/// Requests a token from a server that sends these responses. Returns the result and the head of each request.
fn exchange(responses: &[&str]) -> (Result<String, SaslError>, Vec<String>) {
    const KEY: &str = "sasl.oauthbearer.token.endpoint.url";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let properties = Properties::from([(KEY.to_owned(), format!("http://u:p@{}/", listener.local_addr().unwrap()))]);
    let endpoint = Endpoint::new(&properties, KEY, &LoginModule::default()).unwrap();
    let respond = |response: &&str| {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let lines = stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty());
        let head = Vec::from_iter(lines).join("\n");
        stream.get_mut().write_all(response.as_bytes()).unwrap();
        head
    };
    std::thread::scope(|scope| {
        let server = scope.spawn(|| responses.iter().map(respond).collect());
        let result = endpoint.read(Some(&Form { authorization: "Basic secret".into(), fields: Vec::new() }));
        (result, server.join().unwrap())
    })
}

#[test]
fn only_the_configured_url_gets_credentials() {
    let found = "HTTP/1.1 302 Found\r\nLocation: /next\r\n\r\n";
    let (result, heads) = exchange(&[found, found, "HTTP/1.1 200 OK\r\n\r\n{}"]);
    assert_eq!(result.unwrap(), "{}");
    assert_eq!(Vec::from_iter(heads.iter().map(|head| head.matches("authorization").count())), [1, 0, 0]);
    assert!(heads[0].contains("Basic secret"), "{heads:?}");
    let (result, _) = exchange(&["HTTP/1.1 307 Temporary Redirect\r\nLocation: /next\r\n\r\n"]);
    assert!(result.unwrap_err().to_string().contains("HTTP 307"));
}

#[test]
fn an_abrupt_end_fails_only_an_incomplete_document() {
    assert_eq!(exchange(&["HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}"]).0.unwrap(), "{}");
    assert!(exchange(&["HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"]).0.is_err());
}
