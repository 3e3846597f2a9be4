//! `--command-config`, `goatq user`, `goatq acl` and `goatq quota`, over TLS and SCRAM.

use goatq_integration::cluster::send_request;
use goatq_integration::node::free_port;
use goatq_protocol::message::CreateAclsRequest;
use goatq_protocol::message::create_acls::AclCreation;
use serde_json::json;
use tempfile::TempDir;

use super::*;

/// A node with a SASL_SSL listener whose certificate expires in ten days. `root` is its super user.
pub(super) struct Secured {
    pub(super) node: Node,
    address: String,
    files: TempDir,
}

impl Secured {
    pub(super) fn start() -> Self {
        Self::start_with(&[])
    }

    pub(super) fn start_with(further_settings: &[&str]) -> Self {
        let (files, address) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port().unwrap()));
        let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 10 -subj /CN=broker \
                         -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem";
        assert!(
            Command::new("openssl").args(arguments.split(' ')).current_dir(&files).output().unwrap().status.success()
        );
        let settings = [
            &format!("ssl.certificate.location={}/cert.pem", files.path().display()),
            &format!("ssl.key.location={}/key.pem", files.path().display()),
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
            &jaas("root", "secret"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS;User:root",
            "connections.max.reauth.ms=3000",
        ];
        let settings = [&SMALL[..], &settings, further_settings].concat();
        let node = Node::start_with_listener(Some(&format!("SASL_SSL://{address}")), &settings);
        let secured = Self { node: node.unwrap(), address, files };
        secured.login("root", "secret").ok("cluster wait --wait 1m");
        secured
    }

    pub(super) fn log(&self) -> String {
        self.node.log()
    }

    /// Creates a user without rights.
    pub(super) fn add_user(&self, user: &str) -> Cli {
        self.login("root", "secret").pipe(&format!("user create {user} --password-file -"), "meadow");
        self.login(user, "meadow")
    }

    pub(super) fn login(&self, user: &str, password: &str) -> Cli {
        let (dir, address, jaas) = (self.files.path().display(), &self.address, jaas(user, password));
        let text = format!(
            "bootstrap.servers={address}\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\n\
             ssl.truststore.location={dir}/cert.pem\nsasl.mechanism=SCRAM-SHA-512\n{jaas}\n"
        );
        std::fs::write(format!("{dir}/{user}.properties"), text).unwrap();
        Cli { flags: format!("--command-config {dir}/{user}.properties") }
    }
}

fn jaas(user: &str, password: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!("sasl.jaas.config={module} required username=\"{user}\" password=\"{password}\";")
}

#[test]
fn every_command_family_connects_securely() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    root.ok("topic produce t --value v");
    // This outlasts the SASL session, and must not need a retry.
    assert_eq!(root.ok("topic consume t --idle-timeout 4s --wait 0"), "v\n");
    let cluster =
        ["status", "balance", "drain 9", "unregister 9 -y", "unclean", "upgrade", "elect-leaders", "config list"];
    for line in cluster.into_iter().chain(["abort-transactions t", "move t --cancel", "remove-voter 9"]) {
        root.json(&format!("cluster {line}"));
    }
    root.shows(
        "cluster doctor",
        "WARNING certificates: node 1: a certificate in the keystore of listener SASL_SSL expires",
    );
    root.fails("topic list -X security.protocol=PLAINTEXT", 3, "--command-config");
    root.fails("topic list -X ssl.truststore.location=/missing.pem", 1, "/missing.pem");
    let mut by_variables = Cli { flags: String::new() }.command("topic consume t -e");
    by_variables.env("GOATQ_BOOTSTRAP_SERVER", &secured.address);
    by_variables.env("GOATQ_COMMAND_CONFIG", secured.files.path().join("root.properties"));
    assert_eq!(by_variables.output().unwrap().stdout, b"v\n");
}

#[test]
fn passwords_are_set_replaced_and_deleted() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    root.fails("user create app", 2, "--password-file");
    root.fails("user create app --password-file -", 1, "needs a password");
    root.pipe("user create app --password-file -", "first one\r\n");
    root.fails("user create app", 6, "already exists");
    root.pipe("user create app --password-file - --if-not-exists", "ignored");
    root.shows("user list", "app SCRAM-SHA-256,SCRAM-SHA-512");
    let old = secured.login("app", "first one");
    old.ok("topic list -X sasl.mechanism=SCRAM-SHA-256");
    old.fails("user list", 4, "ACL on the cluster that allows Describe ");
    let mut update = root.command("user update app -m scram-sha-512 --password-env SECRET");
    assert!(update.env("SECRET", "second").output().unwrap().status.success());
    old.fails("topic list", 4, "uthentication failed");
    old.fails("topic list -X sasl.mechanism=SCRAM-SHA-256", 4, "uthentication failed");
    let new = secured.login("app", "second");
    new.ok("topic list");
    root.fails("user delete app", 2, "--yes");
    root.ok("user delete app -y");
    new.fails("topic list", 4, "uthentication failed");
    root.fails("user delete app -y", 5, "not found");
    assert_eq!(root.json("user delete app --if-exists")["status"], "absent");
}

#[test]
fn acls_grant_and_revoke_access() {
    let secured = Secured::start();
    let (root, app) = (secured.login("root", "secret"), secured.login("app", "secret"));
    root.pipe("user create app --password-file - --update", "secret");
    root.ok("topic create app.events private");
    app.fails("topic produce app.events --value v", 4, "ACL on the topic");
    for _ in 0..2 {
        root.ok("acl create --allow-principal app --producer --consumer --topic app. --group app. \
             --resource-pattern-type PREFIXED");
    }
    let operations = column(&root.json("acl list --principal User:app --topic app."), "operation");
    assert_eq!(operations, json!(["read", "write", "create", "describe"]));
    app.ok("topic produce app.events --value v");
    assert_eq!(app.ok("topic consume app.events -e -g app.reader"), "v\n");
    assert_eq!(column(&app.json("topic list"), "name"), json!(["app.events"]));
    assert_eq!(app.json("topic describe app.events")["configs"], json!(null));
    assert_eq!(app.json("group describe app.reader")["lag"], 0);
    app.fails("group describe other", 4, "ACL on the group");
    assert_eq!(app.shows("cluster doctor --ignore replication-factor", "SKIPPED quorum: permission denied"), Some(1));

    root.ok("acl create --deny-principal app --operation Read --topic * --host 127.0.0.1");
    app.fails("topic consume app.events -e", 4, "ACL on the topic");
    root.fails("acl create --allow-principal app --consumer --topic app.*", 2, "prefixed");
    root.fails("acl delete -y", 2, "select the ACLs");
    root.fails("acl delete --principal app", 2, "Delete 6 ACLs?");
    assert_eq!(column(&root.json("acl delete --deny-principal app -y"), "resource_name"), json!(["*"]));
    assert_eq!(app.ok("topic consume app.events -e"), "v\n");
    assert_eq!(app.ok("topic create app.new"), "Created topic app.new.\n");
}

#[test]
fn quotas_are_set_and_removed() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    root.ok("quota set --user app --default-client-id producer_byte_rate=1.5MiB,consumer-byte-rate=2MB/s");
    root.ok("quota set --ip 192.0.2.1 connection_creation_rate=10");
    root.shows("quota list --user app", "app <default> - producer_byte_rate 1572864");
    root.fails("quota set --user app speed=1", 2, "producer_byte_rate");
    root.fails("quota set request_percentage=50", 2, "--user");
    root.fails("quota delete --ip 192.0.2.1", 2, "--yes");
    root.ok("quota delete --ip 192.0.2.1 -y");
    root.ok("quota delete --user app --default-client-id producer_byte_rate -y");
    let left = json!([{ "entity": { "user": "app", "client-id": null }, "values": { "consumer_byte_rate": 2e6 } }]);
    assert_eq!(root.json("quota list"), left);
}

#[test]
fn undelete_and_purge_follow_the_acls_of_both_names() {
    let secured = Secured::start();
    let (root, app) = (secured.login("root", "secret"), secured.login("app", "secret"));
    let allow = |operation, topic| {
        root.ok(&format!("acl create --allow-principal app --operation {operation} --topic {topic}"))
    };
    root.pipe("user create app --password-file -", "secret");
    root.ok("cluster config set deleted.topic.retention.ms=3600000");
    root.ok("topic produce private --value v");
    root.ok("topic delete private -y");
    allow("All", "mine");
    assert_eq!(app.json("topic undelete"), json!([]));
    allow("Describe", "private");
    app.fails("topic purge private -y", 4, "ACL on the topic");
    allow("Delete", "private");
    app.fails("topic undelete private", 4, "needs Create on topic private");
    app.fails("topic undelete private --as mine", 4, "needs Read on topic private");
    allow("Read", "private");
    app.ok("topic undelete private --as mine");
    assert_eq!(app.ok("topic consume mine -e"), "v\n");
}

#[test]
fn a_password_file_may_have_a_byte_order_mark_or_be_utf16() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    let text = "\u{feff}horse-7\r\n";
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (user, content) in [("ada", Vec::from(text)), ("bob", utf16)] {
        root.pipe(&format!("user create {user} --password-file -"), content);
        let login = secured.login(user, "horse-7");
        wait_until("the user logs in", || Ok(login.output("topic list", b"").status.success().then_some(()))).unwrap();
    }
    let refused = root.output("user create eve --password-file -", b"caf\xe9");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("not valid UTF-8"), "{refused:?}");
}

#[test]
fn a_denial_on_a_topic_names_the_missing_operation() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    let app = secured.add_user("app");
    let needs = |line: &str, operation: &str| {
        app.fails(line, 4, &format!("needs an ACL on the topic that allows {operation} (TOPIC_AUTHORIZATION_FAILED)"));
    };
    root.ok("topic produce t --value v");
    root.ok("group reset-offsets g --topic t --to start -y");
    root.ok("queue create jobs");
    root.ok("queue send jobs a");
    root.ok("acl create --allow-principal app --operation all --group *");
    needs("topic describe t", "Describe");
    needs("topic consume t -e", "Describe and Read");
    needs("topic resend t -p 0 -o 0", "Describe and Read");
    needs("topic produce t --value v", "Describe and Write");
    needs("topic delete t -y", "Describe and Delete");
    app.fails("group delete jobs", 2, "a queue with an unknown number of waiting jobs");

    root.ok("acl create --allow-principal app --operation describe --topic *");
    // Without Write on any topic, the producer id is denied.
    needs("topic produce t --value v", "Write");
    root.ok("acl create --allow-principal app --operation write --topic other");
    for (line, operation) in [
        ("topic produce t --value v", "Write"),
        ("topic produce other --value v", "Create"),
        ("topic create new", "Create"),
        ("topic consume t -e", "Read"),
        ("topic resend t -p 0 -o 0", "Read"),
        ("topic alter t --partitions 9 -y", "Alter"),
        ("topic trim t --before end -y", "Delete"),
        ("topic delete t -y", "Delete"),
        ("group reset-offsets g --topic t --to end -y", "Read"),
        ("group delete-offsets g --topic t -y", "Read"),
        ("queue receive jobs", "Read"),
    ] {
        needs(line, operation);
    }
    root.ok("acl create --allow-principal app --operation describe-configs --topic t");
    needs("topic alter t -c max.message.bytes=2000000 -y", "AlterConfigs");
}

#[test]
fn a_malformed_acl_is_deleted_without_the_one_that_works() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    let creations = vec![AclCreation {
        resource_type: 2,
        resource_name: "orders".into(),
        resource_pattern_type: 3,
        principal: "user:bob".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    }];
    assert_eq!(send_request(&secured.node, &CreateAclsRequest { creations }, 3).unwrap().results[0].error_code, 0);
    root.ok("acl create --allow-principal user:bob --topic orders --operation read");
    assert_eq!(column(&root.json("acl list"), "principal").as_array().unwrap().len(), 2);
    root.ok("acl delete --principal user:bob -y");
    assert_eq!(column(&root.json("acl list --principal user:bob"), "principal"), json!(["User:bob"]));
}
