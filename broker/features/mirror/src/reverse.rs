//! Reverses a promoted mirror: its former source follows the cluster that was promoted.
//!
//! A reversal makes this cluster look as if a mirror had copied it and then paused. The ordinary mirror does the rest.
//!
//! 1. The new mirror gets the promoted one's selection, so it changes only what the other cluster has had a copy of.
//! 2. [`topics`] keeps the common history, and sets aside the rest. It looks again once the topics are read-only.
//! 3. [`access`] hands the ACLs, users, keys, quotas, guardrails and queues over to the mirror.
//! 4. [`transactions`] aborts those that were left open here.
//! 5. [`offsets`] replaces the groups' offsets, which may refer to records that were set aside.
//!
//! The mirror waits until all steps are done. Each can be repeated.

mod access;
mod offsets;
mod topics;
mod transactions;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use futures_util::future::BoxFuture;
use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_metadata::decide::mirrors::reversal::{Origin, UNFINISHED, promoted_mirrors, unreadable_promotions};
use goatq_metadata::decide::mirrors::{CreateMirror, MirrorChange, copied_acls, copied_settings};
use goatq_metadata::format::Gate;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage, TopicImage};
use goatq_metadata::record::{MirrorRecord, SourceProperty};
use goatq_protocol::ErrorCode;
use goatq_rpc::inventory::StateKind;
use goatq_rpc::mirror::{
    COPY_PROPERTY, MirrorCall, MirrorError, PartitionReport, PromotedMirror, PromotedTopic, Reversal,
};

use super::access::AccessChange;
use super::create::{note, validate};
use super::link::{Link, shortened};
use super::{Mirrors, access_keys, standby};

/// The property with the id of the promoted mirror. The others begin with its name.
const REVERSES: &str = "goatq.reverses";
/// Present if the reversal has set aside schemas that the source lacks.
const DROPPED_SCHEMAS: &str = "goatq.reverses.dropped.schemas";
const LOST_SCHEMAS: &str = "this cluster has schemas that the source lacks. Records that use them will not decode, or, \
                            unless the source's promotion was forced, may decode with another schema of the same id";

fn property<'a>(mirror: &'a MirrorRecord, key: &str) -> Option<&'a str> {
    mirror.properties.iter().find(|property| property.key == key).map(|property| &*property.value)
}

pub(crate) fn is_own_property(property: &SourceProperty) -> bool {
    property.key.starts_with(REVERSES)
}

pub(crate) fn is_reversed(mirror: &MirrorRecord) -> bool {
    property(mirror, REVERSES).is_some()
}

pub(crate) fn has_dropped_schemas(mirror: &MirrorRecord) -> bool {
    property(mirror, DROPPED_SCHEMAS).is_some()
}

/// Returns the problem of a mirror whose reversal has not ended.
pub(crate) fn unfinished(mirror: &MirrorRecord) -> Option<String> {
    property(mirror, UNFINISHED).map(|_| "the reversal is not finished; run `goatq mirror reverse` again".to_owned())
}

/// Returns the topic of this name that a reversal has set aside, or that was deleted last.
pub(crate) fn predecessor<'a>(image: &'a MetadataImage, mirror: &MirrorRecord, name: &str) -> Option<&'a TopicImage> {
    let newest = image.topics.deletions().formerly(&name.into()).into_iter().max_by_key(|it| it.deleted_ms)?;
    image
        .topics
        .any_by_id(&newest.topic_id)
        .map(|topic| &**topic)
        .filter(|topic| topic.is_deleted() && is_reversed(mirror))
}

/// Warns a forced promotion of the topics that are set aside and not copied in full.
pub(crate) fn incomplete_copies(image: &MetadataImage, link: &Link, partitions: &[PartitionReport]) -> Option<String> {
    let behind: BTreeSet<_> =
        partitions.iter().filter(|it| it.status.lag != Some(0)).map(|it| &it.status.topic).collect();
    let deleted = image.topics.all().filter(|topic| topic.is_deleted() && is_reversed(&link.mirror));
    let names = deleted.filter_map(|topic| image.topics.deletions().get(topic.id)?.former_names.first());
    let is_incomplete = |name: &&ByteString| behind.contains(*name) || image.topics.by_name(name).is_none();
    let names: Vec<_> = names.filter(|name| link.selects(name)).filter(is_incomplete).collect();
    note("topics that are set aside, and may have no complete copy", &names, "`goatq topic undelete` brings them back")
}

/// Returns a mirror with the connection of `given` and the selection of the promoted one.
fn settings(given: MirrorRecord, promoted: &PromotedMirror) -> MirrorRecord {
    let MirrorRecord { id, topics, excluded_topics, groups, acls, .. } = promoted.settings.clone();
    let mut mirror = MirrorRecord { topics, excluded_topics, groups, acls, ..given };
    mirror.properties.retain(|property| property.key != COPY_PROPERTY);
    let mut set =
        |key: &str, value: &str| mirror.properties.push(SourceProperty { key: key.into(), value: value.into() });
    set(COPY_PROPERTY, property(&promoted.settings, COPY_PROPERTY).unwrap_or_default());
    set(REVERSES, &id.to_string());
    set(UNFINISHED, "");
    mirror
}

/// A promotion that cannot be read would pass for one that copied nothing, or that never happened.
fn check_readable(image: &MetadataImage) -> Result<(), MirrorError> {
    let remedy = "follow \"Without a reversal\" in docs/operate/standby.md";
    let refusal = note("the metadata of a promotion is unreadable", &unreadable_promotions(image), remedy);
    refusal.map_or(Ok(()), |refusal| Err(MirrorError::invalid(refusal)))
}

/// Records that schemas are set aside, if `report` or an earlier attempt says so.
fn note_dropped_schemas(mirror: &mut MirrorRecord, report: &mut Reversal, were_dropped: bool) {
    if !has_dropped_schemas(mirror) && (were_dropped || report.diverged.iter().any(|it| it.topic == SCHEMAS)) {
        mirror.properties.push(SourceProperty { key: DROPPED_SCHEMAS.into(), value: ByteString::new() });
        report.warnings.insert(0, LOST_SCHEMAS.to_owned());
    }
}

/// Adds what producers wrote between the plan and the moment when the topics became read-only.
fn add_late(report: &mut Reversal, late: Reversal) {
    report.kept = late.kept;
    report.copied = late.copied;
    report.set_aside.extend(late.set_aside);
    report.diverged.extend(late.diverged);
}

impl Mirrors {
    /// Responds to [`MirrorCall::Promoted`].
    pub fn describe_promoted(&self, name: &str) -> Result<PromotedMirror, MirrorError> {
        let image = self.applied.image();
        if self.find(name).is_ok_and(|mirror| !mirror.promoted) {
            return Err(MirrorError::invalid(format!("its mirror {name} is still running. Promote all of it first.")));
        }
        check_readable(&image)?;
        let Some(settings) = promoted_mirrors(&image).find(|mirror| mirror.name == name) else {
            let known: Vec<_> = promoted_mirrors(&image).map(|mirror| mirror.name).collect();
            let level = Gate::MirrorReversal.level();
            let message = format!(
                "it has promoted no mirror named {name:.100} at format level {level} or higher, only {known:?}."
            );
            return Err(MirrorError::new(ErrorCode::ResourceNotFound, message));
        };
        let now_ms = self.clock.wall_ms();
        let origins = Origin::all(&image).into_iter().filter(|(_, origin)| origin.mirror_id == settings.id);
        let topics = origins.map(|(id, origin)| {
            let config = self.config.topic(image.config(&ConfigResource::topic(&*origin.name)));
            let expires = config.delete && config.log.retention_ms >= 0;
            PromotedTopic {
                topic_id: image.topics.id_of(&origin.name).filter(|current| *current == id),
                expired_before_ms: expires.then(|| now_ms.saturating_sub(config.log.retention_ms).max(0)),
                is_compacted: config.compact,
                may_lack_tombstones: config.compact && now_ms - origin.promoted_ms >= config.log.delete_retention_ms,
                origin,
            }
        });
        let topics = topics.collect();
        let access_keys = access_keys::copied(&image, settings.id).into_iter().map(str::to_owned).collect();
        let is_unchanged = |(resource, mark): &(ConfigResource, &str)| {
            resource.kind == ConfigKind::ScramUser
                && image.config(resource).is_some_and(|it| standby::digest_of(it) == *mark)
        };
        let users =
            copied_settings(&image, settings.id).into_iter().filter(is_unchanged).map(|(user, _)| user).collect();
        let acls = copied_acls(&image, settings.id);
        Ok(PromotedMirror { settings, topics, access_keys, users, acls })
    }

    /// Plans the reversal for `principal` and, unless the command only validates, carries it out. `authorize` sees the
    /// plan first.
    pub fn reverse<'a>(
        &'a self,
        CreateMirror { mut mirror, validate_only, .. }: CreateMirror,
        principal: &'a str,
        authorize: &'a (dyn Fn(&Reversal) -> Result<(), MirrorError> + Sync),
    ) -> BoxFuture<'a, Result<Reversal, MirrorError>> {
        Box::pin(async move {
            validate(&mut mirror, &self.config)?;
            let earlier = self.find(&mirror.name).ok();
            if earlier.as_ref().is_some_and(|it| !it.promoted && unfinished(it).is_none()) {
                let message = "This cluster runs a mirror of that name. `goatq mirror status` shows it.";
                return Err(MirrorError::new(ErrorCode::DuplicateResource, message));
            }
            mirror.id = earlier.as_ref().filter(|it| !it.promoted).map(|it| it.id).unwrap_or_default();
            let probe = Link::new(self, Arc::new(mirror.clone()))?;
            let source = probe.refresh().await?;
            let call = MirrorCall::Promoted { name: mirror.name.to_string() };
            let promoted: PromotedMirror = probe.source.call(&source.origin, &call).await?;
            self.check_direction(&promoted.settings)?;
            mirror.source_cluster_id = source.cluster_id.clone();
            let mut mirror = settings(mirror, &promoted);
            let link = Link::new(self, Arc::new(mirror.clone()))?;
            let mut report = Reversal {
                source_cluster_id: source.cluster_id.clone(),
                copies: standby::selected(&mirror).into_iter().map(str::to_owned).collect(),
                ..Reversal::default()
            };
            let topics = self.plan_reclaiming(&link, &source, &promoted, &mut report).await?;
            let access = self.plan_handover(&link, &source, &promoted, principal, &mut report).await?;
            report.not_copied.extend(StateKind::left_behind(StateKind::in_mirror));
            note_dropped_schemas(&mut mirror, &mut report, earlier.as_deref().is_some_and(has_dropped_schemas));
            report.warnings = shortened(report.warnings);
            authorize(&report)?;
            if validate_only {
                return Ok(report);
            }
            if let Some(earlier) = earlier.filter(|earlier| earlier.promoted) {
                self.change(earlier.id, MirrorChange::Delete { topics: false }).await?;
            }
            self.store(CreateMirror { mirror: mirror.clone(), replace: true, validate_only }).await?;
            let mirror_id = self.find(&mirror.name)?.id;
            self.reclaim(mirror_id, &topics).await?;
            let mut late = Reversal { source_cluster_id: source.cluster_id.clone(), ..Reversal::default() };
            let topics = self.plan_again(self.find(&mirror.name)?, &promoted, &mut late).await?;
            if !late.diverged.is_empty() {
                authorize(&late)?;
                add_late(&mut report, late);
                note_dropped_schemas(&mut mirror, &mut report, false);
                self.store(CreateMirror { mirror: mirror.clone(), replace: true, validate_only }).await?;
                self.reclaim(mirror_id, &topics).await?;
            }
            access.pinned.iter().for_each(|acl| self.audit(&link, &AccessChange::acl(acl, true)));
            self.hand_over(mirror_id, access).await?;
            self.reset_offsets(mirror_id, topics.ends).await?;
            mirror.properties.retain(|property| property.key != UNFINISHED);
            self.store(CreateMirror { mirror, replace: true, validate_only }).await.map(|()| report)
        })
    }

    /// Refuses to follow a cluster whose records are older than this one's, or unrelated.
    fn check_direction(&self, promoted: &MirrorRecord) -> Result<(), MirrorError> {
        let image = self.applied.image();
        if promoted.source_cluster_id != image.cluster_id {
            let former = &promoted.source_cluster_id;
            return Err(MirrorError::invalid(format!("That mirror copied cluster {former}. Run the command there.")));
        }
        check_readable(&image)?;
        // After a forced promotion, the applications may have stayed on the source.
        let origins = Origin::all(&image);
        let was_planned = |own: &MirrorRecord| origins.values().any(|it| it.mirror_id == own.id && !it.is_forced);
        if promoted_mirrors(&image)
            .any(|own| property(&own, REVERSES) == Some(&promoted.id.to_string()) && was_planned(&own))
        {
            return Err(MirrorError::invalid(
                "This cluster was promoted after the source. If the applications use this cluster, run the command \
                 there. Otherwise follow \"Without a reversal\" in docs/operate/standby.md.",
            ));
        }
        Ok(())
    }
}
