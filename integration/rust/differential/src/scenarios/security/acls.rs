//! CreateAcls, DescribeAcls and DeleteAcls, and the authorizer's decisions under the resulting ACLs.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::delete_acls::DeleteAclsFilter;
use goatq_protocol::message::metadata::MetadataRequestTopic;
use goatq_protocol::message::*;

use super::{clean_up, clients};
use crate::principal::{ANY, acls_of};
use crate::{ADMIN, Client, Operation, Sequence};

const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const MATCH: i8 = 2;
const TOPICS: [&str; 3] = ["a", "ab", "b"];
const NAMES: [&str; 5] = ["", "a", "ab", "abc", "b"];

pub(super) fn run(s: &Sequence) -> Result<()> {
    let (clients, subject) = (clients(s)?, s.user(&[])?);
    for topic in TOPICS {
        s.create_topic(topic, 1, &[])?;
    }
    let user = s.user_name(subject);
    let result = (0..130).try_for_each(|_| match s.range(0..20) {
        0..4 => s.check(s.pick(&clients), &CreateAclsRequest { creations: s.several(0..5, || acl(s, &user)) }),
        4..6 => s.check(s.pick(&clients), &DeleteAclsRequest { filters: s.several(0..3, || filter(s, &user)) }),
        6..11 => s.check(s.pick(&clients), &describe(filter(s, &user))),
        11 => invalid_code(s, &user),
        _ => probe(s, subject),
    });
    let of_everyone = |name| DeleteAclsFilter { resource_name_filter: Some(s.name(name)), ..acls_of("*") };
    result.and(clean_up(s, &DeleteAclsRequest { filters: NAMES.map(of_everyone).into() }))
}

fn acl(s: &Sequence, user: &str) -> AclCreation {
    let resource_type = s.mostly(s.pick(&[TOPIC, TOPIC, TOPIC, CLUSTER]), &[3, 5, 6, 7, 8, -1]);
    let usual = if resource_type == CLUSTER { "kafka-cluster".into() } else { s.name(s.pick(&NAMES)) };
    let resource_name = s.mostly(usual, &["*".into(), "".into(), s.name("a")]);
    let operation = s.mostly(s.range(2..=12), &[13, 14, 15, 16]);
    // An ACL for everyone must not affect other sequences: Write on any topic would authorize their InitProducerId.
    let writes = [Operation::All as i8, Operation::Write as i8].contains(&operation);
    let for_everyone = resource_name.starts_with(&*s.name("")) && !writes && s.chance(20);
    let principal = format!("User:{}", if for_everyone { "*" } else { user });
    AclCreation {
        resource_type,
        resource_name,
        resource_pattern_type: s.mostly(s.range(3..=4), &[3, 5]),
        principal: s.mostly(&*principal, &[user, ""]).into(),
        host: s.mostly("*", &["127.0.0.1", "127.0.0.2", "localhost", ""]).into(),
        operation,
        permission_type: s.mostly(s.pick(&[2, 3, 3, 3]), &[2, 4]),
    }
}

/// Draws a filter that matches no ACL of another sequence.
fn filter(s: &Sequence, user: &str) -> DeleteAclsFilter {
    let name: Option<ByteString> = s.chance(70).then(|| s.name(s.pick(&NAMES)));
    let pattern = s.range(1..=4);
    let any_principal = name.is_some() && pattern != MATCH && s.chance(50);
    DeleteAclsFilter {
        resource_type_filter: s.mostly(s.pick(&[ANY, TOPIC]), &[3, CLUSTER, 7]),
        resource_name_filter: if any_principal { name } else { s.mostly(name, &[Some("*".into()), Some("".into())]) },
        pattern_type_filter: pattern,
        principal_filter: acls_of(user).principal_filter.filter(|_| !any_principal),
        host_filter: s.mostly(None, &[Some("*"), Some("127.0.0.1"), Some("")]).map(Into::into),
        operation: s.pick(&[ANY, ANY, s.range(2..=15)]),
        permission_type: s.range(1..=3),
    }
}

fn describe(filter: DeleteAclsFilter) -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: filter.resource_type_filter,
        resource_name_filter: filter.resource_name_filter,
        pattern_type_filter: filter.pattern_type_filter,
        principal_filter: filter.principal_filter,
        host_filter: filter.host_filter,
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

/// Sends UNKNOWN (0), ANY or an unassigned code in one enum field.
fn invalid_code(s: &Sequence, user: &str) -> Result<()> {
    let (code, case) = s.pick(&[(0, "code 0"), (ANY, "ANY"), (i8::MAX, "unassigned code"), (-1, "unassigned code")]);
    let (mut acl, mut filter) = (acl(s, user), filter(s, user));
    match s.range(0..4) {
        0 => (acl.resource_type, filter.resource_type_filter) = (code, code),
        1 => (acl.resource_pattern_type, filter.pattern_type_filter) = (code, code),
        2 => (acl.operation, filter.operation) = (code, code),
        _ => (acl.permission_type, filter.permission_type) = (code, code),
    }
    let version = s.version::<CreateAclsRequest>();
    s.request(ADMIN, version, &CreateAclsRequest { creations: vec![acl] }).case(case, true).check()?;
    s.request(ADMIN, version, &describe(filter.clone())).case(case, true).check()?;
    s.request(ADMIN, version, &DeleteAclsRequest { filters: vec![filter] }).case(case, true).check()
}

/// Compares what `subject` is authorized to do.
fn probe(s: &Sequence, subject: Client) -> Result<()> {
    let topic = |name| MetadataRequestTopic { name: Some(s.name(name)), ..Default::default() };
    let metadata = MetadataRequest {
        topics: Some(TOPICS.map(topic).into()),
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    if s.chance(70) {
        return s.request(subject, s.range(8..=10), &metadata).check();
    }
    // This needs Write on any topic, or IdempotentWrite on the cluster.
    s.request(subject, 4, &InitProducerIdRequest::default()).check()
}
