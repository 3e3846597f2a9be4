//! What changes when a cluster reaches [`Gate::DerivedDefaults`].
//!
//! The former level stored the defaults `min.insync.replicas=1` and `fsync` like an operator's values. The nodes'
//! reports tell them apart.

use std::collections::{BTreeMap, BTreeSet};

use super::configs::config_record;
use super::features::FeatureRefusal;
use super::settings::{self, DURABILITY, FileSettings, MIN_ISR, RETENTION, STATE_MIN_ISRS, Setting, UNSET};
use super::{Context, syncs};
use crate::format::Gate;
use crate::image::{ConfigResource, MetadataImage};
use crate::record::{FormatLevelRecord, MetadataRecord};
use crate::replay::replayed;

/// The schema registry's topic. goatQ gives it a `durability`, which tells it from that of another registry.
const SCHEMAS: &str = "_schemas";

/// Returns the records that follow that of the level.
pub(super) fn records(cx: &Context<'_>) -> Result<Vec<MetadataRecord>, FeatureRefusal> {
    let level: MetadataRecord = FormatLevelRecord { level: Gate::DerivedDefaults.level() }.into();
    let Some(raised) = replayed(cx.image, &[level]) else { return Ok(Vec::new()) };
    let mut files = settings::reported(cx.image);
    files.retain(|id, _| cx.image.brokers.get(*id).is_some());
    let mut records = shared_retention(&raised, &files)?;
    for setting in [MIN_ISR, DURABILITY] {
        if setting.stored(&raised) == Some(setting.default) && !any_sets(&files, setting.key, setting.default) {
            records.push(setting.store(UNSET));
        }
    }
    records.extend(written_minimums(&raised, &files).map(|topic| config_record(&topic, MIN_ISR.key, None)));
    if let Some(after) = replayed(&raised, &records) {
        check_minimums(cx, &after)?;
    }
    records.extend(syncs::on_config_changes(&raised, cx.defaults, &records));
    Ok(records)
}

fn any_sets(files: &BTreeMap<i32, FileSettings>, key: &str, value: &str) -> bool {
    files.values().any(|file| file.get(key).is_some_and(|set| set == value))
}

/// Stores the brokers' retention, if they agree on it or a cluster-wide config hides their files.
fn shared_retention(
    image: &MetadataImage,
    files: &BTreeMap<i32, FileSettings>,
) -> Result<Vec<MetadataRecord>, FeatureRefusal> {
    let mut records = Vec::new();
    for setting in RETENTION {
        let mut first = None;
        for id in image.brokers.iter().map(|broker| broker.id) {
            let value = files.get(&id).and_then(|file| file.get(setting.key)).ok_or(FeatureRefusal::NoSettings(id))?;
            let (other, others) = *first.get_or_insert((id, value));
            if value != others && setting.dynamic(image).is_none() {
                let values = [(other, others.clone()), (id, value.clone())];
                return Err(FeatureRefusal::RetentionDiffers { key: setting.key.to_owned(), values });
            }
        }
        if let Some(value) = setting.choose(image, &BTreeSet::new(), files, true) {
            check_broker_configs(image, setting, setting.dynamic(image).unwrap_or(value))?;
            records.push(setting.store(value));
        }
    }
    Ok(records)
}

/// Fails if a broker's dynamic config would no longer apply, because it deletes records that the `shared` value keeps.
fn check_broker_configs(image: &MetadataImage, setting: Setting, shared: &str) -> Result<(), FeatureRefusal> {
    for broker in image.brokers.iter().map(|broker| broker.id) {
        if let Some(own) = image.configs.value(&ConfigResource::broker(broker), setting.key)
            && setting.deletes_earlier(own, shared)
        {
            let key = setting.key.to_owned();
            return Err(FeatureRefusal::RetentionOverruled { key, shared: shared.into(), broker, own: own.into() });
        }
    }
    Ok(())
}

/// Returns the internal topics on which goatQ itself wrote a minimum of 1, because they had too few replicas.
fn written_minimums(
    image: &MetadataImage,
    files: &BTreeMap<i32, FileSettings>,
) -> impl Iterator<Item = ConfigResource> {
    let states = STATE_MIN_ISRS.into_iter().filter(|(_, key)| !any_sets(files, key, "1"));
    let mut topics: Vec<_> = states.map(|(topic, _)| ConfigResource::topic(topic)).collect();
    let schemas = ConfigResource::topic(SCHEMAS);
    if image.configs.value(&schemas, super::DURABILITY).is_some() {
        topics.push(schemas);
    }
    topics.into_iter().filter(|topic| image.configs.value(topic, MIN_ISR.key) == Some("1"))
}

/// Fails if a partition has fewer in-sync replicas than a minimum that rises.
fn check_minimums(cx: &Context<'_>, after: &MetadataImage) -> Result<(), FeatureRefusal> {
    for topic in cx.image.topics.iter() {
        let former = cx.policy(&topic.name);
        let policy = cx.defaults.policy(after, &topic.name);
        for (index, partition) in topic.partitions.iter().enumerate() {
            let minimum = policy.needed_in_sync(partition);
            if minimum > former.needed_in_sync(partition).max(partition.isr.len()) {
                return Err(FeatureRefusal::BelowMinIsr { partition: format!("{}-{index}", topic.name), minimum });
            }
        }
    }
    Ok(())
}
