//! Copies topics, partition counts and topic configs.

use std::collections::BTreeMap;

use bytestring::ByteString;
use futures_util::future::try_join_all;
use goatq_cluster::auto_create::default_replication_factor;
use goatq_config::foreign;
use goatq_config::layers::Source;
use goatq_config::queue::{DEAD_LETTERS_ENABLE, DeadLetterPolicy, kept_letters};
use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_config::table::is_site_key;
use goatq_config::tiering::is_tiering_key;
use goatq_config::validator::TableValidator;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::decide::mirrors::MirrorChange;
use goatq_metadata::decide::partitions::MorePartitions;
use goatq_metadata::decide::topics::NewTopic;
use goatq_metadata::decide::{ConfigValidator, MAX_PARTITIONS_PER_REQUEST};
use goatq_metadata::durability::Durability;
use goatq_metadata::format::Gate;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};
use goatq_protocol::Uuid;
use goatq_protocol::message::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult,
};
use goatq_protocol::message::metadata::MetadataResponseTopic;
pub(crate) use goatq_rpc::mirror::INHERITED_KEYS;
use goatq_rpc::mirror::{MirrorError, RISK};
use goatq_runtime::re2::Pattern;

use super::access::Copied;
use super::defaults::{POLICY, Pin, accepts_pins};
use super::link::Link;
use super::source::{SourceMetadata, check};
use super::{Mirrors, reverse};

/// Topics per request to the source or the controller.
pub(crate) const TOPICS_PER_REQUEST: usize = 100;
/// How many such requests are made at once.
const PARALLEL_REQUESTS: usize = 16;
/// The `config_source` of a value that is set on the topic.
const TOPIC_OVERRIDE: i8 = 1;
const DURABILITY: &str = "durability";

/// What makes the local topics match the source's.
#[derive(Default)]
pub(crate) struct TopicPlan {
    pub(crate) create: Vec<(NewTopic, Uuid)>,
    /// This cluster's `_schemas` and the source's, if that continues it.
    pub(crate) adopt: Option<(Uuid, Uuid)>,
    grow: Vec<MorePartitions>,
    configure: Vec<(ConfigResource, Vec<ConfigChange>)>,
    /// Topics that cannot be copied.
    pub(crate) problems: Vec<String>,
    /// Names the new topics that are left out, because their schema ids mean other schemas here.
    pub(crate) conflict: Option<String>,
    /// Why the mirror cannot know of such topics.
    pub(crate) unchecked_ids: Option<String>,
    /// Configs that goatQ does not accept and the reasons, each with its topics.
    pub(crate) ignored: BTreeMap<(String, String), Vec<ByteString>>,
    /// The source's defaults that become topic configs, by key.
    pub(crate) pins: BTreeMap<String, Pin>,
    /// New topics that use tiered storage on the source.
    pub(crate) tiered: Vec<ByteString>,
    /// Caches whether a key and value differ from this cluster's default.
    differs: BTreeMap<(ByteString, ByteString), bool>,
}

/// The outcome of one round of copying topics.
pub(crate) struct CopiedTopics {
    pub(crate) problems: Vec<String>,
    /// The pins whose removal would delete records.
    pub(crate) risks: Vec<String>,
}

fn value_of<'a>(described: &'a DescribeConfigsResult, key: &str) -> Option<&'a str> {
    described.configs.iter().find(|config| &*config.name == key)?.value.as_deref()
}

/// Warns if a topic goes from `fsync-majority` to `fsync`. A source below format level 5 has
/// copied the first as the second.
fn warn_of_lost_majority(image: &MetadataImage, resource: &ConfigResource, changes: &[ConfigChange]) {
    let current = image.configs.value(resource, DURABILITY).and_then(Durability::parse);
    let is_fsync = |change: &ConfigChange| change.key == DURABILITY && change.value.as_deref() == Some("fsync");
    if current == Some(Durability::FsyncMajority) && changes.iter().any(is_fsync) {
        tracing::warn!(
            "Topic {} follows its mirror's source from durability=fsync-majority to fsync. If the source only lacked \
             format level {}, set fsync-majority again after the promotion",
            resource.name,
            Gate::MajoritySyncs.level()
        );
    }
}

/// Splits new topics into groups that the controller accepts in one request.
pub(crate) fn creation_chunks(topics: &[(NewTopic, Uuid)]) -> std::slice::Chunks<'_, (NewTopic, Uuid)> {
    let largest = topics.iter().map(|(topic, _)| topic.partitions.unsigned_abs() as usize).max().unwrap_or(1);
    topics.chunks((MAX_PARTITIONS_PER_REQUEST / largest.max(1)).clamp(1, TOPICS_PER_REQUEST))
}

impl Mirrors {
    /// Copies the mirror's topics, or those that match `only`. `access` is this round's copy of the ACLs.
    pub(crate) async fn copy_topics(
        &self,
        link: &Link,
        source: &SourceMetadata,
        only: Option<&Pattern>,
        access: &Copied,
    ) -> Result<CopiedTopics, MirrorError> {
        let TopicPlan { mut create, adopt, grow, configure, mut problems, conflict, pins, .. } =
            self.plan_topics(link, source, only).await?;
        problems.extend(conflict);
        let selected = only.map(|only| Vec::from_iter(source.topics.keys().filter(|name| only.matches(name))));
        problems.extend(access.idle.denials(selected.as_deref()));
        create.retain(|(topic, _)| access.idle.stops(&topic.name).is_none());
        if access.may_lack_denials && !create.is_empty() {
            problems.push(format!("{} new topic(s) wait until the ACLs are copied", create.drain(..).count()));
        }
        let image = self.applied.image();
        create.retain(|(topic, _)| {
            let allowed = self.owners.check_mirror(&image, &link.mirror, &topic.name);
            allowed.map_err(|denial| problems.push(format!("topic {}: {denial}", topic.name))).is_ok()
        });
        let mut changes: Vec<_> =
            creation_chunks(&create).map(|topics| MirrorChange::AddTopics(topics.to_vec())).collect();
        if let Some((topic_id, source_topic_id)) = adopt {
            match self.owners.check_mirror(&image, &link.mirror, SCHEMAS) {
                Ok(()) => changes.insert(0, MirrorChange::Adopt { topic_id, source_topic_id }),
                Err(denial) => problems.push(format!("topic {SCHEMAS}: {denial}")),
            }
        }
        changes.extend(grow.chunks(TOPICS_PER_REQUEST).map(|topics| MirrorChange::AddPartitions(topics.to_vec())));
        for (resource, configs) in &configure {
            warn_of_lost_majority(&image, resource, configs);
        }
        changes.extend(configure.chunks(TOPICS_PER_REQUEST).map(|topics| MirrorChange::Configure(topics.to_vec())));
        for change in changes {
            problems.extend(self.change(link.mirror.id, change).await?);
        }
        let prefix = if accepts_pins(&link.mirror) { "" } else { RISK };
        let risks = pins.values().filter_map(Pin::risk).map(|risk| format!("{prefix}{risk}")).collect();
        Ok(CopiedTopics { problems, risks })
    }

    pub(crate) async fn plan_topics(
        &self,
        link: &Link,
        source: &SourceMetadata,
        only: Option<&Pattern>,
    ) -> Result<TopicPlan, MirrorError> {
        let image = self.applied.image();
        let known: BTreeMap<_, _> =
            image.topics.mirrors().topics_of(link.mirror.id).map(|topic| (&topic.name, topic)).collect();
        let mut plan = TopicPlan::default();
        let mut resources = Vec::new();
        for (name, topic) in source.topics.iter().filter(|(name, _)| only.is_none_or(|only| only.matches(name))) {
            let is_own_registry = name == SCHEMAS && !known.contains_key(name) && link.selects(name);
            if let Some(local) = image.topics.by_name(name).filter(|_| is_own_registry) {
                match Box::pin(self.check_same_registry(link, source, local)).await {
                    Ok(()) => plan.adopt = Some((local.id, topic.topic_id)),
                    Err(error) => plan.problems.push(format!("topic {name}: {error}")),
                }
                continue;
            }
            match known.get(name) {
                Some(known) if known.promoted || ![Uuid::ZERO, topic.topic_id].contains(&known.source_topic_id) => {}
                None if topic.is_internal || !link.selects(name) => {}
                None if image.topics.by_name(name).is_some() => plan.problems.push(format!(
                    "topic {name}: this cluster has a topic of that name; use --exclude-topics, or delete it if nobody needs its \
                     records"
                )),
                _ => resources.push(DescribeConfigsResource {
                    resource_type: ConfigKind::Topic.id(),
                    resource_name: name.clone(),
                    configuration_keys: None,
                }),
            }
        }
        let request = |resources: &[_]| DescribeConfigsRequest { resources: resources.to_vec(), ..Default::default() };
        for requests in Vec::from_iter(resources.chunks(TOPICS_PER_REQUEST).map(request)).chunks(PARALLEL_REQUESTS) {
            let responses = try_join_all(requests.iter().map(|it| link.source.send(&source.origin, it, 4))).await?;
            for mut configs in responses.into_iter().flat_map(|response| response.results) {
                foreign::translate_topic(&mut configs.configs);
                let name = &configs.resource_name;
                let Some(topic) = source.topics.get(name) else { continue };
                match check(topic.error_code, "its metadata").and_then(|()| check(configs.error_code, "its configs")) {
                    Ok(()) => self.plan_topic(&mut plan, &image, topic, &configs),
                    Err(error) => plan.problems.push(format!("topic {name}: {error}")),
                }
            }
        }
        Box::pin(self.hold_back_conflicts(link, source, &mut plan)).await;
        for (topic, _) in &mut plan.create {
            let Some(earlier) = reverse::predecessor(&image, &link.mirror, &topic.name) else { continue };
            // What does not follow the source stays as this cluster had it.
            let configs = image.config(&ConfigResource::topic(&*earlier.name)).into_iter().flatten();
            let is_compacted = topic
                .configs
                .iter()
                .any(|(key, value)| key == "cleanup.policy" && value.iter().any(|it| it.contains("compact")));
            let own = configs.filter(|(key, _)| is_site_key(key) || (is_tiering_key(key) && !is_compacted));
            topic.configs.extend(own.map(|(key, value)| (key.as_str().into(), Some(value.as_str().into()))));
            let replicas = earlier.partition(0).map_or(0, |it| it.replicas.len()).min(image.brokers.len());
            topic.replication_factor = topic.replication_factor.max(i16::try_from(replicas).unwrap_or(1));
        }
        Ok(plan)
    }

    fn plan_topic(
        &self,
        plan: &mut TopicPlan,
        image: &MetadataImage,
        topic: &MetadataResponseTopic,
        described: &DescribeConfigsResult,
    ) {
        let name = described.resource_name.clone();
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let mut configs = self.wanted_configs(plan, image, described);
        let Some(local) = image.topics.by_name(&name) else {
            let replicas = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(1);
            let replicas = i16::try_from(replicas.min(image.brokers.len())).unwrap_or(1);
            let replication_factor = replicas.max(default_replication_factor(&self.config.current(), image));
            configs.retain(|(_, value)| value.is_some());
            if value_of(described, "remote.storage.enable") == Some("true") {
                plan.tiered.push(name.clone());
            }
            let new = NewTopic { name, partitions, replication_factor, assignments: Vec::new(), configs };
            return plan.create.push((new, topic.topic_id));
        };
        let resource = ConfigResource::topic(&*name);
        let current = image.config(&resource);
        configs.retain(|(key, value)| current.and_then(|set| set.get(&**key)).map(String::as_str) != value.as_deref());
        if !configs.is_empty() {
            let changes = configs.into_iter().map(|(key, value)| {
                let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
                ConfigChange { key, operation, value }
            });
            plan.configure.push((resource, changes.collect()));
        }
        if partitions > local.partition_count() {
            plan.grow.push(MorePartitions { name, count: partitions, assignments: None });
        }
    }

    /// Returns each config that follows the source, with the value to set on the topic or `None` for the default.
    fn wanted_configs(
        &self,
        plan: &mut TopicPlan,
        image: &MetadataImage,
        described: &DescribeConfigsResult,
    ) -> Vec<(ByteString, Option<ByteString>)> {
        let (validator, resource) =
            (TableValidator::new(self.config.clone()), ConfigResource::topic(&*described.resource_name));
        let enabled = value_of(described, DEAD_LETTERS_ENABLE).unwrap_or("false");
        let enabled = BTreeMap::from([(DEAD_LETTERS_ENABLE.to_owned(), enabled.to_owned())]);
        let copy_keeps_letters = self.config.keeps_dead_letters(image, &described.resource_name, Some(&enabled));
        // A source with `log.retention.hours=-1` describes every topic as unlimited by default.
        let has_prefix =
            described.resource_name.starts_with(&self.config.with_layers(DeadLetterPolicy::build).name_prefix);
        let mut wanted = Vec::new();
        for config in
            described.configs.iter().filter(|config| !is_site_key(&config.name) && !is_tiering_key(&config.name))
        {
            let (key, Some(value)) = (&config.name, &config.value) else { continue };
            if config.config_source != TOPIC_OVERRIDE && kept_letters::LIMITS.contains(&&**key) {
                // This is no default of the source's other topics. Only a copy that would lose the letters gets it.
                let source_keeps_letters = config.config_source == Source::Default as i8
                    && value == kept_letters::UNLIMITED
                    && (kept_letters::is_enabled(&enabled) || key == "retention.ms" && has_prefix);
                let is_needed =
                    source_keeps_letters && self.topic_defaults().get(&**key).is_some_and(|it| *it != **value);
                if copy_keeps_letters || source_keeps_letters {
                    wanted.push((key.clone(), (is_needed && !copy_keeps_letters).then(|| value.clone())));
                    continue;
                }
            }
            let alone = || BTreeMap::from([(key.to_string(), value.to_string())]);
            let differs = || self.config.topic(Some(&alone())) != self.config.topic(None);
            let is_set = config.config_source == TOPIC_OVERRIDE
                || INHERITED_KEYS.contains(&&**key)
                    && *plan.differs.entry((key.clone(), value.clone())).or_insert_with(differs);
            if is_set && let Err(reason) = validator.validate(&resource, &alone(), &[key]) {
                let topics = plan.ignored.entry((format!("{key}={value}"), reason.0)).or_default();
                topics.push(described.resource_name.clone());
                continue;
            }
            if is_set && config.config_source != TOPIC_OVERRIDE {
                let pin =
                    plan.pins.entry(key.to_string()).or_insert_with(|| Pin::new(key, value, &self.topic_defaults()));
                pin.add_topic(&described.resource_name, value_of(described, POLICY).unwrap_or("delete"));
            }
            wanted.push((key.clone(), is_set.then(|| value.clone())));
        }
        wanted
    }
}
