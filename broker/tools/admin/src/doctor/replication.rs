//! Rules about replicas and the topic configs that govern them.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::balance::LEADER_RACK;

use super::Finding;
use super::Severity::{Critical, Warning};
use crate::cluster::{Cluster, Reassignment};
use crate::configs::{ConfigEntry, min_in_sync, value_of};
use crate::topics::{Partition, Topic};

const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";
pub(super) const CONFIG_KEYS: [&str; 3] = [MIN_ISR, UNCLEAN, "durability"];

/// Returns the names of a topic's partitions that match.
fn matching(topic: &Topic, matches: impl Fn(&Partition) -> bool) -> Vec<String> {
    let partitions = topic.partitions.iter().filter(|partition| matches(partition));
    partitions.map(|partition| format!("{}-{}", topic.name, partition.partition)).collect()
}

pub(super) fn leader_racks(cluster: &Cluster, topics: &[(&Topic, Vec<ConfigEntry>)]) -> Vec<Finding> {
    let mut unknown = Vec::new();
    let mut elsewhere = Vec::new();
    for (topic, entries) in topics {
        let rack = value_of::<String>(entries, LEADER_RACK).unwrap_or_default();
        let rack = rack.trim();
        if rack.is_empty() {
            continue;
        }
        let brokers = cluster.brokers.iter().filter(|broker| broker.rack.as_deref() == Some(rack));
        let ids = Vec::from_iter(brokers.map(|broker| broker.id));
        if ids.is_empty() {
            unknown.push(format!("{} ({rack})", topic.name));
        } else {
            elsewhere.extend(matching(topic, |it| it.replicas.first().is_some_and(|first| !ids.contains(first))));
        }
    }
    let remedy = format!("Set {LEADER_RACK} to a rack that `goatq cluster status` shows, or delete the config.");
    let unknown = Finding::new(Warning, "racks", "topics prefer a leader rack that has no broker", remedy)
        .affecting(unknown.iter());
    let summary = format!("partitions have their preferred leader outside their topic's {LEADER_RACK}");
    let remedy =
        "Run `goatq cluster balance`. With balancer.mode=repair, the controller moves no replica into that rack.";
    unknown.into_iter().chain(Finding::new(Warning, "racks", summary, remedy).affecting(elsewhere.iter())).collect()
}

pub(super) fn partitions(topics: &[Topic], moves: &[Reassignment]) -> Vec<Finding> {
    let offline = topics.iter().flat_map(|topic| matching(topic, |partition| partition.leader.is_none()));
    let remedy = "Start their brokers. If those are lost, `goatq cluster unclean` shows what an election would lose.";
    let offline = Finding::new(Critical, "partitions", "partitions have no leader", remedy).affecting(offline);

    let adding: BTreeMap<_, _> = moves.iter().map(|moved| ((&moved.topic, moved.partition), &moved.adding)).collect();
    let behind = topics.iter().flat_map(|topic| {
        matching(topic, |partition| {
            let is_new = |id| adding.get(&(&topic.name, partition.partition)).is_some_and(|new| new.contains(id));
            partition.leader.is_some() && partition.replicas.iter().any(|id| !partition.isr.contains(id) && !is_new(id))
        })
    });
    let remedy = "Start or repair their brokers, and stop no other until `goatq cluster wait --healthy` succeeds.";
    let behind = Finding::new(Warning, "partitions", "partitions are under-replicated", remedy).affecting(behind);
    offline.into_iter().chain(behind).collect()
}

pub(super) fn factors(cluster: &Cluster, topics: &[Topic]) -> Vec<Finding> {
    let single = |internal| {
        let topics = topics.iter().filter(move |topic| topic.internal == internal && topic.replication_factor() == 1);
        topics.map(|topic| topic.name.as_str())
    };
    let (severity, action, factor) = match cluster.brokers.len() {
        ..=1 => (Warning, "Add brokers, then run", 3),
        brokers => (Critical, "Run", brokers.min(3)),
    };
    let remedy = |names: &str| format!("{action} `goatq topic alter {names} --replication-factor {factor}`.");
    let summary = "internal topics have one replica, so one broker's failure stops groups or transactions";
    let internal =
        Finding::new(severity, "replication-factor", summary, remedy(&Vec::from_iter(single(true)).join(" ")));
    let summary = "topics have one replica, so one disk's failure loses their records";
    let others = Finding::new(Warning, "replication-factor", summary, remedy("TOPIC"));
    internal.affecting(single(true)).into_iter().chain(others.affecting(single(false))).collect()
}

pub(super) fn missing_racks(cluster: &Cluster) -> Option<Finding> {
    if cluster.brokers.iter().all(|broker| broker.rack.is_none()) {
        return None;
    }
    let summary = "some brokers have no rack, so new partitions may get several replicas in one zone";
    Finding::new(Warning, "racks", summary, "Set broker.rack on every broker.")
        .affecting(cluster.brokers.iter().filter(|broker| broker.rack.is_none()).map(|broker| broker.id))
}

pub(super) fn racks(cluster: &Cluster, topics: &[Topic]) -> Option<Finding> {
    let racks: BTreeMap<_, _> =
        cluster.brokers.iter().filter_map(|broker| Some((broker.id, broker.rack.as_ref()?))).collect();
    if BTreeSet::from_iter(racks.values()).len() < 2 {
        return None;
    }
    let in_one_rack = |partition: &Partition| {
        partition.replicas.len() > 1
            && BTreeSet::from_iter(partition.replicas.iter().map(|id| racks.get(id))).len() == 1
    };
    Finding::new(Warning, "racks", "partitions have all replicas in one rack", "Run `goatq cluster balance`.")
        .affecting(topics.iter().flat_map(|topic| matching(topic, in_one_rack)))
}

pub(super) fn configs(topics: &[(&Topic, Vec<ConfigEntry>)]) -> Vec<Finding> {
    let mut blocked = Vec::new();
    let mut weak = Vec::new();
    let mut strict = Vec::new();
    let mut unclean = Vec::new();
    for (topic, configs) in topics {
        let factor = topic.replication_factor();
        let min_isr = min_in_sync(configs, factor).min(factor);
        blocked.extend(matching(topic, |partition| partition.leader.is_some() && partition.isr.len() < min_isr));
        weak.extend((factor >= 3 && min_isr == 1).then_some(&topic.name));
        strict.extend((factor >= 2 && min_isr == factor).then_some(&topic.name));
        unclean.extend((value_of(configs, UNCLEAN) == Some(true)).then_some(&topic.name));
    }
    let summary = "partitions reject acks=all writes, because fewer replicas are in sync than min.insync.replicas";
    let blocked = Finding::new(Critical, "partitions", summary, "Start their brokers.").affecting(blocked.iter());
    let warnings = [
        (
            weak,
            "with min.insync.replicas=1, an acknowledged record may have only one copy",
            "Run `goatq topic alter TOPIC -c min.insync.replicas=2`, or `goatq cluster config set` for all topics.",
        ),
        (
            strict,
            "min.insync.replicas requires every replica, so a restart stops acks=all writes",
            "Run `goatq topic alter TOPIC -r 3 -c min.insync.replicas=2`.",
        ),
        (
            unclean,
            "unclean leader election may drop acknowledged records",
            "Run `goatq topic alter TOPIC -c unclean.leader.election.enable=false`.",
        ),
    ];
    let warnings = warnings.into_iter().filter_map(|(names, summary, remedy)| {
        Finding::new(Warning, "topic-configs", summary, remedy).affecting(names.iter())
    });
    blocked.into_iter().chain(warnings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Broker;

    fn topics(replicas: &[i32], isr: &[i32]) -> [Topic; 1] {
        let partition = Partition { partition: 0, leader: Some(1), replicas: replicas.to_vec(), isr: isr.to_vec() };
        [Topic { name: "t".into(), partitions: vec![partition], ..Topic::default() }]
    }

    #[test]
    fn a_replica_that_is_being_added_is_no_risk() {
        let moved =
            Reassignment { topic: "t".into(), partition: 0, replicas: vec![1, 2], adding: vec![2], removing: vec![] };
        assert!(partitions(&topics(&[1, 2], &[1]), &[moved]).is_empty());
        assert_eq!(partitions(&topics(&[1, 2], &[1]), &[])[0].summary, "partitions are under-replicated: t-0");
    }

    #[test]
    fn replicas_should_span_racks() {
        let brokers = [(1, "a"), (2, "a"), (3, "b")].map(|(id, rack)| Broker {
            id,
            rack: Some(rack.into()),
            ..Broker::default()
        });
        let cluster = Cluster { id: String::new(), brokers: brokers.into() };
        assert!(racks(&cluster, &topics(&[1, 2], &[1, 2])).is_some());
        assert!(racks(&cluster, &topics(&[1, 3], &[1, 3])).is_none());
    }
}
