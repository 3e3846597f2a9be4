//! The state around the records, in restores and standbys, and `goatq cluster compare`.

mod fail_back;
mod roles;
mod secrets;
mod share_groups;
mod sites;

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use super::schemas::REGISTRY;
use super::security::Secured;
use super::*;

const MIRROR_ALL: &str = "--copy users,quotas,group-configs,guardrails";
const REVOCATIONS: [&str; 2] = ["user delete u1 -y", "acl delete --principal u1 -y"];

/// A command and its input for each kind of state that is compared. `@` stands for a number.
const CHANGES: [(&str, &str, &str); 12] = [
    ("topics", "topic alter t -c max.message.bytes=@00000", ""),
    ("records", "topic produce t", "value @"),
    ("schemas", "schema register s@ - --type avro", r#"{"type": "fixed", "name": "F", "size": @}"#),
    ("offsets", "group reset-offsets g@ --topic t --to end -y", ""),
    ("queues", "queue purge jobs -y", ""),
    ("users", "user create u@ --password-file -", "password"),
    ("acls", "acl create --allow-principal u@ --operation Read --topic t", ""),
    ("quotas", "quota set --user u producer_byte_rate=@000", ""),
    ("group-configs", "cluster config set --group g@ share.auto.offset.reset=earliest", ""),
    ("guardrails", "guardrail set team@. --max-partitions @", ""),
    ("cluster-configs", "cluster config set log.cleaner.backoff.ms=@000", ""),
    ("access-keys", "user create-key u@", ""),
];

const KEY: &str = "secrets.encryption.keys=0123456789abcdef0123456789abcdef";

fn cluster() -> (Node, Cli) {
    cluster_with(KEY)
}

fn cluster_with(keys: &str) -> (Node, Cli) {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let node =
        Node::start(&[&SMALL[..], &[REGISTRY, keys, authorizer, "super.users=User:ANONYMOUS"]].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

fn change(cli: &Cli, kind: &str, number: &str) {
    let (_, line, input) = CHANGES.iter().find(|(name, ..)| *name == kind).unwrap();
    cli.pipe(&line.replace('@', number), input.replace('@', number));
}

/// Returns a cluster with every kind of state, a finished job and a waiting one.
fn primary() -> (Node, Cli) {
    let (node, cli) = cluster();
    for line in ["topic create t -p 2", "queue create jobs -p 1", "topic produce jobs --value finished"] {
        cli.ok(line);
    }
    CHANGES.iter().for_each(|(kind, ..)| change(&cli, kind, "1"));
    cli.ok("topic produce jobs --value waiting");
    (node, cli)
}

#[track_caller]
fn assert_differs(cli: &Cli, other: &str, kinds: &[&str]) {
    let output = cli.output(&format!("cluster compare {other} --json"), b"");
    assert_eq!(output.status.code(), Some(if kinds.is_empty() { 0 } else { 7 }), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let found = report["differences"].as_array().unwrap().iter().map(|it| it["kind"].as_str().unwrap());
    assert_eq!(found.collect::<BTreeSet<_>>(), kinds.iter().copied().collect(), "{report:#}");
}

#[track_caller]
fn await_agreement(cli: &Cli, other: &str) {
    cli.shows(&format!("cluster compare {other} --ignore cluster-configs --json"), r#""differences": []"#);
}

/// Mirrors and promotes. Returns the output of the creation.
fn switch(source: &Node, target: &Cli) -> String {
    let created = target.ok(&format!("mirror create m --source {} {MIRROR_ALL}", source.bootstrap()));
    target.ok("mirror promote m -y");
    target.ok("mirror delete m");
    created
}

#[test]
fn a_restore_carries_each_kind_of_state_or_names_it_and_compare_finds_each_change() {
    let ((old, old_cli), (_new, cli), dir) = (primary(), cluster(), tempfile::tempdir().unwrap());
    let at = dir.path().display();
    old_cli.ok(&format!("backup create {at}"));
    assert!(cli.ok(&format!("backup restore {at}")).contains("delegation-tokens"));
    assert_differs(&cli, &format!("--with-cluster {}", old.bootstrap()), &[]);
    let with_backup = format!("--with-backup {at}");
    assert_eq!(
        cli.json(&format!("cluster compare {with_backup}"))["compared"].as_object().unwrap().len(),
        CHANGES.len()
    );
    let kinds = CHANGES.map(|(kind, ..)| kind);
    for (index, kind) in kinds.iter().enumerate() {
        change(&cli, kind, "2");
        assert_differs(&cli, &with_backup, &kinds[..=index]);
    }
    cli.fails(&format!("cluster compare {with_backup} --topics typo"), 5, "no topic matches typo");
    old_cli.fails(&format!("cluster compare --with-cluster {}", old.bootstrap()), 2, "this cluster's id");
}

#[test]
fn a_standby_carries_each_kind_of_state_or_names_it_and_a_deleted_queue_does_not_block_it() {
    let ((old, old_cli), (_standby, cli)) = (primary(), cluster());
    old_cli.ok("queue create gone -p 1");
    assert!(cli.ok(&format!("mirror create m --source {} {MIRROR_ALL}", old.bootstrap())).contains("cluster-configs"));
    cli.shows("queue list", "gone");
    cli.ok("user create-key u1");
    CHANGES.iter().for_each(|(kind, ..)| change(&old_cli, kind, "2"));
    for line in ["user delete u1 -y", "queue delete gone -y"] {
        old_cli.ok(line);
    }
    assert!(cli.ok("mirror promote m -y").contains("run `goatq topic delete gone`"));
    cli.ok("topic delete gone -y");
    assert_differs(&cli, &format!("--with-cluster {}", old.bootstrap()), &["cluster-configs"]);
}

#[test]
fn an_undelete_brings_back_each_kind_of_state() {
    let ((_node, cli), dir) = (primary(), tempfile::tempdir().unwrap());
    let at = dir.path().display();
    cli.ok("cluster config set deleted.topic.retention.ms=3600000");
    cli.ok(&format!("backup create {at}"));
    for line in ["topic delete t jobs -y", "topic undelete t", "topic undelete jobs"] {
        cli.ok(line);
    }
    await_agreement(&cli, &format!("--with-backup {at}"));

    cli.ok("topic delete t -y");
    let renamed = cli.json("topic undelete t --as other");
    let lines = renamed["not_carried"].as_array().unwrap().iter();
    let kinds: Vec<_> = lines.filter_map(|line| line.as_str()?.split(',').next()).collect();
    assert_eq!(kinds, ["schemas", "queues", "acls"]);
}

#[test]
fn a_new_mirror_on_a_former_primary_continues_its_registry_and_names_revoked_access() {
    let ((old, old_cli), (standby, cli)) = (primary(), cluster());
    switch(&old, &cli);
    ["schemas", "queues"].iter().for_each(|kind| change(&cli, kind, "2"));
    REVOCATIONS.iter().for_each(|line| _ = cli.ok(line));
    old_cli.ok("topic delete t jobs dlq.jobs -y");
    let created = switch(&standby, &old_cli);
    assert_eq!(created.lines().filter(|line| line.contains("u1") && line.contains("only in this cluster")).count(), 2);
    REVOCATIONS.iter().for_each(|line| _ = old_cli.ok(line));
    assert_differs(&old_cli, &format!("--with-cluster {}", standby.bootstrap()), &["cluster-configs"]);
}

#[test]
fn a_mirror_neither_mixes_two_registries_nor_deletes_one_that_is_needed() {
    let ((source, source_cli), (_node, cli)) = (cluster(), cluster());
    change(&source_cli, "schemas", "1");
    change(&cli, "schemas", "2");
    let created = cli.ok(&format!("mirror create m --source {}", source.bootstrap()));
    assert!(created.contains("another history") && !created.contains("--exclude-topics"), "{created}");
    cli.ok("schema delete s2 --permanent -y");
    cli.ok("topic delete _schemas -y");
    cli.shows("schema list", "s1");
    cli.ok("topic create own");
    assert!(cli.ok("mirror delete m --delete-topics -y").contains("may need its schemas"));
    change(&cli, "schemas", "3");
    assert_eq!(cli.json("schema list s3")[0]["id"], 2);
}

#[test]
fn a_restore_expires_no_job_that_was_waiting() {
    let ((_old, old_cli), (_new, cli), dir) = (start(), start(), tempfile::tempdir().unwrap());
    let at = dir.path().display();
    old_cli.ok("queue create jobs -p 1 --ttl 10s");
    old_cli.ok("topic produce jobs --value waiting");
    old_cli.ok(&format!("backup create {at}"));
    cli.shows(&format!("backup restore {at} --dry-run"), "raises queue.ttl.ms from 10000 to 3610000");
    assert!(cli.ok(&format!("backup restore {at}")).contains("queue jobs has jobs older than its TTL"));
    cli.shows("queue describe jobs --json", "3610000");
    assert_differs(&cli, &format!("--with-backup {at}"), &[]);
    assert_eq!(cli.json("queue purge jobs -y")["purged"], 1);
}

#[test]
fn an_erased_key_stays_erased_whatever_the_tombstone_retention_is_at_the_backups() {
    let node = Node::start(&["log.cleaner.backoff.ms=50", "log.initial.task.delay.ms=0"]).unwrap();
    let (cli, dir) = (Cli::of(&node), tempfile::tempdir().unwrap());
    let at = dir.path().display();
    cli.ok("topic create t -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 --wait 1m");
    cli.ok("topic produce t --key erased --value secret");
    cli.ok(&format!("backup create {at}"));
    cli.ok("topic alter t -c delete.retention.ms=0");
    let producer: BaseProducer = client::config(&node).create().unwrap();
    producer.send(BaseRecord::<_, ()>::to("t").key("erased")).unwrap();
    producer.flush(CLIENT_TIMEOUT).unwrap();
    wait_until("the tombstone is gone", || {
        cli.ok("topic produce t --key other --value v");
        Ok((!cli.ok("topic consume t -e --format %k").contains("erased")).then_some(()))
    })
    .unwrap();
    cli.ok("topic alter t --delete-config delete.retention.ms");
    cli.ok(&format!("backup create {at}"));
    assert_differs(&cli, &format!("--with-backup {at}"), &[]);
}

#[test]
fn only_a_writer_may_make_a_queue_reject_producers() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    root.ok("queue create orders");
    root.pipe("user create app --password-file -", "password");
    root.ok("acl create --allow-principal app --operation Read --topic orders");
    root.ok("acl create --allow-principal app --operation All --group own");
    let (app, set) = (secured.login("app", "password"), |configs| format!("cluster config set --group own {configs}"));
    for configs in ["queue.max.depth=1", "queue.topics=orders queue.max.depth=1"] {
        app.fails(&set(configs), 4, "Rejecting producers");
    }
    app.ok(&set("queue.topics=orders queue.max.depth=1 queue.overflow=dead-letter"));
    app.fails(&set("queue.overflow=reject"), 4, "Rejecting producers");
    root.ok("acl create --allow-principal app --operation Write --topic orders");
    app.ok(&set("queue.overflow=reject"));
}

#[test]
fn probes_of_a_secured_port_name_no_user_or_topic() {
    let secured = Secured::start_with(&["http.authentication.enable=true"]);
    let root = secured.login("root", "secret");
    root.pipe("user create contractor --password-file -", "password");
    root.ok("acl create --allow-principal contractor --operation All --topic * --group * --cluster");
    secured.login("contractor", "password").ok("queue create plans");
    root.ok("acl delete --principal contractor -y");
    root.shows("cluster doctor", "User:contractor");
    for path in ["/healthz", "/readyz"] {
        let text = wait_until(path, || Ok(Some(secured.node.get(path)?).filter(|it| it.contains("degraded: queues;"))))
            .unwrap();
        assert!(!text.contains("contractor") && !text.contains("plans"), "{text}");
    }
}

#[test]
fn other_users_can_read_neither_new_files_nor_an_old_metadata_log() {
    let (mut node, cli) = start();
    cli.ok("topic create t -p 1");
    node.terminate().unwrap();
    let metadata = node.data().join("__cluster_metadata-0");
    std::fs::set_permissions(&metadata, PermissionsExt::from_mode(0o755)).unwrap();
    node.restart().unwrap();
    cli.ok("topic produce t --value v --wait 1m");
    for path in [metadata, node.data().join("t-0/00000000000000000000.log")] {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o007, 0, "{path:?}");
    }
}
