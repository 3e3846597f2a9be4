//! Copies SCRAM users, quotas and group configs from a goatQ source, if the operator asked for them. It always
//! copies the configs of [queues].
//!
//! The mirror changes a resource only if it is absent or still has the values that the mirror gave it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use goatq_auth::access_keys::AccessKey;
use goatq_config::ConfiguredUsers;
use goatq_config::queue::registry;
use goatq_metadata::decide::mirrors::{MirrorChange, SettingChange, copied_settings};
use goatq_metadata::decide::sqs::SwapSqsValue;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};
use goatq_metadata::record::MirrorRecord;
use goatq_protocol::Uuid;
use goatq_rpc::inventory::{Carried, StateKind};
use goatq_rpc::mirror::{COPY_PROPERTY, Exported, MirrorCall, MirrorError};
use serde::Serialize;

use super::access::{AccessChange, Copied, ONLY_HERE};
use super::boundary::Boundary;
use super::link::Link;
use super::queues::SourceQueues;
use super::source::SourceMetadata;
use super::{Mirrors, access_keys, queues};

/// The resources that [`COPY_PROPERTY`] can select, by the name of their [`StateKind`].
const KINDS: [ConfigKind; 3] = [ConfigKind::ScramUser, ConfigKind::ClientQuota, ConfigKind::Group];
pub(crate) const RESOURCES_PER_REQUEST: usize = 100;

type Values = BTreeMap<String, String>;

/// Returns the names of what a mirror copies on request.
pub(crate) fn selected(mirror: &MirrorRecord) -> Vec<&'static str> {
    let words = mirror.properties.iter().find(|entry| entry.key == COPY_PROPERTY).map_or("", |entry| &entry.value);
    let optional = StateKind::ALL.into_iter().filter(|kind| kind.in_mirror() == Carried::OnRequest);
    optional.map(StateKind::name).filter(|name| words.split(',').any(|word| word == *name)).collect()
}

/// Returns the kinds of resources that are among the names.
pub fn named(names: &[impl AsRef<str>]) -> Vec<ConfigKind> {
    KINDS.into_iter().filter(|kind| names.iter().any(|name| name.as_ref() == StateKind::from(*kind).name())).collect()
}

pub fn kinds(mirror: &MirrorRecord) -> Vec<ConfigKind> {
    named(&selected(mirror))
}

pub(crate) fn digest_of(value: &impl Serialize) -> String {
    BASE64.encode(digest::digest(&digest::SHA256, &serde_json::to_vec(value).unwrap_or_default()))
}

/// Responds to [`MirrorCall::Export`].
pub fn export(image: &MetadataImage, users: &ConfiguredUsers, kinds: &[ConfigKind], known: &str) -> Exported {
    let is_included = |kind| kinds.contains(&kind) && StateKind::from(kind).in_mirror() == Carried::OnRequest;
    let configs: Vec<_> =
        image.configs.iter().filter(|(it, _)| is_included(it.kind) && !users.is_inter_node(it)).collect();
    let mut access_keys = if is_included(ConfigKind::ScramUser) { AccessKey::export(image) } else { Values::new() };
    let digest = digest_of(&(&configs, &access_keys));
    access_keys.retain(|_, _| digest != known);
    let configs = configs.into_iter().map(|(resource, values)| (resource.clone(), values.clone()));
    Exported {
        applied_index: image.applied_index,
        configs: (digest != known).then(|| configs.collect()),
        digest,
        access_keys,
    }
}

/// What this cluster should have, for some kinds of resources.
#[derive(Default)]
pub(crate) struct Wanted {
    kinds: Vec<ConfigKind>,
    /// The copied queues that it covers besides.
    queues: BTreeSet<String>,
    /// The groups that stay as they are.
    unchanged: BTreeSet<ConfigResource>,
    pub(crate) values: BTreeMap<ConfigResource, Values>,
    pub(crate) access_keys: Values,
}

impl Wanted {
    pub(crate) fn nothing() -> Self {
        Self { kinds: KINDS.to_vec(), ..Self::default() }
    }

    fn covers(&self, resource: &ConfigResource) -> bool {
        let is_queue = resource.kind == ConfigKind::Group && self.queues.contains(&resource.name);
        (self.kinds.contains(&resource.kind) || is_queue) && !self.unchanged.contains(resource)
    }

    /// Takes the queues from their own survey, because only that checks their topics and the owner's rights.
    fn set_queues(&mut self, found: &SourceQueues, copied: &BTreeSet<String>) {
        let registered = self.values.extract_if(.., |_, values| registry::topics(values).next().is_some());
        self.unchanged.extend(registered.map(|(resource, _)| resource));
        if found.is_complete {
            self.queues.clone_from(copied);
        } else {
            self.unchanged.extend(copied.iter().map(ConfigResource::group));
        }
        self.unchanged.retain(|resource| !found.wanted.contains_key(resource));
        self.values.retain(|resource, _| !self.unchanged.contains(resource));
        self.values.extend(found.wanted.clone());
    }
}

#[derive(Default)]
pub(crate) struct SettingsPlan {
    pub(crate) changes: Vec<SettingChange>,
    /// The changes to access keys, in order.
    pub(crate) keys: Vec<SwapSqsValue>,
    pub(crate) notes: Vec<String>,
    /// What would not work after a promotion.
    pub(crate) defects: Vec<String>,
}

impl SettingsPlan {
    pub(crate) fn described(&self) -> impl Iterator<Item = String> {
        let keys = self.keys.iter().filter_map(access_keys::describe);
        self.changes.iter().filter_map(describe).chain(keys).map(|change| change.to_string())
    }
}

/// Describes a change without a user's credentials. Returns `None` if only the mark changes.
pub(crate) fn describe(change: &SettingChange) -> Option<AccessChange> {
    let SettingChange { resource, before, after, .. } = change;
    let (action, values) = match () {
        () if before == after => return None,
        () if before.is_empty() => ("created", after),
        () if after.is_empty() => ("deleted", before),
        () => ("altered", after),
    };
    let is_user = resource.kind == ConfigKind::ScramUser;
    let values = values.iter().map(|(key, value)| if is_user { key.clone() } else { format!("{key}={value}") });
    Some(AccessChange { action, resource: resource.to_string(), details: values.collect::<Vec<_>>().join(" ") })
}

/// Names the copied resources that remain after the `changes`.
pub(crate) fn kept(image: &MetadataImage, mirror_id: Uuid, changes: &[SettingChange]) -> Vec<String> {
    let deleted: BTreeSet<_> = changes.iter().filter(|it| it.after.is_empty()).map(|it| &it.resource).collect();
    let copied = copied_settings(image, mirror_id).into_keys();
    copied.filter(|it| !deleted.contains(it) && image.config(it).is_some()).map(|it| it.to_string()).collect()
}

/// Reads the source's settings, or confirms that the last ones are current.
pub(crate) async fn read(link: &Link, source: &SourceMetadata) -> Result<Wanted, MirrorError> {
    let kinds = kinds(&link.mirror);
    let last = link.exported.lock().clone();
    if kinds.is_empty() {
        return Ok(Wanted::default());
    }
    let known = last.as_ref().map(|last| last.digest.clone()).unwrap_or_default();
    let exported: Exported =
        link.source.call(&source.origin, &MirrorCall::Export { kinds: kinds.clone(), known }).await?;
    let current = match last {
        Some(last) if exported.configs.is_none() => last,
        // Its settings could bring back a deleted user.
        Some(last) if exported.applied_index < last.applied_index => {
            return Err(MirrorError::unavailable("a broker of the source has stale metadata"));
        }
        _ => link.exported.lock().insert(Arc::new(exported)).clone(),
    };
    let is_selected = |resource: &ConfigResource| {
        kinds.contains(&resource.kind) && (resource.kind != ConfigKind::Group || link.groups.matches(&resource.name))
    };
    let values = current.configs.iter().flatten().filter(|(resource, _)| is_selected(resource)).cloned().collect();
    Ok(Wanted { kinds, values, access_keys: current.access_keys.clone(), ..Wanted::default() })
}

impl Mirrors {
    pub(crate) fn is_super_user(&self, principal: &str) -> bool {
        self.super_users().contains(principal)
    }

    /// Returns why the mirror must not change a resource, if it must not.
    pub(crate) fn reason_to_keep(
        &self,
        boundary: &Boundary,
        resource: &ConfigResource,
        exists: bool,
    ) -> Option<&'static str> {
        if resource.kind == ConfigKind::Group {
            return boundary.groups.promoted.contains(resource.name.as_str()).then_some("it reads a promoted topic");
        } else if resource.kind != ConfigKind::ScramUser {
            return None;
        }
        let principal = format!("User:{}", resource.name);
        if !exists {
            return self.is_super_user(&principal).then_some("it would be a super user of this cluster");
        }
        let allows_everyone =
            self.config.with_layers(|layers| layers.flag("allow.everyone.if.no.acl.found").unwrap_or(false));
        let is_open = allows_everyone || self.config.current().security.access.is_none();
        let serves = boundary.serves(&principal) || is_open && !boundary.topics.promoted.is_empty();
        serves.then_some("it has access to a promoted topic")
    }

    pub(crate) fn plan_settings(
        &self,
        image: &MetadataImage,
        mirror_id: Uuid,
        boundary: &Boundary,
        wanted: &Wanted,
    ) -> SettingsPlan {
        let marks = copied_settings(image, mirror_id);
        let mut plan = SettingsPlan::default();
        let copied = marks.keys().filter(|it| wanted.covers(it) && !wanted.values.contains_key(*it));
        for resource in wanted.values.keys().chain(copied) {
            let local = image.config(resource).cloned().unwrap_or_default();
            let source = wanted.values.get(resource).cloned().unwrap_or_default();
            let is_copy = marks.get(resource).map_or(local.is_empty(), |mark| *mark == digest_of(&local));
            let are_queues = [&local, &source].iter().all(|values| registry::topics(values).next().is_some());
            if are_queues && !marks.contains_key(resource) {
                // A former primary still has the queue's configs. The mark makes its finished jobs follow the source.
                let mark = Some(digest_of(&source));
                plan.changes.push(SettingChange::new(resource.clone(), local.clone(), local.clone(), mark));
            }
            if !is_copy && source.is_empty() {
                plan.changes.push(SettingChange::new(resource.clone(), local.clone(), local, None));
            } else if local != source {
                let is_promoted = |values| registry::topics(values).any(|it| boundary.topics.promoted.contains(it));
                let reason = if is_promoted(&local) || is_promoted(&source) {
                    Some("it reads a promoted topic")
                } else if resource.kind == ConfigKind::ScramUser && self.users.nodes.contains(&resource.name) {
                    Some("this cluster's nodes log in with it")
                } else if is_copy {
                    self.reason_to_keep(boundary, resource, !local.is_empty())
                } else {
                    Some("an operator or another mirror has set or deleted it in this cluster")
                };
                match reason {
                    Some(reason) => plan.notes.push(format!("{resource} does not follow the source: {reason}")),
                    None => {
                        let mark = (!source.is_empty()).then(|| digest_of(&source));
                        plan.changes.push(SettingChange::new(resource.clone(), local, source, mark));
                    }
                }
            }
        }
        if wanted.kinds.contains(&ConfigKind::ScramUser) {
            self.plan_keys(image, mirror_id, boundary, &wanted.access_keys, &mut plan);
        }
        plan
    }

    /// Compares the selected settings with the source's.
    pub(crate) async fn survey_settings(
        &self,
        link: &Link,
        source: &SourceMetadata,
    ) -> Result<SettingsPlan, MirrorError> {
        let image = self.applied.image();
        let id = link.mirror.id;
        let kinds = kinds(&link.mirror);
        let mut wanted = read(link, source).await?;
        let found = Box::pin(self.survey_queues(link, source)).await;
        let copied = queues::copied(&image, id);
        let is_queue = |it: &ConfigResource| it.kind == ConfigKind::Group && copied.contains(&it.name);
        wanted.set_queues(&found, &copied);
        let mut plan = self.plan_settings(&image, id, &Boundary::default(), &wanted);
        if !plan.changes.is_empty() || !plan.keys.is_empty() {
            plan = self.plan_settings(&image, id, &self.boundary(link, source, &image).await?, &wanted);
        }
        let is_noted = |it: &&ConfigResource| !found.is_complete && copied.contains(&it.name);
        let unchanged = wanted.unchanged.iter().filter(|it| !is_noted(it));
        plan.notes
            .extend(unchanged.map(|it| format!("{it} does not follow the source: the mirror cannot copy its queue")));
        plan.notes.extend(found.notes);
        let marks = copied_settings(&image, id);
        let users = image.configs.of_kind(ConfigKind::ScramUser).map(|(user, _)| user);
        let own = users.filter(|it| wanted.covers(it) && !wanted.values.contains_key(*it) && !marks.contains_key(*it));
        let own = own.filter(|user| !self.users.nodes.contains(&user.name));
        plan.notes.extend(own.map(|user| format!("{user} {ONLY_HERE}")));
        let left = marks.into_keys().filter(|it| !kinds.contains(&it.kind) && !is_queue(it));
        plan.notes
            .extend(left.map(|resource| format!("{resource} was copied earlier and no longer follows the source")));
        Ok(plan)
    }

    pub(crate) async fn copy_settings(&self, link: &Link, source: &SourceMetadata) -> Result<Copied, MirrorError> {
        let SettingsPlan { changes, keys, notes, defects } = self.survey_settings(link, source).await?;
        // Keys go before their user, whose deletion no later round would notice.
        for key in keys {
            let change = access_keys::describe(&key);
            if self.change_key(key).await? {
                change.iter().for_each(|change| self.audit(link, change));
            }
        }
        let mut problems = Vec::new();
        for changes in changes.chunks(RESOURCES_PER_REQUEST) {
            problems.extend(self.change(link.mirror.id, MirrorChange::Settings(changes.to_vec())).await?);
            let image = self.applied.image();
            let none = Values::new();
            let applied = changes.iter().filter(|it| *image.config(&it.resource).unwrap_or(&none) == it.after);
            applied.filter_map(describe).for_each(|change| self.audit(link, &change));
        }
        Ok(Copied { problems, notes, defects, ..Copied::default() })
    }
}
