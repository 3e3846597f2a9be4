//! What the balancer holds back, and what it cancels.

use super::*;
use crate::balance::own_moves::OwnMoves;
use crate::balance::safeguards::{BrokerProfile, Cause};

/// Twelve partitions of 100 bytes on three brokers, and an empty fourth.
struct Cluster {
    load: Load,
    profiles: BTreeMap<i32, BrokerProfile>,
    overrides: BTreeMap<String, String>,
}

impl Cluster {
    fn new(racks: [Option<u8>; 4]) -> Self {
        let partitions = (0..12).map(|at| partition("t", at, &[0, 1, 2].map(|step| (at + step) % 3 + 1), 100));
        let profiles = (1..=4).map(|id| (id, BrokerProfile::default())).collect();
        Self { load: load(&racks, partitions.collect()), profiles, overrides: BTreeMap::new() }
    }

    fn profile(&mut self, id: i32) -> &mut BrokerProfile {
        self.profiles.get_mut(&id).unwrap()
    }

    fn set(&mut self, id: i32, status: PlacementStatus) {
        self.load.brokers.get_mut(&id).unwrap().standing = status;
    }

    fn safeguards(&self) -> Safeguards {
        Safeguards::new(&self.load, self.profiles.clone(), [("t".into(), self.overrides.clone())].into())
    }

    fn plan(&self) -> (Plan, Vec<Hold>) {
        plan_safely(&self.load, &LeaderRacks::default(), &self.safeguards(), Goals::Even, &Limits::UNBOUNDED)
    }

    /// Returns how many replicas the fourth broker gets, and the holds.
    fn outcome(&self) -> (usize, Vec<(i32, Cause)>) {
        let (plan, holds) = self.plan();
        let moved = plan.changes.iter().filter(|change| change.to.contains(&4)).count();
        (moved, holds.into_iter().map(|hold| (hold.broker, hold.cause)).collect())
    }
}

#[test]
fn a_broker_keeps_headroom() {
    let older = BrokerProfile::default;
    for (profile, moved, cause) in [
        (older(), 9, None),
        (BrokerProfile { usable_bytes: Some(1200), ..older() }, 9, None),
        (BrokerProfile { usable_bytes: Some(950), ..older() }, 7, Some(Cause::Space)),
        (BrokerProfile { next_dir_bytes: Some(250), ..older() }, 2, Some(Cause::Space)),
        (BrokerProfile { max_replicas: Some(5), ..older() }, 5, Some(Cause::Descriptors)),
    ] {
        let mut cluster = Cluster::new([None; 4]);
        *cluster.profile(4) = profile;
        assert_eq!(cluster.outcome(), (moved, Vec::from_iter(cause.map(|cause| (4, cause)))));
    }
}

#[test]
fn a_drain_may_use_the_headroom_that_a_repair_leaves() {
    let mut cluster = Cluster::new([None; 4]);
    cluster.profile(4).usable_bytes = Some(1300);
    cluster.set(3, PlacementStatus::Lost);
    assert_eq!(cluster.outcome(), (10, vec![(4, Cause::Space)]));
    cluster.set(3, PlacementStatus::Drained);
    assert_eq!(cluster.outcome(), (12, vec![]));
    cluster.profile(4).usable_bytes = Some(1210);
    assert_eq!(cluster.outcome(), (11, vec![(4, Cause::Space)]));
}

#[test]
fn a_stricter_default_holds_back_the_topics_that_inherit_it() {
    for (key, old, new, is_held) in [
        ("retention.ms", "90", "7", true),
        ("retention.ms", "7", "90", false),
        ("retention.bytes", "-1", "7", true),
        ("retention.bytes", "7", "-1", false),
        ("cleanup.policy", "compact", "delete", true),
        ("cleanup.policy", "delete, compact", "compact", false),
        ("offsets.retention.minutes", "90", "7", false),
    ] {
        let mut cluster = Cluster::new([None; 4]);
        for (id, value) in (1..).zip([old, old, old, new]) {
            cluster.profile(id).defaults.insert(key.into(), value.into());
        }
        for status in [PlacementStatus::Serving, PlacementStatus::Lost, PlacementStatus::Drained] {
            cluster.set(3, status);
            let (moved, holds) = cluster.outcome();
            assert_eq!(moved == 0, is_held, "{key}={new}");
            assert_eq!(matches!(holds[..], [(4, Cause::StricterThan(..))]), is_held, "{holds:?}");
        }
        cluster.overrides.insert(key.into(), old.into());
        assert_eq!(cluster.outcome(), (12, vec![]));
    }
}

#[test]
fn a_follower_with_a_shorter_retention_is_not_made_leader() {
    let mut cluster = Cluster::new([None; 4]);
    cluster.load = load(&[None; 2], (0..4).map(|at| partition("t", at, &[1, 2], 0)).collect());
    assert_eq!(cluster.plan().0.changes.len(), 2);
    cluster.profile(1).defaults.insert("retention.ms".into(), "90".into());
    cluster.profile(2).defaults.insert("retention.ms".into(), "7".into());
    assert_eq!(cluster.plan().0.changes, []);
}

#[test]
fn only_a_drain_uses_a_broker_without_a_rack() {
    let mut cluster = Cluster::new([Some(1), Some(2), Some(3), None]);
    assert_eq!(cluster.outcome(), (0, vec![(4, Cause::NoRack)]));
    cluster.set(3, PlacementStatus::Lost);
    assert_eq!(cluster.outcome(), (0, vec![(4, Cause::NoRack)]));
    cluster.set(3, PlacementStatus::Drained);
    assert_eq!(cluster.outcome(), (12, vec![]));
}

#[test]
fn evening_waits_for_the_end_of_a_change() {
    assert_eq!(Cluster::new([Some(1), Some(2), None, Some(3)]).outcome(), (0, vec![(3, Cause::NoRack)]));
    let mut cluster = Cluster::new([None; 4]);
    cluster.set(3, PlacementStatus::Away);
    assert_eq!(cluster.outcome(), (0, vec![(3, Cause::Away)]));
    for id in [1, 4] {
        let mut cluster = Cluster::new([None; 4]);
        cluster.profiles.remove(&id);
        assert_eq!(cluster.outcome(), (0, vec![(id, Cause::Unreported)]));
    }
}

#[test]
fn only_a_serving_peer_can_report_a_broker_unreachable() {
    let mut cluster = Cluster::new([None; 4]);
    cluster.profile(3).unreachable.insert(4);
    assert_eq!(cluster.outcome(), (0, vec![(4, Cause::UnreachableFrom(3))]));
    cluster.set(3, PlacementStatus::Lost);
    assert_eq!(cluster.outcome(), (12, vec![]));
}

#[test]
fn the_balancer_cancels_only_its_own_moves() {
    let events: [fn(&mut Cluster); 3] = [
        |cluster| cluster.profile(4).usable_bytes = Some(10),
        |cluster| cluster.set(4, PlacementStatus::Lost),
        |cluster| cluster.set(3, PlacementStatus::Serving),
    ];
    for event in events {
        let mut cluster = Cluster::new([None; 4]);
        let mut own = OwnMoves::default();
        cluster.set(3, PlacementStatus::Lost);
        for change in &cluster.plan().0.changes[..3] {
            begin(&mut cluster.load, change);
            own.started(change, change.partition == 1);
        }
        own.release(&"t".into(), 2, false);
        let cancelled =
            |it: &Cluster| own.to_cancel(&it.load, &it.safeguards()).into_iter().map(|(it, _)| it.partition);
        assert_eq!(cancelled(&cluster).count(), 0);
        event(&mut cluster);
        assert_eq!(Vec::from_iter(cancelled(&cluster)), [0]);
    }
}

#[test]
fn a_repair_does_not_undo_a_move_whose_target_is_lost() {
    let mut cluster = Cluster::new([None; 4]);
    let moving =
        PartitionLoad { in_sync: vec![1, 2, 3], adding: vec![4], moving: true, ..partition("t", 0, &[1, 2, 4], 0) };
    cluster.load.partitions = vec![moving];
    cluster.set(4, PlacementStatus::Lost);
    assert_eq!(cluster.plan().0.changes, []);
}

#[test]
fn pauses_grow_while_cancellations_repeat() {
    let mut own = OwnMoves::default();
    for (start, end) in [(0, 60), (30, 60), (60, 180), (180, 420), (420, 900), (900, 1380), (5000, 5060)] {
        own.release(&"t".into(), 0, true);
        let paused = [start, end - 1, end].map(|now| own.is_paused(Duration::MAX, Duration::from_secs(now)));
        assert_eq!(paused, [true, true, false], "{start}");
    }
}

#[test]
fn a_broker_needs_the_listeners_that_clients_may_use() {
    let mut cluster = Cluster::new([None; 4]);
    (1..=3).for_each(|id| cluster.profile(id).listeners = Some(["APPS".into(), "NODES".into()].into()));
    assert_eq!(cluster.outcome(), (9, vec![]));
    cluster.profile(4).listeners = Some(["NODES".into()].into());
    assert_eq!(cluster.outcome(), (0, vec![(4, Cause::NoListener("APPS".into()))]));
}

#[test]
fn a_broker_needs_the_object_store_that_the_others_have() {
    let mut cluster = Cluster::new([None; 4]);
    cluster.profile(4).has_object_store = Some(false);
    assert_eq!(cluster.outcome(), (9, vec![]));
    (1..=3).for_each(|id| cluster.profile(id).has_object_store = Some(true));
    assert_eq!(cluster.outcome(), (0, vec![(4, Cause::NoObjectStore)]));
}

#[test]
fn a_command_drains_nothing_to_a_broker_whose_defaults_it_cannot_ask_for() {
    let mut cluster = Cluster::new([None; 4]);
    cluster.set(3, PlacementStatus::Drained);
    let mut safeguards = cluster.safeguards();
    safeguards.unreachable_by_client.insert(4);
    let (plan, holds) =
        plan_safely(&cluster.load, &LeaderRacks::default(), &safeguards, Goals::Repair, &Limits::UNBOUNDED);
    assert!(plan.changes.is_empty());
    assert_eq!(holds, [Hold { broker: 4, cause: Cause::UnreachableByClient }]);
}
