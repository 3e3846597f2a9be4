use std::time::Duration;

use proptest::prelude::*;

use super::*;

mod safety;

fn broker(rack: Option<u8>, standing: PlacementStatus) -> BrokerLoad {
    BrokerLoad { rack: rack.map(|rack| format!("rack-{rack}").into()), standing, free_bytes: None }
}

fn partition(topic: &str, number: i32, replicas: &[i32], bytes: u64) -> PartitionLoad {
    PartitionLoad {
        topic: topic.to_owned().into(),
        partition: number,
        replicas: replicas.to_vec(),
        in_sync: replicas.to_vec(),
        leader: replicas.first().copied().unwrap_or(-1),
        adding: Vec::new(),
        moving: false,
        bytes,
    }
}

fn load(racks: &[Option<u8>], partitions: Vec<PartitionLoad>) -> Load {
    let brokers = (1..).zip(racks).map(|(id, rack)| (id, broker(*rack, PlacementStatus::Serving)));
    Load { brokers: brokers.collect(), partitions }
}

fn at<'a>(load: &'a mut Load, change: &ReplicaChange) -> &'a mut PartitionLoad {
    let same = |one: &&mut PartitionLoad| one.topic == change.topic && one.partition == change.partition;
    load.partitions.iter_mut().find(same).unwrap()
}

/// Starts a reassignment; as in the image, the target replicas are visible immediately.
fn begin(load: &mut Load, change: &ReplicaChange) {
    assert_eq!(change.from.len(), change.to.len(), "{change:?}");
    assert_eq!(change.to.iter().collect::<BTreeSet<_>>().len(), change.to.len(), "{change:?}");
    let partition = at(load, change);
    assert_eq!(partition.replicas, change.from);
    partition.replicas.clone_from(&change.to);
    partition.adding = change.to.iter().copied().filter(|id| !change.from.contains(id)).collect();
    partition.moving = !change.is_order();
}

fn end(partition: &mut PartitionLoad) {
    partition.in_sync.clone_from(&partition.replicas);
    partition.leader = partition.replicas.first().copied().unwrap_or(-1);
    partition.adding.clear();
    partition.moving = false;
}

/// Plans and executes until no changes remain. Returns the number of replicas moved.
fn converge(load: &mut Load, limits: &Limits) -> usize {
    let mut moved = 0;
    for _ in 0..10_000 {
        let plan = plan(load, Goals::Even, limits);
        if plan.changes.is_empty() {
            return moved;
        }
        assert!(plan.changes.len() <= limits.changes);
        for change in &plan.changes {
            begin(load, change);
            moved += at(load, change).adding.len();
            end(at(load, change));
        }
    }
    panic!("balancing did not converge: {load:?}");
}

fn racks_of(load: &Load, replicas: &[i32]) -> usize {
    let rack = |id: &i32| load.brokers.get(id).and_then(|broker| broker.rack.clone());
    replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
}

/// Returns the minimum and maximum per-broker total.
fn min_max(load: &Load, members: &[i32], count: impl Fn(&PartitionLoad, i32) -> u64) -> (u64, u64) {
    let of = |id: &i32| load.partitions.iter().map(|partition| count(partition, *id)).sum::<u64>();
    let counts: Vec<u64> = members.iter().map(of).collect();
    (counts.iter().copied().min().unwrap_or(0), counts.iter().copied().max().unwrap_or(0))
}

fn holds(partition: &PartitionLoad, id: i32) -> u64 {
    u64::from(partition.replicas.contains(&id))
}

fn prefers(partition: &PartitionLoad, id: i32) -> u64 {
    u64::from(partition.replicas.first() == Some(&id))
}

const EXACT: Limits = Limits { changes: 7, per_broker: 3, spread_percent: 0, bytes_percent: 20, bytes_floor: 1_000 };

/// Generates brokers with random racks and statuses, and randomly placed partitions.
fn clusters() -> impl Strategy<Value = Load> {
    let standing = prop_oneof![
        8 => Just(PlacementStatus::Serving),
        1 => Just(PlacementStatus::Cordoned),
        1 => Just(PlacementStatus::Away),
        1 => Just(PlacementStatus::Lost),
        1 => Just(PlacementStatus::Drained),
    ];
    let brokers = prop::collection::vec((prop::option::of(0..3u8), standing), 1..9);
    let partitions = prop::collection::vec((0..3usize, 1..4usize, any::<u64>(), 0..100_000u64), 0..40);
    (brokers, partitions).prop_map(|(brokers, partitions)| {
        let count = brokers.len();
        let partitions = (0..).zip(partitions).map(|(number, (topic, factor, seed, bytes))| {
            let mut ids: Vec<i32> = (1..=i32::try_from(count).unwrap()).collect();
            crate::entropy::Entropy::from_number(seed).shuffle(&mut ids);
            ids.truncate(factor);
            partition(&format!("t{topic}"), number, &ids, bytes)
        });
        let partitions = partitions.collect();
        let brokers = (1..).zip(brokers).map(|(id, (rack, standing))| (id, broker(rack, standing)));
        Load { brokers: brokers.collect(), partitions }
    })
}

proptest! {
    #[test]
    fn rebalancing_converges_without_loss(mut load in clusters()) {
        let before = load.clone();
        let moved = converge(&mut load, &EXACT);
        prop_assert!(moved <= 4 * before.partitions.iter().map(|one| one.replicas.len()).sum::<usize>() + 40);
        let serving: Vec<i32> = (1..).zip(load.brokers.values())
            .filter(|(_, broker)| broker.standing == PlacementStatus::Serving).map(|(id, _)| id).collect();
        let stuck = plan(&load, Goals::Even, &EXACT).stuck;
        for (old, new) in before.partitions.iter().zip(&load.partitions) {
            prop_assert_eq!(old.replicas.len(), new.replicas.len());
            let of = |partition: &PartitionLoad, standing| {
                let has = |id: &&i32| load.brokers[*id].standing == standing;
                partition.replicas.iter().filter(has).copied().collect::<BTreeSet<_>>()
            };
            // Only serving brokers gain replicas. Lost and drained brokers end up empty, unless no other broker can
            // take a replica.
            for standing in [PlacementStatus::Cordoned, PlacementStatus::Away, PlacementStatus::Lost, PlacementStatus::Drained] {
                prop_assert!(of(new, standing).is_subset(&of(old, standing)), "{:?} -> {:?}", old, new);
            }
            let left = of(new, PlacementStatus::Lost).len() + of(new, PlacementStatus::Drained).len();
            let reported_stuck = stuck.iter().any(|(topic, number, _)| *topic == new.topic && *number == new.partition);
            prop_assert_eq!(left > 0, reported_stuck);
            prop_assert!(left == 0 || serving.iter().all(|id| new.replicas.contains(id)));
            if left == 0 && of(old, PlacementStatus::Lost).is_empty() && of(old, PlacementStatus::Drained).is_empty() {
                prop_assert!(racks_of(&load, &new.replicas) >= racks_of(&load, &old.replicas));
            }
        }
    }

    #[test]
    fn brokers_without_racks_become_balanced(
        brokers in 2..8usize, seed: u64, partitions in 0..60i32, factor in 1..4usize, together: bool,
    ) {
        prop_assume!(factor <= brokers);
        let mut entropy = crate::entropy::Entropy::from_number(seed);
        let partitions = (0..partitions).map(|number| {
            let mut ids: Vec<i32> = (1..=i32::try_from(brokers).unwrap()).collect();
            if !together { entropy.shuffle(&mut ids) }
            ids.truncate(factor);
            partition("t", number, &ids, 0)
        });
        let mut load = load(&vec![None; brokers], partitions.collect());
        converge(&mut load, &EXACT);
        let members: Vec<i32> = load.brokers.keys().copied().collect();
        let (least, most) = min_max(&load, &members, holds);
        prop_assert!(most - least <= 1, "{} to {} replicas", least, most);
        let (least, most) = min_max(&load, &members, prefers);
        prop_assert!(most - least <= 1, "{} to {} leaders", least, most);
    }

    #[test]
    fn brokers_of_equal_racks_become_balanced(racks in 2..4u8, per_rack in 1..4u8, seed: u64, partitions in 0..40i32) {
        let of: Vec<_> = (0..racks * per_rack).map(|at| Some(at % racks)).collect();
        let mut entropy = crate::entropy::Entropy::from_number(seed);
        let factor = usize::from(racks);
        let partitions = (0..partitions).map(|number| {
            let mut ids: Vec<i32> = (1..=i32::try_from(of.len()).unwrap()).collect();
            entropy.shuffle(&mut ids);
            ids.truncate(factor);
            partition("t", number, &ids, 0)
        });
        let mut load = load(&of, partitions.collect());
        converge(&mut load, &EXACT);
        prop_assert!(load.partitions.iter().all(|partition| racks_of(&load, &partition.replicas) == factor));
        let members: Vec<i32> = load.brokers.keys().copied().collect();
        let (least, most) = min_max(&load, &members, holds);
        prop_assert!(most - least <= 1, "{} to {} replicas", least, most);
    }

    /// Moves complete in any order or not at all while brokers come and go. Once that stops, the cluster converges.
    #[test]
    fn rebalancing_tolerates_concurrent_changes(
        mut load in clusters(),
        events in prop::collection::vec((0..4u8, any::<prop::sample::Index>()), 0..40),
    ) {
        let count = load.partitions.len();
        for (what, which) in events {
            if load.brokers.is_empty() || load.partitions.is_empty() {
                return Ok(());
            }
            let id = i32::try_from(which.index(load.brokers.len())).unwrap() + 1;
            match what {
                0 => end(&mut load.partitions[which.index(count)]),
                1 => {
                    let broker = load.brokers.get_mut(&id).unwrap();
                    broker.standing = match broker.standing {
                        PlacementStatus::Serving => PlacementStatus::Away,
                        PlacementStatus::Away => PlacementStatus::Lost,
                        _ => PlacementStatus::Serving,
                    };
                }
                _ => {
                    for change in plan(&load, Goals::Even, &EXACT).changes {
                        begin(&mut load, &change);
                    }
                }
            }
            let busy = |id: i32| load.partitions.iter().filter(|partition| partition.adding.contains(&id)).count();
            prop_assert!(load.brokers.keys().all(|id| busy(*id) <= EXACT.per_broker));
        }
        load.partitions.iter_mut().for_each(end);
        converge(&mut load, &EXACT);
    }
}

#[test]
fn an_empty_broker_gets_its_share_of_each_topic() {
    let of = |topic: &str, count: i32| -> Vec<_> {
        (0..count).map(|number| partition(topic, number, &[number % 3 + 1, (number + 1) % 3 + 1], 10)).collect()
    };
    let mut load = load(&[None; 4], [of("a", 24), of("b", 12)].concat());
    let moved = converge(&mut load, &Limits { changes: 5, ..EXACT });
    assert_eq!(moved, 18, "only the empty broker's share of replicas moves");
    for (topic, share) in [("a", 12), ("b", 6)] {
        let of_topic = load.partitions.iter().filter(|partition| *partition.topic == *topic);
        assert_eq!(of_topic.filter(|partition| partition.replicas.contains(&4)).count(), share);
    }
    assert_eq!(min_max(&load, &[1, 2, 3, 4], prefers), (9, 9));
}

#[test]
fn a_drained_broker_is_empty_in_the_end_and_a_lost_one_too() {
    let partitions = (0..30).map(|number| partition("t", number, &[number % 4 + 1, (number + 1) % 4 + 1], 0));
    let mut load = load(&[None; 4], partitions.collect());
    for standing in [PlacementStatus::Drained, PlacementStatus::Lost] {
        load.brokers.get_mut(&2).unwrap().standing = standing;
        converge(&mut load, &EXACT);
        assert_eq!(min_max(&load, &[2], holds), (0, 0));
        assert_eq!(min_max(&load, &[1, 3, 4], holds), (20, 20));
        load.brokers.get_mut(&2).unwrap().standing = PlacementStatus::Serving;
        converge(&mut load, &EXACT);
        assert_eq!(min_max(&load, &[1, 2, 3, 4], holds), (15, 15));
    }
    // An unregistered broker counts as lost immediately.
    load.brokers.remove(&3);
    converge(&mut load, &EXACT);
    assert_eq!(min_max(&load, &[1, 2, 4], holds), (20, 20));
}

#[test]
fn large_partition_is_swapped_with_a_small_one() {
    let sizes = [9_000, 8_000, 100, 200];
    let partitions = (0..).zip(sizes).map(|(number, bytes)| partition("t", number, &[number / 2 + 1], bytes));
    let mut load = load(&[None; 2], partitions.collect());
    let plan = plan(&load, Goals::Even, &EXACT);
    assert!(plan.changes.iter().all(|change| matches!(change.reason, Reason::Bytes { most: (1, 17_000), .. })));
    converge(&mut load, &EXACT);
    let bytes = |partition: &PartitionLoad, id| holds(partition, id) * partition.bytes;
    assert_eq!(min_max(&load, &[1, 2], bytes), (8_200, 9_100));
    assert_eq!(min_max(&load, &[1, 2], holds), (2, 2));
}

#[test]
fn oversized_or_leaderless_partitions_are_reported_as_stuck() {
    let mut load = load(&[None; 2], vec![partition("t", 0, &[1], 500), partition("t", 1, &[1], 10)]);
    load.brokers.get_mut(&1).unwrap().standing = PlacementStatus::Drained;
    load.brokers.get_mut(&2).unwrap().free_bytes = Some(400);
    let planned = plan(&load, Goals::Repair, &EXACT);
    assert_eq!(
        planned.changes.iter().map(|change| (change.partition, &*change.to)).collect::<Vec<_>>(),
        [(1, &[2][..])]
    );
    assert_eq!(planned.stuck, [("t".into(), 0, Reason::Drained(1))]);
    load.brokers.get_mut(&2).unwrap().free_bytes = None;
    load.partitions[0].leader = -1;
    assert_eq!(plan(&load, Goals::Repair, &EXACT).stuck, [("t".into(), 0, Reason::Drained(1))]);
}

#[test]
fn repair_mode_does_not_rebalance() {
    let load = load(&[None; 2], (0..10).map(|number| partition("t", number, &[1], 0)).collect());
    assert_eq!(plan(&load, Goals::Repair, &EXACT), Plan::default());
    let all = plan(&load, Goals::Even, &Limits::UNBOUNDED);
    assert_eq!(all.changes.len(), 5);
    assert_eq!(all.changes[0].reason.to_string(), "broker 1 has 10 replicas, broker 2 has 0");
}

mod turns {
    use super::*;
    use crate::{
        record::{BrokerChangeRecord, RegisterBrokerRecord},
        replay::replay,
    };

    fn image(brokers: &[(i32, bool)]) -> MetadataImage {
        let mut image = MetadataImage::default();
        for (id, fenced) in brokers {
            let record = RegisterBrokerRecord { broker_id: *id, fenced: *fenced, ..Default::default() };
            replay(&mut image, &record.into()).unwrap();
        }
        image
    }

    fn fence(image: &mut MetadataImage, id: i32, fenced: i8) {
        let record = BrokerChangeRecord { broker_id: id, broker_epoch: 0, fenced, ..Default::default() };
        replay(image, &record.into()).unwrap();
        image.changed_index += 1;
    }

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn broker_is_lost_after_the_repair_delay() {
        let settings = BalanceSettings { repair_delay: s(60), ..BalanceSettings::default() };
        let (mut schedule, mut image) = (BalanceSchedule::default(), image(&[(1, false), (2, false)]));
        let first = schedule.poll(&image, &settings, s(1));
        assert_eq!(
            (first.goals, first.leaders),
            (Some(Goals::Repair), false),
            "a new controller checks for unfinished repairs"
        );
        schedule.planned(&image, &settings, 0, false, s(1));
        fence(&mut image, 2, 1);
        assert_eq!(schedule.poll(&image, &settings, s(10)), DueWork::default());
        assert_eq!(schedule.next_wakeup(&settings, s(10)), s(70));
        assert_eq!(schedule.poll(&image, &settings, s(69)), DueWork::default());
        let lost = schedule.poll(&image, &settings, s(70));
        assert_eq!((lost.lost.clone(), lost.goals), (BTreeSet::from([2]), Some(Goals::Repair)));
        // The balancer keeps planning while there is work, then idles until the metadata changes.
        schedule.planned(&image, &settings, 3, false, s(70));
        assert_eq!(schedule.next_wakeup(&settings, s(70)), s(70) + BalanceSchedule::ACTIVE_INTERVAL);
        assert_eq!(schedule.poll(&image, &settings, s(71)), lost);
        schedule.planned(&image, &settings, 0, true, s(71));
        assert_eq!(schedule.poll(&image, &settings, s(72)), lost);
        schedule.planned(&image, &settings, 0, false, s(72));
        assert_eq!(schedule.poll(&image, &settings, s(100)).goals, None);
        image.changed_index += 1;
        assert_eq!(schedule.poll(&image, &settings, s(101)), lost);
        // A returning broker is no longer lost, and its repair delay resets.
        fence(&mut image, 2, -1);
        assert_eq!(schedule.poll(&image, &settings, s(110)), DueWork::default());
        fence(&mut image, 2, 1);
        assert_eq!(schedule.poll(&image, &settings, s(130)), DueWork::default());
    }

    #[test]
    fn balance_is_checked_periodically_and_pursued_until_reached() {
        let settings = BalanceSettings { interval: s(300), leader_interval: s(200), ..BalanceSettings::default() };
        let (mut schedule, image) = (BalanceSchedule::default(), image(&[(1, false)]));
        schedule.poll(&image, &settings, s(0));
        schedule.planned(&image, &settings, 0, false, s(0));
        assert_eq!(schedule.next_wakeup(&settings, s(0)), s(200));
        assert!(schedule.poll(&image, &settings, s(200)).leaders);
        assert_eq!(schedule.poll(&image, &settings, s(201)), DueWork::default());
        assert_eq!(schedule.poll(&image, &settings, s(300)).goals, Some(Goals::Even));
        schedule.planned(&image, &settings, 5, false, s(300));
        assert_eq!(schedule.poll(&image, &settings, s(310)).goals, Some(Goals::Even));
        schedule.planned(&image, &settings, 0, false, s(310));
        assert_eq!(schedule.poll(&image, &settings, s(609)).goals, None);
        assert_eq!(schedule.poll(&image, &settings, s(610)).goals, Some(Goals::Even));
        let off = BalanceSettings { mode: BalanceMode::Off, restore_leaders: false, ..settings };
        assert_eq!(schedule.poll(&image, &off, s(10_000)), DueWork::default());
    }

    #[test]
    fn a_starting_broker_postpones_evening_and_a_held_repair_is_retried() {
        let settings = BalanceSettings::default();
        let mut schedule = BalanceSchedule::default();
        let mut image = image(&[(1, false)]);
        schedule.poll(&image, &settings, s(0));
        schedule.planned(&image, &settings, 0, false, s(0));
        schedule.retry_repairs();
        assert_eq!(schedule.next_wakeup(&settings, s(0)), s(5));
        assert_eq!(schedule.poll(&image, &settings, s(5)).goals, Some(Goals::Repair));
        schedule.planned(&image, &settings, 0, false, s(5));
        let second = RegisterBrokerRecord { broker_id: 2, broker_epoch: 9, fenced: false, ..Default::default() };
        replay(&mut image, &second.into()).unwrap();
        let goals = [200, 499, 500].map(|now| schedule.poll(&image, &settings, s(now)).goals);
        assert_eq!(goals, [None, None, Some(Goals::Even)]);
    }

    #[test]
    fn drained_or_unregistered_broker_is_evacuated_immediately() {
        let mut settings = BalanceSettings::default();
        let (mut schedule, mut image) = (BalanceSchedule::default(), image(&[(1, false), (2, false)]));
        schedule.poll(&image, &settings, s(0));
        schedule.planned(&image, &settings, 0, false, s(0));
        settings.drain.insert(2);
        image.changed_index += 1;
        assert_eq!(schedule.poll(&image, &settings, s(10)).goals, Some(Goals::Repair));
        schedule.planned(&image, &settings, 0, false, s(10));
        settings.drain.clear();
        image.brokers.remove(2);
        image.changed_index += 1;
        assert_eq!(schedule.poll(&image, &settings, s(20)).goals, Some(Goals::Repair));
    }
}

#[test]
fn the_replicas_of_a_lost_broker_share_the_free_space_of_the_others() {
    let mut load = load(&[None; 2], (0..5).map(|index| partition("t", index, &[1, 3], 40)).collect());
    load.brokers.get_mut(&2).unwrap().free_bytes = Some(100);
    let first = plan(&load, Goals::Repair, &Limits::default());
    assert_eq!((first.changes.len(), first.stuck.len()), (2, 3));
    first.changes.iter().for_each(|change| begin(&mut load, change));
    assert_eq!(plan(&load, Goals::Repair, &Limits::default()).changes, []);
}

#[test]
fn leader_racks_alone_move_no_data() {
    let partitions = vec![partition("t", 0, &[1, 2], 0), partition("t", 1, &[1], 0), partition("u", 0, &[1, 2], 0)];
    let load = load(&[Some(1), Some(2)], partitions);
    let racks = LeaderRacks::from_iter([("t".to_owned(), "rack-2".to_owned())]);
    let targets = |goals| {
        let changes = plan_with_racks(&load, &racks, goals, &Limits::default()).changes;
        Vec::from_iter(changes.into_iter().map(|change| (change.partition, change.to)))
    };
    assert_eq!(targets(Goals::Repair), []);
    assert_eq!(targets(Goals::LeaderRacks), [(0, vec![2, 1])]);
}

proptest! {
    #[test]
    fn leaders_end_in_their_rack_and_balancing_converges(mut load in clusters()) {
        load.brokers.values_mut().for_each(|broker| broker.standing = PlacementStatus::Serving);
        let first_broker = load.brokers.values().find(|broker| broker.rack.is_some());
        let (Some(rack), Some(first)) = (first_broker.and_then(|broker| broker.rack.clone()), load.partitions.first())
        else {
            return Ok(());
        };
        let topic = first.topic.clone();
        let racks = LeaderRacks::from_iter([(topic.to_string(), rack.to_string())]);
        for round in 0.. {
            prop_assert!(round < 10_000, "balancing did not converge");
            let plan = plan_with_racks(&load, &racks, Goals::Even, &Limits::default());
            if plan.changes.is_empty() {
                break;
            }
            for change in &plan.changes {
                begin(&mut load, change);
                end(at(&mut load, change));
            }
        }
        for partition in load.partitions.iter().filter(|partition| partition.topic == topic) {
            prop_assert_eq!(load.brokers[&partition.replicas[0]].rack.as_ref(), Some(&rack));
        }
    }
}
