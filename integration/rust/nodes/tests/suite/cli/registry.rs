//! The schema registry on a broker: its HTTP port, its topic, and validation at produce.

use std::time::Duration;

use goatq_integration::cluster::{Cluster, partition};
use goatq_integration::node::free_port;
use rdkafka::producer::{FutureProducer, FutureRecord};
use serde_json::json;

use super::schemas::{ORDER, REGISTRY, start_registry};
use super::security::Secured;
use super::*;

/// An order with the schema id 1, and one that ends too early.
const VALID: &str = "\0\0\0\0\x01\x02a\x02";
const TRUNCATED: &str = "\0\0\0\0\x01\x02a";

/// Returns the status and the body of a response.
fn curl(url: &str, arguments: &[&str]) -> (u16, Value) {
    let mut command = Command::new("curl");
    command.args(["--silent", "--insecure", "--noproxy", "*", "--write-out", "\n%{http_code}", url]).args(arguments);
    let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

fn refuses(cli: &Cli, line: &str, input: &str, message: &str) {
    let output = cli.output(line, input.as_bytes());
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
}

#[test]
fn beside_sasl_ssl_an_open_port_takes_passwords_only_over_tls() {
    for (host, has_proxy, status) in [("0.0.0.0", false, 401), ("0.0.0.0", true, 200), ("127.0.0.1", false, 200)] {
        let port = free_port().unwrap();
        let listener = format!("schema.registry.listener={host}:{port}");
        let secured = Secured::start_with(&[&listener, &format!("http.ssl.proxy.enable={has_proxy}")]);
        let (found, body) = curl(&format!("http://127.0.0.1:{port}/subjects"), &["--user", "root:secret"]);
        assert_eq!(found, status, "{body}");
        for text in [body.to_string(), secured.log()] {
            assert_eq!(text.contains("takes no password or token without TLS"), status == 401, "{text}");
        }
    }
}

#[test]
fn the_port_has_the_logins_and_acls_of_kafka_clients() {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let secured = Secured::start_with(&[&format!("schema.registry.listener={address}"), "http.ssl.enable=true"]);
    let (root, url) = (secured.login("root", "secret"), |path: &str| format!("https://{address}{path}"));
    root.pipe("user create app --password-file -", "secret");
    root.pipe("schema register hidden - -t avro", ORDER);
    root.ok("acl create --allow-principal app --producer --subject own");
    let call = |path: &str, arguments: &[&str]| curl(&url(path), &[&["--user", "app:secret"], arguments].concat());

    assert_eq!(curl(&url("/subjects"), &[]).0, 401);
    assert_eq!(curl(&url("/subjects"), &["--user", "app:wrong"]).0, 401);
    let schema = ["--data", r#"{"schema": "\"int\""}"#];
    assert_eq!(call("/subjects/own/versions", &schema).1["id"], 2);
    assert_eq!(call("/subjects", &[]), (200, json!(["own"])));
    assert_eq!(call("/subjects/hidden/versions", &schema).1["error_code"], 40301);
    assert_eq!((call("/schemas/ids/1", &[]).0, call("/schemas/ids/2", &[]).0), (403, 200));
    assert_eq!(call("/config", &["-X", "PUT", "--data", r#"{"compatibility": "NONE"}"#]).0, 403);
    root.ok("topic create t -c value.schema.validation=payload");
    root.pipe("schema register t-value - -t avro", ORDER);
    root.ok("acl create --allow-principal app --producer --topic t");
    refuses(&secured.login("app", "secret"), "topic produce t --raw", TRUNCATED, "the details need Read or Write");
    let log = secured.log();
    let has_line = |words: [&str; 2]| log.lines().any(|line| words.iter().all(|word| line.contains(word)));
    assert!(has_line(["User:app", "/subjects/hidden"]) && has_line(["User:app", "registered schema"]), "{log}");

    assert_eq!(call("/subjects", &["-H", "Host: registry.example"]).0, 200);
    assert_eq!(call("/subjects", &["-H", "Host: rebound.example", "-A", "Mozilla/5.0"]).0, 403);
    assert_eq!(call("/subjects", &["-H", "Origin: https://other.example"]).0, 403);
    let large = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&large, vec![b' '; (8 << 20) + 1]).unwrap();
    assert_eq!(call("/subjects/own/versions", &["--data-binary", &format!("@{}", large.path().display())]).0, 413);
}

#[test]
fn a_topic_refuses_records_that_its_rule_does_not_allow() {
    let (node, cli) = start_registry();
    cli.fails("topic create t -c confluent.value.schema.validation=true", 1, "set value.schema.validation=id");
    cli.ok("topic create t -c value.schema.validation=id");
    refuses(&cli, "topic produce t --raw", VALID, "names schema 1, which the registry does not have");
    cli.pipe("schema register other - -t avro", ORDER);
    refuses(&cli, "topic produce t --raw", VALID, "no version of subject t-value");
    cli.pipe("schema register t-value - -t avro", ORDER);
    refuses(&cli, "topic produce t --raw", "text", "value of record 0 names no schema");
    cli.pipe("topic produce t --raw", TRUNCATED);
    cli.pipe("topic produce t -K | --tombstone", "key|");

    cli.ok("topic alter t -c value.schema.validation=payload -y");
    refuses(&cli, "topic produce t --raw", TRUNCATED, "field count");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let producer: FutureProducer = client::config(&node).set("compression.type", "lz4").create().unwrap();
    let long = format!("\0\0\0\0\x01\x7e{}", "a".repeat(63));
    for (value, is_valid) in [(format!("{long}\x02"), true), (long, false)] {
        let sent = producer.send(FutureRecord::<str, _>::to("t").payload(&value), Duration::ZERO);
        assert_eq!(runtime.block_on(sent).is_ok(), is_valid);
    }

    cli.ok("topic alter t -c value.subject.name.strategy=topic-record -c key.schema.validation=id -y");
    refuses(&cli, "topic produce t --raw", VALID, "no version of the subject that its record name selects");
    cli.pipe("schema register t-Order - -t avro", ORDER);
    cli.pipe("topic produce t --raw", VALID);
    refuses(&cli, "topic produce t --raw -K |", &format!("k|{VALID}"), "key of record 0 names no schema");
    assert_eq!(cli.json("topic describe t")["partitions"][0]["end_offset"], 4);
}

#[test]
fn the_topic_is_protected_once_the_registry_has_written_it() {
    let (mut node, cli) = start_registry();
    cli.ok("topic create _schemas");
    let key = r#"{"keytype":"SCHEMA","subject":"old","version":1,"magic":1}"#;
    let record = format!(r#"{key}|{{"subject":"old","version":1,"id":41,"schema":"\"int\"","deleted":false}}"#);
    cli.pipe("topic produce _schemas -K |", format!("{record}\n{{|unreadable"));
    assert_eq!(cli.json("schema list"), json!(["old"]));
    cli.shows("cluster doctor", "skipped records of _schemas, the first at offset 1");
    refuses(&cli, "schema register new - -t avro", ORDER, "cleanup.policy=compact");
    cli.shows("cluster doctor", "retention can delete schemas");

    cli.fails("topic trim _schemas --before end -y", 1, "");
    cli.ok("topic alter _schemas -c cleanup.policy=compact -y");
    cli.fails("topic alter _schemas -c cleanup.policy=", 1, "needs cleanup.policy=compact");
    assert!(cli.pipe("schema register new - -t avro", ORDER).contains("id 42"));
    refuses(&cli, "topic produce _schemas -K |", &record, "goatQ's schema registry writes _schemas");
    cli.shows("cluster doctor", "another registry or client has tried to write _schemas");
    cli.fails("topic alter _schemas -c cleanup.policy=delete -y", 1, "needs cleanup.policy=compact");
    cli.ok("schema delete old -y");
    cli.ok("schema delete new -y");
    cli.fails("schema mode --set import", 2, "permanently deletes the soft-deleted schemas");
    cli.fails("topic delete _schemas -y", 1, "only copy of the schemas");
    node.terminate().unwrap();
    node.restart_with("schema.registry.listener=").unwrap();
    cli.ok("cluster wait");
    cli.fails("topic delete _schemas -y", 1, "only copy of the schemas");
    cli.pipe("topic produce _schemas -K |", &record);
    cli.ok("topic delete _schemas -y");
}

#[test]
fn a_restore_brings_back_schemas_and_ids_continue() {
    let ((_source, from), (_target, to), folder) = (start_registry(), start_registry(), tempfile::tempdir().unwrap());
    from.pipe("schema register t-value - -t avro", ORDER);
    from.pipe("schema register gone - -t avro", r#""int""#);
    from.ok("schema delete gone --permanent -y");
    from.ok("topic create t -c value.schema.validation=payload");
    from.pipe("topic produce t --raw", VALID);
    from.ok(&format!("backup create {}", folder.path().display()));
    assert_eq!(to.json("schema list"), json!([]));
    to.ok(&format!("backup restore {}", folder.path().display()));
    assert_eq!(to.ok("topic consume t -e --decode"), "{\"sku\":\"a\",\"count\":1}\n");
    refuses(&to, "topic produce t --raw", TRUNCATED, "field count");
    assert!(to.pipe("schema register next - -t avro", r#""long""#).contains("id 3"));
}

#[test]
fn topics_are_not_copied_to_a_registry_in_which_their_ids_mean_other_schemas() {
    let (source, from) = start_registry();
    let folder = tempfile::tempdir().unwrap();
    from.pipe("schema register orders-value - -t avro", ORDER);
    from.pipe("schema register counts-value - -t avro", r#""int""#);
    from.ok("topic create orders piped counts text -p 1");
    // Only its records tell that `piped` uses id 1.
    for (topic, value) in [("orders", VALID), ("piped", VALID), ("counts", "\0\0\0\0\x02\x02"), ("text", "text")] {
        from.pipe(&format!("topic produce {topic} --raw"), value);
    }
    from.ok(&format!("backup create {}", folder.path().display()));
    let restore = format!("backup restore {}", folder.path().display());
    from.ok(&format!("{restore} --topics orders --rename-to again"));
    let mirror = format!("mirror create m --source {}", source.bootstrap());

    for copy in [&restore, &mirror] {
        let (_target, to) = start_registry();
        to.pipe("schema register own - -t avro", r#""string""#);
        to.pipe("schema register same - -t avro", r#""int""#);
        for flags in ["", " --dry-run"] {
            let output = to.output(&format!("{copy} --topics orders,piped,counts,text{flags}"), b"");
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(!output.status.success() && text.contains("wrongly: orders (id 1), piped (id 1)"), "{text}");
        }
        assert!(!to.ok("topic list").contains("text"));
        to.ok(&format!("{copy} --topics counts,text"));
        let mut again = format!("{copy} --topics orders");
        if *copy == mirror {
            again += ",counts,text --replace";
            to.ok(&again);
            to.shows("mirror status", "orders (id 1)");
        }
        to.ok(&format!("{again} --allow-schema-conflicts"));
        to.shows("topic list", "orders");
    }
    let (_empty, to) = start_registry();
    to.ok(&format!("{restore} --topics orders"));
}

#[test]
fn a_broker_serves_its_copy_while_the_topic_has_no_leader() {
    let mut cluster = Cluster::start_with(3, &[REGISTRY]).unwrap();
    let first = Cli::of(cluster.node(1));
    first.ok("cluster wait --brokers 3");
    first.ok("topic create _schemas --partitions 1 --replication-factor 1 -c cleanup.policy=compact");
    let leader = wait_until("the topic is known", || partition(cluster.node(1), "_schemas", 0)).unwrap().leader_id;
    let other = Cli::of(cluster.node(leader % 3 + 1));
    other.pipe("schema register s - -t avro", ORDER);
    wait_until("every broker has the schema", || {
        let mut has_it = |id| cluster.node(id).get("/metrics").unwrap().contains("goatq_schema_versions 1");
        Ok((1..=3).all(&mut has_it).then_some(()))
    })
    .unwrap();
    cluster.node(leader).terminate().unwrap();
    assert!(other.pipe("schema register s - -t avro", ORDER).contains("id 1"));
    refuses(&other, "schema show missing --wait 0", "", "_schemas");
    other.shows("cluster doctor", "the schema registry is not current");
    cluster.node(leader).restart().unwrap();
    wait_until("a change succeeds", || {
        Ok(other.output("schema register n - -t avro", b"\"int\"").status.success().then_some(()))
    })
    .unwrap();
}

#[test]
fn validation_without_a_registry_names_the_cause() {
    let (_node, cli) = start();
    cli.ok("topic create t -c value.schema.validation=id");
    cli.shows("cluster doctor", "the schema registry is off");
    refuses(&cli, "topic produce t --raw", VALID, "the schema registry is off; set schema.registry.listener");
}

#[test]
fn a_schema_that_cannot_validate_gets_a_warning() {
    let (_node, cli) = start_registry();
    for verb in ["check", "register"] {
        let output = cli.output(&format!("schema {verb} s - -t json"), br#"{"multipleOf": -1}"#);
        let is_warned = String::from_utf8_lossy(&output.stderr).contains("will refuse every record");
        assert!(output.status.success() && is_warned, "{output:?}");
    }
}

#[test]
fn a_redrive_names_an_invalid_dead_letter_and_can_skip_it() {
    let (_node, cli) = start_registry();
    cli.ok("queue create jobs -p 1");
    cli.pipe("schema register jobs-value - -t avro", ORDER);
    for value in [VALID, TRUNCATED, VALID, "text"] {
        cli.pipe("topic produce jobs --raw -H goatq-ttl-ms=0", value);
    }
    cli.shows("queue list", "jobs jobs 0 0 0 0 4 ");
    cli.ok("topic alter jobs -c value.schema.validation=payload -y");
    refuses(&cli, "queue redrive jobs", "", "offset 1 of dlq.jobs-0 is invalid (--skip-invalid");
    let output = cli.output("queue redrive jobs --skip-invalid --json", b"");
    assert!(String::from_utf8_lossy(&output.stderr).contains("skipped the dead letter at offset 3"), "{output:?}");
    let totals: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(totals, json!({ "sent": 2, "unavailable": 0, "invalid": 2 }));
    assert_eq!(cli.json("queue redrive jobs")["sent"], 0);
    assert_eq!(cli.ok("topic consume jobs -e -o 4 --decode").lines().count(), 2);
}
