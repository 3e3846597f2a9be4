//! Elections under `fsync-majority`, and changes of the durability.

use goatq_metadata::decide::alter_partition::{AlterPartition, AlterPartitionError, NewIsr};
use goatq_metadata::decide::syncs::{ConfirmSyncs, SyncedReplica};
use goatq_metadata::durability::Marks;
use goatq_metadata::image::PartitionImage;
use goatq_protocol::Uuid;

use super::script::Harness;

/// Three brokers, and a topic `t` with one partition on all of them.
struct Cluster {
    harness: Harness,
    topic_id: Uuid,
    incarnations: u32,
}

impl Cluster {
    fn new(configs: &str) -> Self {
        let mut harness = Harness::default();
        harness.execute("cluster", &[("brokers".to_owned(), vec!["3".to_owned()])].into(), "");
        harness.execute("create", &[].into(), "t assign=0:1,2,3");
        let topic_id = harness.image.topics.id_of("t").unwrap();
        let mut cluster = Self { harness, topic_id, incarnations: 0 };
        cluster.run("alter", &format!("topic:t {configs}"));
        cluster
    }

    fn run(&mut self, directive: &str, input: &str) {
        self.harness.execute(directive, &[].into(), input);
    }

    /// Restarts a broker: after a crash, `in-order` or with an `other-disk`.
    fn restart(&mut self, id: i32, how: &str) {
        self.incarnations += 1;
        self.run("register", &format!("{id} incarnation={} {how}", self.incarnations));
    }

    fn crash_all(&mut self) {
        (1..=3).for_each(|id| self.restart(id, ""));
    }

    fn partition(&self) -> &PartitionImage {
        &self.harness.image.topics.any_by_id(&self.topic_id).unwrap().partitions[0]
    }

    fn marks(&self) -> Marks {
        Marks::of(&self.harness.image, (self.topic_id, 0))
    }

    fn epoch(&self, id: i32) -> i64 {
        self.harness.image.brokers.get(id).unwrap().epoch
    }

    fn propose(&mut self, broker_id: i32, isr: &[i32]) -> Option<AlterPartitionError> {
        let PartitionImage { leader_epoch, partition_epoch, .. } = *self.partition();
        let isr = isr.iter().map(|id| (*id, self.epoch(*id))).collect();
        let partitions = vec![NewIsr { topic_id: self.topic_id, partition: 0, leader_epoch, partition_epoch, isr }];
        let proposal = AlterPartition { broker_id, broker_epoch: self.epoch(broker_id), partitions };
        self.harness.submit(proposal).unwrap().remove(0).2.err()
    }

    fn confirmation(&self, id: i32) -> Option<ConfirmSyncs> {
        let changed_in = self.marks().change_to_confirm(self.partition(), id)?;
        let replicas = vec![SyncedReplica { topic_id: self.topic_id, partition: 0, changed_in }];
        Some(ConfirmSyncs { id, epoch: self.epoch(id), replicas })
    }

    fn confirm(&mut self, id: i32) {
        self.harness.submit(self.confirmation(id).unwrap()).unwrap();
    }
}

const MAJORITY: &str = "durability=fsync-majority";

#[test]
fn fsync_needs_no_marks_and_no_second_replica() {
    let mut cluster = Cluster::new("durability=fsync");
    cluster.crash_all();
    cluster.restart(1, "other-disk");
    assert_eq!((cluster.partition().leader, cluster.marks()), (3, Marks::default()));
}

#[test]
fn a_crashed_replica_leads_only_by_its_own_proposal() {
    let mut cluster = Cluster::new(MAJORITY);
    cluster.crash_all();
    cluster.restart(3, "in-order");
    cluster.run("alter", "topic:t durability=fsync");
    cluster.run("alter", &format!("topic:t {MAJORITY}"));
    (1..=3).for_each(|id| cluster.confirm(id));
    assert_eq!((cluster.partition().leader, &cluster.partition().elr[..]), (-1, &[2][..]));
    assert!(matches!(cluster.propose(1, &[1]), Some(AlterPartitionError::Invalid(_))));
    assert!(matches!(cluster.propose(2, &[2, 3]), Some(AlterPartitionError::Invalid(_))));
    assert_eq!(cluster.propose(2, &[2]), Some(AlterPartitionError::NewLeaderElected));
    assert_eq!((cluster.partition().leader, cluster.partition().unclean_epoch), (2, -1));
    assert!(cluster.marks().is_crashed(3) && !cluster.marks().is_crashed(2));
    assert_eq!(cluster.propose(2, &[2, 3]), None);
    assert_eq!(Marks::partitions(&cluster.harness.image).count(), 0);
}

#[test]
fn an_eligible_replica_without_a_mark_leads_first() {
    let mut cluster = Cluster::new(MAJORITY);
    cluster.restart(1, "");
    cluster.restart(2, "in-order");
    cluster.restart(3, "");
    assert_eq!(cluster.partition().leader, 2);
}

#[test]
fn the_elr_holds_until_the_effective_minimum_falls() {
    let mut cluster = Cluster::new(&format!("{MAJORITY} min.insync.replicas=2"));
    assert_eq!(cluster.propose(1, &[1]), None);
    cluster.run("alter", &format!("topic:t {MAJORITY} min.insync.replicas=1"));
    assert_eq!(cluster.partition().elr, [2, 3]);
    cluster.run("alter", "topic:t durability=fsync min.insync.replicas=1");
    assert!(cluster.partition().elr.is_empty());
}

#[test]
fn lossy_replicas_do_not_count_and_leave_an_unclean_election() {
    let mut cluster = Cluster::new(MAJORITY);
    cluster.crash_all();
    let quorums = |cluster: &Cluster| {
        [&[3][..], &[1, 3], &[2, 3], &[1, 2, 3]]
            .map(|present| cluster.marks().has_quorum(cluster.partition(), 3, |id| present.contains(&id)))
    };
    assert_eq!(quorums(&cluster), [false, true, true, true]);
    cluster.restart(1, "other-disk");
    assert_eq!(quorums(&cluster), [false, false, true, true]);
    cluster.run("lost", "2 partitions=t-0 suspected");
    assert_eq!(quorums(&cluster), [false, false, false, true]);
    cluster.restart(2, "other-disk");
    assert_eq!(quorums(&cluster), [false; 4]);
    cluster.harness.execute("elect", &[("unclean".to_owned(), Vec::new())].into(), "t-0");
    let partition = cluster.partition();
    assert_eq!((partition.leader, partition.unclean_epoch), (3, partition.leader_epoch));
    cluster.run("delete", "t");
    assert_eq!(Marks::partitions(&cluster.harness.image).count(), 0);
}

#[test]
fn a_crash_is_judged_by_page_cache_until_the_replica_has_confirmed_fsync() {
    let mut cluster = Cluster::new("durability=page-cache min.insync.replicas=3");
    cluster.run("alter", "topic:t durability=fsync min.insync.replicas=3");
    assert!(cluster.confirmation(2).is_none(), "the leader goes first");
    cluster.confirm(1);
    cluster.confirm(2);
    cluster.restart(2, "");
    cluster.restart(3, "");
    assert_eq!(cluster.partition().elr, [2]);
}

#[test]
fn a_confirmation_holds_only_for_its_change() {
    let mut cluster = Cluster::new(MAJORITY);
    cluster.run("alter", "topic:t durability=fsync");
    let delayed = cluster.confirmation(1).unwrap();
    cluster.run("alter", &format!("topic:t {MAJORITY}"));
    cluster.run("alter", "topic:t durability=fsync");
    cluster.harness.submit(delayed).unwrap();
    assert_eq!(cluster.marks().former_syncs(1), Some(2));
}

#[test]
fn replicas_are_removed_only_when_the_others_have_synced() {
    let mut cluster = Cluster::new(MAJORITY);
    cluster.run("reassign", "t-0 to=3");
    cluster.confirm(1);
    assert_eq!(cluster.partition().removing_replicas, [1, 2]);
    cluster.confirm(3);
    assert_eq!((&cluster.partition().replicas[..], cluster.partition().leader), (&[3][..], 3));
    assert_eq!(cluster.marks(), Marks::default());
}
