//! Counts how often majority runs reach the cases that they are for.

use std::collections::BTreeMap;
use std::fmt;

use crate::invariants::NodeView;

const LABEL: &str = "cases reached: ";

/// What is counted, in the order of `NAMES`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Case {
    MajorityCommit,
    ComparedRecovery,
    CopiedRecovery,
    PowerFailure,
    NodeStaysDown,
    LostDisk,
    TornEnd,
}

const NAMES: [&str; 7] = [
    "commits without the third sync",
    "recoveries by comparison",
    "that needed another replica's records",
    "power failures of all nodes",
    "that left a node down",
    "that cost a disk",
    "after which a torn log waited for the third node",
];

/// The count of each case.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cases([u64; NAMES.len()]);

impl Cases {
    /// Adds the counts in a line that this type has printed. Ignores other lines.
    pub fn add_line(&mut self, line: &str) {
        let Some((_, counts)) = line.split_once(LABEL) else { return };
        let counts = counts.split(' ').filter_map(|word| word.parse::<u64>().ok());
        self.0.iter_mut().zip(counts).for_each(|(total, count)| *total += count);
    }

    /// Whether every case that the runs aim at has occurred.
    pub fn are_all_reached(&self) -> bool {
        self.0[..Case::TornEnd as usize].iter().all(|count| *count > 0)
    }

    pub(crate) fn add(&mut self, case: Case, count: u64) {
        self.0[case as usize] += count;
    }

    pub(crate) fn count(&self, case: Case) -> u64 {
        self.0[case as usize]
    }
}

impl fmt::Display for Cases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.0.iter().zip(NAMES).map(|(count, name)| format!("{count} {name}")).collect();
        write!(f, "{LABEL}{}", counts.join(", "))
    }
}

/// Sums the nodes' own counters, which start again with each restart.
#[derive(Default)]
pub(crate) struct CaseWatch {
    /// By node and incarnation.
    seen: BTreeMap<(i32, u32), Cases>,
    pub(crate) cases: Cases,
}

impl CaseWatch {
    pub(crate) fn step(&mut self, nodes: &[NodeView]) {
        for view in nodes {
            let seen = self.seen.entry((view.id, view.incarnation)).or_default();
            let counts = &view.node.metrics.replication;
            for (case, counter) in [
                (Case::MajorityCommit, &counts.majority_commits),
                (Case::ComparedRecovery, &counts.compared_recoveries),
                (Case::CopiedRecovery, &counts.copied_recoveries),
            ] {
                let new = counter.get() - seen.count(case);
                seen.add(case, new);
                self.cases.add(case, new);
            }
        }
    }
}
