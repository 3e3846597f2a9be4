//! Kafka's rules for the ACL, quota and SCRAM credential APIs.

use goatq_integration::cluster::send_request;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_client_quotas::QuotaChanges;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::delete_acls::DeleteAclsFilter;
use goatq_protocol::message::describe_user_scram_credentials::ScramUser;
use goatq_protocol::message::*;

use crate::security::quotas::quota;
use crate::security::{acl, logged_in, start};

const DESCRIBE: i8 = 8;
const IDEMPOTENT_WRITE: i8 = 12;
const ALLOW: i8 = 3;

#[test]
fn authorized_cluster_operations_need_describe() {
    let (node, address) = start();
    let mut ada = logged_in(address, "ada");
    for (operation, expected) in [(IDEMPOTENT_WRITE, 0), (DESCRIBE, 1 << DESCRIBE | 1 << IDEMPOTENT_WRITE)] {
        let creation = AclCreation {
            resource_type: 4,
            resource_name: "kafka-cluster".into(),
            ..acl("User:ada", operation, ALLOW)
        };
        send_request(&node, &CreateAclsRequest { creations: vec![creation] }, 3).unwrap();
        let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        assert_eq!(ada.request(&request, 0).unwrap().unwrap().cluster_authorized_operations, expected);
    }
}

#[test]
fn authorization_comes_before_validation() {
    let (_node, address) = start();
    let (mut eve, denied) = (logged_in(address, "eve"), ErrorCode::ClusterAuthorizationFailed.code());
    let request = AlterClientQuotasRequest { entries: vec![QuotaChanges::default()], validate_only: false };
    assert_eq!(eve.request(&request, 1).unwrap().unwrap().entries[0].error_code, denied);
    let request = DescribeUserScramCredentialsRequest { users: Some(vec![ScramUser { name: "".into() }]) };
    assert_eq!(eve.request(&request, 0).unwrap().unwrap().results[0].error_code, denied);
}

#[test]
fn a_repeated_quota_entity_gets_one_error() {
    let (node, _) = start();
    let request = AlterClientQuotasRequest { entries: vec![quota("producer_byte_rate", 1.0); 2], validate_only: false };
    let codes: Vec<_> =
        send_request(&node, &request, 1).unwrap().entries.iter().map(|entry| entry.error_code).collect();
    assert_eq!(codes, [ErrorCode::InvalidRequest.code()]);
}

#[test]
fn a_principal_needs_only_a_colon() {
    let (node, _) = start();
    let creations =
        ["User:", ":ada", "ada", &"x".repeat(32_767)].map(|principal| acl(principal, DESCRIBE, ALLOW)).into();
    let results = send_request(&node, &CreateAclsRequest { creations }, 3).unwrap().results;
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [0, 0, invalid, invalid]);
}

#[test]
fn a_deletion_with_too_many_matches_deletes_nothing() {
    let (node, _) = start();
    let creations = (0..400).map(|user| acl(&format!("User:{user}"), DESCRIBE, ALLOW)).collect();
    send_request(&node, &CreateAclsRequest { creations }, 3).unwrap();
    let any = DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let delete = |filters| send_request(&node, &DeleteAclsRequest { filters }, 3).unwrap().filter_results.remove(0);
    assert_eq!(delete(vec![any.clone(); 400]).error_code, ErrorCode::InvalidRequest.code());
    assert_eq!(delete(vec![any]).matching_acls.len(), 400);
}
