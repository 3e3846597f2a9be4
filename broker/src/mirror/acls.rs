//! Copies ACLs.

use std::collections::BTreeSet;

use goatq_controller::decide::mirrors::MirrorChange;
use goatq_controller::image::{Acl, AclOperation, PatternType, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_acls::{AclDescription, DescribeAclsRequest, DescribeAclsResource};

use super::Mirrors;
use super::link::Link;
use super::source::{SourceMetadata, check};
use super::wire::MirrorError;

/// Matches every value of a field in an ACL filter.
const ANY: i8 = 1;
/// The permission type ALLOW.
const ALLOW: i8 = 3;
const ACLS_PER_REQUEST: usize = 1_000;

/// The source's ACLs.
#[derive(Default)]
pub(super) struct SourceAcls {
    pub(super) acls: BTreeSet<Acl>,
    /// ACLs with a resource type or operation that Apache Kafka does not have.
    pub(super) unknown: usize,
}

/// Reads all ACLs but those that name a topic or group outside the mirror. Returns `None` if the mirror copies no ACLs
/// or the source has no authorizer.
pub(super) async fn read(link: &Link, source: &SourceMetadata) -> Result<Option<SourceAcls>, MirrorError> {
    if !link.mirror.acls {
        return Ok(None);
    }
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = link.source.send(&source.origin, &request, 3).await?;
    if response.error_code == ErrorCode::SecurityDisabled.code() {
        return Ok(None);
    }
    check(response.error_code, "its ACLs; grant DESCRIBE on the cluster or use --no-acls")?;
    let mut found = SourceAcls::default();
    for resource in &response.resources {
        for entry in &resource.acls {
            let acl = convert(resource, entry);
            found.unknown += usize::from(acl.is_none());
            found.acls.extend(acl.filter(|acl| is_selected(link, acl)));
        }
    }
    Ok(Some(found))
}

fn convert(resource: &DescribeAclsResource, entry: &AclDescription) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_id(resource.resource_type)?,
        resource_name: resource.resource_name.clone(),
        pattern_type: PatternType::from_id(resource.pattern_type)?,
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: AclOperation::from_id(entry.operation)?,
        allows: entry.permission_type == ALLOW,
    })
}

fn is_selected(link: &Link, acl: &Acl) -> bool {
    match acl.resource_type {
        // A DENY may be the exception to a wider ALLOW.
        _ if !acl.allows || acl.pattern_type != PatternType::Literal || acl.resource_name == "*" => true,
        ResourceType::Topic => link.selects(&acl.resource_name),
        ResourceType::Group => link.groups.matches(&acl.resource_name),
        _ => true,
    }
}

impl Mirrors {
    /// Creates the source's ACLs, and deletes the copies of those that it no longer has. Returns the problems.
    pub(super) async fn copy_acls(&self, link: &Link, source: &SourceMetadata) -> Result<Vec<String>, MirrorError> {
        // Taken first, so that an ACL which another broker copies meanwhile does not count as deleted.
        let image = self.applied.image();
        let Some(SourceAcls { acls, .. }) = read(link, source).await? else { return Ok(Vec::new()) };
        let mut changes: Vec<_> =
            acls.iter().filter(|acl| !image.acls.contains(acl)).map(|acl| (acl.clone(), true)).collect();
        changes.extend(
            image
                .topics
                .mirrors()
                .acls_of(link.mirror.id)
                .filter(|acl| !acls.contains(acl))
                .map(|acl| (acl.clone(), false)),
        );
        // Changes that restrict access go first.
        changes.sort_by_key(|(acl, add)| acl.allows == *add);
        let mut problems = Vec::new();
        for changes in changes.chunks(ACLS_PER_REQUEST) {
            problems.extend(self.change(link.mirror.id, MirrorChange::Acls(changes.to_vec())).await?);
        }
        Ok(problems)
    }
}
