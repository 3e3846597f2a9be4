//! The audit trail. `integration/run teams` tests who may read it.

use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, partition};
use goatq_integration::node::free_ports;
use serde_json::json;

use super::*;
use crate::data_safety::upgrade::start_on_fixture;

const TRAIL: &str = "__goatq_audit";

fn start_secured(settings: &[&str]) -> (Node, Cli) {
    let node = Node::start(&[&SECURED[..], &SMALL, settings].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

impl Cli {
    fn events(&self, flags: &str) -> Value {
        self.json(format!("audit {flags}").trim())["events"].take()
    }
}

#[test]
fn a_config_change_has_both_values_and_no_secret() {
    let (_node, cli) = start_secured(&[]);
    assert_eq!(cli.events(""), json!([]));
    cli.ok("topic create orders -p 1");
    for change in ["-c retention.ms=2d", "-c retention.ms=2d", "-c retention.ms=3d", "--delete-config retention.ms"] {
        cli.ok(&format!("topic alter orders {change}"));
    }
    cli.ok("quota set --user ada producer_byte_rate=1000");
    cli.ok("cluster config set --broker 1 listener.name.other.ssl.key.password=hunter2");
    cli.ok("topic create last -p 1");
    cli.shows("audit", "created topic last");

    let values = |old: Option<&str>, new: Option<&str>| json!({ "key": "retention.ms", "old": old, "new": new });
    let expected = [
        Value::Null,
        values(None, Some("172800000")),
        values(Some("172800000"), Some("259200000")),
        values(Some("259200000"), None),
    ];
    assert_eq!(column(&cli.events("--resource Orders"), "config"), json!(expected));
    cli.shows("audit --principal ANONYMOUS", "ClientQuota:user=ada producer_byte_rate: (unset) -> 1000");
    cli.shows("audit", "password: (unset) -> [hidden]");
    assert!(!cli.ok(&format!("topic consume {TRAIL} --exit")).contains("hunter2"));

    for flags in ["--principal ada", "--until 1h", "--since 2100-01-01T00:00:00Z"] {
        assert_eq!(cli.events(flags), json!([]), "{flags}");
    }
    let newest = cli.json("audit --since 1h --limit 1");
    assert_eq!((column(&newest["events"], "resource"), &newest["has_more"]), (json!(["last"]), &json!(true)));
}

#[test]
fn no_client_writes_or_trims_the_trail_and_no_copy_has_it() {
    let (node, cli) = start_secured(&[]);
    cli.fails(&format!("topic create {TRAIL}"), 1, "reserved");
    cli.ok("topic create orders -p 1");
    cli.shows("audit", "created topic orders");
    for line in ["produce @ --value forged", "trim @ --before end -y", "delete @ -y", "alter @ --partitions 2"] {
        let line = format!("topic {}", line.replace('@', TRAIL));
        assert!(!cli.output(&line, b"").status.success(), "{line}");
    }
    for change in
        ["-c retention.ms=1d", "-c retention.bytes=1", "-c cleanup.policy=compact", "--delete-config retention.ms"]
    {
        let output = cli.output(&format!("topic alter {TRAIL} {change}"), b"");
        assert!(String::from_utf8_lossy(&output.stderr).contains("holds the audit trail"), "{change}: {output:?}");
    }
    cli.ok(&format!("topic alter {TRAIL} -c retention.ms=365d"));
    cli.shows("audit", "retention.ms: 7776000000 -> 31536000000");
    assert_eq!(column(&cli.events(""), "action"), json!(["created topic", "altered config"]));

    let folder = tempfile::tempdir().unwrap();
    cli.ok(&format!("backup create {}", folder.path().display()));
    let source = node.bootstrap();
    for line in [format!("backup restore {}", folder.path().display()), format!("mirror create m --source {source}")] {
        let (_copy, copy) = start_secured(&[]);
        copy.ok(&line);
        copy.shows("topic list", "orders");
        copy.shows("audit", if line.starts_with("backup") { "restored settings" } else { "created mirror" });
        assert_eq!(copy.events("--resource 31536000000"), json!([]), "{line}");
        copy.ok(&format!("cluster compare --with-cluster {source}"));
    }
}

#[test]
fn a_principal_beyond_its_share_is_counted_and_the_change_succeeds() {
    let (node, cli) = start_secured(&["audit.retention.bytes=1048576"]);
    let topics: String = (0..200).map(|number| format!(" --topic t{number}")).collect();
    cli.ok(&format!("acl create --allow-principal ada --operation read{topics}"));
    assert_eq!(cli.json("acl list").as_array().unwrap().len(), 200);
    cli.shows("audit", "dropped events");
    let stored = cli.events("--limit 1000").as_array().unwrap().iter().filter(|it| it["kind"] == "change").count();
    assert!((50..100).contains(&stored), "{stored}");
    let is_counted =
        || Ok((node.metric("goatq_audit_trail_dropped_events_total")? == 200 - stored as u64).then_some(()));
    wait_until("all others are counted", is_counted).unwrap();

    // A stopping node reports the rest.
    let mut node = node;
    node.terminate().unwrap();
    node.restart().unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait --healthy");
    let events = cli.events("--limit 1000");
    assert_eq!(events.as_array().unwrap().iter().map(|it| it["dropped"].as_u64().unwrap_or(1)).sum::<u64>(), 200);
}

#[test]
fn the_trail_outlasts_its_leader_and_marks_only_a_crash() {
    let mut cluster = Cluster::start_with(3, &SECURED).unwrap();
    let cli = Cli::of(cluster.node(1));
    cli.ok("cluster wait --brokers 3");
    cli.ok("topic create before -p 1");
    cli.shows("audit", "created topic before");
    let leader = partition(cluster.node(1), TRAIL, 0).unwrap().unwrap().leader_id;
    let other = leader % 3 + 1;
    let cli = Cli::of(cluster.node(other));

    cluster.node(leader).kill().unwrap();
    cli.shows("cluster config set --group during share.auto.offset.reset=earliest", "Updated");
    cli.shows("audit", "Group:during");
    assert!(cli.both("audit").1.contains(&format!("Broker {leader} is offline")));
    cluster.node(leader).restart().unwrap();
    cli.shows("audit --principal ada --resource unrelated", "possible gap");

    cli.ok("cluster wait --brokers 3 --healthy");
    cluster.node(other).terminate().unwrap();
    cluster.node(other).restart().unwrap();
    let cli = Cli::of(cluster.node(other));
    cli.ok("topic create after -p 1");
    cli.shows("audit", "created topic after");
    let events = cli.events("");
    let gaps = events.as_array().unwrap().iter().filter(|it| it["kind"] == "gap").map(|it| it["node"].clone());
    assert_eq!(gaps.collect::<Value>(), json!([leader]));
}

#[test]
fn the_trail_needs_an_authorizer_and_begins_with_level_6() {
    let mut node = start_on_fixture("a26beba");
    Cli::of(&node).fails("audit", 1, "authorizer.class.name");
    node.terminate().unwrap();
    node.restart_with_all(&SECURED).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    cli.ok("topic create early -p 1");
    cli.fails("audit", 1, "goatq cluster upgrade");
    assert!(!cli.ok("topic list --internal").contains(TRAIL));
    cli.ok("cluster upgrade -y");
    cli.shows("audit", "updated feature");
    assert_eq!(column(&cli.events(""), "details"), json!(["level=6"]));
}

#[test]
fn a_dedicated_controller_stores_its_changes_without_a_route_to_the_brokers() {
    let [port] = free_ports(1).unwrap()[..] else { unreachable!() };
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{port}");
    let id = format!("cluster.id={CLUSTER_ID}");
    let shared = [&SECURED[..], &[&voters, &id]].concat();
    let own = ["node.id=1", "process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT"];
    let listener = format!("CONTROLLER://127.0.0.1:{port}");
    let mut controller = Node::start_with_listener(Some(&listener), &[&shared[..], &own].concat()).unwrap();
    // Its first listener would not take the controller's requests.
    let own = [
        "node.id=2",
        "process.roles=broker",
        "inter.broker.listener.name=INTERNAL",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ];
    let broker = Node::start_with_listener(Some("INTERNAL://127.0.0.1:0"), &[&shared[..], &own].concat()).unwrap();
    let cli = Cli::of(&broker);
    cli.ok("cluster wait");
    assert_eq!(create_topic(&controller, "direct", 1, 1).unwrap().0, 0);
    cli.shows("audit", "1 User:ANONYMOUS 127.0.0.1 created topic direct");
    controller.kill().unwrap();
    controller.restart().unwrap();
    cli.shows("audit", "1 - - possible gap");
}
