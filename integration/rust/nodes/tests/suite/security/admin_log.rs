//! The broker logs administrative changes with the principal.

use goatq_integration::cluster::send_request;
use goatq_integration::node::Node;
use goatq_protocol::message::alter_user_scram_credentials::ScramCredentialUpsertion;
use goatq_protocol::message::create_topics::CreatableTopic;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::*;
use serde_json::Value;

use super::{acl, logged_in, start};

const ALL: i8 = 2;
const ALLOW: i8 = 3;
const TOPIC: i8 = 2;

/// Returns the message, resource and details of each change that `principal` made.
fn changes_by(node: &Node, principal: &str) -> Vec<[String; 3]> {
    let log = node.log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines
        .filter(|line| line["principal"] == principal && line["target"] == "audit" && line["event"] == "change")
        .map(|line| ["message", "resource", "details"].map(|field| line[field].as_str().unwrap_or("").to_owned()))
        .collect()
}

#[test]
fn only_successful_changes_are_logged() {
    let (node, address) = start();
    send_request(&node, &CreateAclsRequest { creations: vec![acl("User:ada", ALL, ALLOW)] }, 3).unwrap();
    let mut ada = logged_in(address, "ada");
    // Validated only, unauthorized, already existing, created.
    for (name, validate_only) in [("gone", true), ("sheep", false), ("goats", false), ("gophers", false)] {
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
        ada.request(&CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, validate_only }, 7).unwrap();
    }
    for (value, validate_only) in [("1000", true), ("invalid", false), ("2000", false)] {
        let configs =
            vec![AlterableConfig { name: "retention.ms".into(), config_operation: 0, value: Some(value.into()) }];
        let resources = vec![AlterConfigsResource { resource_type: TOPIC, resource_name: "gophers".into(), configs }];
        ada.request(&IncrementalAlterConfigsRequest { resources, validate_only }, 1).unwrap();
    }
    let topic_names = vec!["gone".into(), "gophers".into()];
    ada.request(&DeleteTopicsRequest { topic_names, timeout_ms: 15_000, ..Default::default() }, 5).unwrap();

    let changes = changes_by(&node, "User:ada");
    assert_eq!(changes.len(), 3, "{changes:?}");
    assert_eq!(changes[0][..2], ["created topic", "gophers"]);
    assert_eq!(changes[1], ["altered config", "Topic:gophers", "Set retention.ms=2000"]);
    assert_eq!(changes[2][..2], ["deleted topic", "gophers"]);
}

#[test]
fn client_text_is_escaped_and_bounded_and_credentials_are_omitted() {
    let (node, _) = start();
    let principal = format!("User:two\nlines{}", "x".repeat(5_000));
    send_request(&node, &CreateAclsRequest { creations: vec![acl(&principal, ALL, ALLOW)] }, 3).unwrap();
    let [message, resource, details] = changes_by(&node, "User:ANONYMOUS").pop().unwrap();
    assert_eq!([message, resource], ["created ACL", "Topic:Prefixed:go"]);
    assert!(details.starts_with("Allow All for User:two\nlines") && details.len() < 1_100, "{details}");

    let upsertions = vec![ScramCredentialUpsertion {
        name: "bob".into(),
        mechanism: 1,
        iterations: 4096,
        salt: vec![1; 16].into(),
        salted_password: vec![2; 32].into(),
    }];
    send_request(&node, &AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() }, 0).unwrap();
    let change = changes_by(&node, "User:ANONYMOUS").pop().unwrap();
    assert_eq!(change, ["altered SCRAM credential", "bob", "Set SCRAM-SHA-256"]);
}
