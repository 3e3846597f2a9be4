//! Creates client topics and internal topics on first use.

use std::fmt::Display;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::registry;
use goatq_config::{BrokerConfig, LiveConfig, schemas};
use goatq_controller::Controller;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::configs::ConfigPair;
use goatq_metadata::decide::guardrails::Guarded;
use goatq_metadata::decide::settings::{MIN_ISR, UNSET};
use goatq_metadata::decide::topics::{CreateTopicError, CreateTopics, NewTopic};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use parking_lot::Mutex;

use crate::metadata::applied::AppliedMetadata;

/// The most replicas that a topic gets without a setting.
pub(crate) const MAX_REPLICAS: usize = 3;

/// Builds the creation request. Segments are small because a coordinator reads the whole partition when it loads.
pub fn new_internal_topic(topic: InternalTopic, live: &LiveConfig, image: &MetadataImage) -> NewTopic {
    let config = &*live.current();
    match topic {
        InternalTopic::Audit => audit_topic(live, image),
        InternalTopic::ConsumerOffsets => {
            let offsets = &config.offsets;
            NewTopic {
                partitions: offsets.partitions,
                replication_factor: offsets
                    .replication_factor
                    .unwrap_or_else(|| auto_replication_factor(config, image)),
                configs: vec![
                    ("cleanup.policy".into(), text("compact")),
                    ("compression.type".into(), text(codec(offsets.compression_codec))),
                    ("segment.bytes".into(), text(&offsets.segment_bytes.to_string())),
                ],
                ..NewTopic::named(topic.name())
            }
        }
        InternalTopic::TransactionState => {
            let settings = &config.transactions;
            let replicas = settings.replication_factor.unwrap_or_else(|| auto_replication_factor(config, image));
            state_topic(
                image,
                topic,
                settings.partitions,
                (replicas, settings.min_in_sync),
                "uncompressed",
                settings.segment_bytes,
            )
        }
        InternalTopic::ShareGroupState => {
            let settings = &config.share_states;
            let replicas = settings.replication_factor.unwrap_or_else(|| auto_replication_factor(config, image));
            let compression = codec(settings.compression_codec);
            state_topic(
                image,
                topic,
                settings.partitions,
                (replicas, settings.min_in_sync),
                compression,
                settings.segment_bytes,
            )
        }
    }
}

/// The topic names each config that the cluster's defaults could otherwise use to delete events early.
fn audit_topic(live: &LiveConfig, image: &MetadataImage) -> NewTopic {
    let retention = live.audit_retention().map(|(key, _, value)| (key.into(), text(&value.to_string())));
    let fixed = [
        ("cleanup.policy", "delete"),
        ("compression.type", "uncompressed"),
        ("max.message.bytes", "8388608"),
        ("segment.bytes", "16777216"),
        ("segment.ms", "86400000"),
    ];
    NewTopic {
        partitions: 1,
        replication_factor: auto_replication_factor(&live.current(), image),
        configs: fixed.into_iter().map(|(key, value)| (key.into(), text(value))).chain(retention).collect(),
        ..NewTopic::named(InternalTopic::Audit.name())
    }
}

/// Builds a state topic that must survive the loss of a replica. Kafka requires three replicas with two in sync;
/// here the minimum ISR is capped at the replication factor.
fn state_topic(
    image: &MetadataImage,
    topic: InternalTopic,
    partitions: i32,
    (replication_factor, min_in_sync): (i16, i32),
    compression: &str,
    segment_bytes: impl Display,
) -> NewTopic {
    let mut configs = vec![
        ("cleanup.policy".into(), text("compact")),
        ("compression.type".into(), text(compression)),
        ("segment.bytes".into(), text(&segment_bytes.to_string())),
    ];
    configs.extend(min_isr_config(image, min_in_sync, min_in_sync.min(i32::from(replication_factor)).max(1)));
    NewTopic { partitions, replication_factor, configs, ..NewTopic::named(topic.name()) }
}

/// Returns the minimum ISR of an internal topic that should have `wanted`, but starts with `minimum`. A minimum of 1
/// would outlast the topic's growth, so the topic gets the default instead, which follows its replicas.
fn min_isr_config(image: &MetadataImage, wanted: i32, minimum: i32) -> Option<ConfigPair> {
    let follows_replicas = minimum == 1 && wanted > 1 && MIN_ISR.cluster_wide(image) == Some(UNSET);
    (!follows_replicas).then(|| (MIN_ISR.key.into(), text(&minimum.to_string())))
}

/// Wraps a config value.
fn text(text: &str) -> Option<ByteString> {
    Some(text.into())
}

/// Maps Kafka's codec id to a `compression.type`.
fn codec(id: i8) -> &'static str {
    match id {
        1 => "gzip",
        2 => "snappy",
        3 => "lz4",
        4 => "zstd",
        _ => "producer",
    }
}

/// Returns the broker count, capped at three. Includes brokers that are down and those that this node's config expects
/// to join; otherwise a topic created during cluster startup would permanently have too few replicas.
fn auto_replication_factor(config: &BrokerConfig, image: &MetadataImage) -> i16 {
    capped_broker_count(image.brokers.iter().count(), config.quorum.peers())
}

fn capped_broker_count(registered: usize, expected: usize) -> i16 {
    i16::try_from(registered.max(expected).clamp(1, MAX_REPLICAS)).unwrap_or(1)
}

/// Returns the configured default replication factor, or else the broker count capped at three.
pub fn default_replication_factor(config: &BrokerConfig, image: &MetadataImage) -> i16 {
    config.topics.default_replication_factor.unwrap_or_else(|| auto_replication_factor(config, image))
}

/// Why a topic was not created.
#[derive(Debug, thiserror::Error)]
pub enum AutoCreateError {
    /// The controller rejected the topic.
    #[error(transparent)]
    Refused(#[from] CreateTopicError),
    /// The controller is unavailable; the caller may retry.
    #[error(transparent)]
    Unavailable(#[from] SubmitError),
    /// The topic exists, but its partitions did not open in time.
    #[error("the partitions of the topic are not open yet")]
    NotOpen,
}

/// Creates topics on demand through the controller.
pub struct AutoCreate {
    controller: Controller,
    config: Arc<LiveConfig>,
    applied: AppliedMetadata,
    /// The last error from creating an internal topic, kept so that it is logged once rather than on every client
    /// retry.
    last_error: Mutex<Option<String>>,
}

impl AutoCreate {
    /// Creates the helper. `applied` tracks how much of the controller's metadata this node has applied.
    pub fn new(controller: Controller, config: Arc<LiveConfig>, applied: AppliedMetadata) -> Self {
        Self { controller, config, applied, last_error: Mutex::default() }
    }

    /// Creates a client's topic with the broker defaults, unless it exists. Waits until its partitions are open, so
    /// that the client's next request finds them. The caller must check `auto.create.topics.enable` and the request's
    /// own flag. `is_bound` says whether guardrails bind the client.
    ///
    /// # Errors
    /// See [`AutoCreateError`]; `api/create_topics` maps it to error codes.
    pub async fn topic(&self, name: &str, is_bound: bool) -> Result<Uuid, AutoCreateError> {
        // Without these configs, a queue that still names the topic would ignore delays.
        let has_queue = registry::all(&self.controller.image()).any(|(_, topic)| topic == name);
        self.topic_with(name, if has_queue { &registry::NEW_TOPIC_CONFIGS } else { &[] }, is_bound).await
    }

    /// Like [`Self::topic`], with config overrides.
    pub async fn topic_with(
        &self,
        name: &str,
        configs: &[(&str, &str)],
        is_bound: bool,
    ) -> Result<Uuid, AutoCreateError> {
        let config = self.config.current();
        let image = self.controller.image();
        // -1 selects the controller's default (KIP-1211).
        let has_own_default = self.config.settings().get("num.partitions").is_some();
        let topic = NewTopic {
            partitions: if has_own_default { config.topics.num_partitions } else { -1 },
            replication_factor: default_replication_factor(&config, &image),
            configs: configs.iter().map(|&(key, value)| (key.into(), text(value))).collect(),
            ..NewTopic::named(name.to_owned())
        };
        self.create(&image, topic, is_bound).await
    }

    /// Creates an internal topic from its own config keys, unless it exists, and waits as [`Self::topic`] does.
    ///
    /// # Errors
    /// See [`AutoCreateError`].
    pub async fn internal(&self, topic: InternalTopic) -> Result<Uuid, AutoCreateError> {
        let image = self.controller.image();
        let created = self.create(&image, new_internal_topic(topic, &self.config, &image), false).await;
        let reason = created.as_ref().err().map(ToString::to_string);
        let mut last_error = self.last_error.lock();
        if let Some(reason) = reason.as_ref().filter(|_| *last_error != reason) {
            tracing::warn!(
                topic = topic.name(),
                reason,
                "failed to create internal topic; retrying on the next request that needs it"
            );
        }
        *last_error = reason;
        created
    }

    /// Creates the schema registry's topic, unless it exists, and waits as [`Self::topic`] does.
    pub async fn schemas(&self) -> Result<Uuid, AutoCreateError> {
        let config = self.config.current();
        let image = self.controller.image();
        let replication_factor =
            auto_replication_factor(&config, &image).max(default_replication_factor(&config, &image));
        let configs = [
            ("cleanup.policy", "compact"),
            ("durability", "fsync"),
            // One change is one batch.
            ("max.message.bytes", "8388608"),
            ("segment.bytes", "104857600"),
            ("unclean.leader.election.enable", "false"),
        ];
        let min_isr = min_isr_config(&image, 2, if replication_factor >= 3 { 2 } else { 1 });
        let configs = configs.into_iter().map(|(key, value)| (key.into(), text(value))).chain(min_isr).collect();
        let topic = NewTopic { partitions: 1, replication_factor, configs, ..NewTopic::named(schemas::TOPIC) };
        self.create(&image, topic, false).await
    }

    async fn create(&self, image: &MetadataImage, topic: NewTopic, is_bound: bool) -> Result<Uuid, AutoCreateError> {
        let name = topic.name.clone();
        if let Some(existing) = image.topics.by_name(&name) {
            let id = existing.id;
            return self.until_open(image.applied_index).await.map(|()| id);
        }
        let command = CreateTopics { topics: vec![topic], validate_only: false };
        let response = self.controller.submit(Guarded { command, is_bound }).await?;
        let created = response.topics.into_iter().next().map(|(_, result)| result);
        // A concurrent request may have created the same topic.
        let image = self.controller.image();
        let id = match created {
            Some(Ok(created)) => {
                tracing::info!(topic = %name, partitions = created.partitions, "auto-created topic");
                created.id
            }
            Some(Err(error)) => match image.topics.by_name(&name) {
                Some(existing) => existing.id,
                None => return Err(error.into()),
            },
            None => return Err(AutoCreateError::NotOpen),
        };
        self.until_open(image.applied_index).await.map(|()| id)
    }

    async fn until_open(&self, index: i64) -> Result<(), AutoCreateError> {
        if self.applied.wait_for(index).await { Ok(()) } else { Err(AutoCreateError::NotOpen) }
    }
}

#[cfg(test)]
mod tests {
    use super::capped_broker_count;

    #[test]
    fn starting_cluster_counts_expected_brokers() {
        assert_eq!(
            [
                capped_broker_count(0, 1),
                capped_broker_count(1, 1),
                capped_broker_count(2, 1),
                capped_broker_count(5, 1)
            ],
            [1, 1, 2, 3]
        );
        // One broker of three creates a topic before the others have registered.
        assert_eq!(
            [
                capped_broker_count(1, 3),
                capped_broker_count(2, 3),
                capped_broker_count(3, 3),
                capped_broker_count(1, 5)
            ],
            [3, 3, 3, 3]
        );
        // Dedicated controllers give no indication of the broker count.
        assert_eq!(capped_broker_count(2, 0), 2);
    }
}
