//! Plans, applies and audits all that a mirror changes about access: ACLs, users, quotas, group configs and guardrails.

use std::collections::BTreeSet;
use std::fmt;

use bytestring::ByteString;
use futures_util::future::BoxFuture;
use goatq_metadata::decide::mirrors::{
    GuardrailPlan, MirrorChange, MirrorChangeError, SettingChange, copied_acls, copied_guardrails, promoted_topics,
};
use goatq_metadata::decide::sqs::SwapSqsValue;
use goatq_metadata::image::{Acl, MetadataImage};
use goatq_protocol::Uuid;
use goatq_rpc::inventory::guardrail_name;
use goatq_rpc::mirror::{MirrorError, Removal, Remove};

use super::boundary::{AclPlan, Boundary, Sides};
use super::denials::IdleAcls;
use super::link::{Link, shortened};
use super::offsets::{is_share_group, list_groups};
use super::source::SourceMetadata;
use super::{Mirrors, access_keys, acls, guardrails, reverse, schemas, standby};

/// Ends the note on a user or a grant that the source lacks, as a former primary may have.
pub(crate) const ONLY_HERE: &str = "exists only in this cluster; delete it if it was revoked on the source";

/// One change, in the words of the audit log.
pub struct AccessChange {
    pub action: &'static str,
    pub resource: String,
    pub details: String,
}

impl AccessChange {
    pub(crate) fn acl(acl: &Acl, add: bool) -> Self {
        let Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows } = acl;
        if acl.is_membership() {
            let action = if add { "added member" } else { "removed member" };
            return Self { action, resource: format!("Role:{resource_name}"), details: principal.to_string() };
        }
        Self {
            action: if add { "created ACL" } else { "deleted ACL" },
            resource: format!("{resource_type:?}:{pattern_type:?}:{resource_name}"),
            details: format!("{} {operation:?} for {principal} from {host}", if *allows { "Allow" } else { "Deny" }),
        }
    }
}

impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.action, self.resource, self.details)
    }
}

/// The result of one round of copying.
#[derive(Default)]
pub(crate) struct Copied {
    pub(crate) problems: Vec<String>,
    /// Where this cluster differs from the source on purpose.
    pub(crate) notes: Vec<String>,
    /// What would not work after a promotion. The status counts these as problems, but they prevent no promotion.
    pub(crate) defects: Vec<String>,
    pub(crate) idle: IdleAcls,
    /// Whether the ACLs could not be copied into a cluster that would enforce them.
    pub(crate) may_lack_denials: bool,
}

/// What the deletion of a mirror does to its copies.
#[derive(Default)]
struct Discarded {
    acls: AclPlan,
    settings: Vec<SettingChange>,
    keys: Vec<SwapSqsValue>,
    guardrails: GuardrailPlan,
}

impl Discarded {
    fn changes(&self, image: &MetadataImage, mirror_id: Uuid) -> Result<Vec<AccessChange>, MirrorError> {
        let mut changes: Vec<_> = self.acls.pinned.iter().map(|acl| AccessChange::acl(acl, true)).collect();
        changes.extend(acls::deletions(image, mirror_id, &self.acls.removed));
        changes.extend(self.settings.iter().filter_map(standby::describe));
        changes.extend(self.keys.iter().filter_map(access_keys::describe));
        changes.extend(guardrails::describe(image, &self.guardrails.change)?);
        Ok(changes)
    }

    /// Names the copies that become the operator's.
    fn kept(&self, image: &MetadataImage, mirror_id: Uuid) -> Vec<String> {
        let mut kept: Vec<_> = self.acls.not_removed.iter().map(acls::label).collect();
        kept.extend(standby::kept(image, mirror_id, &self.settings));
        let copied = copied_guardrails(image, mirror_id);
        let rules = image.guardrails().into_iter().map(|rule| rule.prefix);
        let rules = rules.filter(|it| copied.contains_key(it) && !self.guardrails.change.delete.contains(it));
        kept.extend(rules.map(|prefix| guardrail_name(&prefix)));
        shortened(kept)
    }
}

impl Mirrors {
    pub(crate) fn audit(&self, link: &Link, change: &AccessChange) {
        self.audit.mirror_change(&link.mirror.name, change.action, &change.resource, &change.details);
    }

    /// Returns the groups that have offsets for any of the topics.
    async fn groups_of(&self, topics: &BTreeSet<ByteString>) -> Result<BTreeSet<ByteString>, MirrorError> {
        let readers = self.readers(topics.clone()).await.map_err(|error| MirrorError {
            message: format!("cannot find the groups of the promoted topics: {error}"),
            ..error
        });
        Ok(readers?.groups.into_keys().collect())
    }

    /// Divides topics and groups into promoted and following ones.
    pub(crate) async fn boundary(
        &self,
        link: &Link,
        source: &SourceMetadata,
        image: &MetadataImage,
    ) -> Result<Boundary, MirrorError> {
        let promoted = promoted_topics(image, link.mirror.id);
        if promoted.is_empty() {
            return Ok(Boundary::default());
        }
        let copies = image.topics.mirrors().read_only_topics_of(link.mirror.id).map(|topic| &topic.name);
        let coming = source.topics.keys().filter(|name| link.selects(name) && image.topics.by_name(name).is_none());
        let following = copies.chain(coming).filter(|name| !promoted.contains(*name)).cloned().collect();
        let mut groups = Sides { promoted: self.groups_of(&promoted).await?, following: BTreeSet::new() };
        let mut problems = Vec::new();
        let listed = list_groups(link, source, &mut problems).await.into_iter().map(|(_, group)| group);
        problems.pop().map_or(Ok(()), |problem| Err(MirrorError::unavailable(problem)))?;
        let listed = listed.filter(|group| !is_share_group(group)).map(|group| group.group_id);
        groups.following.extend(listed.filter(|group| !groups.promoted.contains(group)));
        Ok(Boundary::new(Sides { promoted, following }, groups, image.acls.iter()))
    }

    /// Copies the ACLs, and whichever of users, quotas, group configs and guardrails the mirror selects.
    pub(crate) async fn copy_access(&self, link: &Link, source: &SourceMetadata) -> Copied {
        let mut all = Copied::default();
        let mut acls = Box::pin(self.copy_acls(link, source)).await;
        match &mut acls {
            Ok(acls) => all.idle = std::mem::take(&mut acls.idle),
            Err(_) => all.may_lack_denials = self.config.current().security.access.is_some(),
        }
        let settings = Box::pin(self.copy_settings(link, source)).await;
        let rules = Box::pin(self.copy_guardrails(link, source)).await;
        for (what, copied) in [("ACLs", acls), ("settings", settings), ("guardrails", rules)] {
            match copied {
                Ok(copied) => {
                    all.problems.extend(copied.problems);
                    all.notes.extend(copied.notes);
                    all.defects.extend(copied.defects);
                }
                Err(error) => all.problems.push(format!("cannot copy {what}: {error}")),
            }
        }
        all
    }

    /// Plans the deletion of all copies that the `promoted` topics do not need.
    async fn plan_discard(
        &self,
        image: &MetadataImage,
        mirror_id: Uuid,
        promoted: BTreeSet<ByteString>,
    ) -> Result<Discarded, MirrorError> {
        let groups = Sides { promoted: self.groups_of(&promoted).await?, ..Sides::default() };
        let boundary = Boundary::new(Sides { promoted, ..Sides::default() }, groups, image.acls.iter());
        let mut acls = boundary.plan(&BTreeSet::new(), &copied_acls(image, mirror_id), &image.acls.iter().collect());
        acls.pinned.retain(|acl| !image.acls.contains(acl));
        let plan = self.plan_settings(image, mirror_id, &boundary, &standby::Wanted::nothing());
        let guardrails = GuardrailPlan::new(image, mirror_id, &[]);
        Ok(Discarded { acls, settings: plan.changes, keys: plan.keys, guardrails })
    }

    /// Deletes a mirror, and what it copied for anything but its promoted topics. Also returns the changes to audit.
    pub fn remove<'a>(
        &'a self,
        options: &'a Remove,
    ) -> BoxFuture<'a, Result<(Removal, Vec<AccessChange>), MirrorError>> {
        Box::pin(async move {
            let mirror = self.find(&options.name)?;
            let image = self.applied.image();
            let read_only = image.topics.mirrors().read_only_topics_of(mirror.id).map(|topic| topic.name.clone());
            let mut removal = Removal { topics: read_only.collect(), ..Removal::default() };
            let is_reversed = reverse::is_reversed(&mirror);
            if is_reversed && !removal.topics.is_empty() {
                return Err(MirrorError::invalid(
                    "A reversed mirror holds this cluster's original topics. Promote it first, with --force if \
                     necessary.",
                ));
            }
            if !options.topics && !removal.topics.is_empty() {
                return Err(MirrorChangeError::HasTopics(removal.topics.len()).into());
            }
            let registry = schemas::needed_copy(&image, &mirror);
            removal.topics.retain(|name| registry.is_none_or(|topic| topic.name != *name));
            let discarded = if options.keep_access || mirror.promoted || is_reversed {
                let not_removed = Vec::from_iter(copied_acls(&image, mirror.id));
                Discarded { acls: AclPlan { not_removed, ..AclPlan::default() }, ..Discarded::default() }
            } else {
                let promoted = image.topics.mirrors().topics_of(mirror.id).filter(|topic| topic.promoted);
                let promoted = promoted.map(|topic| &topic.name).chain(registry.map(|topic| &topic.name));
                self.plan_discard(&image, mirror.id, promoted.cloned().collect()).await?
            };
            let changes = discarded.changes(&image, mirror.id)?;
            removal.changes = changes.iter().map(ToString::to_string).collect();
            removal.kept = discarded.kept(&image, mirror.id);
            removal
                .kept
                .extend(registry.map(|it| format!("topic {}, because other topics may need its schemas", it.name)));
            if options.dry_run {
                return Ok((removal, Vec::new()));
            }
            let Discarded { acls: AclPlan { pinned, not_removed: kept, .. }, settings, keys, guardrails } = discarded;
            self.pin_acls(&Vec::from_iter(pinned)).await?;
            for key in keys {
                self.change_key(key).await?;
            }
            if !guardrails.is_empty() {
                self.change(mirror.id, MirrorChange::Guardrails(Vec::new())).await?;
            }
            if let Some(topic) = registry {
                let topics = vec![(topic.id, vec![0; topic.partitions.len()])];
                self.change(mirror.id, MirrorChange::Promote { topics, whole: false }).await?;
            }
            let topics = options.topics;
            let refusals = self.change(mirror.id, MirrorChange::Discard { topics, kept, settings }).await?;
            if let Some(refusal) = refusals.first() {
                return Err(MirrorError::invalid(format!("Cannot delete {refusal} Use --keep-access.")));
            }
            Ok((removal, changes))
        })
    }
}
