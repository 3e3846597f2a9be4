//! Reads one side of a comparison.

use std::collections::BTreeMap;

use goatq_admin::groups::GroupType;
use goatq_admin::{Admin, AdminError, Result};
use goatq_auth::access_keys::AccessKey;
use goatq_config::schemas;
use goatq_config::table::is_site_key;
use goatq_metadata::image::ConfigKind;
use goatq_protocol::record::Batch;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::backup::{BackupCall, ClusterDescription, Site};
use goatq_rpc::queue_backlog::QueueSnapshot;

use super::content::Content;
use super::log::{Bound, ClusterLog, Fetched, Isolation, Log};
use super::slots::Slots;
use super::{CompareOptions, Items};
use crate::calls::{Leaders, backup_call_any, require_backups};
use crate::cut::RestorePoint;
use crate::group_offsets::{committed_by, offsets_of, share_offsets};
use crate::manifest::{GroupOffsets, Manifest, TopicCopy, holds_offsets};
use crate::queue_states::queue_states;
use crate::replay::StoredLog;
use crate::repository::Repository;
use crate::{Meter, not_found, queue_states};

pub struct Side<'a> {
    source: Source<'a>,
    /// With the selected topics. A cluster's has no segments.
    pub(super) manifest: Manifest,
    /// A backup's is empty.
    pub(super) site: Site,
    /// The topics that are not selected.
    pub(super) excluded_topics: Vec<String>,
}

enum Source<'a> {
    Cluster(&'a Admin, Leaders<'a>),
    Backup(&'a Repository),
}

impl<'a> Side<'a> {
    /// A [pipelined](Admin::pipelined) client needs far fewer connections.
    pub async fn of_cluster(admin: &'a Admin, options: &CompareOptions) -> Result<Self> {
        require_backups(admin).await?;
        let cluster: ClusterDescription = backup_call_any(admin, &BackupCall::Describe { applied_index: 0 }).await?;
        let share_offsets = share_offsets(admin).await?;
        let topics = cluster.topics.into_iter().map(|description| TopicCopy { description, partitions: Vec::new() });
        let manifest = Manifest {
            topics: topics.collect(),
            topic_defaults: cluster.topic_defaults,
            queue_states: queue_states(admin, &share_offsets, &options.selection).await?,
            share_offsets,
            settings: cluster.settings,
            ..Manifest::default()
        };
        Ok(Self { site: cluster.site, ..Self::new(Source::Cluster(admin, Leaders::new(admin)), manifest, options)? })
    }

    pub async fn of_backup(repository: &'a Repository, id: Option<&str>, options: &CompareOptions) -> Result<Self> {
        let manifest = repository.manifest(id.unwrap_or(repository.newest()?), options.parallel).await?;
        Self::new(Source::Backup(repository), manifest, options)
    }

    fn new(
        source: Source<'a>,
        mut manifest: Manifest,
        CompareOptions { selection, excluded_users, .. }: &CompareOptions,
    ) -> Result<Self> {
        if let Some(pattern) = selection.unmatched(manifest.user_topics().map(|topic| &*topic.description.name)) {
            return Err(not_found(format!("no topic matches {pattern}")));
        }
        let names = manifest.user_topics().map(|topic| &topic.description.name);
        let excluded_topics = names.filter(|name| !selection.has_topic(name)).cloned().collect();
        manifest
            .topics
            .retain(|topic| holds_offsets(&topic.description) || selection.has_topic(&topic.description.name));
        manifest
            .settings
            .configs
            .retain(|(it, _)| it.kind != ConfigKind::ScramUser || !excluded_users.contains(&it.name));
        let of_topics = manifest.topics.iter_mut().map(|topic| &mut topic.description.configs);
        for values in of_topics.chain(manifest.settings.configs.iter_mut().map(|(_, values)| values)) {
            values.retain(|key, _| !is_site_key(key));
        }
        Ok(Self { source, manifest, site: Site::default(), excluded_topics })
    }

    pub(super) fn is_backup(&self) -> bool {
        matches!(self.source, Source::Backup(_))
    }

    /// Lists the committed offsets of consumer and streams groups in the selected topics.
    pub(super) async fn offsets(&self) -> Result<Items> {
        let ids: BTreeMap<_, _> =
            self.manifest.user_topics().map(|it| (&it.description.name, it.description.id)).collect();
        let repository = match &self.source {
            Source::Cluster(admin, _) => {
                let groups = offsets_of(admin, |group_type| group_type != GroupType::Share).await?;
                return Ok(list_offsets(&groups, |topic, offset| ids.contains_key(topic).then_some(*offset)));
            }
            Source::Backup(repository) => *repository,
        };
        let mut items = Items::new();
        for topic in self.manifest.topics.iter().filter(|topic| holds_offsets(&topic.description)) {
            for partition in (0..).take(topic.partitions.len()) {
                let groups = committed_by(StoredLog { repository, topic, partition }, self.manifest.time_ms).await?;
                items.extend(list_offsets(&groups, |topic, commit| {
                    [Uuid::ZERO, *ids.get(topic)?].contains(&commit.topic_id).then_some(commit.offset)
                }));
            }
        }
        Ok(items)
    }

    pub(super) async fn access_keys(&self) -> Result<Items> {
        let Source::Cluster(admin, _) = &self.source else {
            let keys = self.manifest.settings.access_keys.iter();
            return Ok(keys
                .map(|(id, stored)| (id.clone(), AccessKey::parse(stored).map(|key| key.principal).unwrap_or_default()))
                .collect());
        };
        let mut keys: Items =
            admin.access_keys(None).await?.into_iter().map(|key| (key.access_key_id, key.principal)).collect();
        keys.extend(self.site.unusable_keys.iter().map(|id| (id.clone(), "cannot be decrypted".to_owned())));
        Ok(keys)
    }

    /// Returns the state of each share group that has started in a partition.
    fn share_groups(&self, topic: &str, partition: i32) -> Result<Vec<(String, QueueSnapshot)>> {
        let mut groups = Vec::new();
        for (group, topics) in &self.manifest.share_offsets {
            let Some(&end_offset) = topics.get(topic).and_then(|starts| starts.get(&partition)) else { continue };
            let state = self.manifest.queue_states.get(group).and_then(|topics| topics.get(topic)?.get(&partition));
            let state = state.map(|state| queue_states::decode(state)).transpose()?;
            groups.push((group.clone(), state.unwrap_or(QueueSnapshot { end_offset, ..QueueSnapshot::default() })));
        }
        Ok(groups)
    }

    pub(super) async fn slots(&self, parallel: usize) -> Result<Slots> {
        match &self.source {
            Source::Cluster(admin, leaders) => Slots::of_cluster(parallel, admin, leaders).await,
            Source::Backup(_) => Ok(Slots::new(parallel)),
        }
    }

    pub(super) async fn read(
        &self,
        topic: &TopicCopy,
        partition: i32,
        fetch_bytes: i32,
        meter: &Meter,
    ) -> Result<Content> {
        let name = &topic.description.name;
        let groups = self.share_groups(name, partition)?;
        let is_compacted = self.manifest.is_compacted(&topic.description);
        let new_content = |start| Content::new(start, is_compacted, groups).of_registry(name == schemas::TOPIC);
        let add = |content: &mut Content, batch: &Batch| {
            meter.advance(0, batch.size() as u64);
            content.add(batch)
        };
        match &self.source {
            Source::Backup(repository) => {
                let start = topic.partitions[partition as usize].start_offset;
                let mut content = new_content(start);
                let point = RestorePoint { time_ms: self.manifest.time_ms, filters_records: false };
                let visit = async |batches: Vec<Batch>, _| batches.iter().try_for_each(|it| add(&mut content, it));
                StoredLog { repository, topic, partition }.replay(point, start, visit).await?;
                Ok(content)
            }
            Source::Cluster(admin, leaders) => {
                let topic_id = topic.description.id;
                let log = ClusterLog { admin, leaders, topic: name, topic_id, partition, fetch_bytes, meter };
                let mut offset = log.offset(Bound::Start).await?;
                let end = log.offset(Bound::HighWatermark).await?;
                let mut content = new_content(offset);
                while offset < end {
                    match log.fetch(offset, Isolation::Uncommitted).await? {
                        Fetched::Batches { batches, next } => {
                            batches.iter().try_for_each(|batch| content.add(batch))?;
                            offset = next;
                        }
                        Fetched::Deleted { start } => {
                            let message = format!("its start has moved to offset {start}; run the command again");
                            return Err(AdminError { message, ..ErrorCode::OffsetOutOfRange.into() });
                        }
                        Fetched::Stuck(error) => return Err(error),
                    }
                }
                Ok(content)
            }
        }
    }
}

fn list_offsets<T>(groups: &GroupOffsets<T>, offset_of: impl Fn(&String, &T) -> Option<i64>) -> Items {
    let mut items = Items::new();
    for (group, topics) in groups {
        for (topic, commits) in topics {
            let offsets = commits.iter().filter_map(|(index, commit)| Some((index, offset_of(topic, commit)?)));
            items.extend(
                offsets.map(|(index, offset)| (format!("group {group} in {topic}-{index}"), offset.to_string())),
            );
        }
    }
    items
}
