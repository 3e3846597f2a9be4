//! Scripts at default timeouts, which a test selects by name. Each fails unless it reaches its case. The seed varies
//! only the timing and the placement of the replicas.

use clap::ValueEnum;

use crate::incidents::scenarios;
use crate::simulation::{Options, Report, run_cut_link, run_group_resets, run_queue_handovers};

/// A cluster and its faults.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Scenario {
    /// A follower cannot reach its leader.
    CutLink,
    /// A broker asks to shut down just after the controller has lost its majority.
    ShutdownWithoutQuorum,
    /// The controller restarts with a broker's former address in its log.
    MovedBroker,
    /// The only voter stops before a broker has learned of an election.
    LastElection,
    /// A new broker has room for only some of its share of the replicas.
    SmallNewDisk,
    /// Each leader in turn is cut off, and then paused, for less than a session.
    ShortCuts,
    /// A running group is reset again and again, at short timeouts. Its coordinator crashes, and the seed draws further
    /// faults.
    GroupResets,
    /// A queue's leader goes into maintenance or stops while workers receive jobs, and during a pause, at short
    /// timeouts. An odd seed has only one node.
    QueueHandovers,
}

impl Scenario {
    /// Also returns the cluster and its faults, in one line.
    ///
    /// The process must have installed [`crate::lasting::log_lines::layer`].
    pub fn run(self, seed: u64, options: Options) -> (Report, String) {
        match self {
            Self::CutLink => run_cut_link(seed, options),
            Self::ShutdownWithoutQuorum => scenarios::shutdown_without_quorum(seed, options),
            Self::MovedBroker => scenarios::moved_broker(seed, options),
            Self::LastElection => scenarios::last_election(seed, options),
            Self::SmallNewDisk => scenarios::small_new_disk(seed, options),
            Self::ShortCuts => scenarios::short_cuts(seed, options),
            Self::GroupResets => run_group_resets(seed, options),
            Self::QueueHandovers => run_queue_handovers(seed, options),
        }
    }
}

/// Fails a run that has not reached the state that it is for.
pub(crate) fn require(is_reached: bool, state: &str) -> Result<(), String> {
    if is_reached { Ok(()) } else { Err(format!("the run has missed its case, in which {state}")) }
}
