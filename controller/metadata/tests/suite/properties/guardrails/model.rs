//! Random commands against a plain model of the rules. A bound user's command has the effect that an administrator's
//! has, unless that makes a topic worse. Then it has none.

use goatq_metadata::decide::configs::AlterConfigs;
use goatq_metadata::decide::undelete::{HideTopics, UndeleteTopic};
use proptest::option::weighted;
use proptest::sample::select;

use super::*;

const PREFIXES: &[&str] = &["", "a", "a.b"];
const NAMES: &[&str] = &["a.1", "a.b.1", "a.c", "b", "dlq.a.1", "a-repartition"];
const CHANGES: &[&str] = &[
    "retention.ms=5",
    "retention.ms=50",
    "retention.ms=-1",
    "retention.ms",
    "retention.bytes=5",
    "retention.bytes",
    "cleanup.policy=compact",
    "cleanup.policy",
    "min.insync.replicas=1",
    "min.insync.replicas=3",
    "min.insync.replicas",
    "durability=page-cache",
    "durability=fsync-majority",
    "durability",
    "unclean.leader.election.enable=true",
    "unclean.leader.election.enable",
];

#[derive(Clone, Debug)]
enum Action {
    Create(&'static str, i32, i16, &'static str),
    Grow(&'static str, i32),
    Change(&'static str, &'static str),
    Replace(&'static str, &'static str),
    Delete(&'static str),
    Undelete(&'static str),
    Rule(Guardrail),
}

fn bounds() -> impl Strategy<Value = Bounds> {
    let some = |range: std::ops::Range<u64>| weighted(0.3, range);
    let durability = weighted(0.3, select(vec![Durability::FsyncMajority, Durability::Fsync]));
    (some(1..4), some(3..5), some(1..4), some(1..5), some(0..9), some(1..60), some(1..9), durability, any::<bool>())
        .prop_map(|it| Bounds {
            min_replicas: it.0,
            max_replicas: it.1,
            min_insync_replicas: it.2,
            max_partitions: it.3,
            max_total_partitions: it.4,
            max_retention_ms: it.5,
            max_retention_bytes: it.6,
            min_durability: it.7,
            forbids_unclean_elections: it.8,
        })
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => (select(NAMES), 1..5, 1..5i16, select(CHANGES)).prop_map(|it| Action::Create(it.0, it.1, it.2, it.3)),
        2 => (select(NAMES), 2..7).prop_map(|(name, count)| Action::Grow(name, count)),
        5 => (select(NAMES), select(CHANGES)).prop_map(|(name, change)| Action::Change(name, change)),
        1 => (select(NAMES), select(CHANGES)).prop_map(|(name, config)| Action::Replace(name, config)),
        1 => select(NAMES).prop_map(Action::Delete),
        2 => select(NAMES).prop_map(Action::Undelete),
        1 => (select(PREFIXES), bounds()).prop_map(|(prefix, bounds)| Action::Rule(rule(prefix, bounds))),
    ]
}

fn act(harness: &mut Harness, action: Action, is_bound: bool) {
    fn run<C: Judged>(harness: &mut Harness, command: C, is_bound: bool) {
        harness.run(Guarded { command, is_bound });
    }
    match action {
        Action::Create(name, count, factor, config) => {
            let topics = vec![topic(name, count, factor, config)];
            run(harness, CreateTopics { topics, validate_only: false }, is_bound);
        }
        Action::Grow(name, count) => {
            let topics = vec![MorePartitions { name: name.into(), count, assignments: None }];
            run(harness, CreatePartitions { topics, validate_only: false }, is_bound);
        }
        Action::Change(name, change) => run(harness, alteration(ConfigResource::topic(name), change), is_bound),
        Action::Replace(name, config) => {
            let resources = vec![(ConfigResource::topic(name), topic(name, 1, 1, config).configs)];
            let update = ConfigUpdate::Replace(AlterConfigs { resources, validate_only: false });
            run(harness, ConfigureWithOwner { update, claimed: [].into(), owner: None }, is_bound);
        }
        Action::Delete(name) => {
            let delete = DeleteTopics { topics: vec![TopicReference::name(name)] };
            harness.run(HideTopics { delete, now_ms: 0, retention_ms: 1 });
        }
        Action::Undelete(name) => {
            let Some(deletion) = harness.image.topics.deletions().recoverable().next().map(Into::into) else { return };
            run(harness, UndeleteTopic { deletion, name: name.into(), force: true }, is_bound);
        }
        Action::Rule(rule) => harness.run(ChangeGuardrails { set: vec![rule], delete: Vec::new() }).unwrap(),
    }
}

fn rule_of(image: &MetadataImage, name: &str) -> Option<Guardrail> {
    let name = name.strip_prefix("dlq.").unwrap_or(name);
    image.guardrails().into_iter().filter(|rule| name.starts_with(&rule.prefix)).max_by_key(|rule| rule.prefix.len())
}

/// Returns by how much a topic misses each bound of its rule. A topic that does not exist misses none.
fn misses(image: &MetadataImage, name: &str) -> [u64; 9] {
    let (Some(topic), Some(rule)) = (image.topics.by_name(name), rule_of(image, name)) else { return [0; 9] };
    let config = |key, default| image.configs.value(&ConfigResource::topic(name), key).unwrap_or(default);
    let number = |key, default| config(key, default).parse().unwrap_or(u64::MAX);
    let replicas = topic.partitions[0].replicas.len() as u64;
    let durability = Durability::parse(config("durability", "fsync")).unwrap();
    let majority = if durability == Durability::FsyncMajority && replicas >= 3 { replicas / 2 + 1 } else { 0 };
    let min_insync = number("min.insync.replicas", "2").max(majority).min(replicas);
    let is_skipped = config("cleanup.policy", "") == "compact" || name.starts_with("dlq.") || name == "a-repartition";
    let retention = |key, default| if is_skipped { 0 } else { number(key, default) };
    let fellows = image.topics.iter().filter(|it| rule_of(image, &it.name).as_ref() == Some(&rule));
    let above = |value: u64, most: Option<u64>| value.saturating_sub(most.unwrap_or(u64::MAX));
    let below = |value: u64, least: Option<u64>| least.unwrap_or(0).saturating_sub(value);
    let bounds = rule.bounds;
    [
        below(replicas, bounds.min_replicas),
        above(replicas, bounds.max_replicas),
        below(min_insync, bounds.min_insync_replicas),
        above(topic.partitions.len() as u64, bounds.max_partitions),
        above(fellows.map(|it| it.partitions.len() as u64).sum(), bounds.max_total_partitions),
        above(retention("retention.ms", "604800000"), bounds.max_retention_ms),
        above(retention("retention.bytes", "-1"), bounds.max_retention_bytes),
        below(durability as u64, bounds.min_durability.map(|it| it as u64)),
        u64::from(bounds.forbids_unclean_elections && config("unclean.leader.election.enable", "") == "true"),
    ]
}

fn is_worse(before: &MetadataImage, after: &MetadataImage) -> bool {
    NAMES.iter().any(|name| misses(before, name).iter().zip(misses(after, name)).any(|(old, new)| new > *old))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]
    #[test]
    fn no_bound_command_makes_a_topic_worse_and_no_other_is_refused(
        first in bounds(),
        steps in proptest::collection::vec((action(), proptest::bool::weighted(0.7)), 1..50),
    ) {
        let mut harness = Harness::with_rules(vec![rule("a", first)]);
        for (seed, (action, is_bound)) in (0..).zip(steps) {
            let before = harness.image.clone();
            let entropy = Entropy::from_number(seed);
            let mut exempt = Harness { image: before.clone(), history: Vec::new(), entropy, incarnations: 0 };
            act(&mut exempt, action.clone(), false);
            harness.entropy = Entropy::from_number(seed);
            act(&mut harness, action.clone(), is_bound);
            let is_refused = is_bound && !matches!(action, Action::Rule(_)) && is_worse(&before, &exempt.image);
            assert!(harness.image == if is_refused { before } else { exempt.image }, "{action:?}: {is_refused}");
        }
        let mut loaded = MetadataImage::default();
        records(&harness.image).for_each(|record| replay(&mut loaded, &record).unwrap());
        assert_eq!(loaded.guardrails(), harness.image.guardrails());
    }
}
