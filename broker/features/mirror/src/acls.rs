//! Copies ACLs. The memberships of roles are stored as ACLs, and go with them.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::schemas;
use goatq_metadata::decide::acls::CreateAcls;
use goatq_metadata::decide::mirrors::{MirrorChange, RoleAcls, copied_acls, is_shared_acl, needs_roles};
use goatq_metadata::format::Gate;
use goatq_metadata::image::{Acl, AclOperation, MetadataImage, PatternType, ResourceType};
use goatq_protocol::message::describe_acls::{AclDescription, DescribeAclsRequest, DescribeAclsResource};
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::{MirrorError, roles_need_upgrade};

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
/// How often the ACLs are read while the memberships change.
const READ_ATTEMPTS: usize = 3;

/// The source's ACLs.
#[derive(Default)]
pub(crate) struct SourceAcls {
    pub(crate) acls: BTreeSet<Acl>,
    /// ACLs with a resource type or operation that Apache Kafka does not have.
    pub(crate) unknown: usize,
    /// Whether the source is a goatQ cluster at the level of roles.
    has_roles: bool,
}

impl SourceAcls {
    /// Refuses ACLs whose DENYs this cluster would not enforce at its format level.
    pub(crate) fn require_level(&self, image: &MetadataImage) -> Result<(), MirrorError> {
        if self.has_roles && !image.features.allows(Gate::Roles) && self.acls.iter().any(needs_roles) {
            return Err(roles_need_upgrade("The source", image.features.format_level()));
        }
        Ok(())
    }
}

/// Reads all ACLs but those that name a topic or group outside the mirror. Returns `None` if the mirror copies no ACLs
/// or the source has no authorizer.
pub(crate) async fn read(link: &Link, source: &SourceMetadata) -> Result<Option<SourceAcls>, MirrorError> {
    if !link.mirror.acls {
        return Ok(None);
    }
    // One moment's memberships with another's ACLs could grant what the source has never granted.
    let mut before = memberships(link, source).await?;
    for _ in 0..READ_ATTEMPTS {
        let Some(mut found) = describe(link, source, ANY).await? else { return Ok(None) };
        let after = memberships(link, source).await?;
        if after == before {
            found.has_roles = after.is_some();
            found.acls.extend(after.into_iter().flatten());
            return Ok(Some(found));
        }
        before = after;
    }
    Err(MirrorError::unavailable("the source's roles changed while the mirror read them"))
}

/// Returns `None` if the source cannot have roles.
async fn memberships(link: &Link, source: &SourceMetadata) -> Result<Option<BTreeSet<Acl>>, MirrorError> {
    if link.source.format_level(&source.origin).await? < Some(Gate::Roles.level()) {
        return Ok(None);
    }
    Ok(describe(link, source, ResourceType::Role.id()).await?.map(|found| found.acls))
}

async fn describe(link: &Link, source: &SourceMetadata, resource_type: i8) -> Result<Option<SourceAcls>, MirrorError> {
    let request = DescribeAclsRequest {
        resource_type_filter: resource_type,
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
            found.acls.extend(acl.filter(|acl| is_selected(link, acl)).map(|acl| link.principals.map(acl)));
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

/// Names an ACL or a membership in a list.
pub(crate) fn label(acl: &Acl) -> String {
    format!("{} \"{acl}\"", if acl.is_membership() { "membership" } else { "ACL" })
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
    let plan = boundary.plan(source, &copied, &image.acls.iter().collect());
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
    let mut steps = AclSteps { pinned, changes, effects, notes: not_added.chain(kept).collect() };
    let withheld = steps.withhold(|acl, add| boundary.opens_orphan(acl, add));
    let notes = withheld.iter().map(|acl| format!("the ACL does not follow while its topic exists only here: {acl}"));
    steps.notes.extend(notes);
    steps
}

/// Returns the names of the copies whose originals the source has deleted, or deleted and created again.
fn orphans(image: &MetadataImage, mirror_id: Uuid, source: &SourceMetadata) -> BTreeSet<ByteString> {
    let copies = image.topics.mirrors().read_only_topics_of(mirror_id);
    let orphans =
        copies.filter(|copy| source.topics.get(&copy.name).is_none_or(|it| it.topic_id != copy.source_topic_id));
    orphans.map(|copy| copy.name.clone()).collect()
}

impl AclSteps {
    /// Drops the changes that match. Returns the ACLs that they would have created or deleted.
    fn withhold(&mut self, matches: impl Fn(&Acl, bool) -> bool) -> Vec<Acl> {
        self.changes.retain(|(acl, add)| !matches(acl, *add));
        let is_withheld = |(acl, add): &mut (Acl, bool)| matches(acl, *add) && !self.pinned.contains(acl);
        self.effects.extract_if(.., is_withheld).map(|(acl, _)| acl).collect()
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
            let mut boundary = self.boundary(link, source, &image).await?;
            // Read after the ACLs, because a topic is deleted before them.
            boundary.orphans = orphans(&image, id, &*link.refresh().await?);
            planned = steps(&image, id, &found.acls, &boundary);
        }
        let own = image.acls.iter().filter(|acl| acl.allows && image.topics.mirrors().owner_of(acl).is_none());
        let own =
            own.filter(|acl| is_selected(link, acl) && !found.acls.contains(*acl) && !link.principals.fills_role(acl));
        planned.notes.extend(own.map(|acl| format!("the {} {ONLY_HERE}", label(acl))));
        Ok((found, planned))
    }

    /// Creates the source's ACLs, and deletes the copies of those that it no longer has.
    pub(crate) async fn copy_acls(&self, link: &Link, source: &SourceMetadata) -> Result<Copied, MirrorError> {
        let (found, mut steps) = self.survey_acls(link, source).await?;
        let supported = found.require_level(&self.applied.image());
        if supported.is_err() {
            // Revocations go on. A wider access may have an exception that this cluster cannot enforce.
            steps.withhold(|acl, add| acl.allows == add);
        }
        let AclSteps { pinned, changes, effects, mut notes } = steps;
        if !found.acls.is_empty() && self.config.current().security.access.is_none() {
            notes.push("the ACLs have no effect until this cluster sets authorizer.class.name".to_owned());
        }
        let applied = async {
            self.pin_acls(&pinned).await?;
            self.change_acls(link.mirror.id, changes).await
        };
        let applied = applied.await;
        let image = self.controller.image();
        for (acl, add) in effects.iter().filter(|(acl, add)| image.acls.contains(acl) == *add) {
            self.audit(link, &AccessChange::acl(acl, *add));
        }
        let idle = self.idle_acls(link, source.format_level, &found.acls);
        notes.extend(idle.grants());
        applied.and(supported).map(|()| Copied { notes, idle, ..Copied::default() })
    }

    /// Creates ACLs that belong to the operator.
    pub(crate) async fn pin_acls(&self, acls: &[Acl]) -> Result<(), MirrorError> {
        for acls in acls.chunks(ACLS_PER_REQUEST) {
            self.controller.submit(CreateAcls { acls: acls.to_vec() }).await?.map_err(MirrorError::invalid)?;
        }
        Ok(())
    }

    async fn change_acls(&self, mirror_id: Uuid, changes: Vec<(Acl, bool)>) -> Result<(), MirrorError> {
        let roles = RoleAcls::new(self.applied.image().acls.iter().chain(changes.iter().map(|(acl, _)| acl)));
        for request in roles.in_safe_order(changes, ACLS_PER_REQUEST) {
            self.change(mirror_id, MirrorChange::Acls(request)).await?;
        }
        Ok(())
    }
}
