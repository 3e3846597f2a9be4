use super::*;

const TIMEOUT: Duration = Duration::from_millis(1250);
const INTERVAL: Duration = Duration::from_millis(250);

/// Nodes that exchange beacons. Node 1 leads.
struct Cluster {
    nodes: BTreeMap<i32, Links>,
    voters: i32,
    /// Callers and their targets.
    blocked: BTreeSet<(i32, i32)>,
    /// The oldest unfinished write of each node.
    writes: BTreeMap<i32, u64>,
    without_broker: BTreeSet<i32>,
}

impl Cluster {
    fn new(voters: i32, observers: i32) -> Self {
        let nodes = (1..=voters + observers).map(|id| (id, Links::new(id, TIMEOUT))).collect();
        let mut cluster =
            Self { nodes, voters, blocked: BTreeSet::new(), writes: BTreeMap::new(), without_broker: BTreeSet::new() };
        assert_eq!(cluster.run(5), None);
        cluster
    }

    fn node(&mut self, id: i32) -> &mut Links {
        self.nodes.get_mut(&id).unwrap()
    }

    /// Returns the first successor that node 1 chooses.
    fn run(&mut self, seconds: u32) -> Option<i32> {
        let (members, mut successor): (BTreeSet<i32>, _) = (self.nodes.keys().copied().collect(), None);
        for from in (0..seconds * 4).flat_map(|_| members.clone()) {
            let local = LocalState {
                voters: (1..=self.voters).collect(),
                members: members.clone(),
                is_leader: from == 1,
                may_campaign: true,
                broker_epoch: (!self.without_broker.contains(&from)).then_some(7),
                oldest_write: self.writes.get(&from).copied(),
            };
            for to in self.node(from).tick(INTERVAL, local) {
                if !self.blocked.contains(&(from, to)) {
                    let (sent, response) = (self.node(from).report(), self.node(to).report());
                    self.node(to).on_beacon(from, TIMEOUT, Some(sent));
                    self.node(from).on_response(to, Some(response));
                }
            }
            successor = successor.or(self.node(from).take_successor());
        }
        successor
    }

    fn faults(&mut self) -> Vec<(i32, NodeFault)> {
        self.node(1).faults().into_iter().collect()
    }
}

#[test]
fn a_controller_that_others_cannot_call_resigns_before_their_sessions_expire() {
    for (blocked, successors) in [(vec![(2, 1), (3, 1)], [2, 3]), (vec![(2, 1)], [3, 3])] {
        let mut cluster = Cluster::new(3, 0);
        cluster.blocked.extend(blocked);
        assert_eq!(cluster.run(4), None);
        assert!(successors.contains(&cluster.run(2).unwrap()));
        assert_eq!(cluster.faults(), [(1, NodeFault::CutOffController)]);
    }
}

#[test]
fn a_controller_that_cannot_reach_the_brokers_resigns() {
    let mut cluster = Cluster::new(3, 2);
    cluster.blocked.extend([(1, 4), (1, 5)]);
    assert!(cluster.run(7).is_some());
}

#[test]
fn a_node_that_every_voter_fails_with_is_at_fault_and_the_controller_stays() {
    for (node, is_inbound) in [(3, true), (3, false), (4, true), (4, false)] {
        let mut cluster = Cluster::new(3, 1);
        cluster.blocked.extend((1..=4).map(|other| if is_inbound { (other, node) } else { (node, other) }));
        assert_eq!(cluster.run(30), None);
        let fault = if is_inbound { NodeFault::Unreachable } else { NodeFault::CannotConnect };
        assert_eq!(cluster.faults(), [(node, fault)]);
        cluster.blocked.clear();
        assert_eq!(cluster.run(1), None);
        assert_eq!(cluster.faults(), []);
    }
}

#[test]
fn a_voter_without_a_majority_is_no_successor() {
    let mut cluster = Cluster::new(5, 0);
    cluster.blocked.extend([1, 4, 5].into_iter().flat_map(|to| (1..=5).map(move |from| (from, to))));
    assert_eq!(cluster.run(30), None);
    assert!(!cluster.node(2).report().can_lead);
}

#[test]
fn a_node_without_any_contact_is_named_but_left_to_the_other_rules() {
    let mut cluster = Cluster::new(3, 0);
    cluster.blocked.extend([(1, 3), (2, 3), (3, 1), (3, 2)]);
    assert_eq!(cluster.run(7), None);
    assert_eq!((cluster.faults(), cluster.node(1).unfit()), (vec![(3, NodeFault::Absent)], vec![]));
}

#[test]
fn a_stalled_controller_resigns_and_is_fit_once_the_write_completes() {
    let mut cluster = Cluster::new(3, 0);
    for write in 0..10 {
        cluster.writes.insert(1, write);
        assert_eq!(cluster.run(4), None, "slow, but not stalled");
    }
    assert!(cluster.run(3).is_some());
    assert_eq!(cluster.node(2).unfit(), [(1, NodeFault::StalledDisk)]);
    cluster.writes.clear();
    cluster.run(1);
    assert_eq!(cluster.node(2).unfit(), []);
}

#[test]
fn a_disk_that_completes_other_writes_gets_more_time() {
    let mut cluster = Cluster::new(3, 0);
    cluster.node(3).stall.set_busy(true);
    cluster.writes.insert(3, 0);
    cluster.run(19);
    assert_eq!(cluster.faults(), []);
    cluster.run(2);
    assert_eq!(cluster.faults(), [(3, NodeFault::StalledDisk)]);
}

#[test]
fn a_disk_that_stalls_again_at_once_stays_out_longer() {
    let mut cluster = Cluster::new(3, 0);
    for write in 0..2 {
        cluster.writes.insert(3, write);
        cluster.run(6);
    }
    cluster.writes.clear();
    cluster.run(29);
    assert_eq!(cluster.faults(), [(3, NodeFault::StalledDisk)]);
    cluster.run(2);
    assert_eq!(cluster.faults(), []);
}

#[test]
fn a_broker_is_blamed_only_by_two_others_and_never_with_half_the_cluster() {
    use NodeFault::{CannotConnectToBrokers, UnreachableByBrokers};
    let all = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
    let split = [(4, 1), (4, 2), (4, 3), (5, 1), (5, 2), (5, 3)];
    for (brokers, failures, epoch, expected) in [
        (3, &[(1, 3), (2, 3)][..], 7, &[(3, UnreachableByBrokers)][..]),
        (3, &[(2, 1), (3, 1)], 7, &[(1, UnreachableByBrokers)]),
        (3, &[(3, 1), (3, 2)], 7, &[(3, CannotConnectToBrokers)]),
        (3, &[(1, 3), (2, 3)], 6, &[]),
        (3, &[(1, 3), (3, 1)], 7, &[]),
        (3, &all, 7, &[]),
        (5, &split, 7, &[(4, CannotConnectToBrokers), (5, CannotConnectToBrokers)]),
    ] {
        let mut cluster = Cluster::new(3, brokers - 3);
        failures.iter().for_each(|(from, to)| _ = cluster.node(*from).unreachable_brokers.insert(*to, epoch));
        cluster.run(2);
        assert_eq!(cluster.faults(), expected, "{failures:?}");
        assert_eq!(cluster.node(brokers).suspects().contains(&failures[0].1), epoch == 7);
    }
}

#[test]
fn the_full_disk_of_a_dedicated_controller_is_named_and_fences_nobody() {
    let mut cluster = Cluster::new(3, 0);
    cluster.without_broker = [1, 2].into();
    (1..=3).for_each(|id| cluster.node(id).is_disk_full = true);
    assert_eq!(cluster.run(1), None);
    assert_eq!(cluster.faults(), [(1, NodeFault::FullDisk), (2, NodeFault::FullDisk)]);
    assert_eq!(cluster.node(1).unfit(), []);
}

#[test]
fn a_node_without_beacons_names_no_node_for_its_full_disk() {
    assert!(Links { is_disk_full: true, ..Links::default() }.faults().is_empty());
}

#[test]
fn after_a_shared_stall_the_first_node_to_recover_accuses_no_other() {
    let mut cluster = Cluster::new(3, 0);
    cluster.writes.extend([(1, 0), (2, 0), (3, 0)]);
    assert_eq!(cluster.run(8), None);
    cluster.writes.remove(&1);
    cluster.run(1);
    assert_eq!(cluster.node(1).unfit(), []);
    cluster.writes.remove(&2);
    cluster.run(1);
    assert_eq!(cluster.node(1).unfit(), [(3, NodeFault::StalledDisk)]);
}

#[test]
fn a_controller_on_probation_works_on_if_no_voter_is_fitter() {
    for voters in 1..=3 {
        let mut cluster = Cluster::new(voters, 0);
        for write in 0..2 {
            cluster.writes.extend((1..=voters).map(|id| (id, write)));
            cluster.run(8);
            assert!(cluster.node(1).distrusts_disk());
            cluster.writes.clear();
            assert_eq!(cluster.run(3), None);
        }
        assert_eq!(cluster.node(1).on_probation(), (1..=voters).collect());
        assert!(!cluster.node(1).distrusts_disk());
    }
}

#[test]
fn links_that_heal_one_by_one_accuse_no_broker() {
    let mut cluster = Cluster::new(1, 3);
    cluster.blocked.extend([(1, 2), (1, 3), (1, 4)]);
    cluster.run(10);
    while cluster.blocked.pop_first().is_some() {
        cluster.run(1);
        assert_eq!(cluster.node(1).unfit(), []);
    }
    assert_eq!(cluster.faults(), []);
}
