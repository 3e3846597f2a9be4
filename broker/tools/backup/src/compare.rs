//! Compares a cluster with another or with a backup. Both sides are read into the form of a manifest, unless
//! one is [Apache Kafka](kafka).

mod content;
mod expected;
mod kafka;
mod log;
mod side;
mod slots;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_config::queue::{kept_letters, registry};
use goatq_config::schemas;
use goatq_config::tiering::is_tiering_key;
use goatq_rpc::inventory::{StateKind, guardrail_bounds, guardrail_name};
use serde::Serialize;

use super::manifest::TopicCopy;
use super::{Meter, Selection};
pub use kafka::compare_with_kafka;
pub use side::Side;

const EXCLUDED_TOPICS: &str = "topics that the options leave out";

/// Values by the name of an item.
type Items = BTreeMap<String, String>;

pub struct CompareOptions {
    pub selection: Selection,
    pub kinds: Vec<StateKind>,
    pub excluded_users: Vec<String>,
    pub parallel: usize,
}

#[derive(Debug, Default, Serialize)]
pub struct Comparison {
    /// The number of items of each kind that was compared.
    pub compared: BTreeMap<&'static str, usize>,
    pub not_compared: Vec<&'static str>,
    pub differences: Vec<Difference>,
    /// Where a correct copy differs too.
    pub expected: Vec<Difference>,
    /// The items that were left out in whole or in part, by the reason.
    pub skipped: BTreeMap<&'static str, BTreeSet<String>>,
    /// The offsets that a mirror of Kafka had yet to copy.
    pub lag: i64,
    /// That mirror's problems.
    pub warnings: Vec<String>,
}

impl Comparison {
    fn skip(&mut self, reason: &'static str, item: String) {
        self.skipped.entry(reason).or_default().insert(item);
    }
}

#[derive(Debug, Serialize)]
pub struct Difference {
    pub kind: &'static str,
    pub item: String,
    pub here: Option<String>,
    pub there: Option<String>,
}

pub async fn compare(here: &Side<'_>, there: &Side<'_>, options: &CompareOptions, meter: &Meter) -> Result<Comparison> {
    let (ours, theirs) = tokio::try_join!(inventory(here, options, meter), inventory(there, options, meter))?;
    let mut comparison = Comparison::default();
    for topic in here.excluded_topics.iter().chain(&there.excluded_topics) {
        comparison.skip(EXCLUDED_TOPICS, topic.clone());
    }
    let expected = expected::items(here, there);
    for kind in StateKind::ALL {
        let Some((ours, theirs)) = ours.get(&kind).zip(theirs.get(&kind)) else {
            comparison.not_compared.push(kind.name());
            continue;
        };
        let items: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
        comparison.compared.insert(kind.name(), items.len());
        // The configs of a topic that one side lacks are no news.
        let is_implied =
            |item: &str| item.split_once(": ").is_some_and(|(it, _)| ours.contains_key(it) != theirs.contains_key(it));
        for item in items.into_iter().filter(|item| ours.get(*item) != theirs.get(*item) && !is_implied(item)) {
            let shown = |side: &Items| {
                side.get(item).map(|it| if kind == StateKind::Users { "(hidden)" } else { it }.to_owned())
            };
            let difference =
                Difference { kind: kind.name(), item: item.clone(), here: shown(ours), there: shown(theirs) };
            if expected.contains(&(kind, item.clone())) {
                comparison.expected.push(difference);
            } else {
                comparison.differences.push(difference);
            }
        }
    }
    Ok(comparison)
}

async fn inventory(side: &Side<'_>, options: &CompareOptions, meter: &Meter) -> Result<BTreeMap<StateKind, Items>> {
    let mut of_logs = read_logs(side, options, meter).await?;
    let mut all = BTreeMap::new();
    for &kind in &options.kinds {
        let mut items = of_logs.remove(&kind).unwrap_or_default();
        match kind {
            StateKind::Topics => items.extend(topics(side)),
            StateKind::Records | StateKind::Schemas => {}
            StateKind::Offsets => items.extend(side.offsets().await?),
            StateKind::Queues
            | StateKind::Users
            | StateKind::Quotas
            | StateKind::GroupConfigs
            | StateKind::ClusterConfigs => {
                items.extend(settings(side, kind, &options.selection));
            }
            StateKind::AccessKeys => items.extend(side.access_keys().await?),
            StateKind::Acls => {
                let state = if side.site.lacks_authorizer { "not enforced" } else { "exists" };
                items.extend(side.manifest.settings.acls.iter().map(|acl| (acl.to_string(), state.into())))
            }
            StateKind::Guardrails => {
                let rules = side.manifest.settings.guardrails.iter();
                items.extend(rules.map(|rule| (guardrail_name(&rule.prefix), guardrail_bounds(&rule.bounds))));
            }
            // These belong to one cluster.
            StateKind::Tokens | StateKind::BrokerConfigs | StateKind::Owners | StateKind::StoreClaim => continue,
        }
        all.insert(kind, items);
    }
    Ok(all)
}

/// Lists each topic's partition count, its own configs, and the defaults that decide which records it keeps.
fn topics(side: &Side<'_>) -> Items {
    let mut items = Items::new();
    for TopicCopy { description: topic, .. } in side.manifest.user_topics() {
        items.insert(format!("topic {}", topic.name), format!("{} partition(s)", topic.leader_epochs.len()));
        let mut own = topic.configs.clone();
        if topic.keeps_letters {
            kept_letters::add_limits(&mut own);
        }
        let configs = side.manifest.topic_defaults.iter().chain(&own).filter(|(key, _)| !is_tiering_key(key));
        items.extend(configs.map(|(key, value)| (format!("topic {}: {key}", topic.name), value.trim().to_owned())));
    }
    items
}

fn settings(side: &Side<'_>, kind: StateKind, selection: &Selection) -> Items {
    let mut items = Items::new();
    for (resource, values) in &side.manifest.settings.configs {
        let is_wanted = match registry::topics(values).next() {
            Some(_) => kind == StateKind::Queues && registry::topics(values).any(|topic| selection.has_topic(topic)),
            None => kind == StateKind::of(resource),
        };
        if is_wanted {
            items.extend(values.iter().map(|(key, value)| (format!("{resource}: {key}"), value.clone())));
        }
    }
    items
}

fn kind_of(topic: &str) -> StateKind {
    if topic == schemas::TOPIC { StateKind::Schemas } else { StateKind::Records }
}

/// Reads each log once, for its records and for the unfinished ones of its share groups.
async fn read_logs(side: &Side<'_>, options: &CompareOptions, meter: &Meter) -> Result<BTreeMap<StateKind, Items>> {
    let shared: BTreeSet<_> = side.manifest.share_offsets.values().flat_map(BTreeMap::keys).collect();
    let topics = side.manifest.user_topics().filter(|TopicCopy { description: topic, .. }| {
        options.kinds.contains(&kind_of(&topic.name))
            || (options.kinds.contains(&StateKind::Queues) && shared.contains(&topic.name))
    });
    let logs =
        topics.flat_map(|topic| (0..).take(topic.description.leader_epochs.len()).map(move |index| (topic, index)));
    meter.total.update(|total| total + logs.clone().count() as u64);
    let slots = side.slots(options.parallel).await?;
    let reads = stream::iter(logs).map(async |(topic, index)| {
        let name = format!("{}-{index}", topic.description.name);
        let taken = slots.take(&topic.description.name, index).await?;
        let content = side
            .read(topic, index, taken.fetch_bytes, meter)
            .await
            .map_err(|error| error.about(format_args!("cannot read {name}")))?;
        meter.advance(1, 0);
        Result::<_>::Ok((kind_of(&topic.description.name), name, content))
    });
    let mut reads = reads.buffer_unordered(slots.count);
    let mut all = BTreeMap::<_, Items>::new();
    while let Some((kind, name, content)) = reads.try_next().await? {
        let jobs = content.unfinished().map(|(group, jobs)| (format!("group {group}: unfinished in {name}"), jobs));
        all.entry(StateKind::Queues).or_default().extend(jobs);
        all.entry(kind).or_default().insert(name, content.records());
    }
    Ok(all)
}
