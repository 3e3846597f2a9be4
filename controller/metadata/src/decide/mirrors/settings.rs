//! The users, quotas and group configs that a mirror copies.
//!
//! An annotation marks each copied resource with a digest of its values, so the mirror notices when an operator has
//! changed them.

use std::collections::BTreeMap;
use std::fmt;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use crate::decide::subjects::{MIRROR_SETTINGS, Stored};
use crate::decide::{Command, Context, Decision};
use crate::image::{ConfigResource, MetadataImage};
use crate::record::MetadataRecord;

type Values = BTreeMap<String, String>;

/// Replaces the values of one resource, unless they have changed meanwhile. `Debug` hides them.
#[derive(Clone, Serialize, Deserialize)]
pub struct SettingChange {
    /// The resource.
    pub resource: ConfigResource,
    /// The values that it must have now.
    pub before: Values,
    /// The new values. Without any, the resource is deleted.
    pub after: Values,
    /// The new mark, or `None` if the resource is no longer the mirror's.
    pub(crate) mark: Option<String>,
}

impl SettingChange {
    /// Creates a change.
    pub fn new(resource: ConfigResource, before: Values, after: Values, mark: Option<String>) -> Self {
        Self { resource, before, after, mark }
    }

    fn steps(&self) -> Vec<ConfigChange> {
        let step = |key: &String, operation, value: Option<&String>| ConfigChange {
            key: key.as_str().into(),
            operation,
            value: value.map(|value| value.as_str().into()),
        };
        let removed = self.before.keys().filter(|key| !self.after.contains_key(*key));
        let set = self.after.iter().map(|(key, value)| step(key, ConfigOperation::Set, Some(value)));
        removed.map(|key| step(key, ConfigOperation::Delete, None)).chain(set).collect()
    }
}

impl fmt::Debug for SettingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SettingChange").field("resource", &self.resource).finish_non_exhaustive()
    }
}

/// Returns the mark of each resource that a mirror has copied.
pub fn copied_settings(image: &MetadataImage, mirror_id: Uuid) -> BTreeMap<ConfigResource, &str> {
    let marks = image.annotations().of(&MIRROR_SETTINGS.of_mirror(mirror_id).name());
    marks.filter_map(|(key, mark)| Some((ConfigResource::decode(key)?, mark))).collect()
}

/// The response has a message for each resource whose values this cluster refuses.
pub(super) fn change(mirror_id: Uuid, mut changes: Vec<SettingChange>, cx: &mut Context<'_>) -> Decision<Vec<String>> {
    changes.retain(|change| cx.image.config(&change.resource).unwrap_or(&Values::new()) == &change.before);
    let altered = changes.iter().filter(|change| change.before != change.after);
    let resources = altered.map(|change| (change.resource.clone(), change.steps())).collect();
    let Decision { mut records, response } = IncrementalAlterConfigs { resources, validate_only: false }.decide(cx);
    let refused: BTreeMap<_, _> =
        response.resources.into_iter().filter_map(|(resource, result)| Some((resource, result.err()?))).collect();
    let applied = changes.iter().filter(|change| !refused.contains_key(&change.resource));
    let marks = MIRROR_SETTINGS.of_mirror(mirror_id);
    records.extend(applied.map(|change| marks.set(&change.resource, change.mark.as_ref())));
    Decision { records, response: refused.iter().map(|(resource, error)| format!("{resource}: {error}")).collect() }
}

/// Removes all marks of a mirror.
pub(super) fn release(image: &MetadataImage, mirror_id: Uuid) -> Vec<MetadataRecord> {
    MIRROR_SETTINGS.of_mirror(mirror_id).remove_if(image, |_| true)
}
