//! Collects the facts by which commands hold back the moves that the controller's balancer would hold back.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{LocalBoxFuture, join_all};
use goatq_metadata::balance::Load;
use goatq_metadata::balance::defaults::TOPIC_KEYS;
use goatq_metadata::balance::safeguards::{BrokerProfile, Safeguards};
use serde::Deserialize;

use super::configs::{MAX_TOPICS_PER_REQUEST, Resource, describe_request, entries};
use super::{Admin, ErrorKind, Result, Target};

/// A part of the response to DescribeActivity.
#[derive(Deserialize)]
struct Activity {
    node_id: Option<i32>,
    profile: Option<BrokerProfile>,
}

impl Admin {
    /// Asks every running broker for its profile.
    pub fn safeguards<'a>(&'a self, load: &'a Load) -> LocalBoxFuture<'a, Result<Safeguards>> {
        Box::pin(async move {
            let brokers = self.cluster().await?.live_brokers();
            let responses = join_all(brokers.iter().map(|id| self.activity::<Activity>(*id))).await;
            let mut profiles = BTreeMap::new();
            let mut unreachable = BTreeSet::new();
            for (id, response) in brokers.into_iter().zip(responses) {
                let reported = match response {
                    Ok(activity) if activity.node_id.is_none_or(|found| found == id) => activity.profile,
                    // Kafka and the oldest release do not know the request.
                    Err(error) if error.is_connection_closed => None,
                    Err(error) if error.kind == ErrorKind::Denied => return Err(error),
                    _ => {
                        unreachable.insert(id);
                        None
                    }
                };
                let usable_bytes = load.brokers.get(&id).and_then(|broker| broker.free_bytes);
                let mut profile = reported.unwrap_or(BrokerProfile { usable_bytes, ..BrokerProfile::default() });
                // What they have copied so far counts twice, until they are in sync.
                let incoming =
                    load.partitions.iter().filter(|it| it.replicas.contains(&id) && !it.in_sync.contains(&id));
                profile.set_aside(incoming.map(|partition| partition.bytes).sum());
                profiles.insert(id, profile);
            }
            let defaults = || profiles.values().map(|profile| &profile.defaults);
            let are_alike = defaults().zip(defaults().skip(1)).all(|(one, next)| one == next);
            let overrides = if are_alike { BTreeMap::new() } else { self.overridden_defaults().await? };
            let mut safeguards = Safeguards::new(load, profiles, overrides);
            safeguards.unreachable_by_client = unreachable;
            Ok(safeguards)
        })
    }

    /// A topic whose configs the user may not see counts as overriding none.
    async fn overridden_defaults(&self) -> Result<BTreeMap<String, BTreeMap<String, String>>> {
        let topics = Vec::from_iter(self.topics(None).await?.into_iter().map(|topic| Resource::Topic(topic.name)));
        let mut overrides = BTreeMap::new();
        for chunk in topics.chunks(MAX_TOPICS_PER_REQUEST) {
            for result in self.call(Target::Any, &describe_request(chunk, &TOPIC_KEYS), 4, |it| Ok(it.results)).await? {
                let own = entries(&result).unwrap_or_default().into_iter().filter(|entry| entry.source == "topic");
                let own = own.map(|entry| (entry.name, entry.value.unwrap_or_default()));
                overrides.insert(result.resource_name.to_string(), own.collect());
            }
        }
        Ok(overrides)
    }
}
