//! Copies ACLs.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::schemas;
use goatq_metadata::decide::acls::CreateAcls;
use goatq_metadata::decide::mirrors::{MirrorChange, copied_acls, is_shared_acl, literal_acls};
use goatq_metadata::image::{Acl, AclOperation, MetadataImage, PatternType, ResourceType};
use goatq_protocol::message::describe_acls::{AclDescription, DescribeAclsRequest, DescribeAclsResource};
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::MirrorError;

use super::Mirrors;
use super::access::{AccessChange, Copied, ONLY_HERE};
use super::boundary::{Boundary, is_on_subject};
use super::link::Link;
use super::source::{SourceMetadata, check};

/// Matches every value of a field in an ACL filter.
const ANY: i8 = 1;
/// The permission type ALLOW.
const ALLOW: i8 = 3;
pub(crate) const ACLS_PER_REQUEST: usize = 1_000;

/// The source's ACLs.
#[derive(Default)]
pub(crate) struct SourceAcls {
    pub(crate) acls: BTreeSet<Acl>,
    /// ACLs with a resource type or operation that Apache Kafka does not have.
    pub(crate) unknown: usize,
}

/// Reads all ACLs but those that name a topic or group outside the mirror. Returns `None` if the mirror copies no ACLs
/// or the source has no authorizer.
pub(crate) async fn read(link: &Link, source: &SourceMetadata) -> Result<Option<SourceAcls>, MirrorError> {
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

pub(crate) fn is_selected(link: &Link, acl: &Acl) -> bool {
    match acl.resource_type {
        // A DENY may be the exception to a wider ALLOW.
        _ if !acl.allows || acl.pattern_type != PatternType::Literal || acl.resource_name == "*" => true,
        ResourceType::Topic if is_on_subject(acl) => link.selects(schemas::TOPIC),
        ResourceType::Topic => link.selects(&acl.resource_name),
        ResourceType::Group => link.groups.matches(&acl.resource_name),
        _ => true,
    }
}

/// Describes the ACLs that cease to exist when a mirror gives these up.
pub(crate) fn deletions<'a>(
    image: &'a MetadataImage,
    mirror_id: Uuid,
    acls: &'a [Acl],
) -> impl Iterator<Item = AccessChange> + 'a {
    acls.iter().filter(move |acl| !is_shared_acl(image, mirror_id, acl)).map(|acl| AccessChange::acl(acl, false))
}

/// The steps that make this cluster's ACLs follow the source's.
#[derive(Default)]
pub(crate) struct AclSteps {
    /// Created first, for the operator.
    pinned: Vec<Acl>,
    /// The ACLs to create or claim (`true`) and to give up (`false`).
    changes: Vec<(Acl, bool)>,
    /// The steps that alter the ACLs, rather than their owners.
    pub(crate) effects: Vec<(Acl, bool)>,
    pub(crate) notes: Vec<String>,
}

fn steps(image: &MetadataImage, mirror_id: Uuid, source: &BTreeSet<Acl>, boundary: &Boundary) -> AclSteps {
    let copied = copied_acls(image, mirror_id);
    let exists = |acl: &Acl| image.acls.contains(acl);
    let plan = boundary.plan(source, &copied, exists);
    let is_unclaimed = |acl: &Acl| image.topics.mirrors().owner_of(acl).is_some() && !copied.contains(acl);
    let added = plan.wanted.into_iter().filter(|acl| !exists(acl) || is_unclaimed(acl)).map(|acl| (acl, true));
    let changes: Vec<_> = added.chain(plan.removed.into_iter().map(|acl| (acl, false))).collect();
    let pinned: Vec<_> = plan.pinned.into_iter().filter(|acl| !exists(acl)).collect();
    let effects =
        changes.iter().filter(|(acl, add)| if *add { !exists(acl) } else { !is_shared_acl(image, mirror_id, acl) });
    let effects = pinned.iter().map(|acl| (acl.clone(), true)).chain(effects.cloned()).collect();
    let not_added =
        plan.not_added.iter().map(|acl| format!("the source's ACL does not apply to what is promoted: {acl}"));
    let kept =
        plan.not_removed.iter().map(|acl| format!("an ACL that the source lacks stays for what is promoted: {acl}"));
    AclSteps { pinned, changes, effects, notes: not_added.chain(kept).collect() }
}

/// Returns the names of the copies whose originals the source has deleted, or deleted and created again.
fn orphans(image: &MetadataImage, mirror_id: Uuid, source: &SourceMetadata) -> BTreeSet<ByteString> {
    let copies = image.topics.mirrors().read_only_topics_of(mirror_id);
    let orphans =
        copies.filter(|copy| source.topics.get(&copy.name).is_none_or(|it| it.topic_id != copy.source_topic_id));
    orphans.map(|copy| copy.name.clone()).collect()
}

impl AclSteps {
    /// Drops the steps that would open up the records of these topics, which the source no longer has.
    fn protect(&mut self, orphans: &BTreeSet<ByteString>) {
        let opens = |(acl, add): &(Acl, bool)| {
            let is_wide_grant = acl.allows && (acl.pattern_type != PatternType::Literal || acl.resource_name == "*");
            let is_on_orphan = acl.resource_type == ResourceType::Topic && literal_acls(acl, orphans).next().is_some();
            acl.allows == *add && is_on_orphan && !is_wide_grant
        };
        self.changes.retain(|change| !opens(change));
        let dropped = self.effects.extract_if(.., |effect| opens(effect));
        self.notes
            .extend(dropped.map(|(acl, _)| format!("the ACL does not follow while its topic exists only here: {acl}")));
    }
}

impl Mirrors {
    /// Compares the ACLs with the source's, which it also returns.
    pub(crate) async fn survey_acls(
        &self,
        link: &Link,
        source: &SourceMetadata,
    ) -> Result<(SourceAcls, AclSteps), MirrorError> {
        // Taken first, so that an ACL which another broker copies meanwhile does not count as deleted.
        let image = self.applied.image();
        let id = link.mirror.id;
        let Some(found) = read(link, source).await? else {
            let left = copied_acls(&image, id).len();
            let note = (left > 0).then(|| format!("{left} ACL(s) were copied earlier and no longer follow the source"));
            return Ok((SourceAcls::default(), AclSteps { notes: Vec::from_iter(note), ..AclSteps::default() }));
        };
        let mut planned = steps(&image, id, &found.acls, &Boundary::default());
        if !planned.changes.is_empty() {
            planned = steps(&image, id, &found.acls, &self.boundary(link, source, &image).await?);
            // Read after the ACLs, because a topic is deleted before them.
            planned.protect(&orphans(&image, id, &*link.refresh().await?));
        }
        let own = image.acls.iter().filter(|acl| acl.allows && image.topics.mirrors().owner_of(acl).is_none());
        let own = own.filter(|acl| is_selected(link, acl) && !found.acls.contains(*acl));
        planned.notes.extend(own.map(|acl| format!("the ACL \"{acl}\" {ONLY_HERE}")));
        Ok((found, planned))
    }

    /// Creates the source's ACLs, and deletes the copies of those that it no longer has.
    pub(crate) async fn copy_acls(&self, link: &Link, source: &SourceMetadata) -> Result<Copied, MirrorError> {
        let (found, AclSteps { pinned, changes, effects, mut notes }) = self.survey_acls(link, source).await?;
        if !found.acls.is_empty() && self.config.current().security.access.is_none() {
            notes.push("the ACLs have no effect until this cluster sets authorizer.class.name".to_owned());
        }
        let applied = async {
            for acls in pinned.chunks(ACLS_PER_REQUEST) {
                self.controller.submit(CreateAcls { acls: acls.to_vec() }).await?.map_err(MirrorError::invalid)?;
            }
            self.change_acls(link.mirror.id, changes).await
        };
        let applied = applied.await;
        let image = self.controller.image();
        for (acl, add) in effects.iter().filter(|(acl, add)| image.acls.contains(acl) == *add) {
            self.audit(link, &AccessChange::acl(acl, *add));
        }
        applied.map(|()| Copied { notes, ..Copied::default() })
    }

    pub(crate) async fn change_acls(&self, mirror_id: Uuid, mut changes: Vec<(Acl, bool)>) -> Result<(), MirrorError> {
        // Changes that restrict access go first.
        changes.sort_by_key(|(acl, add)| acl.allows == *add);
        for changes in changes.chunks(ACLS_PER_REQUEST) {
            self.change(mirror_id, MirrorChange::Acls(changes.to_vec())).await?;
        }
        Ok(())
    }
}
