//! Lasting faults, and the nodes that a cluster may give up because of them.

use std::time::Duration;

use goatq_metadata::image::PartitionImage;
use rand::RngExt;
use rand::rngs::StdRng;

use super::network::{Action, Rule};
use super::topology::{CONTROLLER_PORT, Topology, draw_round_trip};
use crate::machine::{DATA, PORT};
use crate::nemesis::RESERVE;

const HOUR_MS: i64 = 3_600_000;
/// The larger skews exceed the default retention of seven days.
const SKEWS_MS: [i64; 5] = [30 * 24 * HOUR_MS, 8 * 24 * HOUR_MS, 2 * HOUR_MS, -HOUR_MS / 2, -30 * 24 * HOUR_MS];

#[derive(Debug, Clone, Copy)]
pub(crate) struct Fault {
    pub(crate) node: i32,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A firewall blocks calls to one port, or to all.
    Blocked(Calls, Option<u16>, Action),
    /// The node has this round trip to all others.
    Distant(Duration),
    /// No sync completes under this path.
    HungDisk(&'static str),
    /// Syncs under this path complete only at this interval.
    SlowDisk(&'static str, Duration),
    /// Only this many bytes are free, for both the data and the metadata log.
    FullDisk(u64),
    /// The wall clock is ahead by this many milliseconds.
    Clock(i64),
    /// The process has ended, and its ports are closed.
    Killed,
    /// The host has lost power, and nothing responds.
    PoweredOff,
}

/// The connections that a firewall blocks, by who opens them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    Incoming,
    Outgoing,
    All,
    /// From the node to this peer.
    To(i32),
    /// From this peer to the node.
    From(i32),
    Between(i32),
}

impl Fault {
    /// Picks one fault. Among five voters, another voter is often dead as well.
    pub(crate) fn draw(topology: &Topology, controller: i32, rng: &mut StdRng) -> Vec<Self> {
        let mut nodes = topology.nodes();
        let node = if rng.random_bool(0.5) { controller } else { pick(&nodes, rng) };
        nodes.retain(|other| *other != node);
        let mut faults = Vec::new();
        if topology.voters.len() == 5 && rng.random_bool(0.5) {
            let voters: Vec<_> = nodes.iter().copied().filter(|id| topology.voters.contains(id)).collect();
            let dead = Self { node: pick(&voters, rng), kind: pick(&[Kind::Killed, Kind::PoweredOff], rng) };
            nodes.retain(|other| *other != dead.node);
            faults.push(dead);
        }
        let peer = pick(&nodes, rng);
        let path = pick(&[DATA, topology.metadata_dir, "/"], rng);
        let kind = match rng.random_range(0..20) {
            0..=10 => {
                let calls = match rng.random_range(0..3) {
                    0 => pick(&[Calls::To(peer), Calls::From(peer), Calls::Between(peer)], rng),
                    _ => pick(&[Calls::Incoming, Calls::Incoming, Calls::Outgoing, Calls::All], rng),
                };
                let port = pick(&[Some(CONTROLLER_PORT), Some(CONTROLLER_PORT), Some(PORT), None], rng);
                Kind::Blocked(calls, port, pick(&[Action::Drop, Action::Reject], rng))
            }
            11 => Kind::Distant(draw_round_trip(rng)),
            12..=13 => Kind::HungDisk(path),
            14 => Kind::SlowDisk(path, Duration::from_millis(rng.random_range(50..1_000))),
            15..=17 => Kind::FullDisk(pick(&[0, RESERVE / 16, RESERVE / 2], rng)),
            _ => Kind::Clock(pick(&SKEWS_MS, rng)),
        };
        faults.push(Self { node, kind });
        faults
    }

    /// Drops the calls of one of a partition's followers to its leader.
    pub(crate) fn cut_link(partition: &PartitionImage) -> Option<Self> {
        let node = *partition.isr.iter().find(|id| **id != partition.leader)?;
        Some(Self { node, kind: Kind::Blocked(Calls::To(partition.leader), Some(PORT), Action::Drop) })
    }

    /// The nodes of which the cluster may give up one. Either end of a broken link can take the blame.
    pub(crate) fn suspects(self) -> Vec<i32> {
        match self.kind {
            Kind::Distant(_) => Vec::new(),
            Kind::Blocked(Calls::To(peer) | Calls::From(peer) | Calls::Between(peer), ..) => vec![self.node, peer],
            _ => vec![self.node],
        }
    }

    /// Whether the fault cuts replication between just two brokers, and leaves the quorum's connections alone.
    pub(crate) fn cuts_one_broker_link(self) -> bool {
        matches!(self.kind, Kind::Blocked(Calls::To(_) | Calls::From(_) | Calls::Between(_), Some(PORT), _))
    }

    /// The firewall rules that make up the fault.
    pub(crate) fn rules(self) -> Vec<Rule> {
        let (calls, port, action) = match self.kind {
            Kind::Blocked(calls, port, action) => (calls, port, action),
            Kind::PoweredOff => (Calls::All, None, Action::Drop),
            _ => return Vec::new(),
        };
        let node = Some(self.node);
        let pairs = match calls {
            Calls::Incoming => vec![(None, node)],
            Calls::Outgoing => vec![(node, None)],
            Calls::All => vec![(None, node), (node, None)],
            Calls::To(peer) => vec![(node, Some(peer))],
            Calls::From(peer) => vec![(Some(peer), node)],
            Calls::Between(peer) => vec![(node, Some(peer)), (Some(peer), node)],
        };
        pairs.into_iter().map(|(caller, callee)| Rule { caller, callee, port, action }).collect()
    }
}

pub(crate) fn pick<T: Clone>(choices: &[T], rng: &mut StdRng) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}
