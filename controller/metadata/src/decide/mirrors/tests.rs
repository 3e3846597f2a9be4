use super::*;
use crate::decide::any_config::AnyConfig;
use crate::decide::configs::ConfigOperation;
use crate::decide::guardrails::{Bounds, ChangeGuardrails};
use crate::decide::topics::{DeleteTopics, TopicReference};
use crate::decide::{TopicDefaults, acls::CreateAcls};
use crate::entropy::Entropy;
use crate::feature::SupportedFeatures;
use crate::image::{AclOperation, PatternType, ResourceType, records};
use crate::record::{FormatLevelRecord, RegisterBrokerRecord, SourceProperty};
use crate::replay::replay;

struct Cluster {
    image: MetadataImage,
    entropy: Entropy,
}

impl Cluster {
    fn with_mirror() -> Self {
        let mut cluster = Self { image: MetadataImage::default(), entropy: Entropy::from_seed([1; 32]) };
        let properties = vec![SourceProperty { key: "ssl.key.password".into(), value: "s3cret".into() }];
        let mirror =
            MirrorRecord { name: "m".into(), source_cluster_id: "other".into(), properties, ..Default::default() };
        let create = CreateMirror { mirror, replace: false, validate_only: false };
        let broker = RegisterBrokerRecord { fenced: false, log_dirs: vec![Uuid::from_u128(500)], ..Default::default() };
        replay(&mut cluster.image, &broker.into()).unwrap();
        replay(&mut cluster.image, &FormatLevelRecord { level: 5 }.into()).unwrap();
        cluster.run(create).unwrap();
        cluster
    }

    /// Applies a command, and checks that a snapshot restores the result.
    fn run<C: Command>(&mut self, command: C) -> C::Response {
        let (defaults, supported) = (&TopicDefaults::default(), &SupportedFeatures::new([]));
        let decision = command.decide(&mut Context {
            image: &self.image,
            validator: &AnyConfig,
            defaults,
            supported,
            entropy: &mut self.entropy,
        });
        decision.records.iter().for_each(|record| replay(&mut self.image, record).unwrap());
        let mut restored = MetadataImage::default();
        records(&self.image).for_each(|record| replay(&mut restored, &record).unwrap());
        assert_eq!(restored, self.image);
        assert!(!format!("{restored:?}").contains("s3cret"));
        decision.response
    }

    fn change(&mut self, change: MirrorChange) -> Result<Vec<String>, MirrorChangeError> {
        self.run(ChangeMirror { mirror_id: self.image.topics.mirrors().by_name("m").unwrap().id, change })
    }

    fn add(&mut self, name: &str) -> Option<Uuid> {
        assert_eq!(self.change(MirrorChange::AddTopics(vec![(NewTopic::named(name), Uuid::ZERO)])), Ok(vec![]));
        self.image.topics.id_of(name)
    }
}

#[test]
fn a_promoted_topic_is_out_of_the_mirrors_reach() {
    let mut cluster = Cluster::with_mirror();
    let (a, _) = (cluster.add("a").unwrap(), cluster.add("b"));
    let promote = |id, whole| MirrorChange::Promote { topics: vec![(id, vec![41])], whole };
    assert_eq!(cluster.change(promote(a, true)), Err(MirrorChangeError::TopicsChanged));
    cluster.change(promote(a, false)).unwrap();
    assert_eq!(cluster.image.topics.by_id(&a).unwrap().partitions[0].leader_epoch, 42);

    let before = cluster.image.clone();
    let set = ConfigChange { key: "k".into(), operation: ConfigOperation::Set, value: Some("v".into()) };
    cluster.change(MirrorChange::Configure(vec![(ConfigResource::topic("a"), vec![set])])).unwrap();
    cluster
        .change(MirrorChange::AddPartitions(vec![MorePartitions { name: "a".into(), count: 2, assignments: None }]))
        .unwrap();
    assert_eq!(cluster.image, before);

    cluster.run(DeleteTopics { topics: vec![TopicReference::name("a"), TopicReference::name("b")] });
    assert_eq!(cluster.add("a"), None);
    let b = cluster.add("b").unwrap();
    cluster.change(promote(b, true)).unwrap();
    assert_eq!(cluster.image.topics.mirrors().by_name("m").unwrap().properties, []);
    cluster.change(MirrorChange::Delete { topics: true }).unwrap();
    assert_eq!(cluster.image.topics.id_of("b"), Some(b));
}

fn acl(name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        resource_name: name.into(),
        pattern_type: PatternType::Literal,
        principal: "User:a".into(),
        host: "*".into(),
        operation: AclOperation::Read,
        allows: true,
    }
}

#[test]
fn a_mirror_deletes_only_its_own_acls() {
    let mut cluster = Cluster::with_mirror();
    cluster.run(CreateAcls { acls: vec![acl("local")] }).unwrap();
    for add in [true, false] {
        cluster.change(MirrorChange::Acls(vec![(acl("local"), add), (acl("copied"), add)])).unwrap();
        assert_eq!(["local", "copied"].map(|name| cluster.image.acls.contains(&acl(name))), [true, add]);
    }
}

#[test]
fn a_stale_broker_cannot_change_the_access_to_a_promoted_topic() {
    let mut cluster = Cluster::with_mirror();
    let id = cluster.add("a").unwrap();
    cluster.change(MirrorChange::Acls(vec![(acl("*"), true)])).unwrap();
    cluster.change(MirrorChange::Promote { topics: vec![(id, vec![0])], whole: false }).unwrap();
    let before = cluster.image.clone();
    let prefixed = Acl { pattern_type: PatternType::Prefixed, ..acl("a") };
    cluster.change(MirrorChange::Acls(vec![(acl("*"), false), (acl("a"), true), (prefixed, true)])).unwrap();
    assert_eq!(cluster.image, before);
    cluster.run(CreateAcls { acls: vec![acl("a")] }).unwrap();
    cluster.change(MirrorChange::Acls(vec![(acl("*"), false)])).unwrap();
    assert_eq!(Vec::from_iter(cluster.image.acls.iter()), [&acl("a")]);
}

#[test]
fn a_stale_broker_cannot_change_who_has_a_role_on_a_promoted_topic() {
    let mut cluster = Cluster::with_mirror();
    replay(&mut cluster.image, &FormatLevelRecord { level: 6 }.into()).unwrap();
    let id = cluster.add("a").unwrap();
    let member = Acl::membership("r", "User:a");
    let of_role = Acl { principal: "Role:r".into(), ..acl("*") };
    cluster.change(MirrorChange::Acls(vec![(member.clone(), true), (of_role, true)])).unwrap();
    cluster.change(MirrorChange::Promote { topics: vec![(id, vec![0])], whole: false }).unwrap();
    let before = cluster.image.clone();
    cluster.change(MirrorChange::Acls(vec![(member.clone(), false), (Acl::membership("r", "User:b"), true)])).unwrap();
    assert_eq!(cluster.image, before);
    cluster.run(CreateAcls { acls: vec![acl("a")] }).unwrap();
    cluster.change(MirrorChange::Acls(vec![(member.clone(), false)])).unwrap();
    assert!(!cluster.image.acls.contains(&member));
}

#[test]
fn a_mirror_changes_only_the_guardrails_that_are_as_it_copied_them() {
    let mut cluster = Cluster::with_mirror();
    let rules = |rules: &[(&str, u64)]| {
        let bounds = |most: &u64| Bounds { max_partitions: Some(*most), ..Bounds::default() };
        Vec::from_iter(rules.iter().map(|(prefix, most)| Guardrail { prefix: (*prefix).into(), bounds: bounds(most) }))
    };
    let first = MirrorChange::Guardrails(rules(&[("", 1), ("changed", 1), ("deleted", 1), ("ends", 1), ("own", 1)]));
    assert!(cluster.change(first.clone()).unwrap()[0].contains("goatq cluster upgrade"));
    replay(&mut cluster.image, &FormatLevelRecord { level: 6 }.into()).unwrap();
    cluster.run(ChangeGuardrails { set: rules(&[("own", 9)]), delete: Vec::new() }).unwrap();
    cluster.change(first).unwrap();
    cluster.run(ChangeGuardrails { set: rules(&[("changed", 9)]), delete: vec!["deleted".into()] }).unwrap();
    cluster.change(MirrorChange::Guardrails(rules(&[("", 2), ("deleted", 2), ("own", 2)]))).unwrap();
    assert_eq!(cluster.image.guardrails(), rules(&[("", 2), ("changed", 9), ("own", 9)]));
    cluster.change(MirrorChange::TakeOverGuardrails(rules(&[("own", 9)]))).unwrap();
    cluster.change(MirrorChange::Guardrails(rules(&[("", 2)]))).unwrap();
    cluster.change(MirrorChange::Delete { topics: false }).unwrap();
    assert_eq!(cluster.image.guardrails(), rules(&[("", 2), ("changed", 9)]));
    assert_eq!(cluster.image.annotations().iter().count(), 2);
}

#[test]
fn gaps_stay_bounded_and_go_with_their_topics() {
    let mut cluster = Cluster::with_mirror();
    let (a, b) = (cluster.add("a").unwrap(), cluster.add("b").unwrap());
    let add = |topic_id, range| {
        let mut gaps = Gaps::default();
        gaps.add(range);
        MirrorChange::Gaps(vec![(topic_id, 0, GapChange::Add(gaps))])
    };
    for range in (0..9).map(|index| 10 * index..10 * index + 1).chain([80..82, 82..85]) {
        cluster.change(add(a, range)).unwrap();
    }
    let mirror_id = cluster.image.topics.mirrors().by_name("m").unwrap().id;
    let shown = |cluster: &Cluster| Gaps::recorded(&cluster.image, mirror_id, a, 0).unwrap().to_string();
    assert_eq!(shown(&cluster), "deleted offset(s) 0 to 10, 20, 30, 40, 50, 60, 70, 80 to 84");
    cluster.change(MirrorChange::Gaps(vec![(a, 0, GapChange::RemoveUpTo(84))])).unwrap();
    assert_eq!(shown(&cluster), "deleted offset(s) 80 to 84");
    let caught_up = CaughtUp { time_ms: 1, end_offset: 90 };
    cluster.change(MirrorChange::Gaps(vec![(a, 0, GapChange::Add(caught_up.into()))])).unwrap();
    cluster.change(add(a, 95..96)).unwrap();
    assert_eq!(shown(&cluster), "deleted offset(s) 80 to 84, 95");
    assert_eq!(Gaps::recorded(&cluster.image, mirror_id, a, 0).unwrap().caught_up(), Some(caught_up));
    cluster.change(add(b, 0..1)).unwrap();
    cluster.run(DeleteTopics { topics: vec![TopicReference::name("b")] });
    cluster.change(MirrorChange::Promote { topics: vec![(a, vec![0])], whole: false }).unwrap();
    assert_eq!(cluster.image.annotations().iter().count(), 0);
}

#[test]
fn only_an_unfinished_reversal_rewinds_a_read_only_topic() {
    let mut cluster = Cluster::with_mirror();
    let topic_id = cluster.add("a").unwrap();
    let reclaim = MirrorChange::Reclaim(vec![reversal::Reclaimed {
        topic_id,
        source_topic_id: Uuid::ZERO,
        rewinds: [(0, 7)].into(),
        behind_since_ms: None,
    }]);
    assert_eq!(cluster.change(reclaim.clone()), Err(MirrorChangeError::TopicsChanged));
    let mut mirror = MirrorRecord::clone(cluster.image.topics.mirrors().by_name("m").unwrap());
    mirror.properties.push(SourceProperty { key: reversal::UNFINISHED.into(), value: "".into() });
    cluster.run(CreateMirror { mirror, replace: true, validate_only: false }).unwrap();
    cluster.change(reclaim).unwrap();
    let rewind = reversal::Rewind::of(&cluster.image, topic_id, 0).unwrap();
    assert_eq!((rewind.offset, rewind.leader_epoch), (7, 1));
    assert!(cluster.image.topics.by_id(&topic_id).unwrap().partition(0).unwrap().leader_epoch >= 1);
}

#[test]
fn an_unreadable_annotation_does_not_look_absent() {
    let mut cluster = Cluster::with_mirror();
    let topic_id = cluster.add("a").unwrap();
    let mirror_id = cluster.image.topics.mirrors().by_name("m").unwrap().id;
    let key = format!("{topic_id}/0");
    for subject in [&*format!("mirror-gaps/{mirror_id}"), "log-start", "mirror-origin"] {
        replay(&mut cluster.image, &crate::record::annotation(subject, &key, Some("?"))).unwrap();
    }
    assert_eq!(
        crate::decide::unreadable_annotations(&cluster.image),
        [format!("log-start/{key}"), format!("mirror-gaps/{mirror_id}/{key}"), format!("mirror-origin/{key}")]
    );
    assert_eq!(reversal::unreadable_promotions(&cluster.image), [format!("mirror-origin/{key}")]);
    let gaps = Gaps::recorded(&cluster.image, mirror_id, topic_id, 0).unwrap();
    assert!(gaps.to_string().contains("unreadable"));
    cluster.change(MirrorChange::Gaps(vec![(topic_id, 0, GapChange::RemoveUpTo(gaps.end().unwrap()))])).unwrap();
    assert!(Gaps::recorded(&cluster.image, mirror_id, topic_id, 0).unwrap().is_empty());
}
