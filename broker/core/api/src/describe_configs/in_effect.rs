//! The values that a broker uses where they can differ from its config layers: automatic, capped or fixed by an
//! existing topic. Applications copy described values, for example into CreateTopics.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_cluster::auto_create::{default_replication_factor, new_internal_topic};
use goatq_config::describe::{self, Described};
use goatq_config::internal_topic::InternalTopic;
use goatq_config::layers::Source;
use goatq_config::{BrokerConfig, LiveConfig};
use goatq_metadata::decide::TopicDefaults;
use goatq_metadata::durability::CommitPolicy;
use goatq_metadata::image::{ConfigResource, MetadataImage};
use goatq_partition::directories::recovery_threads_in_use;

type Values = Vec<(&'static str, String)>;

const MIN_ISR: &str = "min.insync.replicas";

/// The keys of each internal topic's partition count, replication factor and `min.insync.replicas`.
const INTERNAL_TOPICS: [(InternalTopic, &str, &str, Option<&str>); 3] = [
    (InternalTopic::ConsumerOffsets, "offsets.topic.num.partitions", "offsets.topic.replication.factor", None),
    (
        InternalTopic::TransactionState,
        "transaction.state.log.num.partitions",
        "transaction.state.log.replication.factor",
        Some("transaction.state.log.min.isr"),
    ),
    (
        InternalTopic::ShareGroupState,
        "share.coordinator.state.topic.num.partitions",
        "share.coordinator.state.topic.replication.factor",
        Some("share.coordinator.state.topic.min.isr"),
    ),
];

/// Replaces described values with those in effect. The synonyms still show what an operator has set.
pub(super) fn apply(entries: &mut [Described], live: &LiveConfig, image: &MetadataImage) {
    let config = live.current();
    let factor = usize::try_from(default_replication_factor(&config, image)).unwrap_or(1);
    let derived = derived(image, None, factor, "log.durability");
    let values = [
        of_node(live, &config),
        of_topics(live, image),
        of_security(live, &config),
        derived,
        live.overruled_retention(),
    ];
    let of_cluster = [
        ("cluster.id", image.cluster_id.to_string()),
        ("deleted.topic.retention.ms", live.deleted_topic_retention_ms(image).to_string()),
    ];
    replace(entries, values.into_iter().flatten().chain(of_cluster));
}

/// Describes a topic with these configs and this replication factor, with the defaults that follow from them.
pub(crate) fn topic(
    live: &LiveConfig,
    image: &MetadataImage,
    name: &str,
    own: &BTreeMap<String, String>,
    factor: usize,
    include: impl Fn(&str) -> bool,
) -> Vec<Described> {
    let mut entries = live.with_layers(|layers| describe::topic(own, layers, include));
    live.describe_kept_letters(image, name, own, &mut entries);
    replace(&mut entries, derived(image, Some(own), factor, "durability"));
    entries
}

/// Returns the minimum ISR and the durability, where nobody has set them.
fn derived(
    image: &MetadataImage,
    own: Option<&BTreeMap<String, String>>,
    factor: usize,
    durability_key: &'static str,
) -> Values {
    let policy = CommitPolicy::with_configs(image, own, &TopicDefaults::default());
    let mut values = Values::new();
    if policy.min_insync.is_none() {
        values.push((MIN_ISR, policy.min_insync_config(factor).to_string()));
    }
    if policy.durability.is_none() {
        values.push((durability_key, policy.durability(factor).name().to_owned()));
    }
    values
}

fn replace(entries: &mut [Described], values: impl IntoIterator<Item = (&'static str, String)>) {
    for (name, value) in values {
        let Some(entry) = entries.iter_mut().find(|entry| entry.name == name) else { continue };
        if let Some(default) = entry.synonyms.first_mut().filter(|first| first.source == Source::Default) {
            default.value = Some(value.clone());
        }
        entry.value = Some(value);
    }
}

fn of_node(live: &LiveConfig, config: &BrokerConfig) -> Values {
    let network = &config.network;
    let quorum = &config.quorum;
    let mut values = vec![
        ("broker.id", config.identity.node_id.to_string()),
        ("max.connections", network.max_connections.to_string()),
        ("metadata.log.dir", config.log.metadata_dir.display().to_string()),
        ("num.network.threads", network.threads.min(live.max_network_threads()).to_string()),
        ("num.recovery.threads.per.data.dir", recovery_threads_in_use(config).to_string()),
        ("num.replica.alter.log.dirs.threads", config.replication.moves_at_once.to_string()),
        ("queued.max.request.bytes", network.request_memory_bytes.to_string()),
    ];
    let floored: [(_, Duration); 4] = [
        ("broker.heartbeat.interval.ms", quorum.heartbeat_interval),
        ("controller.quorum.election.timeout.ms", quorum.election_timeout),
        ("controller.quorum.request.timeout.ms", quorum.request_timeout),
        ("replica.high.watermark.checkpoint.interval.ms", config.replication.checkpoint_interval),
    ];
    // A negative setting means "never", and stays as it is.
    values.extend(
        floored.into_iter().filter_map(|(name, time)| Some((name, i32::try_from(time.as_millis()).ok()?.to_string()))),
    );
    if live.current().quorum.silence.is_none() {
        values.push(("node.silence.timeout.ms", "0".to_owned()));
    }
    values
}

/// An internal topic that exists keeps its shape. For the others, returns the shape that they would get now.
fn of_topics(live: &LiveConfig, image: &MetadataImage) -> Values {
    let config = &*live.current();
    let mut values = vec![("default.replication.factor", default_replication_factor(config, image).to_string())];
    for (topic, partitions_key, replicas_key, min_isr_key) in INTERNAL_TOPICS {
        let (partitions, replicas, min_isr) = if let Some(existing) = image.topics.by_name(topic.name()) {
            let replicas = existing.partition(0).map_or(0, |partition| partition.target_replicas().len());
            let min_isr = image.configs.value(&ConfigResource::topic(topic.name()), MIN_ISR);
            (existing.partition_count(), replicas, min_isr.map(str::to_owned))
        } else {
            let new = new_internal_topic(topic, live, image);
            let min_isr = new.configs.iter().find(|(name, _)| name == MIN_ISR).and_then(|(_, value)| value.as_deref());
            (new.partitions, usize::try_from(new.replication_factor).unwrap_or(1), min_isr.map(str::to_owned))
        };
        let inherited = || CommitPolicy::of(image, topic.name()).min_insync_config(replicas).to_string();
        values.extend([(partitions_key, partitions.to_string()), (replicas_key, replicas.to_string())]);
        values.extend(min_isr_key.map(|key| (key, min_isr.unwrap_or_else(inherited))));
    }
    values
}

fn of_security(live: &LiveConfig, config: &BrokerConfig) -> Values {
    let inter_broker = &config.network.inter_broker_listener;
    let protocol = live.listener_protocol(inter_broker);
    let mut values = Vec::from_iter(protocol.map(|it| ("security.inter.broker.protocol", it.name().to_owned())));
    let listeners = config.quorum.listener_names.first().into_iter().chain([inter_broker]);
    values.extend(listeners.map(|listener| live.peer_mechanism(listener)));
    values
}
