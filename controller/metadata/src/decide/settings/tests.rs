mod level_6;

use goatq_protocol::Uuid;

use super::*;
use crate::decide::configs::config_record;
use crate::record::{FormatLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord, UnregisterBrokerRecord};
use crate::replay::replay;

/// Nodes 8 and 9 are dedicated controllers.
struct Cluster {
    image: MetadataImage,
    quorum: Quorum,
}

impl Cluster {
    fn new(brokers: &[i32]) -> Self {
        let quorum = Quorum { voters: [8, 9].into(), ..Quorum::default() };
        let mut cluster = Self { image: MetadataImage::default(), quorum };
        cluster.apply(FormatLevelRecord { level: 5 });
        brokers.iter().for_each(|id| cluster.register(*id, false));
        cluster
    }

    fn apply(&mut self, record: impl Into<MetadataRecord>) {
        replay(&mut self.image, &record.into()).unwrap();
    }

    fn register(&mut self, broker_id: i32, fenced: bool) {
        let broker_epoch = self.image.next_broker_epoch;
        self.apply(RegisterBrokerRecord { broker_id, broker_epoch, fenced, ..Default::default() });
    }

    /// Creates a topic with broker 2 in its ELR.
    fn create(&mut self, name: &str) {
        self.create_led_by(name, 1);
    }

    fn create_led_by(&mut self, name: &str, leader: i32) {
        let topic_id = Uuid::from_u128(500 + self.image.topics.len() as u128);
        self.apply(TopicRecord { name: name.into(), topic_id });
        self.apply(PartitionRecord {
            topic_id,
            replicas: vec![1, 2],
            isr: vec![1],
            elr: vec![2],
            leader,
            directories: vec![Uuid::ZERO; 2],
            ..Default::default()
        });
    }

    fn has_elr(&self, name: &str) -> bool {
        !self.image.topics.by_name(name).unwrap().partitions[0].elr.is_empty()
    }

    /// Reports a file with one line or none, and returns the stored value.
    fn report(&mut self, node_id: i32, setting: Setting, value: Option<&str>) -> Option<&str> {
        let file = FileSettings::from_iter(value.map(|value| (setting.key.to_owned(), value.to_owned())));
        let report = ReportSettings { node_id, file };
        report.records(&self.image, &self.quorum).into_iter().for_each(|record| self.apply(record));
        assert_eq!(report.records(&self.image, &self.quorum), [], "the node would report again");
        setting.stored(&self.image)
    }
}

#[test]
fn a_new_cluster_takes_the_safest_value_in_any_order() {
    for (setting, weak, safe) in [(MIN_ISR, "2", "10"), (DURABILITY, "page-cache", "fsync")] {
        for [first, second] in [[weak, safe], [safe, weak]] {
            let mut cluster = Cluster::new(&[1]);
            assert_eq!(cluster.report(1, setting, Some(first)), Some(first));
            cluster.register(2, true);
            assert_eq!(cluster.report(2, setting, Some(second)), Some(safe));
        }
    }
}

#[test]
fn a_migration_waits_for_the_serving_brokers_and_takes_the_safest_value() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.register(3, true);
    cluster.create("t");
    assert_eq!(cluster.report(1, MIN_ISR, None), None);
    assert_eq!(cluster.report(2, MIN_ISR, Some("2")), Some("2"));
    assert!(!cluster.has_elr("t"), "its leader has acknowledged records alone");
    assert_eq!(cluster.report(3, MIN_ISR, Some("3")), Some("2"));
    assert_eq!(CommitPolicy::of(&cluster.image, "t").min_insync, Some(2));
}

#[test]
fn after_a_migration_the_safest_value_wins_in_any_order() {
    for [first, second] in [["1", "2"], ["2", "1"]] {
        let mut cluster = Cluster::new(&[]);
        cluster.register(1, true);
        cluster.register(2, true);
        cluster.create("t");
        assert_eq!(cluster.report(1, MIN_ISR, Some(first)), Some(first));
        assert_eq!(cluster.report(2, MIN_ISR, Some(second)), Some("2"));
    }
}

#[test]
fn a_higher_minimum_keeps_the_elrs() {
    let mut cluster = Cluster::new(&[1, 2]);
    for id in [1, 2, 8, 9] {
        cluster.report(id, MIN_ISR, Some("2"));
    }
    cluster.create("t");
    cluster.report(1, MIN_ISR, Some("3"));
    assert_eq!(cluster.report(2, MIN_ISR, Some("3")), Some("3"));
    assert!(cluster.has_elr("t"));
}

#[test]
fn a_rolling_change_applies_with_the_last_broker_and_clears_the_affected_elrs() {
    let mut cluster = Cluster::new(&[1, 2]);
    for id in [1, 2, 8, 9] {
        cluster.report(id, MIN_ISR, Some("2"));
    }
    cluster.create("inherits");
    cluster.create("own");
    cluster.create_led_by("offline", -1);
    cluster.apply(config_record(&ConfigResource::topic("own"), MIN_ISR.key, Some(&"2".to_owned())));
    assert_eq!(cluster.report(1, MIN_ISR, None), Some("2"));
    assert!(cluster.has_elr("inherits"));
    assert_eq!(cluster.report(2, MIN_ISR, Some("1")), Some("1"));
    assert!(!cluster.has_elr("inherits") && cluster.has_elr("own") && cluster.has_elr("offline"));
    cluster.apply(config_record(&ConfigResource::all_brokers(), MIN_ISR.key, Some(&"3".to_owned())));
    assert_eq!(CommitPolicy::of(&cluster.image, "inherits").min_insync, Some(3));
}

#[test]
fn a_broker_that_is_down_counts_until_it_is_unregistered() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.report(1, MIN_ISR, Some("2"));
    cluster.report(2, MIN_ISR, Some("2"));
    cluster.register(2, true);
    assert_eq!(cluster.report(1, MIN_ISR, None), Some("2"));
    let broker_epoch = cluster.image.brokers.get(2).unwrap().epoch;
    cluster.apply(UnregisterBrokerRecord { broker_id: 2, broker_epoch });
    assert_eq!(cluster.report(1, MIN_ISR, None), Some("1"));
    assert!(reported(&cluster.image).into_keys().eq([1]));
}

#[test]
fn unclean_elections_need_every_voter_and_no_broker() {
    let mut cluster = Cluster::new(&[1]);
    cluster.report(1, UNCLEAN_ELECTION, None);
    assert_eq!(cluster.report(8, UNCLEAN_ELECTION, Some("true")), None);
    assert_eq!(cluster.report(9, UNCLEAN_ELECTION, None), Some("false"));
    assert_eq!(cluster.report(9, UNCLEAN_ELECTION, Some("true")), Some("true"));
}
