//! Restores from a backup. A restore is a mirror without a link: `goatq backup restore` sends it the batches.
//!
//! Its topics are read-only until it finishes, so their end offsets say how far it has come.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_cluster::auto_create::default_replication_factor;
use goatq_cluster::replica::in_sync::low_watermark;
use goatq_config::describe;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::kept_letters;
use goatq_config::table::is_site_key;
use goatq_config::validator::TableValidator;
use goatq_metadata::decide::ConfigValidator;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::decide::mirrors::reversal::Circumstances;
use goatq_metadata::decide::mirrors::{CreateMirror, MirrorChange};
use goatq_metadata::decide::remote::ChangeRemoteLog;
use goatq_metadata::decide::topics::{CreateTopics, NewTopic};
use goatq_metadata::image::{ConfigResource, MetadataImage};
use goatq_metadata::record::MirrorRecord;
use goatq_metadata::topic_name;
use goatq_partition::{Partition, Writer};
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::MirrorError;
use goatq_rpc::restore::{Append, BeginRestore, Begun, TopicDescription};

use super::cursor::{Cursor, LocalLog};
use super::defaults::{POLICY, Pin, Requester};
use super::link::shortened;
use super::schemas::id_floor;
use super::topics::{INHERITED_KEYS, creation_chunks};
use super::{Mirrors, PEER_WAIT};

/// Stands in for the source's cluster id, because a cluster may restore its own backup.
const NO_CLUSTER: &str = "(backup)";

/// Every topic gets a copy of the defaults. A valid one is a number or a few words.
const MAX_DEFAULT_BYTES: usize = 64;
const MAX_TOPICS: usize = 100_000;
const CONFIGS_PER_REQUEST: usize = 200;

type Configs = BTreeMap<String, String>;

fn check_size(restore: &BeginRestore) -> Result<(), MirrorError> {
    if restore.topics.len() > MAX_TOPICS {
        let count = restore.topics.len();
        return Err(MirrorError::invalid(format!("the restore has {count} topics; restore {MAX_TOPICS} at a time")));
    }
    let is_valid = |key: &str, value: &str| INHERITED_KEYS.contains(&key) && value.len() <= MAX_DEFAULT_BYTES;
    match restore.topic_defaults.iter().find(|(key, value)| !is_valid(key, value)) {
        Some((key, _)) => Err(MirrorError::invalid(format!(
            "the backup has the invalid topic default {key:.100}; restore it with the release that wrote it"
        ))),
        None => Ok(()),
    }
}

pub(crate) fn is_restore(mirror: &MirrorRecord) -> bool {
    mirror.source_cluster_id == NO_CLUSTER
}

pub(crate) fn unfinished(mirror: &MirrorRecord) -> String {
    format!(
        "the restore of {} has not finished; if it was interrupted, run it again or discard it with `goatq mirror \
         delete {} --delete-topics`",
        mirror.source, mirror.name
    )
}

/// Returns whether a topic takes a config from the cluster's defaults.
fn inherits(topic: &TopicDescription, key: &str) -> bool {
    let is_derived = topic.keeps_letters && kept_letters::LIMITS.contains(&key);
    !is_derived && !topic.configs.contains_key(key)
}

/// Lowers `min.insync.replicas` to what `replicas` can satisfy.
pub fn limit_min_isr(configs: &mut Configs, replicas: usize) {
    if let Some(value) = configs.get_mut("min.insync.replicas")
        && value.trim().parse().is_ok_and(|wanted: usize| wanted > replicas)
    {
        *value = replicas.to_string();
    }
}

/// Returns the unfinished restore that a topic belongs to.
fn restore_of(image: &MetadataImage, topic_id: Uuid) -> Option<&Arc<MirrorRecord>> {
    let mirrors = image.topics.mirrors();
    let topic = mirrors.topic(topic_id)?;
    mirrors.iter().find(|mirror| mirror.id == topic.mirror_id && is_restore(mirror))
}

impl Mirrors {
    /// Describes the users' topics and `__consumer_offsets`. Topics that are being restored are incomplete and left out.
    pub fn describe_topics(&self) -> Vec<TopicDescription> {
        let image = self.applied.image();
        let topics = image.topics.iter().filter(|topic| {
            matches!(InternalTopic::from_name(&topic.name), None | Some(InternalTopic::ConsumerOffsets))
                && restore_of(&image, topic.id).is_none_or(|restore| restore.promoted)
        });
        let descriptions = topics.map(|topic| {
            let mut configs = image.config(&ConfigResource::topic(&*topic.name)).cloned().unwrap_or_default();
            configs.retain(|key, _| !is_site_key(key));
            TopicDescription {
                name: topic.name.to_string(),
                id: topic.id,
                replication_factor: topic.partition(0).map_or(1, |partition| partition.target_replicas().len()),
                leader_epochs: topic.partitions.iter().map(|partition| partition.leader_epoch).collect(),
                keeps_letters: self.config.keeps_dead_letters(&image, &topic.name, Some(&configs)),
                configs,
            }
        });
        descriptions.collect()
    }

    pub fn topic_defaults(&self) -> Configs {
        let is_inherited = |key: &str| INHERITED_KEYS.contains(&key);
        let defaults = self.config.with_layers(|layers| describe::topic(&Configs::new(), layers, is_inherited));
        defaults.into_iter().filter_map(|config| Some((config.name.to_owned(), config.value?))).collect()
    }

    /// Creates the restore and the topics that it does not have yet, after validating all of them.
    pub fn begin_restore<'a>(
        &'a self,
        restore: &'a BeginRestore,
        requester: &'a dyn Requester,
    ) -> BoxFuture<'a, Result<Begun, MirrorError>> {
        Box::pin(async move {
            topic_name::check(&restore.name).map_err(MirrorError::invalid)?;
            check_size(restore)?;
            let (mut missing, mut warnings) = self.plan_restore(restore)?;
            for chunk in creation_chunks(&missing) {
                let topics = chunk.iter().map(|(topic, _)| topic.clone()).collect();
                for (name, result) in self.controller.submit(CreateTopics { topics, validate_only: true }).await?.topics
                {
                    result.map_err(|error| MirrorError::invalid(format!("topic {name}: {error}")))?;
                }
            }
            let earlier_id = self.find(&restore.name).map_or(Uuid::ZERO, |mirror| mirror.id);
            let may_adopt = restore.cluster_configs.is_some() && requester.may_alter_cluster_configs();
            let defaults = self.plan_defaults(&self.restored_pins(restore), earlier_id, may_adopt);
            warnings.extend(defaults.risks.into_iter().chain(defaults.unbounded_growth));
            for (key, value) in &defaults.adopted {
                warnings.push(format!(
                    "the backup's default {key}={value} becomes a cluster-wide config, which overrides the nodes' files"
                ));
            }
            if restore.validate_only {
                return Ok(Begun { warnings, ..Begun::default() });
            }
            if !defaults.adopted.is_empty() {
                self.adopt_defaults(&defaults.adopted, requester).await?;
                missing = self.plan_restore(restore)?.0;
            }
            if !self.find(&restore.name).is_ok_and(|mirror| is_restore(&mirror)) {
                let mirror = MirrorRecord {
                    name: restore.name.as_str().into(),
                    source: format!("{:.200}", restore.source).into(),
                    source_cluster_id: NO_CLUSTER.into(),
                    ..MirrorRecord::default()
                };
                self.controller.submit(CreateMirror { mirror, replace: true, validate_only: false }).await??;
                self.wait_applied(self.controller.image().applied_index).await?;
            }
            let mirror = self.find(&restore.name)?;
            for chunk in creation_chunks(&missing) {
                if let Some(failure) = self.change(mirror.id, MirrorChange::AddTopics(chunk.to_vec())).await?.pop() {
                    return Err(MirrorError::invalid(failure));
                }
            }
            if !mirror.promoted {
                self.update_retention(mirror.id, &restore.topics).await?;
            }
            let image = self.applied.image();
            let topic_ids: Option<_> = restore.topics.iter().map(|topic| image.topics.id_of(&topic.name)).collect();
            let topic_ids = topic_ids.ok_or_else(|| MirrorError::unavailable("the topics are not created yet"))?;
            Ok(Begun { topic_ids, is_promoted: mirror.promoted, warnings })
        })
    }

    /// Returns the backup's defaults that differ from this cluster's.
    fn restored_pins(&self, restore: &BeginRestore) -> Vec<Pin> {
        let own_defaults = self.topic_defaults();
        let mut pins = Vec::new();
        for (key, value) in &restore.topic_defaults {
            if own_defaults.get(key) == Some(value) {
                continue;
            }
            let mut pin = Pin::new(key, value, &own_defaults);
            let is_settled = self.restores_cluster_config(restore, pin.broker_key(), value);
            for topic in restore.topics.iter().filter(|topic| !is_settled && inherits(topic, key)) {
                let policy = topic.configs.get(POLICY).or(restore.topic_defaults.get(POLICY));
                pin.add_topic(&topic.name, policy.map_or("delete", String::as_str));
            }
            pin.is_restored = is_settled;
            pins.push(pin);
        }
        pins
    }

    /// Returns whether the restore's last step sets a cluster-wide config. It does so only without other topics.
    fn restores_cluster_config(&self, restore: &BeginRestore, key: &str, value: &str) -> bool {
        let image = self.applied.image();
        restore.cluster_configs.as_ref().and_then(|configs| configs.get(key)).is_some_and(|stored| stored == value)
            && image.configs.value(&ConfigResource::all_brokers(), key).is_none()
            && image.topics.iter().all(|topic| {
                InternalTopic::from_name(&topic.name).is_some()
                    || restore_of(&image, topic.id).is_some_and(|owner| owner.name == *restore.name)
            })
    }

    /// Applies the limits of a later run to the topics that an earlier one created. Their records have aged since.
    async fn update_retention(&self, mirror_id: Uuid, topics: &[TopicDescription]) -> Result<(), MirrorError> {
        let image = self.applied.image();
        let mut resources = Vec::new();
        for topic in topics {
            let resource = ConfigResource::topic(topic.name.as_str());
            let is_set = |key: &str, value| image.config(&resource).and_then(|set| set.get(key)) == Some(value);
            let limits =
                topic.configs.iter().filter(|(key, value)| key.starts_with("retention.") && !is_set(key, *value));
            let changes = limits.map(|(key, value)| ConfigChange {
                key: key.as_str().into(),
                operation: ConfigOperation::Set,
                value: Some(value.as_str().into()),
            });
            let changes: Vec<_> = changes.collect();
            resources.extend((!changes.is_empty()).then_some((resource, changes)));
        }
        for chunk in resources.chunks(CONFIGS_PER_REQUEST) {
            if let Some(failure) = self.change(mirror_id, MirrorChange::Configure(chunk.to_vec())).await?.pop() {
                return Err(MirrorError::invalid(failure));
            }
        }
        Ok(())
    }

    #[expect(clippy::type_complexity, reason = "the topics to create, and warnings")]
    fn plan_restore(&self, restore: &BeginRestore) -> Result<(Vec<(NewTopic, Uuid)>, Vec<String>), MirrorError> {
        let image = self.applied.image();
        let own_defaults = self.topic_defaults();
        let mut inherited = restore.topic_defaults.clone();
        inherited.retain(|key, value| own_defaults.get(key) != Some(value));
        let mut missing = Vec::new();
        let mut warnings = Vec::new();
        for topic in &restore.topics {
            let name = topic.name.as_str();
            if InternalTopic::from_name(name).is_some() {
                return Err(MirrorError::invalid(format!("{name} is the name of an internal topic")));
            }
            if let Some(id) = image.topics.id_of(name) {
                let reason = match restore_of(&image, id) {
                    Some(owner) if owner.name == *restore.name => continue,
                    Some(other) => unfinished(other),
                    None => "use --rename-to or --exclude-topics".to_owned(),
                };
                return Err(MirrorError::new(ErrorCode::DuplicateResource, format!("topic {name} exists: {reason}")));
            }
            let replication_factor = restore.replication_factor.unwrap_or_else(|| {
                let wanted = topic.replication_factor;
                let brokers = image.brokers.len();
                if brokers < wanted {
                    warnings.push(format!("topics with replication factor {wanted} get {brokers}, one per broker"));
                }
                let possible = i16::try_from(wanted.min(brokers)).unwrap_or(1);
                possible.max(default_replication_factor(&self.config.current(), &image))
            });
            let mut configs = inherited.clone();
            configs.retain(|key, _| inherits(topic, key));
            configs.extend(topic.configs.clone());
            limit_min_isr(&mut configs, replication_factor.unsigned_abs().into());
            if self.refuses_tiering(name, &configs) {
                configs.retain(|key, _| !key.starts_with("remote.") && !key.starts_with("local.retention."));
                warnings.push(format!("topic {name} stays on local disks, because this cluster has no tiered storage"));
            }
            let configs = configs.into_iter().map(|(key, value)| (key.into(), Some(value.into()))).collect();
            let partitions = i32::try_from(topic.leader_epochs.len()).unwrap_or(i32::MAX);
            missing.push((NewTopic { partitions, replication_factor, configs, ..NewTopic::named(name) }, topic.id));
        }
        warnings.sort();
        warnings.dedup();
        Ok((missing, shortened(warnings)))
    }

    fn refuses_tiering(&self, topic: &str, configs: &Configs) -> bool {
        configs.get_key_value("remote.storage.enable").is_some_and(|(key, value)| {
            let alone = Configs::from([(key.clone(), value.clone())]);
            TableValidator::new(self.config.clone()).validate(&ConfigResource::topic(topic), &alone, &[key]).is_err()
        })
    }

    /// Appends the batches that the log lacks, and returns its end offset once that is committed.
    pub async fn append_restored(&self, append: Append, records: &Bytes) -> Result<i64, MirrorError> {
        let image = self.applied.image();
        let not_leader = || MirrorError::unavailable(format!("broker {} does not lead the partition", self.node_id));
        let topic = image.topics.by_id(&append.topic_id).ok_or_else(not_leader)?;
        let ids = restore_of(&image, topic.id).and(image.topics.mirrors().producer_ids());
        let ids = ids.ok_or_else(|| MirrorError::invalid("the topic is not being restored"))?;
        let partition = self.partitions.get_by_id(topic.id, append.partition).ok_or_else(not_leader)?;
        let permit = partition.permit(Writer::Copier).await.map_err(MirrorError::unavailable)?;
        let leader_epoch = partition.leader_epoch();
        partition.check_leader(leader_epoch).map_err(|_| not_leader())?;
        let end = partition.log_end_offset();
        if end < append.after {
            return Err(MirrorError::invalid("the partition lost records in a failure; run the restore again"));
        }
        let epoch_has_started = partition.log().latest_epoch() == Some(leader_epoch);
        let log = LocalLog { end, last_batch: None, open: BTreeMap::new(), leader_epoch, epoch_has_started };
        let mut cursor = Cursor::new(log, ids);
        let batches = cursor.on_restored(records, append.log_start).map_err(MirrorError::invalid)?;
        if !batches.is_empty() {
            if !self.has_space(&topic.name, append.partition) {
                return Err(MirrorError::unavailable(format!("the log directory of broker {} is full", self.node_id)));
            }
            let appended = permit.append_mirrored(batches, leader_epoch, end, self.clock.wall_ms());
            appended.map_err(MirrorError::unavailable)?;
        }
        drop(permit);
        let committed = tokio::time::timeout(PEER_WAIT, partition.wait_committed(cursor.end() - 1, leader_epoch)).await;
        let committed = committed.map_err(|_| MirrorError::unavailable("too few replicas have the records"))?;
        committed.map_err(MirrorError::unavailable)?;
        let synced = tokio::time::timeout(PEER_WAIT, partition.wait_durable_below(append.log_start)).await;
        synced.map_err(|_| MirrorError::unavailable("the leader has not synced the records"))?;
        let old_start = partition.log_start_offset();
        let permit = partition.permit(Writer::Internal).await.map_err(MirrorError::unavailable)?;
        permit.follow_log_start(leader_epoch, append.log_start).map_err(MirrorError::unavailable)?;
        drop(permit);
        let start_offset = append.log_start.min(partition.high_watermark());
        if partition.is_tiered() && start_offset > old_start {
            // The tiering task would move the start too, but only if it ran before the restore ends.
            let topic_id = topic.id;
            let partition = append.partition;
            let change = ChangeRemoteLog { topic_id, partition, leader_epoch, start_offset, append: None };
            self.controller.submit(change).await?.map_err(MirrorError::unavailable)?;
            self.wait_applied(self.controller.image().applied_index).await?;
        }
        if partition.log_start_offset() > old_start
            && let Some(dir) = self.directories.of(&topic.name, append.partition).cloned()
        {
            // Nothing repeats the new start after a crash, which would bring deleted records back.
            let log = partition.log();
            self.offload.run(move || dir.save_start_offset(log.name())).await.map_err(MirrorError::unavailable)?;
        }
        // The last call for a partition has no records.
        if records.is_empty() && start_offset > 0 {
            let spread = tokio::time::timeout(PEER_WAIT, self.spread_log_start(&partition)).await;
            spread
                .map_err(|_| MirrorError::unavailable("a replica lacks the log start offset"))?
                .ok_or_else(not_leader)?;
        }
        Ok(cursor.end())
    }

    /// Waits until the live replicas have the log start offset, so that none revives deleted records when it leads.
    /// Returns `None` if this broker no longer leads.
    async fn spread_log_start(&self, partition: &Partition) -> Option<()> {
        let start = partition.log_start_offset();
        let mut pause = Duration::from_millis(5);
        while low_watermark(&self.applied.image(), partition)? < start {
            partition.nudge_readers();
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
        Some(())
    }

    /// Makes all topics of a restore writable at once, and removes the restore.
    pub async fn finish_restore(
        &self,
        name: &str,
        topics: Vec<(Uuid, Vec<i32>)>,
        skips_schema_ids: bool,
    ) -> Result<(), MirrorError> {
        let Some(mirror) = self.find(name).ok().filter(|mirror| is_restore(mirror)) else {
            let known = &self.applied.image().topics;
            let has_finished =
                topics.iter().all(|(id, _)| known.by_id(id).is_some() && !known.mirrors().is_read_only(*id));
            return has_finished.then_some(()).ok_or_else(|| MirrorError::unavailable("the restore was discarded"));
        };
        if !mirror.promoted {
            let promotion = if skips_schema_ids {
                let now_ms = self.clock.wall_ms();
                let circumstances = Circumstances {
                    now_ms,
                    is_forced: true,
                    schema_id_floor: Some(id_floor(now_ms)),
                    copied: BTreeMap::new(),
                };
                MirrorChange::PromoteReversibly { topics, whole: true, circumstances }
            } else {
                MirrorChange::Promote { topics, whole: true }
            };
            self.change(mirror.id, promotion).await?;
        }
        self.change(mirror.id, MirrorChange::Delete { topics: false }).await.map(drop)
    }
}
