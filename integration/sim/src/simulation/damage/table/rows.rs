//! The rows of the damage table, and their division among clusters.

use rand::RngExt;
use rand::rngs::StdRng;

use crate::clients::damage_table::Topic;
use crate::damage::{Damage, File, Kind};

/// The replicas of a topic, by the role of node 1, which gets the damage.
const ROLES: [(&str, &[i32]); 2] = [("leader", &[1, 2, 3]), ("follower", &[2, 1, 3])];

pub(super) struct Row {
    pub(super) topic: String,
    pub(super) node: i32,
    pub(super) damage: Damage,
}

/// Damage that is applied at once.
pub(super) struct Round {
    pub(super) is_stopped: bool,
    pub(super) rows: Vec<Row>,
}

/// The part of the table that one cluster runs.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) topics: Vec<Topic>,
    pub(super) rounds: Vec<Round>,
}

impl Plan {
    pub(super) fn of(seed: u64, rng: &mut StdRng) -> Self {
        let mut plan = Self::default();
        let rows = match seed % super::DAMAGE_TABLE_SEEDS {
            0 | 1 => plan.add_files(&File::SEGMENTS, false, rng),
            2 | 3 => plan.add_files(&File::DERIVED, false, rng),
            4 | 5 => {
                let mut rows = plan.add_files(&[File::OldestSegment], true, rng);
                rows.extend(plan.add_pairs());
                rows
            }
            cluster => return Self::of_checkpoint(File::CHECKPOINTS[cluster as usize - 6], rng),
        };
        plan.rounds.push(Round { is_stopped: seed % 2 == 1, rows });
        plan
    }

    /// Adds a topic for each file, kind of damage and role.
    fn add_files(&mut self, files: &[File], is_compacted: bool, rng: &mut StdRng) -> Vec<Row> {
        let mut rows = Vec::new();
        for &file in files {
            for kind in file.kinds() {
                for (role, replicas) in ROLES {
                    let topic = format!("{kind:?}.{file:?}.{role}");
                    self.topics.push(Topic { name: topic.clone(), replicas, is_compacted, is_trimmed: false });
                    rows.push(Row { topic, node: 1, damage: Damage { kind, file, percent: rng.random_range(0..100) } });
                }
            }
        }
        rows
    }

    /// Adds topics with only two replicas, which are damaged in different places and must repair each other.
    fn add_pairs(&mut self) -> Vec<Row> {
        let pairs = [
            [(Kind::FlippedBit, File::MiddleSegment), (Kind::FlippedBit, File::MiddleSegment)],
            [(Kind::ZeroedBlock, File::OldestSegment), (Kind::Truncation, File::OldestSegment)],
            [(Kind::FlippedLength, File::ActiveSegment), (Kind::FlippedBit, File::ActiveSegment)],
            [(Kind::Deletion, File::OldestSegment), (Kind::Deletion, File::MiddleSegment)],
            [(Kind::ReadError, File::MiddleSegment), (Kind::Deletion, File::OldestSegment)],
        ];
        let mut rows = Vec::new();
        for [first, second] in pairs {
            let name = format!("{:?}.and.{:?}", first.0, second.0);
            for (node, (kind, file), percent) in [(1, first, 10), (2, second, 85)] {
                rows.push(Row { topic: name.clone(), node, damage: Damage { kind, file, percent } });
            }
            self.topics.push(Topic { name, replicas: &[1, 2], is_compacted: false, is_trimmed: false });
        }
        rows
    }

    /// A checkpoint file covers leaders and followers at once, and has one kind of damage at a time.
    fn of_checkpoint(file: File, rng: &mut StdRng) -> Self {
        let mut plan = Self::default();
        let is_compacted = file == File::CleanerOffsets;
        for (role, replicas) in ROLES {
            plan.topics.push(Topic { name: role.to_owned(), replicas, is_compacted, is_trimmed: !is_compacted });
        }
        for kind in file.kinds() {
            for is_stopped in [false, true] {
                let damage = Damage { kind, file, percent: rng.random_range(0..100) };
                let roles = if kind == Kind::FlippedOffset { &ROLES[..] } else { &ROLES[..1] };
                let rows = roles.iter().map(|&(role, _)| Row { topic: role.to_owned(), node: 1, damage }).collect();
                plan.rounds.push(Round { is_stopped, rows });
            }
        }
        plan
    }
}
