//! Compares the topics, configs, ACLs and group offsets of two snapshots.

use std::collections::BTreeSet;

use goatq_admin::Result;
use goatq_config::table::is_site_key;
use goatq_config::tiering::is_tiering_key;
use goatq_rpc::inventory::StateKind;
use goatq_rpc::mirror::INHERITED_KEYS;

use super::State;
use super::snapshot::{Offsets, Topic};
use crate::compare::{CompareOptions, Comparison, Difference};
use crate::not_found;

/// Returns the group offsets that a mirror would copy now: the source's, lowered to the ends of the copied logs.
pub(super) fn copyable_offsets(state: &State) -> Offsets {
    let mut offsets = state.source.offsets.clone();
    for (at, offset) in &mut offsets {
        *offset = state.scope.mirrored_end(&at.topic, at.partition).map_or(*offset, |end| end.min(*offset));
    }
    offsets
}

/// `first_offsets` are the [`copyable_offsets`] when the comparison began. A topic with missing partitions is among the
/// differences even if the options leave out topics, so that a mirror gets the time to add them.
pub(super) fn compare(state: &State, first_offsets: &Offsets, options: &CompareOptions) -> Result<Comparison> {
    let names = state.source.topic_names.iter().chain(&state.copy.topic_names);
    if let Some(pattern) = options.selection.unmatched(names.map(String::as_str)) {
        return Err(not_found(format!("no topic matches {pattern}")));
    }
    let mut comparison = Comparison::default();
    for (reason, item) in state.source.skipped.iter().chain(&state.copy.skipped) {
        comparison.skip(reason, item.clone());
    }
    let has_topics = options.kinds.contains(&StateKind::Topics);
    if !has_topics {
        comparison.add_missing_partitions(state);
    }
    for kind in &options.kinds {
        match kind {
            StateKind::Topics => comparison.add_topics(state),
            StateKind::Offsets => comparison.add_offsets(state, first_offsets, has_topics),
            StateKind::Acls => comparison.add_acls(state),
            _ => {}
        }
    }
    Ok(comparison)
}

/// Names the difference for a topic that one side lacks, or that has other partitions there.
pub(super) fn topic_item(name: &str) -> String {
    format!("topic {name}")
}

/// Brokers print lists and fractions in different ways.
fn canonical(value: &str) -> BTreeSet<String> {
    let word = |word: &str| match word.parse::<f64>() {
        Ok(number) if word.parse::<i64>().is_err() => number.to_string(),
        _ => word.to_lowercase(),
    };
    value.split(',').map(str::trim).map(word).collect()
}

impl Comparison {
    fn add<T: ToString + PartialEq>(&mut self, kind: StateKind, item: String, source: Option<T>, copy: Option<T>) {
        *self.compared.entry(kind.name()).or_default() += 1;
        if source != copy {
            let [there, here] = [source, copy].map(|value| value.as_ref().map(T::to_string));
            self.differences.push(Difference { kind: kind.name(), item, here, there });
        }
    }

    fn add_topics(&mut self, state: &State) {
        self.compared.insert(StateKind::Topics.name(), 0);
        for name in state.source.topics.keys().chain(state.copy.topics.keys()).collect::<BTreeSet<_>>() {
            let source = state.source.topics.get(name);
            let copy = state.copy.topics.get(name);
            if source.is_none() && state.scope.is_own_topic(name) {
                self.skip("topics outside the mirror", name.clone());
                continue;
            }
            let size = |topic: &Topic| format!("{} partition(s)", topic.partitions);
            self.add(StateKind::Topics, topic_item(name), source.map(size), copy.map(size));
            if let Some((source, copy)) = source.zip(copy) {
                self.add_configs(name, source, copy);
            }
        }
    }

    fn add_missing_partitions(&mut self, state: &State) {
        for (name, source) in &state.source.topics {
            if state.copied_partitions(name) < source.partitions {
                let kind = StateKind::Topics.name();
                self.differences.push(Difference { kind, item: topic_item(name), here: None, there: None });
            }
        }
        for name in state.copy.topics.keys().filter(|name| !state.source.topics.contains_key(*name)) {
            self.skip("topics that Kafka does not list", name.clone());
        }
    }

    /// Compares effective values, so a default on one side agrees with a pin on the other.
    fn add_configs(&mut self, topic: &str, source: &Topic, copy: &Topic) {
        for key in source.configs.iter().chain(&copy.configs).map(|config| &config.name).collect::<BTreeSet<_>>() {
            let configs = [source, copy].map(|topic| topic.config(key));
            let is_set = configs.iter().flatten().any(|config| config.source == "topic");
            let is_local = is_site_key(key) || is_tiering_key(key);
            match configs.map(|config| config?.value.as_deref()) {
                [Some(source), Some(copy)] if !is_local => {
                    let copy = if canonical(source) == canonical(copy) { source } else { copy };
                    if is_set || INHERITED_KEYS.contains(&key.as_str()) {
                        self.add(StateKind::Topics, format!("topic {topic}: {key}"), Some(source), Some(copy));
                    } else if source != copy {
                        self.skip("topic defaults that differ, and that a mirror does not copy", key.clone());
                    }
                }
                _ if !is_set => {}
                _ if is_local => self.skip("topic configs that stay in their cluster", key.clone()),
                _ => self.skip("topic configs that only one side knows", key.clone()),
            }
        }
    }

    fn add_acls(&mut self, state: &State) {
        let Some(source) = &state.source.acls else {
            let reason = if state.scope.has_acls() { "Kafka has no authorizer" } else { "the mirror copies none" };
            return self.skip("ACLs", reason.to_owned());
        };
        self.compared.insert(StateKind::Acls.name(), 0);
        let Some(copy) = &state.copy.acls else {
            return self.add(StateKind::Acls, "all ACLs".to_owned(), Some("enforced"), Some("not enforced"));
        };
        let principals = &state.scope.principals;
        let source = &source.iter().map(|acl| principals.map(acl.clone())).collect::<BTreeSet<_>>();
        for acl in source.union(copy) {
            let [source, mut copy] = [source, copy].map(|acls| acls.contains(acl).then(|| "exists".to_owned()));
            if source.is_none() && principals.fills_role(acl) {
                let kind = StateKind::Acls.name();
                let item = acl.to_string();
                self.expected.push(Difference { kind, item, here: copy, there: None });
                continue;
            }
            if let Some(why) = state.copy.unmatched.get(&*acl.principal).filter(|_| source == copy) {
                let idle = format!("applies to nobody, because {}", why.cause());
                if acl.allows || principals.accepted.contains(&*acl.principal) {
                    let kind = StateKind::Acls.name();
                    let item = acl.to_string();
                    self.expected.push(Difference { kind, item, here: Some(idle), there: source.clone() });
                } else {
                    copy = Some(idle);
                }
            }
            self.add(StateKind::Acls, acl.to_string(), source, copy);
        }
    }

    fn add_offsets(&mut self, state: &State, first_offsets: &Offsets, has_topics: bool) {
        self.compared.insert(StateKind::Offsets.name(), 0);
        let only_in_copy = state.copy.offsets.keys().filter(|at| !state.source.offsets.contains_key(at));
        for at in state.source.offsets.keys().chain(only_in_copy) {
            // The offsets in a topic that is reported as missing are no news.
            let is_reported = has_topics && !state.copy.topics.contains_key(&at.topic);
            if is_reported || !state.source.topics.contains_key(&at.topic) {
                continue;
            }
            let kind = if at.is_share { "share group" } else { "group" };
            let item = format!("{kind} {} in {}-{}", at.group, at.topic, at.partition);
            let copy = state.copy.offsets.get(at).copied();
            let Some(&latest) = state.source.offsets.get(at) else {
                // A mirror keeps the offsets that expire on the source.
                let here = copy.map(|offset| offset.to_string());
                self.expected.push(Difference { kind: StateKind::Offsets.name(), item, here, there: None });
                continue;
            };
            // A mirror copies an offset that the group had meanwhile, lowered to the end of the copied log.
            let first = first_offsets.get(at).copied().unwrap_or(latest);
            let is_copied = copy
                .zip(state.scope.mirrored_end(&at.topic, at.partition))
                .is_some_and(|(copy, end)| (first.min(latest).min(end)..=first.max(latest)).contains(&copy));
            self.add(StateKind::Offsets, item, Some(latest), if is_copied { Some(latest) } else { copy });
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::scope::Scope;
    use super::super::snapshot::{GroupPartition, Snapshot};
    use super::*;
    use goatq_admin::configs::ConfigEntry;

    #[test]
    fn a_group_offset_may_trail_only_while_a_mirror_follows() {
        let at = GroupPartition { group: "g".into(), is_share: false, topic: "t".into(), partition: 0 };
        let snapshot = |offset| Snapshot {
            topics: [("t".into(), Topic::default())].into(),
            offsets: [(at.clone(), offset)].into(),
            ..Snapshot::default()
        };
        // The group has moved from 10 to 20 on the source.
        for (state, end, agreeing) in [("mirroring", 30, 10..=20), ("mirroring", 5, 5..=20), ("promoted", 30, 20..=20)]
        {
            let partitions = json!([{"topic": "t", "partition": 0, "state": state, "end_offset": end}]);
            let status = json!({"name": "m", "source": "", "source_cluster_id": "", "state": state, "lag": 0,
                "problems": [], "partitions": partitions});
            for offset in [4, 5, 9, 10, 19, 20, 21] {
                let mut scope = Scope::default();
                scope.add(serde_json::from_value(status.clone()).unwrap()).unwrap();
                let mut comparison = Comparison::default();
                let first = State { scope, source: snapshot(10), copy: snapshot(offset) };
                let first_offsets = copyable_offsets(&first);
                comparison.add_offsets(&State { source: snapshot(20), ..first }, &first_offsets, true);
                assert_eq!(comparison.differences.is_empty(), agreeing.contains(&offset), "{state} {end} {offset}");
            }
        }
    }

    #[test]
    fn configs_agree_by_their_effective_values() {
        // A `+` marks a config that is set on the topic.
        let topic = |text: &str| {
            let config = text.trim_start_matches('+').split_once('=').map(|(name, value)| ConfigEntry {
                name: name.into(),
                value: Some(value.into()),
                source: if text.starts_with('+') { "topic" } else { "default" },
                configured: None,
                read_only: false,
                sensitive: false,
            });
            Topic { partitions: 1, configs: Vec::from_iter(config) }
        };
        for (source, copy, differences, skipped) in [
            ("retention.ms=5", "+retention.ms=5", 0, 0),
            ("retention.ms=5", "retention.ms=6", 1, 0),
            ("+segment.ms=9223372036854775807", "segment.ms=9223372036854775806", 1, 0),
            ("segment.ms=5", "segment.ms=6", 0, 1),
            ("+cleanup.policy=compact,delete", "+cleanup.policy=delete, compact", 0, 0),
            ("+min.cleanable.dirty.ratio=1.0E-4", "+min.cleanable.dirty.ratio=0.0001", 0, 0),
            ("+remote.storage.enable=true", "remote.storage.enable=false", 0, 1),
            ("+message.format.version=2.1", "", 0, 1),
            ("", "message.timestamp.after.max.ms=5", 0, 0),
        ] {
            let mut comparison = Comparison::default();
            comparison.add_configs("t", &topic(source), &topic(copy));
            assert_eq!([comparison.differences.len(), comparison.skipped.len()], [differences, skipped], "{source}");
        }
    }
}
