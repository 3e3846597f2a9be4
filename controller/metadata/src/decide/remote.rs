//! Changes to the manifests of tiered partitions, and the rules for turning tiered storage on and off (KIP-950).
//!
//! Only the current leader changes a manifest, and it can only add at the end or delete at the start.

use std::collections::BTreeMap;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::subjects::TIERED_STORE;
use super::{Command, Context, Decision, InvalidConfig};
use crate::image::{ConfigKind, ConfigResource, MetadataImage};
use crate::record::{MetadataRecord, RemoteEntry, RemoteEpoch, RemoteLogRecord, RemoveRemoteLogsRecord};

/// The subject of the annotations that identify the object store and its writer.
pub const STORE_SUBJECT: &str = TIERED_STORE.row.name;
const DISK_PREFIX: &str = "disk.";

const ENABLE: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// Leader epochs that a manifest keeps. The oldest is dropped first.
const MAX_EPOCHS: usize = 512;
/// Most entries in the root of a manifest. Leaders move entries to pages long before.
const MAX_ENTRIES: usize = 1024;

/// Why a manifest was not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum RemoteLogError {
    /// The leader epoch has ended, or the partition does not exist.
    #[error("the broker no longer leads the partition")]
    Fenced,
    /// The topic does not have `remote.storage.enable`.
    #[error("tiered storage is disabled for the topic")]
    Disabled,
    /// The upload does not continue the manifest.
    #[error("the manifest changed during the upload")]
    Conflict,
}

/// A verified upload.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoteAppend {
    /// The revision of the manifest when the upload began.
    pub revision: i64,
    /// The new segment.
    pub segment: RemoteEntry,
    /// The leader epochs of its records.
    pub epochs: Vec<RemoteEpoch>,
    /// A page that replaces the entries within its offsets.
    pub page: Option<RemoteEntry>,
}

/// Changes a partition's manifest, and creates it if there is none. Repeating a change has no effect.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeRemoteLog {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Index of the partition.
    pub partition: i32,
    /// The epoch in which the sender leads.
    pub leader_epoch: i32,
    /// Deletes the records below this offset.
    pub start_offset: i64,
    /// The segment to add, if any.
    pub append: Option<RemoteAppend>,
}

impl ChangeRemoteLog {
    /// Returns the new manifest, if it differs.
    fn apply(self, image: &MetadataImage) -> Result<Option<RemoteLogRecord>, RemoteLogError> {
        let Self { topic_id, partition: partition_id, .. } = self;
        let topic = image.topics.by_id(&topic_id).ok_or(RemoteLogError::Fenced)?;
        if topic.partition(partition_id).is_none_or(|partition| partition.leader_epoch != self.leader_epoch) {
            return Err(RemoteLogError::Fenced);
        }
        if !is_set(image.config(&ConfigResource::topic(&*topic.name)), ENABLE) {
            return Err(RemoteLogError::Disabled);
        }
        let before = image.topics.remote_logs().get(topic_id, partition_id).map(|manifest| &**manifest);
        let mut after = before.cloned().unwrap_or(RemoteLogRecord { topic_id, partition_id, ..Default::default() });
        if let Some(upload) = self.append.filter(|upload| after.entries.last() != Some(&upload.segment)) {
            append(&mut after, upload)?;
        }
        advance_start(&mut after, self.start_offset);
        Ok(Some(after).filter(|after| before != Some(after)))
    }
}

fn append(manifest: &mut RemoteLogRecord, upload: RemoteAppend) -> Result<(), RemoteLogError> {
    let RemoteAppend { revision, segment, epochs, page } = upload;
    let entries = &mut manifest.entries;
    let overlaps = entries.last().is_some_and(|last| segment.base_offset < last.end_offset);
    if revision != manifest.revision || overlaps || entries.len() >= MAX_ENTRIES {
        return Err(RemoteLogError::Conflict);
    }
    if entries.is_empty() {
        manifest.start_offset = manifest.start_offset.max(segment.base_offset);
    } else if let Some(page) = page {
        entries.retain(|entry| !(page.base_offset..page.end_offset).contains(&entry.base_offset));
        entries.insert(entries.partition_point(|entry| entry.base_offset < page.base_offset), page);
    }
    entries.push(segment);
    let latest = manifest.epochs.last().map_or(-1, |latest| latest.epoch);
    manifest.epochs.extend(epochs.into_iter().filter(|new| new.epoch > latest));
    manifest.revision += 1;
    Ok(())
}

fn advance_start(manifest: &mut RemoteLogRecord, offset: i64) {
    let start = manifest.start_offset.max(offset);
    manifest.start_offset = start;
    manifest.entries.retain(|entry| entry.end_offset > start);
    let epochs = &mut manifest.epochs;
    let expired = match manifest.entries.is_empty() {
        true => epochs.len(),
        false => epochs.partition_point(|epoch| epoch.start_offset <= start).saturating_sub(1),
    };
    epochs.drain(..expired.max(epochs.len().saturating_sub(MAX_EPOCHS)));
}

impl Command for ChangeRemoteLog {
    type Response = Result<(), RemoteLogError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        match self.apply(cx.image) {
            Ok(Some(manifest)) => Decision { records: vec![manifest.into()], response: Ok(()) },
            unchanged => Decision::unchanged(unchanged.map(drop)),
        }
    }
}

/// Reports that the objects of a removed topic are deleted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoveRemoteLogs {
    /// Id of the topic.
    pub topic_id: Uuid,
}

impl Command for RemoveRemoteLogs {
    type Response = ();

    fn decide(self, cx: &mut Context<'_>) -> Decision<()> {
        let is_removed = cx.image.topics.remote_logs().of_topic(self.topic_id).iter().any(|log| log.topic_removed);
        let record = is_removed.then(|| RemoveRemoteLogsRecord { topic_id: self.topic_id }.into());
        Decision { records: record.into_iter().collect(), response: () }
    }
}

/// Replaces an annotation of [`STORE_SUBJECT`] if it has the expected value.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SwapStoreAnnotation {
    /// The key.
    pub key: String,
    /// The value that the sender has seen.
    pub expected: Option<String>,
    /// The new value.
    pub value: Option<String>,
}

impl SwapStoreAnnotation {
    /// Returns the key for a broker's disk. It is removed some time after the broker is unregistered.
    pub fn disk_key(broker: i32) -> String {
        format!("{DISK_PREFIX}{broker}")
    }
}

/// The result of [`SwapStoreAnnotation`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Swapped {
    /// The value after the command.
    pub value: Option<String>,
    /// The index of the metadata on which the controller decided.
    pub based_on: i64,
}

impl Command for SwapStoreAnnotation {
    type Response = Swapped;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Swapped> {
        let image = cx.image;
        let based_on = cx.image.applied_index;
        let current = TIERED_STORE.text(image, &self.key).map(str::to_owned);
        if current != self.expected || current == self.value {
            return Decision::unchanged(Swapped { value: current, based_on });
        }
        let mut records = TIERED_STORE.remove_if(image, |key| {
            let broker = key.strip_prefix(DISK_PREFIX).and_then(|id| id.parse().ok());
            broker.is_some_and(|id| image.brokers.get(id).is_none())
        });
        records.push(TIERED_STORE.set(&self.key, self.value.as_ref()));
        Decision { records, response: Swapped { value: self.value, based_on } }
    }
}

fn is_set(values: Option<&BTreeMap<String, String>>, key: &str) -> bool {
    values.and_then(|values| values.get(key)).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Checks a resource's new config. Returns the records that empty the manifests if it disables tiered storage.
pub(super) fn on_config_change(
    image: &MetadataImage,
    resource: &ConfigResource,
    after: &BTreeMap<String, String>,
) -> Result<Vec<MetadataRecord>, InvalidConfig> {
    let enabled = is_set(Some(after), ENABLE);
    if resource.kind != ConfigKind::Topic || enabled == is_set(image.config(resource), ENABLE) {
        return Ok(Vec::new());
    }
    let Some(topic_id) = image.topics.id_of(&resource.name).filter(|_| !enabled) else { return Ok(Vec::new()) };
    if !is_set(Some(after), DELETE_ON_DISABLE) {
        return Err(InvalidConfig(format!(
            "Disabling remote storage deletes the remote data. To confirm, set {DELETE_ON_DISABLE}=true. To keep the \
             data and stop uploads, set {ENABLE}=true and remote.log.copy.disable=true."
        )));
    }
    let emptied = image.topics.remote_logs().of_topic(topic_id).into_iter().map(|log| {
        RemoteLogRecord { revision: log.revision + 1, start_offset: 0, entries: Vec::new(), epochs: Vec::new(), ..*log }
            .into()
    });
    Ok(emptied.collect())
}

#[cfg(test)]
mod tests;
