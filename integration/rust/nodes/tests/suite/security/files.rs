//! Files outside the data directories that hang or become unusable. A pipe that nobody writes to stands for a hang.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use goatq_integration::cluster::wait_until;
use goatq_integration::node::{Node, binary, free_port};
use goatq_launcher::Process;
use goatq_security::Properties;
use goatq_security::tls::ClientTls;
use rustix::process::Signal;

use super::nodes::{Topology, replicate};
use super::tls::{connect, expand, start, wait_for_metric};
use crate::mirror::{goatq, succeeds};

const JAAS: &str = r#"KafkaServer { PlainLoginModule required username="node" password="secret"; };"#;

/// Puts a pipe in the place of a file.
fn hang(file: &Path) {
    let pipe = file.with_extension("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    fs::rename(pipe, file).unwrap();
}

pub(crate) fn wait_for_doctor(node: &Node, finding: &str) {
    wait_until(finding, || {
        let (_, report) = goatq(node, "cluster doctor --json");
        anyhow::ensure!(report.contains(finding), "{report}");
        Ok(Some(()))
    })
    .unwrap();
}

#[test]
fn a_start_names_the_file_that_it_waits_for_and_obeys_sigterm() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("hanging");
    hang(&file);
    let starts = [("--config", ""), ("--set", "java.security.auth.login.config=")].map(|(flag, prefix)| {
        let settings = [
            format!("listeners=SASL_PLAINTEXT://127.0.0.1:{}", free_port().unwrap()),
            format!("log.dirs={}", folder.path().join("data").display()),
        ];
        let mut command = goatq_launcher::command(binary().unwrap(), &["serve"], settings);
        command.args([flag, &format!("{prefix}{}", file.display())]);
        let log = folder.path().join(flag);
        (Process::spawn(command, &log).unwrap(), log)
    });
    for (mut process, log) in starts {
        let line = format!("{} does not respond", file.display());
        wait_until(&line, || Ok(fs::read_to_string(&log)?.contains(&line).then_some(()))).unwrap();
        process.signal(Signal::TERM).unwrap();
        process.wait_exited(Duration::from_secs(30)).unwrap();
        assert!(process.exit_status().unwrap().success(), "{}", fs::read_to_string(&log).unwrap());
    }
}

#[test]
fn a_node_reconnects_and_stops_while_its_credentials_hang() {
    let folder = tempfile::tempdir().unwrap();
    let file = |id: usize| folder.path().join(format!("jaas-{id}"));
    let topology = Topology::new("SASL_PLAINTEXT");
    let mut nodes = [1, 2].map(|id| {
        fs::write(file(id), JAAS).unwrap();
        let jaas = format!("java.security.auth.login.config={}", file(id).display());
        topology.start(id, &["sasl.enabled.mechanisms=PLAIN", &jaas])
    });
    hang(&file(2));
    wait_for_metric(&nodes[1], "goatq_tls_reload_failed{listener=\"CONTROLLER\"} 1");
    wait_for_doctor(&nodes[0], &format!("reading {} takes more than", file(2).display()));
    nodes[0].kill().unwrap();
    nodes[0].restart().unwrap();
    replicate(&nodes, || true);
    assert!(nodes[1].terminate().unwrap().success());
}

#[test]
fn a_dynamic_password_is_read_with_its_store_and_not_with_the_metadata() {
    let folder = tempfile::tempdir().unwrap();
    let secrets = folder.path().join("secrets");
    let provider = ["node.id=1", "config.providers=file", "config.providers.file.class=FileConfigProvider"];
    let (mut node, address) = start("SSL", &provider);
    let change = expand(&format!(
        "cluster config set --broker 1 listener.name.ssl.ssl.key.password=${{file:{}:key}} \
         listener.name.ssl.ssl.key.location=@node-pbes2.key listener.name.ssl.ssl.certificate.location=@impostor.crt",
        secrets.display()
    ));
    crate::mirror::fails(&node, &change, "cannot resolve");
    fs::write(&secrets, "key=key-secret").unwrap();
    succeeds(&node, &change);
    connect(address, "node.crt", "impostor-ca.crt").unwrap();
    node.kill().unwrap();
    node.restart().unwrap();
    connect(address, "node.crt", "impostor-ca.crt").unwrap();

    fs::write(&secrets, "nonsense").unwrap();
    succeeds(&node, "cluster config set log.retention.ms=1000000");
    wait_for_doctor(&node, "cannot reload the keys or credentials of listener SSL");
    connect(address, "node.crt", "impostor-ca.crt").unwrap();
    assert!(!node.log().contains("is not in effect"), "{}", node.log());
    fs::write(&secrets, "key=key-secret").unwrap();
    wait_for_metric(&node, "goatq_tls_reload_failed{listener=\"SSL\"} 0");
}

#[test]
fn an_object_store_that_hangs_as_it_opens_is_reported_and_does_not_delay_a_stop() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("account.json");
    hang(&file);
    let options = format!(
        "remote.log.storage.options=google_service_account={},google_base_url=http://127.0.0.1:{}",
        file.display(),
        free_port().unwrap()
    );
    let mut node = Node::start(&["remote.log.storage.url=gs://bucket", &options]).unwrap();
    wait_for_doctor(&node, &format!("reading {} takes more than", file.display()));
    assert!(node.terminate().unwrap().success());
    assert!(!node.log().contains("a thread that is blocked"), "{}", node.log());
}

/// The test runs itself again, because only a new process can get another bundle.
#[test]
fn a_client_without_a_truststore_reloads_the_bundle_of_the_system() {
    let Some(bundle) = std::env::var_os("GOATQ_TEST_BUNDLE") else {
        let folder = tempfile::tempdir().unwrap();
        let bundle = folder.path().join("bundle.pem");
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.arg("a_client_without_a_truststore_reloads").env_remove("SSL_CERT_DIR");
        let output = test.env("GOATQ_TEST_BUNDLE", &bundle).env("SSL_CERT_FILE", &bundle).output().unwrap();
        let output = String::from_utf8_lossy(&output.stdout);
        return assert!(output.contains("ok. 1 passed"), "{output}");
    };
    fs::copy(expand("@ca.crt"), &bundle).unwrap();
    let client = ClientTls::new(&Properties::new()).unwrap();
    assert!(!client.reload().unwrap());
    fs::copy(expand("@impostor-ca.crt"), &bundle).unwrap();
    assert!(client.reload().unwrap());
}
