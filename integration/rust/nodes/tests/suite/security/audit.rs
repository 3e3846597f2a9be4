//! Logins and denials in the audit log, and ACLs for networks.

use goatq_integration::cluster::send_request;
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::*;
use serde_json::Value;

use super::{acl, logged_in, start};

/// Returns these fields of each audit event of one kind.
pub(super) fn events<const N: usize>(node: &Node, event: &str, fields: [&str; N]) -> Vec<[String; N]> {
    let log = node.log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let events = lines.filter(|line| line["target"] == "audit" && line["event"] == event);
    events.map(|line| fields.map(|field| line[field].as_str().unwrap_or("").to_owned())).collect()
}

#[test]
fn denials_are_logged_but_filtered_listings_are_not() {
    let (node, address) = start();
    let mut eve = logged_in(address, "eve");
    eve.request(&MetadataRequest::default(), 12).unwrap();
    eve.request(&ListGroupsRequest::default(), 4).unwrap();
    eve.request(&DeleteGroupsRequest { groups_names: vec!["a\n\"b".into()] }, 2).unwrap();
    let denials = || events(&node, "denied", ["principal", "operation", "resource"]);
    assert_eq!(denials(), [["User:eve", "Delete", "Group:a\n\"b"]]);

    let groups_names = (0..1000).map(|number| number.to_string().into()).collect();
    eve.request(&DeleteGroupsRequest { groups_names }, 2).unwrap();
    let suppressed = 1001 - denials().len();
    assert!(suppressed > 800);
    let sample = format!("goatq_audit_events_suppressed_total{{event=\"denied\"}} {suppressed}");
    assert!(node.get("/metrics").unwrap().contains(&sample));
}

#[test]
fn acls_apply_to_networks() {
    let (node, address) = start();
    let (mut ada, read, deny, allow, describe) = (logged_in(address, "ada"), 3, 2, 3, 8);
    for (host, operation, permission, code, visible_topics) in [
        ("10.0.0.0/8", read, allow, ErrorCode::None, 0),
        ("127.0.0.0/8", read, allow, ErrorCode::None, 1),
        ("127.0.0.0/33", describe, deny, ErrorCode::InvalidRequest, 1),
        ("127.0.0.0/24", describe, deny, ErrorCode::None, 0),
    ] {
        let creations = vec![AclCreation { host: host.into(), ..acl("User:ada", operation, permission) }];
        assert_eq!(
            send_request(&node, &CreateAclsRequest { creations }, 3).unwrap().results[0].error_code,
            code.code()
        );
        assert_eq!(
            ada.request(&MetadataRequest::default(), 12).unwrap().unwrap().topics.len(),
            visible_topics,
            "{host}"
        );
    }
}
