//! What a user learns about the rules: which ones bind it, and which topics break them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Guardrail, Rules, Shape};
use crate::decide::acls::AclFilter;
use crate::image::{PatternType, ResourceType};

/// The most topics that a report names.
const MAX_BREACHES: usize = 10_000;
/// Continues a prefix to a name that no ACL and no longer prefix matches.
const ANY_SUFFIX: char = char::MAX;

/// A rule, and how the topics that follow it stand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleStatus {
    #[serde(flatten)]
    pub rule: Guardrail,
    /// The partitions of its topics. `None` if the user may not see them all.
    pub partitions: Option<u64>,
    /// How many of the topics that the user may see break the rule.
    pub breaking_topics: usize,
    /// Those topics, up to a limit for the whole report.
    pub breaches: Vec<Breach>,
    /// The bounds that a new topic with the cluster's defaults breaks.
    pub default_faults: Vec<String>,
}

/// A topic that breaks its rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breach {
    pub topic: String,
    /// Each value with the allowed one, as in `partitions=60 (allowed: at most 12)`.
    pub faults: Vec<String>,
}

impl Rules<'_> {
    /// Describes each rule, with the topics that pass `is_visible`.
    pub fn statuses(&self, is_visible: impl Fn(&str) -> bool) -> Vec<RuleStatus> {
        let faults = |rule: &Guardrail, shape: Shape| {
            Vec::from_iter(rule.bounds.faults(&shape).into_iter().map(|fault| fault.text))
        };
        let partitions = usize::try_from(self.defaults.num_partitions).unwrap_or(1);
        let factor = usize::try_from(self.defaults.replication_factor).unwrap_or(1);
        let plain = self.new_shape("", partitions, factor, &BTreeMap::new());
        let status = |rule: &Guardrail| RuleStatus {
            rule: rule.clone(),
            partitions: Some(0),
            breaking_topics: 0,
            breaches: Vec::new(),
            default_faults: faults(rule, plain),
        };
        let mut statuses: Vec<_> = self.rules.iter().map(status).collect();
        let mut room = MAX_BREACHES;
        for topic in self.image.topics.iter() {
            let Some(position) = self.position(&topic.name) else { continue };
            let status = &mut statuses[position];
            if !is_visible(&topic.name) {
                status.partitions = None;
                continue;
            }
            status.partitions = status.partitions.map(|sum| sum + topic.partitions.len() as u64);
            let faults = faults(&status.rule, self.shape_of(topic, &topic.name, None));
            status.breaking_topics += usize::from(!faults.is_empty());
            if !faults.is_empty() && room > 0 {
                room -= 1;
                status.breaches.push(Breach { topic: topic.name.to_string(), faults });
            }
        }
        statuses
    }

    /// Returns the prefixes of the rules that decide about some topic, existing or not, that passes `may_change`.
    ///
    /// Rights and rules change only at the names in ACLs and at the rules' prefixes, so it tests just those.
    pub fn binding(&self, may_change: impl Fn(&str) -> bool) -> BTreeSet<&str> {
        let filter = AclFilter { resource_type: Some(ResourceType::Topic), ..AclFilter::default() };
        let mut names = BTreeSet::new();
        names.extend(filter.find(&self.image.acls).map(|acl| match acl.pattern_type {
            PatternType::Literal => acl.resource_name.to_string(),
            PatternType::Prefixed => format!("{}{ANY_SUFFIX}", acl.resource_name),
        }));
        for Guardrail { prefix, .. } in &self.rules {
            names.extend([format!("{prefix}{ANY_SUFFIX}"), format!("{}{prefix}{ANY_SUFFIX}", self.dead_letter_prefix)]);
        }
        let mut prefixes = BTreeSet::new();
        for name in names {
            let Some(position) = self.position(&name) else { continue };
            let prefix = self.rules[position].prefix.as_str();
            if !prefixes.contains(prefix) && may_change(&name) {
                prefixes.insert(prefix);
            }
        }
        prefixes
    }
}
