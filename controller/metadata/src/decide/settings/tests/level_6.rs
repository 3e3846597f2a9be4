//! The derived defaults and the shared retention.

use super::*;
use crate::decide::any_config::AnyConfig;
use crate::decide::features::FeatureRefusal;
use crate::decide::{Context, derived_defaults};
use crate::durability::Marks;
use crate::entropy::Entropy;
use crate::feature::SupportedFeatures;
use Durability::{Fsync, FsyncMajority};

impl Cluster {
    /// Three brokers at level 5 with these lines, and a topic `t` with this ISR.
    fn with_files(lines: [&[(&str, &str)]; 3], isr: &[i32]) -> Self {
        let mut cluster = Self::new(&[1, 2, 3]);
        for (id, lines) in (1..).zip(lines).chain([(8, &[][..]), (9, &[])]) {
            cluster.start(id, lines);
        }
        cluster.create_with_isr("t", isr);
        cluster
    }

    fn create_with_isr(&mut self, name: &str, isr: &[i32]) {
        let topic_id = Uuid::from_u128(500 + self.image.topics.len() as u128);
        self.apply(TopicRecord { name: name.into(), topic_id });
        let directories = vec![Uuid::ZERO; 3];
        let replicas = vec![1, 2, 3];
        self.apply(PartitionRecord {
            topic_id,
            replicas,
            isr: isr.to_vec(),
            leader: 1,
            directories,
            ..Default::default()
        });
    }

    fn start(&mut self, node_id: i32, lines: &[(&str, &str)]) {
        let lines = RETENTION.map(|setting| (setting.key, setting.default)).into_iter().chain(lines.iter().copied());
        let file = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let records = ReportSettings { node_id, file }.records(&self.image, &self.quorum);
        records.into_iter().for_each(|record| self.apply(record));
    }

    fn set(&mut self, resource: &ConfigResource, key: &str, value: Option<&str>) {
        let mut records = vec![config_record(resource, key, value.map(str::to_owned).as_ref())];
        records.extend(syncs::on_config_changes(&self.image, &TopicDefaults::default(), &records));
        records.into_iter().for_each(|record| self.apply(record));
    }

    fn raise(&mut self) -> Result<(), FeatureRefusal> {
        let records = derived_defaults::records(&Context {
            image: &self.image,
            validator: &AnyConfig,
            defaults: &TopicDefaults::default(),
            supported: &SupportedFeatures::current(),
            entropy: &mut Entropy::from_number(1),
        })?;
        self.apply(FormatLevelRecord { level: 6 });
        records.into_iter().for_each(|record| self.apply(record));
        Ok(())
    }

    fn rule(&self, topic: &str) -> (Durability, usize) {
        let policy = CommitPolicy::of(&self.image, topic);
        (policy.durability(3), policy.min_insync(3))
    }
}

#[test]
fn the_level_changes_only_what_no_operator_has_set() {
    for (line, expected) in [
        (&[][..], (FsyncMajority, 2)),
        (&[(MIN_ISR.key, "1")], (Fsync, 1)),
        (&[(DURABILITY.key, "fsync")], (Fsync, 2)),
        (&[(MIN_ISR.key, "3")], (Fsync, 3)),
    ] {
        let mut cluster = Cluster::with_files([&[], line, &[]], &[1, 2, 3]);
        assert_eq!(cluster.rule("t").0, Fsync);
        cluster.raise().unwrap();
        assert_eq!(cluster.rule("t"), expected, "{line:?}");
        cluster.start(1, &[]);
        assert_eq!(cluster.rule("t"), expected, "{line:?}, after a restart");
    }
}

#[test]
fn the_level_stops_no_writes() {
    let mut cluster = Cluster::with_files([&[]; 3], &[1]);
    assert_eq!(cluster.raise(), Err(FeatureRefusal::BelowMinIsr { partition: "t-0".into(), minimum: 2 }));
    cluster.set(&ConfigResource::topic("t"), MIN_ISR.key, Some("1"));
    assert_eq!(cluster.raise(), Ok(()));
}

#[test]
fn an_internal_topic_loses_only_the_minimum_that_goatq_wrote() {
    let [(shares, _), (transactions, key)] = STATE_MIN_ISRS;
    let mut cluster = Cluster::with_files([&[(key, "1")]; 3], &[1, 2, 3]);
    for topic in [shares, transactions] {
        cluster.create_with_isr(topic, &[1, 2]);
        cluster.set(&ConfigResource::topic(topic), MIN_ISR.key, Some("1"));
    }
    cluster.raise().unwrap();
    assert_eq!([shares, transactions].map(|topic| cluster.rule(topic).1), [2, 1]);
}

#[test]
fn an_unclean_setting_at_any_scope_is_a_change_of_the_syncs() {
    for resource in [ConfigResource::topic("t"), ConfigResource::broker(8), ConfigResource::all_brokers()] {
        let mut cluster = Cluster::with_files([&[]; 3], &[1, 2, 3]);
        cluster.raise().unwrap();
        let marks = |cluster: &Cluster| Marks::of(&cluster.image, (Uuid::from_u128(500), 0));
        assert!(marks(&cluster).is_empty());
        cluster.set(&resource, UNCLEAN_ELECTION.key, Some("TRUE"));
        assert_eq!(cluster.rule("t"), (Fsync, 2));
        assert_eq!(marks(&cluster).former_syncs(3), Some(2), "{resource:?}");
        cluster.set(&resource, UNCLEAN_ELECTION.key, None);
        assert_eq!(cluster.rule("t"), (FsyncMajority, 2));
    }
}

#[test]
fn retention_is_shared_once_the_brokers_agree() {
    let forever = &[(RETENTION_MS.key, "-1")][..];
    let mut cluster = Cluster::with_files([forever, forever, &[]], &[1, 2, 3]);
    let refusal = cluster.raise().unwrap_err().to_string();
    assert!(refusal.contains(r#"broker 1 has "-1" and broker 3 has "604800000""#), "{refusal}");
    cluster.start(3, forever);
    assert_eq!(RETENTION_MS.stored(&cluster.image), None);
    cluster.register(4, true);
    assert_eq!(cluster.raise(), Err(FeatureRefusal::NoSettings(4)));
    cluster.start(4, forever);
    cluster.raise().unwrap();
    cluster.register(5, false);
    for id in [5, 4, 3, 2] {
        cluster.start(id, &[]);
        assert_eq!(RETENTION_MS.stored(&cluster.image), Some("-1"));
    }
    cluster.start(1, &[]);
    assert_eq!(RETENTION_MS.stored(&cluster.image), Some(RETENTION_MS.default));
}

#[test]
fn the_level_overrules_no_dynamic_config_of_a_broker() {
    for (setting, own) in [(CLEANUP_POLICY, "compact"), (RETENTION_MS, "5000"), (RETENTION_BYTES, "1000000")] {
        let mut cluster = Cluster::with_files([&[]; 3], &[1, 2, 3]);
        cluster.set(&ConfigResource::broker(2), setting.key, Some(own));
        let refusal = cluster.raise().unwrap_err().to_string();
        assert!(refusal.contains(&format!("{}={own} of broker 2 would no longer apply", setting.key)), "{refusal}");
        cluster.set(&ConfigResource::all_brokers(), setting.key, Some(own));
        assert_eq!(cluster.raise(), Ok(()));
    }
    let mut cluster = Cluster::with_files([&[]; 3], &[1, 2, 3]);
    cluster.set(&ConfigResource::broker(2), RETENTION_MS.key, Some("-1"));
    assert_eq!(cluster.raise(), Ok(()));
}

#[test]
fn brokers_without_the_line_replace_the_others_and_delete_nothing() {
    let mut cluster = Cluster::with_files([&[(RETENTION_MS.key, "-1")]; 3], &[1, 2, 3]);
    cluster.raise().unwrap();
    cluster.register(4, false);
    cluster.start(4, &[]);
    for broker_id in 1..=3 {
        let broker_epoch = cluster.image.brokers.get(broker_id).unwrap().epoch;
        cluster.apply(UnregisterBrokerRecord { broker_id, broker_epoch });
    }
    cluster.start(4, &[]);
    assert_eq!(RETENTION_MS.stored(&cluster.image), Some("-1"));
    cluster.start(4, &[(RETENTION_MS.key, "1000")]);
    assert_eq!(RETENTION_MS.stored(&cluster.image), Some("1000"));
}

#[test]
fn each_cleanup_policy_deletes_what_the_other_keeps() {
    let deletes_earlier = |value, other| CLEANUP_POLICY.deletes_earlier(value, other);
    assert!(deletes_earlier("delete", "compact") && deletes_earlier("compact", "delete"));
    assert!(!deletes_earlier("compact", "compact,delete") && !deletes_earlier("", "delete"));
}
