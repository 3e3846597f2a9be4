//! Draws the steps of an incident. Each begins in a settled cluster.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::cluster::Cluster;
use super::layout::{MIN_INSYNC, RACK, REPAIR_DELAY_SECONDS, RETENTION, draw_free_bytes, zone};
use crate::clients::incidents::DAY_MS;
use crate::lasting::fault::{Calls, Fault, Kind, pick};
use crate::lasting::network::Action;
use crate::machine::CrashKind::{self, Kill, PowerCut};

/// Seconds in which the cluster fences a broker, and the balancer replaces it.
const LONG: u64 = REPAIR_DELAY_SECONDS + 6;
/// Seconds in which the balancer gives a new broker replicas and leaderships, and its retention runs.
const BALANCING: u64 = 10;
/// The last exceeds the cluster's retention.
const SKEWS_MS: [i64; 4] = [-60_000, 60_000, -8 * DAY_MS, 100 * DAY_MS];

#[derive(Debug, Clone)]
pub(super) enum Step {
    Start(i32),
    /// Sends SIGTERM, and waits for the exit.
    Stop(i32),
    Crash(i32, CrashKind),
    Pause(i32),
    Resume(i32),
    /// A stopped node gets a new address.
    Relocate(i32),
    ReplaceDisk(i32),
    /// A firewall or a hung disk.
    Break(Fault),
    /// These brokers lose calls from or to the other brokers. Clients and the controller port are not affected.
    Cut(Vec<i32>, Calls, Action),
    /// The node loses all calls from and to the other nodes. Clients still reach it.
    Isolate(i32),
    /// Whether every record that is acknowledged with `acks=1` must survive.
    Guard(bool),
    /// Ends every `Break`, `Cut` and `Isolate`.
    Mend,
    SetClock(i32, i64),
    /// Adds a broker's machine, whose disk may be small.
    Add(i32, Option<u64>),
    /// From its next start, the node's file lacks just these keys.
    Omit(i32, Vec<&'static str>),
    /// Starts a machine with a copy of this node's file, and waits until it is refused.
    Duplicate(i32),
    Throttle(bool),
    CreateTopic,
    /// Writes expired records, and waits until every replica has deleted them.
    Expire,
    /// Waits for this many seconds.
    Wait(u64),
    /// Waits for this many seconds, and then until all that must work has worked.
    Hold(u64),
    /// Waits until the balancer has given this broker a replica.
    AwaitShare(i32),
    /// Waits until the cluster is whole.
    Settle,
}

use Step::*;

/// Draws a fault that ends.
pub(super) fn fault(cluster: &Cluster, rng: &mut StdRng) -> Vec<Step> {
    let topology = &cluster.layout.topology;
    let node = pick(&topology.nodes(), rng);
    let broker = pick(&topology.brokers, rng);
    let is_alone = cluster.members.len() == 1;
    let is_sole_voter = topology.voters == [node];
    let skew_ms = pick(&SKEWS_MS, rng);
    let mut steps = match rng.random_range(0..14) {
        0 | 1 => vec![Pause(node), pick(&[Wait(1), Wait(3), Wait(3), Hold(LONG)], rng), Resume(node)],
        2 if !is_alone => vec![SetClock(node, skew_ms), Wait(3), Expire, SetClock(node, -skew_ms)],
        3 if !is_alone => vec![cut(vec![broker], rng), Hold(LONG), Mend],
        4 | 5 if topology.voters.len() > 1 => vec![Break(half_broken(cluster, rng)), Hold(LONG), Mend],
        6 | 7 if cluster.layout.factors[0] > 1 && !is_sole_voter => {
            let mut steps = vec![go_down(rng)(node), Hold(1), ReplaceDisk(node)];
            steps.extend(come_back(cluster, node, rng));
            steps
        }
        8 if topology.voters.len() > 1 => vec![Isolate(broker), Wait(3), Mend],
        _ => outage(cluster, rng),
    };
    steps.extend([Hold(2), Settle]);
    // Distant followers do not keep up, and a fault that outlasts the session may lose such records, as in Kafka.
    if matches!(steps[..], [Pause(_) | Isolate(_), Wait(_), ..]) && topology.round_trip.is_zero() {
        steps.splice(0..0, [Guard(true), Wait(1)]);
        steps.push(Guard(false));
    }
    steps
}

/// Draws a run's last fault. A broker may leave for good. Otherwise the operator then corrects the config files.
pub(super) fn last_fault(cluster: &Cluster, rng: &mut StdRng) -> Vec<Step> {
    if rng.random_bool(0.2) {
        return vec![go_down(rng)(pick(&cluster.layout.topology.brokers, rng)), Hold(LONG)];
    }
    let mut steps = fault(cluster, rng);
    for (id, _) in cluster.members.iter().filter(|(_, member)| !member.omitted.is_empty()) {
        steps.extend(edit_file(*id, Vec::new()));
    }
    steps
}

/// Draws something that an operator does, often with a slip.
pub(super) fn operation(cluster: &Cluster, rng: &mut StdRng) -> Vec<Step> {
    let topology = &cluster.layout.topology;
    let node = pick(&topology.nodes(), rng);
    match rng.random_range(0..6) {
        // A copy of the only voter's file starts a cluster of its own.
        0 if topology.voters != [node] => vec![Duplicate(node), Hold(1), Settle],
        1 | 2 if cluster.layout.min_insync > 1 && topology.brokers.len() > 1 => edit_file(node, vec![MIN_INSYNC]),
        _ => growth(cluster, rng),
    }
}

fn edit_file(id: i32, omitted: Vec<&'static str>) -> Vec<Step> {
    vec![Stop(id), Omit(id, omitted), Start(id), Hold(4), Settle]
}

/// One or two brokers join. They may be unlike the others, cut off from them, or slow to copy.
fn growth(cluster: &Cluster, rng: &mut StdRng) -> Vec<Step> {
    let first = cluster.members.len() as i32 + 1;
    let ids: Vec<_> = (first..first + rng.random_range(1..=2)).collect();
    let mut omitted = vec![RETENTION, RACK, MIN_INSYNC];
    omitted.retain(|_| rng.random_bool(0.2));
    let disk_bytes = rng.random_bool(0.2).then(|| draw_free_bytes(rng));
    let mut steps: Vec<_> =
        ids.iter().flat_map(|id| [Add(*id, disk_bytes), Omit(*id, omitted.clone()), Start(*id)]).collect();
    match rng.random_range(0..4) {
        0 => steps.extend([cut(ids, rng), Wait(3), CreateTopic, Hold(LONG), Mend, Hold(2)]),
        1 => {
            steps.insert(0, Throttle(true));
            steps.extend([Hold(BALANCING), Throttle(false)]);
        }
        _ if omitted.is_empty() && disk_bytes.is_none() => steps.extend(ids.into_iter().map(AwaitShare)),
        _ => steps.push(Hold(BALANCING)),
    }
    steps.push(Settle);
    steps
}

/// Some nodes go down, together or in turn. They return in any order, and some only much later.
fn outage(cluster: &Cluster, rng: &mut StdRng) -> Vec<Step> {
    let mut nodes = cluster.layout.topology.nodes();
    nodes.shuffle(rng);
    let first = nodes[0];
    let broker = pick(&cluster.layout.topology.brokers, rng);
    match rng.random_range(0..7) {
        0 => nodes.truncate(1),
        1 => nodes.truncate(2),
        2 => nodes.retain(|id| zone(*id) == zone(first)),
        3 => nodes = vec![cluster.controller()],
        4 => nodes.retain(|id| [broker, cluster.controller()].contains(id)),
        _ => {}
    }
    let mut steps: Vec<_> = if nodes.len() <= 3 && rng.random_bool(0.5) {
        nodes.iter().flat_map(|id| [go_down(rng)(*id), Hold(1)]).collect()
    } else {
        nodes.iter().copied().map(go_down(rng)).collect()
    };
    steps.push(Hold(pick(&[1, 1, LONG], rng)));
    nodes.shuffle(rng);
    for id in nodes {
        if matches!(steps.last(), Some(Start(_))) && rng.random_bool(0.7) {
            steps.push(Hold(1));
        }
        steps.extend(come_back(cluster, id, rng));
    }
    steps
}

fn go_down(rng: &mut StdRng) -> fn(i32) -> Step {
    let ways: [fn(i32) -> Step; 3] = [Stop, |id| Crash(id, Kill), |id| Crash(id, PowerCut)];
    pick(&ways, rng)
}

/// A voter keeps its address, because every config file names it.
fn come_back(cluster: &Cluster, id: i32, rng: &mut StdRng) -> Vec<Step> {
    let moves = !cluster.layout.topology.voters.contains(&id) && rng.random_bool(0.5);
    if moves { vec![Relocate(id), Start(id)] } else { vec![Start(id)] }
}

fn cut(brokers: Vec<i32>, rng: &mut StdRng) -> Step {
    let calls = pick(&[Calls::Incoming, Calls::Outgoing, Calls::All], rng);
    Cut(brokers, calls, pick(&[Action::Drop, Action::Reject], rng))
}

/// Draws a firewall or a hung disk for one node.
fn half_broken(cluster: &Cluster, rng: &mut StdRng) -> Fault {
    let faults = std::iter::repeat_with(|| Fault::draw(&cluster.layout.topology, cluster.controller(), rng));
    let fits = |it: &Fault| matches!(it.kind, Kind::Blocked(..) | Kind::HungDisk(_)) && it.suspects().len() == 1;
    faults.flatten().find(fits).expect("the draws never end")
}
