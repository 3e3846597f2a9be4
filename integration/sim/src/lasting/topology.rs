//! The nodes of a run with lasting faults, and their settings. Every timeout has its default.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::machine::{CLUSTER_ID, DATA, METADATA, PORT, host};
use crate::nemesis::RESERVE;

pub(crate) const CONTROLLER_PORT: u16 = 9093;
pub(crate) const REPLICATION: i16 = 3;
pub(crate) const MIN_INSYNC: usize = 2;
/// The longest round trip at which a cluster must work with default settings.
const MAX_ROUND_TRIP_MS: u64 = 300;

/// The voters have the lowest ids, and the brokers the highest.
#[derive(Debug, Clone)]
pub(crate) struct Topology {
    pub(crate) voters: Vec<i32>,
    pub(crate) brokers: Vec<i32>,
    /// The round trip between any two nodes.
    pub(crate) round_trip: Duration,
    /// `metadata.log.dir`. A disk of its own can hang alone.
    pub(crate) metadata_dir: &'static str,
}

impl Topology {
    /// Returns nodes that are close to each other, with one disk each.
    pub(crate) fn new(voters: &[i32], brokers: &[i32]) -> Self {
        Self { voters: voters.to_vec(), brokers: brokers.to_vec(), round_trip: Duration::ZERO, metadata_dir: DATA }
    }

    pub(crate) fn draw(rng: &mut StdRng) -> Self {
        let voters = if rng.random_bool(0.3) { 5 } else { 3 };
        let brokers = match rng.random_range(0..4) {
            0 => voters + 1..=voters + 3,
            1 => 1..=voters + 1,
            _ => 1..=voters,
        };
        Self {
            voters: (1..=voters).collect(),
            brokers: brokers.collect(),
            round_trip: if rng.random_bool(0.15) { draw_round_trip(rng) } else { Duration::ZERO },
            metadata_dir: if rng.random_bool(0.5) { METADATA } else { DATA },
        }
    }

    pub(crate) fn nodes(&self) -> Vec<i32> {
        (1..=self.brokers.last().copied().unwrap_or(0)).collect()
    }

    pub(crate) fn settings(&self, id: i32) -> Vec<(&'static str, String)> {
        let roles =
            [("broker", "PLAINTEXT", PORT, &self.brokers), ("controller", "CONTROLLER", CONTROLLER_PORT, &self.voters)];
        let roles: Vec<_> = roles.into_iter().filter(|(.., nodes)| nodes.contains(&id)).collect();
        let listeners = |host: &str| {
            roles.iter().map(|(_, name, port, _)| format!("{name}://{host}:{port}")).collect::<Vec<_>>().join(",")
        };
        let voters: Vec<_> = self.voters.iter().map(|id| format!("{id}@{}:{CONTROLLER_PORT}", host(*id))).collect();
        let mut settings = vec![
            ("node.id", id.to_string()),
            ("process.roles", roles.iter().map(|(role, ..)| *role).collect::<Vec<_>>().join(",")),
            ("listeners", listeners("0.0.0.0")),
            ("advertised.listeners", listeners(&host(id))),
            ("controller.quorum.voters", voters.join(",")),
            ("min.insync.replicas", MIN_INSYNC.to_string()),
            ("log.dir.reserve.bytes", RESERVE.to_string()),
        ];
        let fixed = [
            ("cluster.id", CLUSTER_ID),
            ("log.dirs", DATA),
            ("metadata.log.dir", self.metadata_dir),
            ("log.dir.reserve.percent", "50"),
            ("allow.insecure.listeners", "true"),
            ("http.listener", ""),
            ("log.segment.bytes", "1048576"),
            // Retention must run while a clock is wrong.
            ("log.initial.task.delay.ms", "1000"),
            ("log.retention.check.interval.ms", "3000"),
        ];
        settings.extend(fixed.map(|(name, value)| (name, value.to_owned())));
        settings
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { voters, brokers, round_trip, metadata_dir } = self;
        write!(f, "voters {voters:?}, brokers {brokers:?}, round trip {round_trip:?}, metadata in {metadata_dir}")
    }
}

/// Picks a long round trip, half of the time the longest.
pub(crate) fn draw_round_trip(rng: &mut StdRng) -> Duration {
    Duration::from_millis(if rng.random_bool(0.5) {
        MAX_ROUND_TRIP_MS
    } else {
        rng.random_range(40..MAX_ROUND_TRIP_MS)
    })
}
