//! Roles across format levels and restarts. `integration/run teams` tests what their members may do.

use goatq_integration::cluster::send_request;
use goatq_protocol::message::create_acls::{AclCreation, CreateAclsRequest};
use serde_json::json;

use super::*;
use crate::data_safety::upgrade::start_on_fixture;

const CHECK: &str = "acl check --principal ada --operation read --topic t";

/// Creates a membership without the command's own checks. Returns the broker's refusal.
fn refusal(node: &Node, member: &str, host: &str) -> String {
    let creation = AclCreation {
        resource_type: 100,
        resource_name: "r".into(),
        resource_pattern_type: 3,
        principal: member.into(),
        host: host.into(),
        operation: 2,
        permission_type: 3,
    };
    let mut response = send_request(node, &CreateAclsRequest { creations: vec![creation] }, 3).unwrap();
    response.results.remove(0).error_message.unwrap().to_string()
}

#[test]
fn roles_wait_for_level_6_and_the_upgrade_lists_their_acls() {
    let mut node = start_on_fixture("a26beba");
    node.terminate().unwrap();
    node.restart_with_all(&SECURED).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    for line in ["role add r ada", "team create r --prefix r-"] {
        cli.fails(line, 1, "goatq cluster upgrade");
    }
    assert!(refusal(&node, "User:ada", "*").contains("goatq cluster upgrade"));
    let (_, warnings) =
        cli.both("acl create --allow-principal Role:r --deny-principal Group:g --operation read --topic t");
    assert_eq!(warnings.matches("need format level 6").count(), 2, "{warnings}");

    let (_, notes) = cli.both("cluster upgrade");
    assert!(["begin to apply", "Role:r", "Group:g"].iter().all(|text| notes.contains(text)), "{notes}");
    cli.ok("role add r ada");
    assert_eq!(cli.json(CHECK)["acl"]["principal"], "Role:r");
    cli.shows("cluster doctor", "no listener takes groups from bearer tokens: Group:g");
}

#[test]
fn roles_outlast_a_restart_with_and_without_a_snapshot() {
    for bytes in [1, 1 << 30] {
        let snapshots = format!("metadata.log.max.record.bytes.between.snapshots={bytes}");
        let mut node = Node::start(&[&SECURED[..], &[&snapshots]].concat()).unwrap();
        let cli = Cli::of(&node);
        cli.ok("cluster wait");
        cli.ok("team create r --prefix t --member ada --member bob --member group:g");
        cli.ok("role remove r bob --yes");
        node.terminate().unwrap();
        node.restart().unwrap();
        cli.ok("cluster wait --wait 60s");
        assert_eq!(cli.json("role describe Role:r")["members"], json!(["Group:g", "User:ada"]));
        assert_eq!(cli.json(CHECK)["allowed"], true);
    }
}

#[test]
fn a_member_is_one_user_or_group() {
    let node = Node::start(&SECURED).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    for member in ["User:*", "Role:other", "spiffe://a/b"] {
        cli.fails(&format!("role add r {member}"), 1, "cannot be a member");
        assert!(refusal(&node, member, "*").contains("one User:NAME"));
    }
    assert!(refusal(&node, "User:ada", "10.0.0.1").contains("from the host *"));
    let deny = "acl create --deny-principal @ --operation read --topic t --dry-run";
    for (line, code) in [("role add r @ --dry-run", 1), (deny, 2)] {
        for list in ["ada,bob", "User:ada,User:bob", "ada;group:g"] {
            cli.fails(&line.replace('@', list), code, "looks like several principals");
        }
        assert!(cli.both(&line.replace('@', "User:ada,bob")).1.contains("is one name, and not a list"));
        assert!(!cli.both(&line.replace('@', "CN=ada,OU=shop")).1.contains("not a list"));
    }
    cli.fails("role remove r ada --yes", 5, "no members and no ACLs");
    assert_eq!(cli.json("role list"), json!([]));
}

#[test]
fn a_check_covers_roles_hosts_and_rights_on_the_cluster() {
    let node = Node::start(&SECURED).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    cli.ok("acl create --allow-principal Role:r --operation read --topic t --host 10.0.0.0/8");
    cli.ok("acl create --allow-principal Role:r --operation create --cluster");
    let check = "acl check --principal Role:r --topic t --operation";
    assert_eq!(cli.shows(&format!("{check} read"), "No ACL allows it. Some of its ACLs name a host"), Some(1));
    assert_eq!(cli.shows(&format!("{check} describe --host 10.1.2.3"), "the operation read"), Some(0));
    assert_eq!(cli.shows(&format!("{check} create"), "on the literal cluster"), Some(0));
    assert_eq!(cli.shows("acl check --operation read --topic t", "It is a super user"), Some(0));
    cli.fails(&format!("{check} read --group g"), 2, "name one resource");
}
