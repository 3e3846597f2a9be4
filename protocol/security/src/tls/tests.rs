//! Handshakes in memory, with the files that `testdata/tls/generate` creates.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, CipherSuite, ClientConnection, ProtocolVersion, ServerConnection};

use super::inputs::Inputs;
use super::*;
use crate::Properties;

const NODE: &str = "CN=node,O=Example";
const DEFAULTS: &str =
    "key.location=node.key certificate.location=node.crt truststore.location=ca.crt client.auth=required";

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/tls").join(name)
}

/// Returns settings for mutual TLS, with `changes` given without the `ssl.` prefix.
fn settings(changes: &str) -> Properties {
    let setting = |(key, value): (&str, &str)| match key.ends_with("location") && !value.is_empty() {
        true => (format!("ssl.{key}"), file(value).display().to_string()),
        false => (format!("ssl.{key}"), value.to_owned()),
    };
    DEFAULTS.split(' ').chain(changes.split_whitespace()).map(|item| setting(item.split_once('=').unwrap())).collect()
}

fn server(changes: &str) -> ServerTls {
    ServerTls::new(&settings(changes)).unwrap()
}

fn client(changes: &str) -> ClientTls {
    ClientTls::new(&settings(changes)).unwrap()
}

/// Returns the client's user name, or the error.
fn login(server: &ServerTls, client: &ClientTls) -> String {
    match server.try_handshake(client, "localhost") {
        Ok(session) => server.principal(session.peer_certificates()).unwrap().unwrap_or("anonymous".to_owned()),
        Err(error) => format!("{error:?}"),
    }
}

fn error(changes: &str) -> String {
    ServerTls::new(&settings(changes)).unwrap_err().to_string().replace(file("").to_str().unwrap(), "")
}

#[test]
fn encrypted_keys_need_their_password() {
    for scheme in
        ["pbes2", "sha1-3des", "sha1-rc2-128", "sha1-rc2-40", "md5-des", "traditional-aes256", "traditional-des3"]
    {
        let with = |password| format!("key.location=node-{scheme}.key key.password={password}");
        assert_eq!(login(&server(&with("key-secret")), &client("")), NODE);
        let expected = format!("ssl.key.password: node-{scheme}.key cannot be decrypted: the password is incorrect");
        assert_eq!(error(&with("wrong")), expected);
    }
}

#[test]
fn stores_of_keytool_and_openssl_are_read() {
    for store in ["openssl.p12", "openssl-legacy.p12", "keytool.p12", "keytool.jks"] {
        let with = |password| format!("keystore.location={store} key.password=key-secret keystore.password={password}");
        assert_eq!(login(&server(""), &client(&format!("certificate.location= {}", with("store-secret")))), NODE);
        assert!(error(&with("wrong")).starts_with("ssl.keystore.password: "), "{store}");
    }
    for (store, password) in [("trust.p12", "store-secret"), ("trust.jks", "sécret€"), ("trust.jks", "")] {
        let server = server(&format!("truststore.location={store} truststore.password={password}"));
        assert_eq!(login(&server, &client("")), NODE);
    }
}

#[test]
fn inline_pem_is_read_by_the_names_of_java_and_librdkafka() {
    let inline = |keys: [&str; 3]| -> Properties {
        let texts = ["node.key", "node.crt", "ca.crt"].map(|name| fs::read_to_string(file(name)).unwrap());
        keys.iter().zip(texts).map(|(key, text)| (format!("ssl.{key}"), text.replace('\n', " "))).collect()
    };
    for keys in [
        ["keystore.key", "keystore.certificate.chain", "truststore.certificates"],
        ["key.pem", "certificate.pem", "ca.pem"],
    ] {
        assert_eq!(login(&server(""), &ClientTls::new(&inline(keys)).unwrap()), NODE);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test writes the files that it reads")]
fn pem_files_in_utf16_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let mut properties = settings("");
    for (key, name) in [("key", "node.key"), ("certificate", "node.crt"), ("truststore", "ca.crt")] {
        let text = format!("\u{feff}{}", fs::read_to_string(file(name)).unwrap().replace('\n', "\r\n"));
        let path = dir.path().join(name);
        fs::write(&path, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
        properties.insert(format!("ssl.{key}.location"), path.display().to_string());
    }
    assert_eq!(login(&ServerTls::new(&properties).unwrap(), &ClientTls::new(&properties).unwrap()), NODE);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test writes the files that it reads")]
fn pem_in_utf32_or_unmarked_utf16_is_refused_also_in_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let text = fs::read_to_string(file("ca.crt")).unwrap();
    fs::write(dir.path().join("a.crt"), [b"# Gr\xf6\xdfe\n", text.as_bytes()].concat()).unwrap();
    let properties = Properties::from([("ssl.ca.location".to_owned(), dir.path().display().to_string())]);
    ClientTls::new(&properties).unwrap();
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let utf32 = format!("\u{feff}{text}").chars().map(u32::from).flat_map(u32::to_le_bytes).collect();
    for content in [utf16, utf32] {
        fs::write(dir.path().join("b.crt"), content).unwrap();
        let error = ClientTls::new(&properties).unwrap_err().to_string();
        assert!(error.contains("save it as UTF-8"), "{error}");
    }
}

#[test]
fn errors_name_the_setting_and_the_cause() {
    for (changes, expected) in [
        ("key.location=absent", "ssl.key.location: absent cannot be read: No such file"),
        ("key.location=.", "ssl.key.location: . cannot be read: it is not a regular file"),
        ("key.location=", "ssl.certificate.location: node.crt has no private key"),
        ("key.location=self-signed.key", "ssl.certificate.location: node.crt contains no certificate that matches"),
        ("keystore.location=ca.crt", "ssl.keystore.location: ca.crt contains no private key"),
        ("keystore.location=generate", "ssl.keystore.location: generate is not in PEM, PKCS12 or JKS format"),
        ("keystore.location=keytool.jks keystore.password=store-secret", "ssl.key.password: keytool.jks cannot"),
        ("truststore.location=trust.jks truststore.password=wrong", "ssl.truststore.password: trust.jks cannot"),
        ("truststore.location=node.key", "ssl.truststore.location: node.key contains no certificate"),
        ("keystore.type=PKCS11", "ssl.keystore.type: PKCS11 tokens are not supported"),
        ("enabled.protocols=TLSv1.1", "ssl.enabled.protocols: must include"),
        ("cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "ssl.cipher.suites: must include one of TLS_AES_"),
        ("cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ssl.cipher.suites: has no suite"),
        ("principal.mapping.rules=DEFAULT,RULE:x", "ssl.principal.mapping.rules: rule 2 is invalid"),
    ] {
        assert!(error(changes).starts_with(expected), "{changes}: {}", error(changes));
    }
}

#[test]
fn both_sides_verify_certificates() {
    for (certificate, trusted, refusal) in [
        ("node", "ca", None),
        ("chained", "ca", None),
        ("v1", "ca", None),
        ("node", "node", None),
        ("self-signed", "self-signed", None),
        ("self-signed", "ca", Some("InvalidCertificate")),
        ("expired", "ca", Some("Expired")),
        ("expired", "expired", Some("Expired")),
        ("v1-expired", "ca", Some("Expired")),
        ("impostor", "ca", Some("BadSignature")),
        ("v1-impostor", "ca", Some("UnknownIssuer")),
        ("issued-by-node", "node", Some("UnknownIssuer")),
        ("v1-issued-by-node", "node", Some("UnknownIssuer")),
    ] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let key = if certificate == "self-signed" { certificate } else { "node" };
            let peer = format!("certificate.location={certificate}.crt key.location={key}.key");
            let verifier = format!("truststore.location={trusted}.crt enabled.protocols={version}");
            for outcome in [login(&server(&verifier), &client(&peer)), login(&server(&peer), &client(&verifier))] {
                assert!(outcome.contains(refusal.unwrap_or("CN=")), "{peer} {verifier}: {outcome}");
            }
        }
    }
}

#[test]
fn a_certificate_is_useless_without_its_key() {
    for version in ["enabled.protocols=TLSv1.2", "enabled.protocols=TLSv1.3"] {
        let inputs = Inputs::read(&settings("")).unwrap();
        let mut identity = Arc::unwrap_or_clone(store::identity(&inputs).unwrap().unwrap());
        identity.cert = store::trusted(&inputs, trust_settings::Peers::Servers).unwrap().unwrap();
        let mut config = Arc::unwrap_or_clone(client(version).config());
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
        let client = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        let outcome = server::handshake(client.into(), ServerConnection::new(server("").config()).unwrap().into());
        assert_eq!(outcome.unwrap_err(), CertificateError::BadSignature.into());
    }
}

#[test]
fn client_auth_decides_whether_a_certificate_is_needed() {
    let without = client("key.location= certificate.location=");
    assert_eq!(login(&server(""), &without), "NoCertificatesPresented");
    assert_eq!(login(&server("client.auth=none"), &client("")), "anonymous");
    let requested = server("client.auth=requested");
    assert_eq!([login(&requested, &without), login(&requested, &client(""))], ["anonymous", NODE]);
    assert!(login(&requested, &client("certificate.location=expired.crt")).contains("Expired"));
}

#[test]
fn a_server_without_a_trust_store_trusts_only_its_own_certificate() {
    let server = server("truststore.location= keystore.location=openssl.p12 keystore.password=store-secret");
    assert_eq!(login(&server, &client("")), NODE);
    assert!(login(&server, &client("certificate.location=chained.crt")).contains("UnknownIssuer"));
}

#[test]
fn host_names_are_checked_unless_disabled() {
    for (certificate, host, matches) in [
        ("node", "127.0.0.1", true),
        ("node", "node", false),
        ("v1", "LOCALHOST", true),
        ("v1", "other", false),
        ("v1", "127.0.0.1", false),
    ] {
        let server = server(&format!("certificate.location={certificate}.crt"));
        assert_eq!(server.try_handshake(&client(""), host).is_ok(), matches, "{certificate} for {host}");
        assert!(server.try_handshake(&client("endpoint.identification.algorithm="), host).is_ok());
    }
    let impostor = server("certificate.location=impostor.crt");
    assert!(login(&impostor, &client("endpoint.identification.algorithm=")).contains("BadSignature"));
}

/// The expected name is the result of Java 17's `X500Principal.getName()`.
#[test]
fn subjects_have_the_form_that_java_gives_them() {
    let expected = fs::read_to_string(file("unusual-name.txt")).unwrap();
    assert_eq!(login(&server(""), &client("certificate.location=unusual-name.crt")), expected.trim_end());
}

#[test]
fn protocols_and_cipher_suites_are_restricted() {
    let connect = |on_server, on_client| server(on_server).try_handshake(&client(on_client), "localhost");
    assert_eq!(connect("", "").unwrap().protocol_version(), Some(ProtocolVersion::TLSv1_3));
    assert!(connect("enabled.protocols=TLSv1.3", "protocol=TLSv1.2").is_err());
    for (on_server, on_client) in [
        ("cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", ""),
        ("enabled.protocols=TLSv1,TLSv1.2", "cipher.suites=ECDHE-ECDSA-AES128-GCM-SHA256"),
    ] {
        let suite = connect(on_server, on_client).unwrap().negotiated_cipher_suite().unwrap().suite();
        assert_eq!(suite, CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "swaps a link as the kubelet does")]
fn reload_follows_swapped_links_and_keeps_the_last_valid_files() {
    let volume = tempfile::tempdir().unwrap();
    let at = |name: &str| volume.path().join(name);
    let publish = |version: &str, certificate, ca| {
        fs::create_dir(at(version)).unwrap();
        fs::copy(file(certificate), at(version).join("tls.crt")).unwrap();
        fs::copy(file(ca), at(version).join("ca.crt")).unwrap();
        symlink(version, at("..next")).unwrap();
        fs::rename(at("..next"), at("..data")).unwrap();
    };
    publish("1", "node.crt", "ca.crt");
    let server =
        server(&format!("certificate.location={0}/tls.crt truststore.location={0}/ca.crt", at("..data").display()));
    assert_eq!(server.reload(), Ok(false));
    publish("2", "self-signed.crt", "impostor-ca.crt");
    assert!(server.reload().is_err() && server.reload().is_err());
    assert_eq!(login(&server, &client("")), NODE);
    publish("3", "chained.crt", "impostor-ca.crt");
    assert_eq!((server.reload(), server.subject().as_deref()), (Ok(true), Some("CN=chained")));
    assert!(login(&server, &client("")).contains("BadSignature"));
    assert_eq!(login(&server, &client("certificate.location=impostor.crt")), NODE);
}

#[test]
fn openssl_trust_settings_apply() {
    for (name, verifies_clients, verifies_servers) in
        [("alias", true, true), ("servers", false, true), ("no-servers", true, false), ("rejected", false, false)]
    {
        let store = format!("truststore.location=ca-{name}.crt");
        assert_eq!(login(&server(&store), &client("")) == NODE, verifies_clients, "{name}");
        let outcome = ClientTls::new(&settings(&store)).map(|client| login(&server(""), &client));
        assert_eq!(outcome.is_ok_and(|user| user == NODE), verifies_servers, "{name}");
    }
}

#[test]
fn an_expired_trusted_certificate_counts_only_if_it_is_needed() {
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, UnixTime};
    let der = |name: &&str| CertificateDer::from_pem_file(file(&format!("{name}.crt"))).unwrap();
    let end = |name| store::parse(&der(&name)).unwrap().validity().not_after.timestamp();
    let reported = |own: &str, trusted: &[&str], now: i64| {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(now.cast_unsigned()));
        expiries::Expiries::new(&[der(&own)], &Vec::from_iter(trusted.iter().map(der))).at(now).trust_store.unwrap()
    };
    let expired = end("expired");
    assert_eq!(reported("node", &["expired", "ca"], expired - 1), expired);
    assert_eq!(reported("node", &["expired", "ca"], expired + 1), end("ca"));
    assert_eq!(reported("node", &["expired"], expired + 1), expired);
    assert_eq!(reported("node", &["ca", "later-ca"], end("ca") + 1), end("ca"));
    assert_eq!(reported("self-signed", &["ca", "later-ca"], end("ca") + 1), end("later-ca"));
}
