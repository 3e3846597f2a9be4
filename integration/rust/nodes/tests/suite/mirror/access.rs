//! What a mirror does to ACLs, users, quotas and group configs, and what it does with secrets.

use std::collections::BTreeSet;
use std::process::Command;

use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::{Node, SHORT_SESSIONS, binary, free_port};
use goatq_protocol::message::DescribeAclsRequest;

use super::{KEEP, ONE_SHARD, create, fails, goatq, start, succeeds, wait_for, write};
use crate::data_safety::support::wait_ready;

const SECURED: [&str; 3] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS;User:root",
    ONE_SHARD,
];

/// Returns each ACL as `user:name`, with a `+` after a prefix.
fn acls(node: &Node) -> String {
    let request = DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    let mut found = BTreeSet::new();
    for resource in send_request(node, &request, 3).unwrap().resources {
        let (name, mark) = (&resource.resource_name, if resource.pattern_type == 4 { "+" } else { "" });
        found.extend(resource.acls.iter().map(|acl| format!("{}:{name}{mark}", acl.principal.replace("User:", ""))));
    }
    Vec::from_iter(found).join(" ")
}

fn grant(node: &Node, user: &str, resource: &str) {
    succeeds(node, &format!("acl create --allow-principal {user} --operation Describe {resource}"));
}

/// Has a mirror copy everything now, and returns its warnings.
fn sync(node: &Node, mirror: &str) -> String {
    let checked = wait_until("the checks pass", || {
        let (passed, output) = goatq(node, &format!("mirror promote {mirror} --dry-run"));
        anyhow::ensure!(passed, output);
        Ok(Some(output))
    });
    checked.unwrap()
}

#[test]
fn promoted_topics_keep_their_access_while_the_others_follow() {
    let (source, node) = (start(&SECURED, &["app.orders", "app.later", "other"]), start(&SECURED, &[]));
    for resource in ["--topic app.orders", "--group app", "--transactional-id tx", "--cluster"] {
        grant(&source, "app", resource);
    }
    grant(&source, "team", "--topic app. --resource-pattern-type prefixed");
    grant(&source, "all", "--topic *");
    grant(&source, "ops", "--topic other --group ops");
    succeeds(&source, "group reset-offsets app --to start --topic app.orders");
    succeeds(&source, "group reset-offsets ops --to start --topic other");
    let planned = succeeds(&node, &format!("{} --dry-run", create(&source)));
    assert_eq!((planned.matches("would create ACL").count(), acls(&node)), (8, String::new()), "{planned}");
    succeeds(&node, &create(&source));
    wait_for(&node, "app.orders", "mirroring", 0);
    succeeds(&node, "mirror promote m --topics app.orders");
    assert!(node.log().lines().filter(|line| line.contains("created ACL") && line.contains("Mirror:m")).count() >= 8);

    succeeds(&source, "acl delete --operation Describe");
    grant(&source, "new", "--topic * --group *");
    grant(&source, "eve", "--topic app.orders --group app");
    let warnings = sync(&node, "m");
    let kept = "all:app.orders app:app app:app.orders app:tx";
    assert_eq!(acls(&node), format!("{kept} new:app.later new:ops new:other team:app.orders"));
    assert!(warnings.contains("User:eve") && warnings.contains("User:app"), "{warnings}");

    let planned = succeeds(&node, "mirror delete m --delete-topics --dry-run");
    assert_eq!(planned.matches("would delete ACL").count(), 3, "{planned}");
    succeeds(&node, "topic describe other");
    succeeds(&node, "mirror delete m --delete-topics");
    assert_eq!(acls(&node), format!("{kept} team:app.orders"));
}

#[test]
fn a_deny_that_cannot_match_stops_its_topics_until_it_is_mapped_or_accepted() {
    let source = start(&[SECURED[0], SECURED[1], KEEP], &["pay", "later", "open"]);
    let node = start(&SECURED, &[]);
    let deny = |principal: &str, topic: &str| {
        succeeds(&source, &format!("acl create --deny-principal {principal} --operation Read --topic {topic}"))
    };
    deny("Group:guests", "pay");
    deny("Role:nobody", "open");
    let create = create(&source);
    fails(&node, &format!("{create} --dry-run"), "DENYs for Group:guests would apply to nobody here");
    succeeds(&node, &create);
    wait_for(&node, "later", "mirroring", 0);
    fails(&node, "topic describe pay", "not found");
    fails(&node, "mirror promote m --dry-run", "Group:guests");
    succeeds(&node, "mirror promote m --topics open");

    deny("Group:interns", "later");
    assert!(wait_for(&node, "later", "retrying", 0).contains("a DENY for Group:interns"));
    succeeds(&node, "role add guests ada");
    let mapped = format!("{create} --replace --map-principal Group:guests=Role:guests");
    assert!(!succeeds(&node, &mapped).contains("only in this cluster"));
    assert_eq!(write(&source, "later", "secret"), Ok(0));
    wait_for(&node, "pay", "mirroring", 0);
    assert!(acls(&node).contains("Role:guests:pay") && !acls(&node).contains("Group:guests"));
    wait_for(&node, "later", "retrying", 0);
    succeeds(&node, &format!("{create} --replace --accept-deny Group:interns"));
    wait_for(&node, "later", "mirroring", 1);
    sync(&node, "m");
    assert!(acls(&node).contains("Role:guests:pay"), "a replaced mirror keeps its mappings");
    succeeds(&node, "mirror promote m");
}

#[test]
fn an_acl_stays_while_the_operator_or_any_source_has_it() {
    let (source, second, node) = (start(&SECURED, &[]), start(&SECURED, &[]), start(&SECURED, &["local"]));
    ["before", "adopted", "both", "first"].iter().for_each(|user| grant(&source, user, "--topic *"));
    ["both", "second"].iter().for_each(|user| grant(&second, user, "--topic *"));
    grant(&node, "before", "--topic *");
    assert!(succeeds(&node, &create(&source)).contains("also applies to topics outside the mirror: local"));
    sync(&node, "m");
    succeeds(&node, &format!("mirror create n --source {}", second.bootstrap()));
    sync(&node, "n");
    grant(&node, "adopted", "--topic *");

    let output = succeeds(&node, "mirror delete m");
    assert_eq!((output.matches("deleted ACL").count(), acls(&node)), (1, "adopted:* before:* both:* second:*".into()));
    succeeds(&second, "acl delete --principal both");
    sync(&node, "n");
    succeeds(&node, "mirror delete n --keep-access");
    assert_eq!(acls(&node), "adopted:* before:* second:*");
    assert!(node.log().lines().any(|line| line.contains("deleted ACL") && line.contains("User:first")));
}

#[test]
fn a_standby_copies_users_quotas_and_group_configs_on_request() {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let node = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{address}")), &SECURED).unwrap();
    wait_ready(&node);
    let (source, file) = (start(&SECURED, &[]), node.data().with_extension("secret"));
    let set_password = |node: &Node, user: &str, password: &str| {
        std::fs::write(&file, password).unwrap();
        succeeds(node, &format!("user create {user} --update --password-file {}", file.display()));
    };
    let logs_in = |user: &str, password: &str| {
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256";
        std::fs::write(&file, format!("{login}\nsasl.username={user}\nsasl.password={password}")).unwrap();
        let mut command = Command::new(binary().unwrap());
        command
            .args(["topic", "list", "-b", &address, "--command-config"])
            .arg(&file)
            .output()
            .unwrap()
            .status
            .success()
    };
    ["app", "gone", "root", "taken"].iter().for_each(|user| set_password(&source, user, "theirs"));
    set_password(&node, "taken", "ours");
    succeeds(&source, "quota set --user app producer_byte_rate=12345");
    succeeds(&source, "cluster config set --group g share.auto.offset.reset=earliest");
    assert!(!succeeds(&node, &format!("{} --dry-run", create(&source))).contains("would create user"));
    let create = format!("{} --copy users,quotas,group-configs", create(&source));
    let planned = succeeds(&node, &format!("{create} --dry-run"));
    for line in [
        "would create user app",
        "would create group g",
        "producer_byte_rate=12345",
        "user root does not",
        "user taken does not",
    ] {
        assert!(planned.contains(line), "{line}: {planned}");
    }
    succeeds(&node, &create);
    sync(&node, "m");
    assert!(logs_in("gone", "theirs") && logs_in("taken", "ours") && !logs_in("root", "theirs"));
    assert!(succeeds(&node, "quota list --json").contains("12345"));

    set_password(&source, "app", "rotated");
    succeeds(&source, "user delete gone");
    succeeds(&node, "quota set --user app producer_byte_rate=54321");
    sync(&node, "m");
    assert!(logs_in("app", "rotated") && !logs_in("gone", "theirs"));
    assert!(node.log().lines().any(|line| line.contains("Mirror:m") && line.contains("user gone")));
    let removed = succeeds(&node, "mirror delete m");
    assert!(removed.contains("deleted group g") && !logs_in("app", "rotated") && logs_in("taken", "ours"), "{removed}");
    assert!(succeeds(&node, "quota list --json").contains("54321"));
}

#[test]
fn a_reference_is_stored_unresolved_and_needs_the_brokers_consent() {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let users = [
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.jaas.config=PlainLoginModule required user_m=\"s3cret\";",
        SHORT_SESSIONS,
    ];
    let mut source = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{address}")), &users).unwrap();
    wait_ready(&source);
    succeeds(&source, "topic create t");
    let [secrets, config] = ["secrets", "config"].map(|name| source.data().with_extension(name).display().to_string());
    std::fs::write(&secrets, "mirror=s3cret\nother=s3cret\nbound=s3cret").unwrap();
    let class = "class=org.apache.kafka.common.config.provider.FileConfigProvider";
    let allowed = format!("mirror.allowed.credentials=file:{secrets}:mirror@127.0.0.1,file:{secrets}:bound@127.0.0.2");
    let node = start(&["config.providers=file", &format!("config.providers.file.{class}"), &allowed], &[]);
    let create = |setting: &str, provider: &str, key: &str| {
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=m";
        let own = format!("config.providers=own\nconfig.providers.own.{class}");
        std::fs::write(&config, format!("{login}\n{own}\n{setting}=${{{provider}:{secrets}:{key}}}")).unwrap();
        format!("mirror create m --source {address} --source-config {config}")
    };
    for (setting, provider, key, message) in [
        ("sasl.password", "file", "other", "must be listed"),
        ("sasl.password", "file", "bound", "must be listed"),
        ("ssl.truststore.location", "file", "mirror", "only in passwords"),
        ("sasl.jaas.config", "file", "mirror", "could quote"),
    ] {
        let (succeeded, output) = goatq(&node, &create(setting, provider, key));
        assert!(!succeeded && output.contains(message) && !output.contains("s3cret"), "{setting} {key}: {output}");
    }
    let resolved = succeeds(&node, &format!("{} --dry-run", create("sasl.password", "own", "mirror")));
    assert!(resolved.contains("stores the secret itself") && !resolved.contains("s3cret"), "{resolved}");
    succeeds(&node, &create("sasl.password", "file", "mirror"));
    wait_for(&node, "t", "mirroring", 0);
    let (mut folders, mut stored) = (vec![node.data()], node.log().into_bytes());
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.to_string_lossy().contains("__cluster_metadata") {
                stored.extend(std::fs::read(path).unwrap().into_iter().filter(|byte| *byte != 0));
            }
        }
    }
    let stored = String::from_utf8_lossy(&stored);
    assert!(stored.contains(&format!("{secrets}:mirror}}")) && !stored.contains("s3cret"));

    // New connections use the secret that the broker holds.
    std::fs::remove_file(&secrets).unwrap();
    crate::security::files::wait_for_doctor(&node, "cannot reload the keys or credentials of mirror m");
    assert!(node.get("/metrics").unwrap().contains("goatq_tls_reload_failed{listener=\"mirror:m\"} 1"));
    source.kill().unwrap();
    source.restart().unwrap();
    wait_until("a write", || Ok(super::write(&source, "t", "later").ok())).unwrap();
    wait_for(&node, "t", "mirroring", 1);
}

#[test]
fn a_cluster_without_an_authorizer_takes_no_records_that_acls_protect() {
    let source = start(&SECURED, &["payroll"]);
    let node = start(&[], &[]);
    grant(&source, "ada", "--topic payroll");
    let folder = tempfile::tempdir().unwrap();
    succeeds(&source, &format!("backup create {}", folder.path().display()));
    let restore = format!("backup restore {}", folder.path().display());
    for flag in ["", " --dry-run"] {
        fails(&node, &(create(&source) + flag), "--no-acls");
        fails(&node, &(restore.clone() + flag), "--skip acls");
    }
    assert!(!succeeds(&node, "topic list").contains("payroll"));
    succeeds(&node, &format!("{restore} --skip acls"));
    succeeds(&start(&[], &[]), &format!("{} --no-acls", create(&source)));
}

#[test]
fn the_dry_run_compares_safety_settings() {
    let source = start(&[SECURED[0], SECURED[1], "log.retention.hours=-1", "message.max.bytes=100000"], &[]);
    let node = start(&["unclean.leader.election.enable=true", "log.retention.ms=3600000"], &[]);
    let output = succeeds(&node, &format!("{} --dry-run --exclude-topics typo", create(&source)));
    for line in [
        "--exclude-topics matches no topic of the source: typo",
        "StandardAuthorizer on the source, not set here. RISK",
        "unclean.leader.election.enable: false on the source, true here. RISK",
        "log.retention.ms: -1 on the source, 3600000 here. RISK",
        "message.max.bytes: 100000 on the source, 1048588 here\n",
        "`goatq cluster config set log.retention.ms=-1`",
    ] {
        assert!(output.contains(line), "{line}: {output}");
    }
    assert!(!output.contains("min.insync.replicas"), "{output}");

    let guarded = start(&[SECURED[0], "allow.everyone.if.no.acl.found=true"], &[]);
    grant(&guarded, "ANONYMOUS", "--cluster");
    assert!(succeeds(&node, &format!("{} --dry-run --no-acls", create(&guarded))).contains("not compared"));
    fails(&node, &format!("{} --copy users", create(&guarded)), "needs Alter on the cluster");
    fails(&node, &format!("{} --copy quotas", create(&guarded)), "needs DescribeConfigs on the cluster");
}

#[test]
fn a_copy_keeps_its_deny_when_the_source_deletes_the_topic() {
    let (source, node) = (start(&SECURED, &["secret"]), start(&SECURED, &[]));
    let deny = "--deny-principal eve --operation Read --topic secret";
    succeeds(&source, &format!("acl create {deny}"));
    succeeds(&node, &create(&source));
    sync(&node, "m");
    succeeds(&source, "topic delete secret");
    succeeds(&source, &format!("acl delete {deny}"));
    grant(&source, "later", "--cluster");
    wait_until("the later ACL is copied", || Ok(acls(&node).contains("later").then_some(()))).unwrap();
    assert!(acls(&node).contains("eve:secret"));
}

#[test]
fn the_acls_of_subjects_follow_the_schemas_until_they_are_promoted() {
    let (source, node) = (start(&SECURED, &["_schemas", "later"]), start(&SECURED, &[]));
    grant(&source, "app", "--subject orders-value");
    succeeds(&node, &format!("mirror create m --source {} --topics _schemas,later", source.address()));
    sync(&node, "m");
    assert_eq!(acls(&node), "app:/subjects/orders-value");
    succeeds(&node, "mirror promote m --topics _schemas");
    succeeds(&source, "acl delete --subject orders-value");
    grant(&source, "new", "--subject orders-value");
    assert!(sync(&node, "m").contains("does not apply to what is promoted"));
    assert_eq!(acls(&node), "app:/subjects/orders-value");
}
