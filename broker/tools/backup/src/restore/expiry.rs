//! Keeps a queue's TTL from expiring jobs because of the time between a backup and its restore.

use std::collections::BTreeMap;

use goatq_admin::Result;
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_metadata::image::ConfigKind;
use goatq_rpc::backup::Settings;

use super::plan::Plan;
use super::retention::HOUR_MS;
use crate::repository::Repository;

const TTL: &str = "queue.ttl.ms";

/// The queues with a TTL and unfinished jobs, by group.
pub(super) struct Expiries(BTreeMap<String, Expiry>);

struct Expiry {
    ttl_ms: i64,
    /// When the first unfinished job expires.
    first_ms: i64,
}

impl Expiries {
    pub(super) async fn of(repository: &Repository, plan: &Plan<'_>, settings: &Settings) -> Result<Self> {
        let topics: BTreeMap<_, _> = plan.topics().map(|topic| (plan.target(topic).name, topic)).collect();
        let mut expiries = BTreeMap::new();
        for (group, values) in settings.configs.iter().filter(|(resource, _)| resource.kind == ConfigKind::Group) {
            let queue = GroupQueue::build(values);
            for topic in queue.topics.iter().filter_map(|name| topics.get(name)) {
                let rules = TopicQueue::for_group(TopicQueue::build(&plan.target(topic).configs), &queue);
                let Some(ttl_ms) = rules.and_then(|rules| rules.ttl_ms) else { continue };
                for (index, copy) in (0..).zip(&topic.partitions) {
                    let start = plan.share_offset(&group.name, &topic.description, index).max(copy.start_offset);
                    if let Some(sent_ms) = repository.timestamp_at((topic.description.id, index), copy, start).await? {
                        let first_ms = sent_ms.saturating_add(ttl_ms);
                        let known = expiries.entry(group.name.clone()).or_insert(Expiry { ttl_ms, first_ms });
                        *known = Expiry { ttl_ms: known.ttl_ms.max(ttl_ms), first_ms: known.first_ms.min(first_ms) };
                    }
                }
            }
        }
        Ok(Self(expiries))
    }

    /// Adds the time since the restore point to each TTL under which a job has expired. Returns a warning for each.
    pub(super) fn extend(&self, settings: &mut Settings, plan: &Plan<'_>, now_ms: i64) -> Vec<String> {
        let mut warnings = Vec::new();
        for (group, values) in settings.configs.iter_mut().filter(|(resource, _)| resource.kind == ConfigKind::Group) {
            let Some(Expiry { ttl_ms, .. }) = self.0.get(&group.name).filter(|it| it.first_ms <= now_ms) else {
                continue;
            };
            let outcome = if plan.options.apply_retention {
                "they expire when the restore ends".to_owned()
            } else {
                let hours = now_ms.saturating_sub(plan.point.time_ms).max(0) / HOUR_MS + 1;
                let raised = ttl_ms.saturating_add(hours.saturating_mul(HOUR_MS));
                values.insert(TTL.to_owned(), raised.to_string());
                format!("to keep them, the restore raises {TTL} from {ttl_ms} to {raised}")
            };
            warnings.push(format!("queue {} has jobs older than its TTL; {outcome}", group.name));
        }
        warnings
    }
}
