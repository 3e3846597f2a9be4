//! The kinds of simulation that the command line selects.

use clap::ValueEnum;
use goatq_sim::defect::Defect;
use goatq_sim::scenario::Scenario;

/// The kind of simulation.
#[derive(Clone, Copy)]
pub(crate) enum Mode {
    Faults,
    Operator,
    Mirror,
    Tiered,
    Queue,
    Backup,
    Lasting,
    Combined,
    Majority,
    Scarce,
    Busy,
    Damage,
    DamageTable,
    Files,
    Scripted,
    Scenario(Scenario),
}

impl Mode {
    /// Returns the mode in which a defect shows.
    pub(crate) fn to_find(defect: Defect) -> Self {
        match defect.planted() {
            _ if defect.needs_operator() => Self::Operator,
            Some(planted) if planted.forgets_queue_locks() => Self::Queue,
            Some(planted) if planted.omits_deleted_records() || planted.hides_lagging_followers() => Self::Scripted,
            Some(planted) if planted.acknowledges_alone() => Self::Scenario(Scenario::ShortCuts),
            Some(planted) if planted.cleans_up_foreign_objects() => Self::Combined,
            Some(planted) if planted.shares_follower_budget() => Self::Scarce,
            Some(planted) if planted.skips_missing_head() => Self::Damage,
            Some(planted) if planted.cuts_overlapping_segments() => Self::Files,
            _ if matches!(defect.name(), "isr-without-epoch" | "ack-before-sync") => Self::Scripted,
            _ if defect.needs_majority() => Self::Scripted,
            _ if defect.needs_racing_reads() => Self::Combined,
            _ if defect.needs_overload() => Self::Busy,
            _ if defect.needs_tiering() => Self::Tiered,
            _ if defect.needs_lasting_fault() => Self::Lasting,
            _ => Self::Faults,
        }
    }

    /// Returns the argument that selects this mode.
    pub(crate) fn argument(self) -> Option<String> {
        match self {
            Self::Scenario(scenario) => scenario.to_possible_value().map(|it| format!("--scenario={}", it.get_name())),
            _ => self.flag().map(str::to_owned),
        }
    }

    fn flag(self) -> Option<&'static str> {
        match self {
            Self::Faults | Self::Scenario(_) => None,
            Self::Operator => Some("--operator"),
            Self::Mirror => Some("--mirror"),
            Self::Tiered => Some("--tiered"),
            Self::Queue => Some("--queue"),
            Self::Backup => Some("--backup"),
            Self::Lasting => Some("--lasting"),
            Self::Combined => Some("--combined"),
            Self::Majority => Some("--majority"),
            Self::Scarce => Some("--scarce"),
            Self::Busy => Some("--busy"),
            Self::Damage => Some("--damage"),
            Self::DamageTable => Some("--damage-table"),
            Self::Files => Some("--files"),
            Self::Scripted => Some("--scripted"),
        }
    }
}
