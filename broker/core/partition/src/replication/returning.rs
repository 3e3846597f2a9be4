//! Checks whether a reopened log still has every record that its replica acknowledged.
//!
//! After a crash, a log ends at its first incomplete or corrupt batch. Usually nothing after that point was
//! acknowledged. Three signs indicate otherwise: a checkpointed high watermark past the end, a checkpointed durable
//! offset past the end (both certain), and intact batches after the corruption (suspected).

use goatq_storage::log::Loss;

/// A reopened log and the evidence about its earlier state.
#[derive(Debug, Clone, Copy, Default)]
pub struct Opened {
    /// The log end offset.
    pub end: i64,
    /// The checkpointed high watermark.
    pub committed: Option<i64>,
    /// The data that recovery had to discard.
    pub loss: Option<Loss>,
    /// Whether the previous shutdown was unclean.
    pub after_crash: bool,
    /// Whether the topic uses `durability=page-cache`, for which the controller expects a crash to lose acknowledged
    /// records.
    pub page_cache: bool,
}

/// The records missing from a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MissingRecords {
    /// Acknowledged records may be missing.
    Suspected,
    /// The records from the log end up to this offset are certainly missing.
    Until(i64),
}

/// Returns the loss that the replica must report, or `None` if nothing acknowledged is missing or the loss is expected.
pub fn missing_records(log: &Opened) -> Option<MissingRecords> {
    let may_lose = log.after_crash && log.page_cache;
    let committed = if may_lose { None } else { log.committed };
    let checkpointed = log.loss.and_then(|loss| loss.until);
    match committed.max(checkpointed) {
        Some(until) if until > log.end => Some(MissingRecords::Until(until)),
        _ => (log.loss.is_some() && !may_lose).then_some(MissingRecords::Suspected),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AFTER_CRASH: Opened = Opened { end: 10, committed: None, loss: None, after_crash: true, page_cache: false };
    const SUSPECTED: Option<Loss> = Some(Loss { until: None });

    #[test]
    fn log_that_reaches_its_checkpoints_has_no_loss() {
        assert_eq!(missing_records(&AFTER_CRASH), None);
        assert_eq!(missing_records(&Opened { committed: Some(10), ..AFTER_CRASH }), None);
        assert_eq!(missing_records(&Opened { committed: Some(10), after_crash: false, ..AFTER_CRASH }), None);
    }

    #[test]
    fn loss_below_a_checkpoint_is_certain() {
        let checkpointed = |until| Some(Loss { until: Some(until) });
        assert_eq!(missing_records(&Opened { committed: Some(11), ..AFTER_CRASH }), Some(MissingRecords::Until(11)));
        assert_eq!(missing_records(&Opened { loss: checkpointed(12), ..AFTER_CRASH }), Some(MissingRecords::Until(12)));
        assert_eq!(
            missing_records(&Opened { committed: Some(14), loss: checkpointed(12), ..AFTER_CRASH }),
            Some(MissingRecords::Until(14))
        );
        assert_eq!(
            missing_records(&Opened { committed: Some(11), loss: SUSPECTED, ..AFTER_CRASH }),
            Some(MissingRecords::Until(11))
        );
        // This also applies after a clean shutdown: a file was truncated or lost.
        let clean_shutdown = Opened { committed: Some(11), after_crash: false, page_cache: true, ..AFTER_CRASH };
        assert_eq!(missing_records(&clean_shutdown), Some(MissingRecords::Until(11)));
    }

    #[test]
    fn intact_batches_after_the_end_mean_suspected_loss() {
        assert_eq!(missing_records(&Opened { loss: SUSPECTED, ..AFTER_CRASH }), Some(MissingRecords::Suspected));
        assert_eq!(
            missing_records(&Opened { loss: SUSPECTED, committed: Some(9), ..AFTER_CRASH }),
            Some(MissingRecords::Suspected)
        );
        // An earlier startup recorded the loss and the log has grown since, but the loss was never reported.
        let noted = Some(Loss { until: Some(9) });
        assert_eq!(missing_records(&Opened { loss: noted, ..AFTER_CRASH }), Some(MissingRecords::Suspected));
    }

    #[test]
    fn page_cache_topics_report_only_loss_of_synced_data() {
        let cached = Opened { page_cache: true, ..AFTER_CRASH };
        assert_eq!(missing_records(&Opened { committed: Some(11), loss: SUSPECTED, ..cached }), None);
        assert_eq!(
            missing_records(&Opened { loss: Some(Loss { until: Some(12) }), ..cached }),
            Some(MissingRecords::Until(12))
        );
    }
}
