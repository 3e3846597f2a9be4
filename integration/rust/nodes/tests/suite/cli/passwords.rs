//! Passwords that goatQ has stored and that Kafka's tools change, and the nodes' own logins in copies of a cluster.

use base64::prelude::{BASE64_STANDARD, Engine};
use goatq_integration::cluster::send_request;
use goatq_protocol::message::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};

use super::security::Secured;
use super::*;
use crate::security::nodes::Topology;

const SHA_256: i8 = 1;
const SHA_512: i8 = 2;
const JAVA_SALT_BYTES: usize = 26;
const RELEASE_0_5_SALT_BYTES: usize = 32;

fn alter(node: &Node, request: &AlterUserScramCredentialsRequest) {
    let response = send_request(node, request, 0).unwrap();
    assert_eq!(response.results[0].error_code, 0, "{response:?}");
}

/// Sets one credential, as Kafka's tools do.
fn set(node: &Node, user: &str, mechanism: i8, salt_bytes: usize) {
    let upsertions = vec![ScramCredentialUpsertion {
        name: user.into(),
        mechanism,
        iterations: 4096,
        salt: vec![mechanism.unsigned_abs(); salt_bytes].into(),
        salted_password: vec![7_u8; 32].into(),
    }];
    alter(node, &AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() });
}

fn delete(node: &Node, user: &str, mechanism: i8) {
    let deletions = vec![ScramCredentialDeletion { name: user.into(), mechanism }];
    alter(node, &AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() });
}

fn credential_count(node: &Node, user: &str) -> usize {
    let users = Cli::of(node).json("user list");
    let found = users.as_array().unwrap().iter().find(|it| it["name"] == user);
    found.map_or(0, |it| it["credentials"].as_array().unwrap().len())
}

fn http_accepts(node: &Node, user: &str, password: &str) -> bool {
    let header = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")));
    let response = node.get_with_headers("/api/v1/topics", &header).unwrap();
    let status = response.split(' ').nth(1);
    assert!(matches!(status, Some("200" | "401")), "{response}");
    status == Some("200")
}

/// Tries SCRAM-SHA-256, SCRAM-SHA-512 and HTTP.
fn logins(secured: &Secured, user: &str, password: &str) -> [bool; 3] {
    let cli = secured.login(user, password);
    let scram = |bits: u32| cli.output(&format!("topic list -X sasl.mechanism=SCRAM-SHA-{bits}"), b"").status.success();
    [scram(256), scram(512), http_accepts(&secured.node, user, password)]
}

#[test]
fn a_change_to_one_mechanism_ends_the_old_password() {
    let secured = Secured::start();
    let node = &secured.node;
    let cli = Cli::of(node);
    for (user, mechanism) in [("ada", SHA_256), ("bob", SHA_512)] {
        secured.add_user(user);
        let key = cli.json(&format!("user create-key {user}"));
        assert_eq!(logins(&secured, user, "meadow"), [true; 3]);
        delete(node, user, mechanism);
        assert_eq!(logins(&secured, user, "meadow"), [false; 3]);
        assert!(!cli.ok("user list-keys").contains(key["access_key_id"].as_str().unwrap()));
    }
    assert_eq!(logins(&secured, "root", "secret"), [true; 3]);
    set(node, "root", SHA_512, JAVA_SALT_BYTES);
    assert_eq!(logins(&secured, "root", "secret"), [false; 3]);
    assert_eq!(credential_count(node, "root"), 1);
}

#[test]
fn deleting_the_credential_of_a_mechanism_that_is_off_keeps_the_user() {
    let secured = Secured::start_with(&["listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512"]);
    let node = &secured.node;
    let cli = Cli::of(node);
    let ada = secured.add_user("ada");
    let key = cli.json("user create-key ada");
    let has_key = || cli.ok("user list-keys").contains(key["access_key_id"].as_str().unwrap());
    delete(node, "ada", SHA_256);
    ada.ok("topic list");
    assert_eq!(credential_count(node, "ada"), 1);
    assert!(has_key());
    let report = String::from_utf8(cli.output("cluster doctor", b"").stdout).unwrap();
    assert!(report.contains("risk") && !report.contains("SCRAM"), "{report}");
    for user in ["ada", "root"] {
        delete(node, user, SHA_512);
        assert_eq!(credential_count(node, user), 0);
    }
    assert!(!has_key());
}

#[test]
fn spaces_in_a_password_file_count_and_get_a_warning() {
    let secured = Secured::start();
    for (password, warns) in [("meadow ", true), ("green meadow", false)] {
        let file = format!("{password}\r\n");
        let output = Cli::of(&secured.node).output("user create ada --update --password-file -", file.as_bytes());
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains("trailing spaces"), warns, "{output:?}");
        secured.login("ada", password).ok("topic list");
    }
}

#[test]
fn credentials_from_kafkas_api_are_independent() {
    let node = &Node::start(&SMALL).unwrap();
    Cli::of(node).pipe("user create ada --password-file -", "meadow");
    // Terraform applies its resources in parallel.
    std::thread::scope(|scope| {
        scope.spawn(|| set(node, "ada", SHA_256, JAVA_SALT_BYTES));
        set(node, "ada", SHA_512, JAVA_SALT_BYTES);
    });
    assert_eq!(credential_count(node, "ada"), 2);
    set(node, "ada", SHA_512, 64);
    assert_eq!(credential_count(node, "ada"), 2);
    delete(node, "ada", SHA_256);
    assert_eq!(credential_count(node, "ada"), 1);
}

#[test]
fn a_script_changes_both_halves_of_a_pair_in_turn() {
    let node = &Node::start(&SMALL).unwrap();
    for user in ["deleted", "narrowed"] {
        Cli::of(node).pipe(&format!("user create {user} --password-file -"), "meadow");
    }
    delete(node, "deleted", SHA_256);
    delete(node, "deleted", SHA_512);
    assert_eq!(credential_count(node, "deleted"), 0);
    set(node, "narrowed", SHA_512, JAVA_SALT_BYTES);
    delete(node, "narrowed", SHA_256);
    assert_eq!(credential_count(node, "narrowed"), 1);
}

#[test]
fn http_refuses_a_mechanism_that_is_off() {
    let only_512 = "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512";
    let for_http = "listener.name.http.sasl.enabled.mechanisms=SCRAM-SHA-256";
    for (settings, is_accepted) in [(vec![only_512], false), (vec![only_512, for_http], true)] {
        let secured = Secured::start_with(&settings);
        Cli::of(&secured.node).pipe("user create ada -m SCRAM-SHA-256 --password-file -", "meadow");
        assert_eq!(http_accepts(&secured.node, "ada", "meadow"), is_accepted);
        assert!(http_accepts(&secured.node, "root", "secret"));
    }
}

#[test]
fn the_doctor_names_the_affected_users_of_older_releases() {
    let node = &Node::start(&SMALL).unwrap();
    let cli = Cli::of(node);
    cli.ok("cluster wait");
    for mechanism in [SHA_256, SHA_512] {
        for user in ["gone", "rotated", "untouched"] {
            set(node, user, mechanism, RELEASE_0_5_SALT_BYTES);
        }
        set(node, "deliberate", mechanism, JAVA_SALT_BYTES);
    }
    delete(node, "gone", SHA_512);
    set(node, "rotated", SHA_512, JAVA_SALT_BYTES);
    assert_eq!(cli.shows("cluster doctor", "other SCRAM mechanism: gone, rotated Run"), Some(7));
    cli.shows("cluster doctor", "these users: untouched.");
    cli.ok("user delete gone -y");
    cli.pipe("user update rotated -m SCRAM-SHA-512 --password-file -", "meadow");
    cli.pipe("user update untouched --password-file -", "meadow");
    let report = String::from_utf8(cli.output("cluster doctor", b"").stdout).unwrap();
    assert!(report.contains("risk") && !report.contains("SCRAM"), "{report}");
}

#[test]
fn backups_and_mirrors_leave_out_the_nodes_login() {
    let source = Topology::new("SASL_PLAINTEXT").start_as(1, "SCRAM-SHA-512", ("node", "secret"));
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let cli = Cli::of(&source);
    cli.shows("user list", "node SCRAM-SHA-256,SCRAM-SHA-512");
    cli.ok("topic create t -p 1 -c min.insync.replicas=1");
    cli.pipe("user create ada --password-file -", "meadow");
    assert_eq!(cli.json(&format!("backup create {at}"))["users"], 1);
    let mirror = format!("mirror create m --source {} --copy users", source.bootstrap());
    for line in [format!("backup restore {at}"), mirror] {
        let copy = Node::start(&SMALL).unwrap();
        Cli::of(&copy).ok(&line);
        Cli::of(&copy).shows("user list", "ada SCRAM-SHA-256,SCRAM-SHA-512");
        assert_eq!(credential_count(&copy, "node"), 0, "{line}");
        delete(&copy, "ada", SHA_512);
        assert_eq!(credential_count(&copy, "ada"), 0, "a copied pair is still a pair: {line}");
    }
}

#[test]
fn a_change_to_the_other_mechanism_does_not_lock_the_nodes_out() {
    let node = &Topology::new("SASL_PLAINTEXT").start_as(1, "SCRAM-SHA-512", ("node", "secret"));
    let cli = Cli::of(node);
    cli.shows("user list", "node SCRAM-SHA-256,SCRAM-SHA-512");
    cli.pipe("user update node -m SCRAM-SHA-256,SCRAM-SHA-512 --password-file -", "secret");
    delete(node, "node", SHA_256);
    cli.shows("user list", "node SCRAM-SHA-512");
    let report = String::from_utf8(cli.output("cluster doctor", b"").stdout).unwrap();
    assert!(report.contains("risk") && !report.contains("SCRAM"), "{report}");
    let deletions = vec![ScramCredentialDeletion { name: "node".into(), mechanism: SHA_256 }];
    let repeated = send_request(node, &AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }, 0);
    assert_eq!(repeated.unwrap().results[0].error_code, goatq_protocol::ErrorCode::ResourceNotFound.code());
}

#[test]
fn the_nodes_password_changes_in_their_files_first() {
    let topology = Topology::new("SASL_PLAINTEXT");
    let mut node = topology.start_as(1, "SCRAM-SHA-512", ("node", "old"));
    let cli = Cli::of(&node);
    let accepts = |password: &str| {
        let login = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=node";
        let cli = Cli { flags: format!("-b {} {login} -X sasl.password={password}", topology.address(1)) };
        cli.output("topic list", b"").status.success()
    };
    cli.shows("user list", "node SCRAM-SHA-256,SCRAM-SHA-512");
    for mechanisms in ["SCRAM-SHA-256", "SCRAM-SHA-512", "SCRAM-SHA-256,SCRAM-SHA-512"] {
        let output = cli.output(&format!("user update node -m {mechanisms} --password-file -"), b"new");
        let names_remedy = String::from_utf8_lossy(&output.stderr).contains("new password into the JAAS config");
        assert!(!output.status.success() && names_remedy, "{output:?}");
    }
    cli.fails("user delete node -y", 1, "Give the nodes another user");
    assert_eq!(credential_count(&node, "node"), 2);
    // The chart's provisioning Job runs this at each upgrade.
    let provision = "user create node --update --password-file -";
    cli.pipe(provision, "old");
    assert!(accepts("old") && !accepts("new"));

    node.terminate().unwrap();
    let login = "required username=\"node\" password=\"new\"";
    node.restart_with(&format!("sasl.jaas.config=PlainLoginModule {login}; ScramLoginModule {login};")).unwrap();
    cli.ok("cluster wait");
    cli.pipe(provision, "new");
    assert!(accepts("new") && !accepts("old"));
}

#[test]
fn a_restore_gives_the_nodes_login_no_password() {
    let source = Node::start(&SMALL).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    Cli::of(&source).ok("topic create t -p 1 -c min.insync.replicas=1");
    Cli::of(&source).pipe("user create node --password-file -", "old");
    assert_eq!(Cli::of(&source).json(&format!("backup create {at}"))["users"], 1);
    let jaas = "sasl.jaas.config=PlainLoginModule required username=\"node\" password=\"secret\";";
    let target = Topology::new("SASL_PLAINTEXT").start(1, &["sasl.enabled.mechanisms=PLAIN", jaas]);
    let cli = Cli::of(&target);
    cli.ok("cluster wait");
    let report = cli.json(&format!("backup restore {at}")).to_string();
    assert!(report.contains("nodes log in with it"), "{report}");
    assert_eq!(credential_count(&target, "node"), 0);
}
