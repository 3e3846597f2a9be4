//! The nodes, topics and config files of a cluster with incidents.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::clients::incidents::{FILL_BATCH_BYTES, TOPICS};
use crate::lasting::fault::pick;
use crate::lasting::topology::{CONTROLLER_PORT, Topology, draw_round_trip};
use crate::machine::{DATA, METADATA, host};

/// The number of voters, and the first and last id of the brokers.
const SHAPES: [(i32, i32, i32); 14] = [
    (1, 1, 1),
    (1, 1, 1),
    (1, 1, 2),
    (1, 1, 3),
    (1, 1, 3),
    (1, 1, 4),
    (1, 2, 3),
    (1, 2, 4),
    (3, 1, 3),
    (3, 1, 3),
    (3, 1, 4),
    (3, 4, 5),
    (3, 4, 6),
    (5, 1, 5),
];
const ZONES: i32 = 3;
pub(super) const RESERVE_BYTES: u64 = 1 << 20;
pub(super) const REPAIR_DELAY_SECONDS: u64 = 8;

pub(super) const MIN_INSYNC: &str = "min.insync.replicas";
pub(super) const RETENTION: &str = "log.retention.hours";
pub(super) const RACK: &str = "broker.rack";

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) topology: Topology,
    /// The replication factor of each topic, in ascending order.
    pub(super) factors: [i16; TOPICS.len()],
    /// 1 leaves the line out of the files.
    pub(super) min_insync: usize,
    pub(super) has_racks: bool,
    /// If the disks are nearly full, the space for further records on each.
    pub(super) free_bytes: Option<u64>,
}

impl Layout {
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        let (voters, first, last) = pick(&SHAPES, rng);
        let topology = Topology {
            voters: (1..=voters).collect(),
            brokers: (first..=last).collect(),
            round_trip: if rng.random_bool(0.1) { draw_round_trip(rng) } else { Duration::ZERO },
            metadata_dir: pick(&[DATA, METADATA], rng),
        };
        let factors = pick(&[[1, 2, 3], [1, 2, 3], [1, 1, 3], [2, 3, 3], [3, 3, 3]], rng);
        Self {
            factors: factors.map(|factor: i16| factor.min(topology.brokers.len() as i16)),
            topology,
            min_insync: rng.random_range(1..=2),
            has_racks: rng.random_bool(0.5),
            free_bytes: rng.random_bool(0.25).then(|| draw_free_bytes(rng)),
        }
    }

    /// Returns the config file that a node at this address should have.
    pub(super) fn file(&self, id: i32, address: i32) -> Vec<(&'static str, String)> {
        let mut file = self.topology.settings(id);
        for (name, value) in &mut file {
            if *name == "advertised.listeners" {
                *value = value.replace(&host(id), &host(address));
            }
            if *name == "controller.quorum.voters" && !self.topology.voters.contains(&id) && id % 2 == 0 {
                let servers = self.topology.voters.iter().map(|id| format!("{}:{CONTROLLER_PORT}", host(*id)));
                *name = "controller.quorum.bootstrap.servers";
                *value = servers.collect::<Vec<_>>().join(",");
            }
        }
        file.retain(|(name, _)| *name != MIN_INSYNC || self.min_insync > 1);
        if self.has_racks {
            file.push((RACK, format!("zone-{}", zone(id))));
        }
        let numbers = [
            (RETENTION, 90 * 24),
            ("log.dir.reserve.bytes", RESERVE_BYTES),
            ("log.segment.delete.delay.ms", 1_000),
            ("balancer.interval.ms", 2_000),
            ("balancer.repair.delay.ms", REPAIR_DELAY_SECONDS * 1_000),
            ("leader.imbalance.check.interval.seconds", 3),
            // A move takes several fetches, so that a throttle can hold it up. Each has room for one batch.
            ("replica.fetch.max.bytes", FILL_BATCH_BYTES as u64 * 3 / 2),
        ];
        file.extend(numbers.map(|(name, value)| (name, value.to_string())));
        file
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topology, factors, min_insync, has_racks, free_bytes } = self;
        write!(f, "{topology}, factors {factors:?}, min ISR {min_insync}, racks {has_racks}, free {free_bytes:?}")
    }
}

/// The zone that a node is really in, whatever its file says.
pub(super) fn zone(id: i32) -> i32 {
    id % ZONES
}

/// Picks space that holds all that the clients will write, but only a few more replicas.
pub(super) fn draw_free_bytes(rng: &mut StdRng) -> u64 {
    rng.random_range(300_000..600_000)
}
