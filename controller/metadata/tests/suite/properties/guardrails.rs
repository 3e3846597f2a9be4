//! Guardrails: cases, and the invariant that no command of a bound user makes a topic worse against its rule.

mod model;

use goatq_metadata::decide::guardrails::{
    Bounds, ChangeGuardrails, Guarded, Guardrail, GuardrailError, Judged, MAX_GUARDRAILS, Rules,
};
use goatq_metadata::decide::owners::{ConfigUpdate, ConfigureWithOwner};
use goatq_metadata::durability::Durability;
use goatq_metadata::record::FormatLevelRecord;

use super::*;

const DAY: u64 = 86_400_000;
const TYPICAL: Bounds = Bounds {
    min_replicas: Some(3),
    max_replicas: Some(3),
    min_insync_replicas: Some(2),
    max_partitions: Some(25),
    max_total_partitions: Some(100),
    max_retention_ms: Some(7 * DAY),
    max_retention_bytes: None,
    min_durability: Some(Durability::FsyncMajority),
    forbids_unclean_elections: true,
};

fn rule(prefix: &str, bounds: Bounds) -> Guardrail {
    Guardrail { prefix: prefix.to_owned(), bounds }
}

fn most_partitions(count: u64) -> Bounds {
    Bounds { max_partitions: Some(count), ..Bounds::default() }
}

fn topic(name: &str, partitions: i32, replication_factor: i16, configs: &str) -> NewTopic {
    let pairs = configs.split_whitespace().filter_map(|pair| pair.split_once('='));
    let configs = pairs.map(|(key, value)| (key.into(), Some(value.into()))).collect();
    NewTopic { partitions, replication_factor, configs, ..NewTopic::named(name) }
}

/// Sets each `KEY=VALUE`, and deletes each bare key.
fn alteration(resource: ConfigResource, changes: &str) -> ConfigureWithOwner {
    let change = |text: &str| match text.split_once('=') {
        Some((key, value)) => {
            ConfigChange { key: key.into(), operation: ConfigOperation::Set, value: Some(value.into()) }
        }
        None => ConfigChange { key: text.into(), operation: ConfigOperation::Delete, value: None },
    };
    let resources = vec![(resource, changes.split_whitespace().map(change).collect())];
    let update = ConfigUpdate::Change(IncrementalAlterConfigs { resources, validate_only: false });
    ConfigureWithOwner { update, claimed: [].into(), owner: None }
}

impl Harness {
    /// Four brokers with safe defaults.
    fn at_level(level: i16) -> Self {
        let mut image = MetadataImage::default();
        let history = vec![FormatLevelRecord { level }.into()];
        replay(&mut image, &history[0]).unwrap();
        let mut harness = Self { image, history, entropy: Entropy::from_number(1), incarnations: 0 };
        (0..4).for_each(|id| harness.register(id, false, 0, true));
        harness.run(alteration(
            ConfigResource::all_brokers(),
            "unclean.leader.election.enable=false min.insync.replicas=2",
        ));
        harness
    }

    fn with_rules(set: Vec<Guardrail>) -> Self {
        let mut harness = Self::at_level(6);
        harness.run(ChangeGuardrails { set, delete: Vec::new() }).unwrap();
        harness
    }

    fn bound<C: Judged>(&mut self, command: C) -> C::Response {
        self.run(Guarded { command, is_bound: true })
    }

    /// Returns the refusal of each topic, or an empty text.
    fn create_bound(&mut self, topics: Vec<NewTopic>) -> Vec<String> {
        let results = self.bound(CreateTopics { topics, validate_only: false }).topics.into_iter();
        results.map(|(_, result)| result.err().map(|error| error.to_string()).unwrap_or_default()).collect()
    }

    fn may_alter(&mut self, name: &str, changes: &str) -> bool {
        self.bound(alteration(ConfigResource::topic(name), changes)).resources[0].1.is_ok()
    }
}

#[test]
fn a_violation_names_the_rule_and_the_allowed_value() {
    let mut harness = Harness::with_rules(vec![rule("pay.", Bounds { max_retention_bytes: Some(9), ..TYPICAL })]);
    for (partitions, factor, configs, fault) in [
        (1, 2, "", "replicas=2 (allowed: at least 3)"),
        (1, 4, "", "replicas=4 (allowed: at most 3)"),
        (1, 1, "min.insync.replicas=2", "min.insync.replicas=1 (allowed: at least 2)"),
        (26, 3, "", "partitions=26 (allowed: at most 25)"),
        (101, 3, "", "partitions in all would rise by 101 (allowed: at most 100 in all)"),
        (1, 3, "retention.ms=604800001", "retention.ms=604800001 (allowed: at most 604800000)"),
        (1, 3, "retention.ms=-1", "retention.ms=unlimited (allowed: at most 604800000)"),
        (1, 3, "retention.ms=1 cleanup.policy=", "retention.ms=unlimited"),
        (1, 3, "", "retention.bytes=unlimited (allowed: at most 9)"),
        (1, 3, "durability=page-cache", "durability=page-cache (allowed: at least fsync-majority)"),
        (1, 3, "unclean.leader.election.enable=TRUE", "unclean.leader.election.enable=true (allowed: false)"),
    ] {
        let refusal = harness.create_bound(vec![topic("pay.a", partitions, factor, configs)]).remove(0);
        assert!(refusal.starts_with("Topic pay.a would break the guardrail for pay.*: "), "{fault}: {refusal}");
        assert!(refusal.contains(fault), "{fault}: {refusal}");
    }
    // `fsync-majority` raises the minimum to 2.
    let configs = "retention.bytes=9 min.insync.replicas=1 durability=fsync-majority";
    assert_eq!(harness.create_bound(vec![topic("pay.a", 25, 3, configs)]), [""]);
}

#[test]
fn the_longest_prefix_decides_also_for_dead_letters() {
    let limits = [("", 1), ("d", 2), ("pay", 3), ("pay.", 4), ("pay.eu.", 5), ("pay.f", 6)];
    let mut harness = Harness::with_rules(limits.map(|(prefix, most)| rule(prefix, most_partitions(most))).into());
    for (name, most) in
        [("a", 1), ("pb", 1), ("do", 2), ("pay_", 3), ("pay.z", 4), ("pay.eu.a", 5), ("dlq.x", 1), ("dlq.pay.eu.a", 5)]
    {
        assert!(harness.create_bound(vec![topic(name, most + 1, 1, "")])[0].contains("guardrail"), "{name}");
        assert_eq!(harness.create_bound(vec![topic(name, most, 1, "")]), [""]);
    }
    assert_eq!(harness.create_bound(vec![topic("__consumer_offsets", 50, 1, "")]), [""]);
    assert!(harness.create_bound(vec![topic("__mine", 2, 1, "")])[0].contains("the default guardrail"));
}

#[test]
fn a_total_counts_dead_letters_and_the_earlier_topics_of_a_request() {
    let total = Bounds { max_total_partitions: Some(5), max_replicas: Some(1), ..Bounds::default() };
    let mut harness = Harness::with_rules(vec![rule("pay.", total), rule("pay.eu.", Bounds::default())]);
    let wanted =
        [("pay.eu.a", 9, 1), ("pay.a", 2, 1), ("pay.b", 2, 2), ("dlq.pay.a", 2, 1), ("pay.c", 2, 1), ("pay.d", 1, 1)];
    let refusals = harness.create_bound(wanted.map(|(name, count, factor)| topic(name, count, factor, "")).into());
    assert_eq!(Vec::from_iter(refusals.iter().map(String::is_empty)), [true, true, false, true, false, true]);
}

#[test]
fn a_topic_that_breaks_its_rule_may_only_get_better() {
    let mut harness = Harness::with_rules(vec![rule("", TYPICAL)]);
    harness.run(alteration(ConfigResource::all_brokers(), "log.retention.ms=-1"));
    harness.run(CreateTopics { topics: vec![topic("old", 60, 1, "retention.ms=900000000")], validate_only: false });
    for (change, is_allowed) in [
        ("segment.ms=1", true),
        ("retention.ms=900000001", false),
        ("retention.ms=800000000", true),
        ("retention.ms", false),
        ("cleanup.policy=compact retention.ms", true),
        ("cleanup.policy", false),
    ] {
        assert_eq!(harness.may_alter("old", change), is_allowed, "{change}");
    }
    let defaults = TopicDefaults::default();
    let rules = Rules::new(harness.image.guardrails(), &harness.image, &AcceptAll, &defaults);
    let seen = rules.statuses(|_| true).remove(0);
    assert_eq!((seen.partitions, seen.breaches[0].faults.len()), (Some(60), 3), "{seen:?}");
    let hidden = rules.statuses(|_| false).remove(0);
    assert_eq!((hidden.partitions, hidden.breaking_topics, hidden.breaches.len()), (None, 0, 0));
}

/// The configs are those of Streams' `InternalTopicConfig` classes and of Connect's stores.
#[test]
fn streams_and_connect_start_under_a_typical_rule() {
    let mut harness = Harness::with_rules(vec![rule("pay.", Bounds { max_retention_bytes: Some(1), ..TYPICAL })]);
    let repartition = "cleanup.policy=delete segment.bytes=52428800 retention.ms=-1 message.timestamp.type=CreateTime";
    let topics = vec![
        topic("pay.app-KSTREAM-AGGREGATE-STATE-STORE-0000000002-repartition", 6, 3, repartition),
        topic("pay.app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic", 6, 3, repartition),
        topic("pay.app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", 6, 3, repartition),
        topic("pay.app-join-subscription-registration-topic", 6, 3, repartition),
        topic("pay.app-join-subscription-response-topic", 6, 3, repartition),
        topic("pay.app-counts-changelog", 6, 3, "cleanup.policy=compact message.timestamp.type=CreateTime"),
        topic("pay.app-windows-changelog", 6, 3, "cleanup.policy=compact,delete retention.ms=2678400000"),
        topic("pay.app-versions-changelog", 6, 3, "cleanup.policy=compact min.compaction.lag.ms=172800000"),
        topic("pay.connect-offsets", 25, 3, "cleanup.policy=compact"),
        topic("pay.connect-configs", 1, 3, "cleanup.policy=compact"),
        topic("pay.connect-status", 5, 3, "cleanup.policy=compact"),
        topic("dlq.pay.sink", 1, 3, "retention.ms=-1"),
    ];
    assert_eq!(harness.create_bound(topics), [""; 12]);
}

#[test]
fn rules_need_level_6_are_checked_and_survive_a_snapshot() {
    let set = |rules: Vec<Guardrail>| ChangeGuardrails { set: rules, delete: Vec::new() };
    let refusal = Harness::at_level(5).run(set(vec![rule("", TYPICAL)])).unwrap_err().to_string();
    assert!(refusal.contains("format level 6") && refusal.contains("goatq cluster upgrade"), "{refusal}");
    let rules = vec![rule("", most_partitions(1)), rule("pay.", TYPICAL)];
    let mut harness = Harness::with_rules(rules.clone());
    let narrow = Bounds { max_replicas: Some(2), ..TYPICAL };
    for bad in [rule("a*", TYPICAL), rule("dlq.a", TYPICAL), rule("a", most_partitions(0)), rule("a", narrow)] {
        assert!(matches!(harness.run(set(vec![rule("good", TYPICAL), bad])), Err(GuardrailError::Invalid(_))));
    }
    let many = (1..MAX_GUARDRAILS).map(|number| rule(&number.to_string(), TYPICAL)).collect();
    assert_eq!(harness.run(set(many)), Err(GuardrailError::TooMany));
    harness.check();
    assert_eq!(harness.image.guardrails(), rules);
    harness.run(ChangeGuardrails { set: Vec::new(), delete: vec![String::new()] }).unwrap();
    assert_eq!(harness.image.guardrails(), rules[1..]);
}

#[test]
fn release_0_8_and_this_one_read_each_others_commands() {
    let command = CreateTopics { topics: vec![topic("a", 1, 1, "k=v")], validate_only: true };
    let plain = serde_json::to_string(&command).unwrap();
    assert!(!serde_json::from_str::<Guarded<CreateTopics>>(&plain).unwrap().is_bound);
    let guarded = serde_json::to_string(&Guarded { command, is_bound: true }).unwrap();
    assert_eq!(serde_json::to_string(&serde_json::from_str::<CreateTopics>(&guarded).unwrap()).unwrap(), plain);
}
