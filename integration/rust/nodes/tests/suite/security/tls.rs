//! TLS listeners: certificate principals, rotation and the bounds on handshakes.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::{Node, free_port};
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::*;
use goatq_security::tls::ClientTls;
use rustls::{ClientConnection, StreamOwned};

use super::audit::events;

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../protocol/security/testdata/tls/");
const BROKER: i8 = 4;

type Session = StreamOwned<ClientConnection, TcpStream>;

/// Replaces `@` with the directory of the test certificates.
pub(super) fn expand(text: &str) -> String {
    text.replace('@', FILES)
}

pub(super) fn start(protocol: &str, more: &[&str]) -> (Node, SocketAddr) {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let common = [
        "ssl.key.location=@node.key",
        "ssl.certificate.location=@node.crt",
        "ssl.truststore.location=@ca.crt",
        "ssl.client.auth=required",
    ];
    let settings: Vec<_> = common.iter().chain(more).map(|setting| expand(setting)).collect();
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    (Node::start_with_listener(Some(&format!("{protocol}://{address}")), &settings).unwrap(), address)
}

fn open(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
    socket
}

/// Sends ApiVersions and reads the response.
fn ping(session: &mut Session) -> io::Result<()> {
    session.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0])?;
    let mut size = [0; 4];
    session.read_exact(&mut size)?;
    session.read_exact(&mut vec![0; u32::from_be_bytes(size) as usize])
}

pub(super) fn connect(address: SocketAddr, certificate: &str, trusted: &str) -> io::Result<Session> {
    let files = [("key", "node.key"), ("certificate", certificate), ("ca", trusted)];
    let client =
        ClientTls::new(&files.map(|(kind, name)| (format!("ssl.{kind}.location"), format!("{FILES}{name}"))).into());
    let connection = ClientConnection::new(client.unwrap().config(), "localhost".try_into().unwrap()).unwrap();
    let mut session = StreamOwned::new(connection, open(address));
    ping(&mut session).map(|()| session)
}

pub(super) fn wait_for_metric(node: &Node, sample: &str) {
    wait_until(sample, || Ok(node.get("/metrics")?.contains(sample).then_some(()))).unwrap();
}

#[test]
fn a_certificate_is_mapped_to_the_principal() {
    let (node, address) =
        start("SSL", &["listener.name.ssl.ssl.principal.mapping.rules=RULE:^CN=(.*),O=Example$/$1/U"]);
    connect(address, "node.crt", "ca.crt").unwrap();
    assert_eq!(events(&node, "login", ["principal", "listener", "mechanism"]), [["User:NODE", "SSL", "SSL"]]);
    assert!(connect(address, "chained.crt", "ca.crt").is_err());
    assert_eq!(
        events(&node, "login_failed", ["reason"]),
        [["ssl.principal.mapping.rules: no rule applies to CN=chained"]]
    );
}

#[test]
fn a_sasl_listener_asks_for_certificates_only_with_its_prefix() {
    for settings in [&[][..], &["listener.name.sasl_ssl.ssl.client.auth=required"]] {
        let (node, address) = start("SASL_SSL", settings);
        assert_eq!(connect(address, "expired.crt", "ca.crt").is_ok(), settings.is_empty());
        connect(address, "node.crt", "ca.crt").unwrap();
        assert!(events(&node, "login", ["principal"]).is_empty(), "the certificate does not replace SASL");
    }
}

#[test]
fn changed_files_apply_to_new_connections() {
    let folder = tempfile::tempdir().unwrap();
    let install = |kind: &str, name: &str| {
        fs::copy(expand(name), folder.path().join(kind)).unwrap();
        format!("ssl.{kind}.location={}", folder.path().join(kind).display())
    };
    let (node, address) = start("SSL", &[&install("certificate", "@node.crt"), &install("truststore", "@ca.crt")]);
    let mut earlier = connect(address, "node.crt", "ca.crt").unwrap();
    install("certificate", "@self-signed.crt");
    wait_for_metric(&node, "goatq_tls_reload_failed{listener=\"SSL\"} 1");
    connect(address, "node.crt", "ca.crt").unwrap();
    install("truststore", "@impostor-ca.crt");
    install("certificate", "@impostor.crt");
    wait_for_metric(&node, "goatq_tls_reload_failed{listener=\"SSL\"} 0");
    connect(address, "impostor.crt", "impostor-ca.crt").unwrap();
    assert!(connect(address, "node.crt", "impostor-ca.crt").is_err());
    ping(&mut earlier).unwrap();
}

#[test]
fn dynamic_updates_are_validated_and_survive_a_restart() {
    let (mut node, address) = start("SSL", &["node.id=1"]);
    let alter = |broker: &str, name: &str, value| {
        let configs =
            vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(expand(value).into()) }];
        let resources = vec![AlterConfigsResource { resource_type: BROKER, resource_name: broker.into(), configs }];
        let response = send_request(&node, &IncrementalAlterConfigsRequest { resources, validate_only: false }, 1);
        response.unwrap().responses.remove(0).error_message.unwrap_or("accepted".into())
    };
    let (key, password) = ("listener.name.ssl.ssl.certificate.location", "listener.name.ssl.ssl.key.password");
    for (broker, name, value, expected) in [
        ("1", key, "@absent", "cannot be read"),
        ("1", key, "@chained.crt", "ssl.allow.dn.changes"),
        ("1", "ssl.certificate.location", "@impostor.crt", "only for one listener"),
        ("", key, "@impostor.crt", "specify a broker id"),
        ("2", key, "@impostor.crt", "to that node"),
        ("1", password, "key-secret", "accepted"),
        ("1", key, "@impostor.crt", "accepted"),
    ] {
        let outcome = alter(broker, name, value);
        assert!(outcome.contains(expected), "{name}={value}: {outcome}");
    }
    connect(address, "node.crt", "impostor-ca.crt").unwrap();
    let configuration_keys = Some(vec![key.into(), password.into()]);
    let resources =
        vec![DescribeConfigsResource { resource_type: BROKER, resource_name: "1".into(), configuration_keys }];
    let request = DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
    let configs = send_request(&node, &request, 4).unwrap().results.remove(0).configs;
    assert_eq!(Vec::from_iter(configs[0].synonyms.iter().map(|one| &*one.name)), [key, "ssl.certificate.location"]);
    assert!(configs[1].is_sensitive && !format!("{configs:?}{}", node.log()).contains("key-secret"));
    node.kill().unwrap();
    node.restart().unwrap();
    connect(address, "node.crt", "impostor-ca.crt").unwrap();
}

#[test]
fn config_check_names_the_setting_and_the_cause() {
    let (node, _) = start("SSL", &["ssl.key.location=@node-pbes2.key", "ssl.key.password=key-secret"]);
    for (key, value, cause) in [
        ("ssl.key.password", "wrong-secret", "the password is incorrect"),
        ("listener.name.ssl.ssl.truststore.location", "@absent", "No such file"),
        ("ssl.certificate.location", "@ca.crt", "no certificate that matches the private key"),
    ] {
        let setting = format!("{key}={}", expand(value));
        let output = node.command(&["config", "check"]).unwrap().args(["--set", &setting]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(key) && error.contains(cause), "{error}");
        assert!(!error.contains("-secret"), "{error}");
    }
}

#[test]
fn stalled_handshakes_are_bounded_and_do_not_block_clients() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let (node, address) = start("SSL", &[]);
    let before = node.resident_bytes().unwrap();
    // The first record of a ClientHello of 60 KiB.
    let mut record = vec![22, 3, 1, 0x40, 0, 1, 0, 0xf0, 0];
    record.resize(5 + 0x4000, 0);
    let stalled: Vec<_> =
        (0..1100).map(|_| open(address)).inspect(|mut socket| socket.write_all(&record).unwrap()).collect();
    connect(address, "node.crt", "ca.crt").unwrap();
    assert!(node.resident_bytes().unwrap() < before + (100 << 20));
    assert!(events(&node, "login_failed", ["reason"])[0][0].contains("the oldest of 1024"));
    wait_for_metric(&node, "goatq_tls_handshake_failures_total{listener=\"SSL\"} 1100");
    wait_for_metric(&node, "connection_count{listener=\"SSL\"} 0");
    assert!(events(&node, "login_failed", ["reason"]).len() < stalled.len() / 10);
}
