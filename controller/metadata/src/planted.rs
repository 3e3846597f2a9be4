//! Deliberate defects, used to verify that the simulation detects them. Without the `planted` feature, [`Planted`] has
//! no variants and all checks for it compile away.

/// A defect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Planted {
    /// The leader treats records as committed once they are durable locally.
    #[cfg(feature = "planted")]
    HighWatermarkBeforeIsr,
    /// A follower truncates to its high watermark on a leader change (the bug fixed by KIP-101).
    #[cfg(feature = "planted")]
    TruncationToHighWatermark,
    /// The leader omits broker epochs from ISR changes (the bug fixed by KIP-903).
    #[cfg(feature = "planted")]
    IsrWithoutEpoch,
    /// A controller's decision takes effect even though a new controller has been elected.
    #[cfg(feature = "planted")]
    StaleController,
    /// A broker deletes every log that the metadata does not assign to it.
    #[cfg(feature = "planted")]
    DeleteUnknownLogs,
    /// A voter with an empty disk forms a cluster without checking that none exists.
    #[cfg(feature = "planted")]
    FormWithoutProof,
    /// A new leader of a queue ignores the locks that its predecessor granted.
    #[cfg(feature = "planted")]
    ForgetQueueLocks,
    /// A leader deletes its local segment before the controller has recorded the upload.
    #[cfg(feature = "planted")]
    DeleteBeforeUploadRecorded,
    /// An active controller that no node can reach keeps leading, and fences the brokers whose heartbeats it misses.
    #[cfg(feature = "planted")]
    UnreachableController,
    /// A follower that cannot store records gets them anyway, and fetches them again without a pause.
    #[cfg(feature = "planted")]
    RetryStorm,
    /// A backup skips the records that are deleted while it runs, and reports success.
    #[cfg(feature = "planted")]
    IncompleteBackup,
    /// Clean-up deletes every object under the cluster's id that its metadata does not list, even another cluster's.
    #[cfg(feature = "planted")]
    ForeignCleanUp,
    /// Responses to followers wait for the memory that consumers hold.
    #[cfg(feature = "planted")]
    SharedFollowerBudget,
    /// A replica that opens without its oldest segments starts after them, and its followers then delete theirs.
    #[cfg(feature = "planted")]
    SpreadingLogStart,
    /// A repair truncates a segment where an outdated one starts, and keeps no copy of the rest.
    #[cfg(feature = "planted")]
    CutOverlappingSegment,
    /// A leader refuses appends while its memory for staging is full, instead of making their producers wait.
    #[cfg(feature = "planted")]
    RefusalWhenBehind,
    /// A read finds no aborted transactions for its batches, because retention has deleted their segment meanwhile.
    #[cfg(feature = "planted")]
    AbortsAfterRetention,
    /// A read of a log that moves to another directory comes back empty, which its caller takes for a gap.
    #[cfg(feature = "planted")]
    EmptyReadAfterMove,
    /// A coordinator cannot load a batch that the tail cache holds in two buffers.
    #[cfg(feature = "planted")]
    SplitCoordinatorBatch,
    /// Under `fsync-majority`, a leader commits what one replica has synced.
    #[cfg(feature = "planted")]
    OneSyncCommits,
    /// Under `fsync-majority`, a crashed replica leads without comparing its log.
    #[cfg(feature = "planted")]
    LeadWithoutComparison,
    /// A replica takes part in a comparison while it still follows the old leader, or still leads.
    #[cfg(feature = "planted")]
    UnfencedComparison,
    /// A clean restart removes the mark of a replica that has crashed before.
    #[cfg(feature = "planted")]
    RestartClearsCrashMark,
    /// A planned handover goes to the first in-sync replica, whatever that lacks.
    #[cfg(feature = "planted")]
    HandoverToLaggingFollower,
    /// With `acks=1`, a leader acknowledges a record as soon as it has synced it.
    #[cfg(feature = "planted")]
    AckBeforeReceipt,
}

impl Planted {
    /// Whether `acks=1` waits for neither the followers nor the controller.
    pub fn acknowledges_alone(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::AckBeforeReceipt;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a drain reports no lagging follower.
    pub fn hides_lagging_followers(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::HandoverToLaggingFollower;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether one sync counts as a majority.
    pub fn commits_on_one_sync(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::OneSyncCommits;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a crashed replica leads without comparing its log.
    pub fn skips_comparison(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::LeadWithoutComparison;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a replica's log end counts before it has applied the epoch without a leader.
    pub fn compares_without_fence(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::UnfencedComparison;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a clean restart removes a crash mark.
    pub fn clears_crash_mark_on_restart(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::RestartClearsCrashMark;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a read misses that retention deletes its segment.
    pub fn overlooks_retention(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::AbortsAfterRetention;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a read of a log that has moved returns a gap.
    pub fn reads_gap_after_move(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::EmptyReadAfterMove;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a coordinator parses each buffer of a read on its own.
    pub fn parses_split_batches(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::SplitCoordinatorBatch;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a leader refuses the appends that it has no room to stage.
    pub fn refuses_when_behind(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::RefusalWhenBehind;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a repair drops the intact batches that it cannot place.
    pub fn cuts_overlapping_segments(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::CutOverlappingSegment;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a replica takes missing oldest segments for deleted.
    pub fn skips_missing_head(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::SpreadingLogStart;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether followers have no response memory of their own.
    pub fn shares_follower_budget(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::SharedFollowerBudget;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a backup neither holds nor misses the records that are deleted while it runs.
    pub fn omits_deleted_records(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::IncompleteBackup;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether clean-up ignores who wrote an object.
    pub fn cleans_up_foreign_objects(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::ForeignCleanUp;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether the active controller never suspects its own connections.
    pub fn leads_while_unreachable(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::UnreachableController;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a follower refetches at once what it has failed to append.
    pub fn refetches_without_pause(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::RetryStorm;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a leader deletes a segment whose upload is not recorded yet.
    pub fn deletes_before_upload_recorded(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::DeleteBeforeUploadRecorded;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a leader commits without its followers.
    pub fn commits_alone(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::HighWatermarkBeforeIsr;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a follower truncates to its high watermark.
    pub fn truncates_to_high_watermark(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::TruncationToHighWatermark;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether ISR changes omit broker epochs.
    pub fn leaves_out_broker_epochs(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::IsrWithoutEpoch;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a stale controller's decisions are applied.
    pub fn accepts_stale_controller(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::StaleController;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a broker deletes logs without a committed deletion or reassignment.
    pub fn deletes_unknown_logs(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::DeleteUnknownLogs;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a new leader of a queue ignores its predecessor's locks.
    pub fn forgets_queue_locks(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::ForgetQueueLocks;
        #[cfg(not(feature = "planted"))]
        match self {}
    }

    /// Whether a voter skips the probe of the other voters at start-up.
    pub fn forms_without_proof(self) -> bool {
        #[cfg(feature = "planted")]
        return self == Self::FormWithoutProof;
        #[cfg(not(feature = "planted"))]
        match self {}
    }
}
