//! Deliberate defects, used to verify that the simulation detects them.

use goatq_metadata::planted::Planted;

/// A defect enabled in a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// Syncs report success before the data is durable.
    AckBeforeSync,
    /// A connection appends all its requests in flight, however long they take.
    UnboundedPipeline,
    /// A defect planted in the node's code.
    Node(Planted),
}

impl Defect {
    /// Every defect of this build, by name.
    pub const ALL: &'static [(&'static str, Self)] = &[
        ("ack-before-sync", Self::AckBeforeSync),
        ("unbounded-pipeline", Self::UnboundedPipeline),
        #[cfg(feature = "planted")]
        ("high-watermark-before-isr", Self::Node(Planted::HighWatermarkBeforeIsr)),
        #[cfg(feature = "planted")]
        ("isr-without-epoch", Self::Node(Planted::IsrWithoutEpoch)),
        #[cfg(feature = "planted")]
        ("stale-controller", Self::Node(Planted::StaleController)),
        #[cfg(feature = "planted")]
        ("truncation-to-high-watermark", Self::Node(Planted::TruncationToHighWatermark)),
        #[cfg(feature = "planted")]
        ("delete-unknown-logs", Self::Node(Planted::DeleteUnknownLogs)),
        #[cfg(feature = "planted")]
        ("form-without-proof", Self::Node(Planted::FormWithoutProof)),
        #[cfg(feature = "planted")]
        ("delete-before-upload-recorded", Self::Node(Planted::DeleteBeforeUploadRecorded)),
        #[cfg(feature = "planted")]
        ("forget-queue-locks", Self::Node(Planted::ForgetQueueLocks)),
        #[cfg(feature = "planted")]
        ("unreachable-controller", Self::Node(Planted::UnreachableController)),
        #[cfg(feature = "planted")]
        ("retry-storm", Self::Node(Planted::RetryStorm)),
        #[cfg(feature = "planted")]
        ("incomplete-backup", Self::Node(Planted::IncompleteBackup)),
        #[cfg(feature = "planted")]
        ("foreign-clean-up", Self::Node(Planted::ForeignCleanUp)),
        #[cfg(feature = "planted")]
        ("shared-follower-budget", Self::Node(Planted::SharedFollowerBudget)),
        #[cfg(feature = "planted")]
        ("spreading-log-start", Self::Node(Planted::SpreadingLogStart)),
        #[cfg(feature = "planted")]
        ("cut-overlapping-segment", Self::Node(Planted::CutOverlappingSegment)),
        #[cfg(feature = "planted")]
        ("refusal-when-behind", Self::Node(Planted::RefusalWhenBehind)),
        #[cfg(feature = "planted")]
        ("aborts-after-retention", Self::Node(Planted::AbortsAfterRetention)),
        #[cfg(feature = "planted")]
        ("empty-read-after-move", Self::Node(Planted::EmptyReadAfterMove)),
        #[cfg(feature = "planted")]
        ("split-coordinator-batch", Self::Node(Planted::SplitCoordinatorBatch)),
        #[cfg(feature = "planted")]
        ("one-sync-commits", Self::Node(Planted::OneSyncCommits)),
        #[cfg(feature = "planted")]
        ("lead-without-comparison", Self::Node(Planted::LeadWithoutComparison)),
        #[cfg(feature = "planted")]
        ("restart-clears-crash-mark", Self::Node(Planted::RestartClearsCrashMark)),
        #[cfg(feature = "planted")]
        ("unfenced-comparison", Self::Node(Planted::UnfencedComparison)),
        #[cfg(feature = "planted")]
        ("handover-to-lagging-follower", Self::Node(Planted::HandoverToLaggingFollower)),
        #[cfg(feature = "planted")]
        ("ack-before-receipt", Self::Node(Planted::AckBeforeReceipt)),
    ];

    /// Looks up a defect by name.
    ///
    /// # Errors
    /// Lists the valid names if there is no match.
    pub fn named(name: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|(known, _)| *known == name);
        let names: Vec<_> = Self::ALL.iter().map(|(name, _)| *name).collect();
        found.map(|(_, defect)| *defect).ok_or_else(|| format!("must be one of {}", names.join(", ")))
    }

    /// The name of a defect.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, known)| *known == self).map_or("", |(name, _)| name)
    }

    /// Whether the defect shows only after an operator's mistake.
    pub fn needs_operator(self) -> bool {
        self.planted().is_some_and(|planted| planted.deletes_unknown_logs() || planted.forms_without_proof())
    }

    /// Whether the defect shows only with tiered storage.
    pub fn needs_tiering(self) -> bool {
        self.planted().is_some_and(Planted::deletes_before_upload_recorded)
    }

    /// Whether the defect shows only while a fault lasts.
    pub fn needs_lasting_fault(self) -> bool {
        self.planted().is_some_and(|planted| planted.leads_while_unreachable() || planted.refetches_without_pause())
    }

    /// Whether the defect shows only under overload. Each of these turns off the admission rule of connections.
    pub fn needs_overload(self) -> bool {
        self == Self::UnboundedPipeline || self.planted().is_some_and(Planted::refuses_when_behind)
    }

    /// Whether the defect shows only when reads race with changes of their logs.
    pub fn needs_racing_reads(self) -> bool {
        self.planted().is_some_and(|planted| {
            planted.overlooks_retention() || planted.reads_gap_after_move() || planted.parses_split_batches()
        })
    }

    /// Whether the defect shows only under `fsync-majority`.
    pub fn needs_majority(self) -> bool {
        self.planted().is_some_and(|planted| {
            planted.commits_on_one_sync()
                || planted.skips_comparison()
                || planted.clears_crash_mark_on_restart()
                || planted.compares_without_fence()
        })
    }

    /// Returns the defect to plant in the nodes, if any.
    pub fn planted(self) -> Option<Planted> {
        match self {
            Self::AckBeforeSync | Self::UnboundedPipeline => None,
            Self::Node(planted) => Some(planted),
        }
    }
}
