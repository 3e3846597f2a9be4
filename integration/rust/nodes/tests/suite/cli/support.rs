//! `goatq config show` and `goatq cluster support-bundle`.

use serde_json::json;

use super::security::Secured;
use super::*;

#[test]
fn a_running_config_shows_its_sources_and_no_secret() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    root.ok("cluster config set log.retention.ms=5000000");
    root.shows("config show", "log.retention.ms 1 cluster 5000000");
    root.shows("config show", "sasl.jaas.config 1 static (hidden)");
    assert_eq!(column(&root.json("config show num.partitions --broker 1"), "source"), json!(["default"]));
    root.fails("config show retention", 5, "goatq config list");
    root.fails("config show --broker 9", 5, "broker 9");
    secured.add_user("app").fails("config show", 4, "ACL on the cluster that allows DescribeConfigs");
}

#[test]
fn a_bundle_has_no_secret_and_no_record() {
    let url = "sasl.oauthbearer.token.endpoint.url=https://client:meadow@127.0.0.1:1/token?key=meadow";
    let secured = Secured::start_with(&[url]);
    let (root, app, folder) = (secured.login("root", "secret"), secured.add_user("app"), tempfile::tempdir().unwrap());
    root.ok("queue create jobs --ttl 0");
    root.ok("queue send jobs meadow -k meadow -H meadow=meadow");
    root.ok("topic consume dlq.jobs -n 1 -g readers");
    let path = folder.path().join("bundle.json");
    root.ok(&format!("cluster support-bundle {}", path.display()));
    root.fails(&format!("cluster support-bundle {}", path.display()), 1, "exists");
    let text = std::fs::read_to_string(path).unwrap();
    assert!(
        !text.contains("meadow") && !text.contains("password=") && text.contains("https://127.0.0.1:1/token"),
        "{text}"
    );
    let bundle: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((column(&bundle["groups"], "name"), &bundle["missing"]), (json!(["jobs", "readers"]), &json!({})));
    assert!(bundle["doctor"].is_array() && bundle["topic_configs"]["jobs"].is_array());

    let output = app.output("cluster support-bundle -", b"");
    let bundle: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &bundle["topics"]), (Some(1), &json!([])));
    assert!(bundle["missing"]["broker_1_configs"].as_str().unwrap().contains("permission denied"));
}
