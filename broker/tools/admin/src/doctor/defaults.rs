//! Finds nodes that differ in a setting that decides what happens to records.

use std::collections::{BTreeMap, BTreeSet};

use goatq_config::table::topic_synonyms;
use goatq_metadata::decide::settings::{FileSettings, Role, SETTINGS, Setting};

use super::{Finding, Severity};
use crate::configs::{ConfigEntry, topic_default};

/// The topic configs that delete, refuse or restamp records, and whose defaults are in each broker's file.
const TOPIC_KEYS: [&str; 11] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

pub(super) fn broker_keys() -> Vec<&'static str> {
    let defaults = TOPIC_KEYS.into_iter().flat_map(topic_synonyms).map(|(name, _)| *name);
    let keys: BTreeSet<_> = defaults.chain(SETTINGS.map(|setting| setting.key)).collect();
    keys.into_iter().collect()
}

pub(super) struct Nodes {
    /// The values of [`broker_keys`] in effect on each broker that responds.
    pub(super) configs: Vec<(i32, Vec<ConfigEntry>)>,
    /// The files that those values do not show: overruled ones, and those of controllers and stopped brokers.
    pub(super) files: BTreeMap<i32, FileSettings>,
    pub(super) brokers: Vec<i32>,
    pub(super) voters: Vec<i32>,
    pub(super) format_level: i16,
}

impl Nodes {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let others = SETTINGS.into_iter().filter(|it| Setting::retention(it.key).is_none());
        let settings = others.filter_map(|it| self.check_setting(it));
        settings.chain(TOPIC_KEYS.into_iter().filter_map(|key| self.check_topic_default(key))).collect()
    }

    fn check_topic_default(&self, topic_key: &str) -> Option<Finding> {
        let synonyms = topic_synonyms(topic_key);
        let values = self.configs.iter().filter_map(|(id, entries)| Some((*id, topic_default(entries, synonyms)?)));
        let key = synonyms.first()?.0;
        let shared = Setting::retention(key).filter(|it| self.format_level >= it.gate.level());
        let is_hidden = self.configs.iter().flat_map(|(_, all)| all).any(|it| it.name == key && it.source == "cluster");
        if shared.is_some() && !is_hidden {
            let files = self.files.iter().filter(|(id, _)| self.brokers.contains(id));
            let files = files.filter_map(|(id, file)| Some((*id, file.get(key)?.clone())));
            let effect = "The cluster keeps its stored value, and stopped brokers count until they are removed.";
            if let Some(finding) = difference(key, files, effect) {
                return Some(finding);
            }
        }
        difference(key, values, "What happens to a partition's records depends on its brokers.")
    }

    fn check_setting(&self, setting: Setting) -> Option<Finding> {
        let key = setting.key;
        let stores_settings = self.format_level >= setting.gate.level();
        let entries = || self.configs.iter().filter_map(|(id, all)| Some((*id, all.iter().find(|it| it.name == key)?)));
        let acts_on_it = |id: &i32| match setting.decided_by {
            Role::Broker => self.brokers.contains(id) || !stores_settings,
            Role::Voter => self.voters.contains(id),
        };
        let mut values = BTreeMap::new();
        // A cluster-wide dynamic config hides all files.
        if entries().all(|(_, entry)| entry.source != "cluster") {
            let files = self.files.iter().filter(|(id, file)| acts_on_it(id) || file.contains_key(key));
            values.extend(files.map(|(id, file)| (*id, setting.in_file(file, self.format_level).to_owned())));
        }
        for (id, entry) in entries() {
            let counts = match entry.source {
                "broker" | "cluster" => true,
                source => !self.files.contains_key(&id) && (acts_on_it(&id) || source == "static"),
            };
            if counts {
                values.insert(id, entry.value.clone()?);
            }
        }
        let effect = if entries().any(|(_, entry)| entry.source == "broker") {
            "A dynamic config of one broker applies only while that node is the active controller.".to_owned()
        } else if stores_settings {
            // A broker whose file says fsync shows that, whatever is stored.
            let used =
                entries().filter_map(|(_, entry)| entry.value.as_deref()).min_by_key(|value| *value == "fsync")?;
            format!("The cluster uses {used}, and stopped nodes count until they are removed.")
        } else {
            "Each node acts on its own value, so a failover can lose acknowledged records.".to_owned()
        };
        difference(key, values.into_iter(), &effect)
    }
}

fn difference(key: &str, values: impl Iterator<Item = (i32, String)>, effect: &str) -> Option<Finding> {
    let mut nodes = BTreeMap::<String, Vec<String>>::new();
    for (id, value) in values {
        nodes.entry(value).or_default().push(id.to_string());
    }
    if nodes.len() < 2 {
        return None;
    }
    let groups = nodes
        .iter()
        .map(|(value, ids)| format!("{value} on {} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", ")));
    let summary = format!("{key} differs between the nodes: {}", groups.collect::<Vec<_>>().join("; "));
    let remedy = format!(
        "{effect} Restart them with the same value in their files, or run `goatq cluster config set {key}=VALUE`. \
         Delete any dynamic config of a single broker."
    );
    Some(Finding::new(Severity::Warning, "settings", summary, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIN_ISR: &str = "min.insync.replicas";

    /// Brokers 1 and up have one config each. Node 9 is a dedicated controller with an empty file.
    fn nodes(source: &'static str, configs: &[(&str, &str)]) -> Nodes {
        let entry = |&(name, value): &(&str, &str)| {
            vec![ConfigEntry {
                name: name.into(),
                value: Some(value.into()),
                source,
                configured: None,
                read_only: false,
                sensitive: false,
            }]
        };
        Nodes {
            configs: (1..).zip(configs.iter().map(entry)).collect(),
            files: [(9, FileSettings::new())].into(),
            brokers: (1..).take(configs.len()).collect(),
            voters: vec![9],
            format_level: 4,
        }
    }

    fn summaries(nodes: &Nodes) -> Vec<String> {
        nodes.findings().into_iter().map(|finding| finding.summary).collect()
    }

    #[test]
    fn retention_is_compared_in_one_unit() {
        let configs = [("log.retention.hours", "1"), ("log.retention.minutes", "60"), ("log.retention.hours", "-1")];
        let expected = "log.retention.ms differs between the nodes: -1 on node 3; 3600000 on nodes 1, 2";
        assert_eq!(summaries(&nodes("static", &configs)), [expected]);
    }

    #[test]
    fn a_controller_needs_the_line_only_while_the_metadata_has_no_value() {
        let older = nodes("static", &[(MIN_ISR, "2")]);
        assert_eq!(summaries(&older), ["min.insync.replicas differs between the nodes: 1 on node 9; 2 on node 1"]);
        assert!(Nodes { format_level: 5, ..older }.findings().is_empty());
        assert!(nodes("cluster", &[(MIN_ISR, "2")]).findings().is_empty());
    }

    #[test]
    fn an_overruled_file_is_named() {
        let mut nodes = Nodes { format_level: 5, ..nodes("static", &[(MIN_ISR, "2"); 2]) };
        nodes.files.insert(1, FileSettings::new());
        assert_eq!(summaries(&nodes), ["min.insync.replicas differs between the nodes: 1 on node 1; 2 on node 2"]);
    }
}
