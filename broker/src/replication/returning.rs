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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    /// Acknowledged records may be missing.
    Suspected,
    /// The records from the log end up to this offset are certainly missing.
    Until(i64),
}

/// Returns the loss that the replica must report, or `None` if nothing acknowledged is missing or the loss is expected.
pub fn lack(log: &Opened) -> Option<Lack> {
    let may_lose = log.after_crash && log.page_cache;
    let committed = log.committed.filter(|_| !may_lose);
    let proven = log.loss.and_then(|loss| loss.until);
    match committed.max(proven) {
        Some(until) if until > log.end => Some(Lack::Until(until)),
        _ => (log.loss.is_some() && !may_lose).then_some(Lack::Suspected),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AFTER_CRASH: Opened = Opened { end: 10, committed: None, loss: None, after_crash: true, page_cache: false };
    const SUSPECTED: Option<Loss> = Some(Loss { until: None });

    #[test]
    fn a_log_that_reaches_what_is_known_lacks_nothing() {
        assert_eq!(lack(&AFTER_CRASH), None);
        assert_eq!(lack(&Opened { committed: Some(10), ..AFTER_CRASH }), None);
        assert_eq!(lack(&Opened { committed: Some(10), after_crash: false, ..AFTER_CRASH }), None);
    }

    #[test]
    fn what_was_committed_or_proven_is_lacked_for_certain() {
        let proven = |until| Some(Loss { until: Some(until) });
        assert_eq!(lack(&Opened { committed: Some(11), ..AFTER_CRASH }), Some(Lack::Until(11)));
        assert_eq!(lack(&Opened { loss: proven(12), ..AFTER_CRASH }), Some(Lack::Until(12)));
        assert_eq!(lack(&Opened { committed: Some(14), loss: proven(12), ..AFTER_CRASH }), Some(Lack::Until(14)));
        assert_eq!(lack(&Opened { committed: Some(11), loss: SUSPECTED, ..AFTER_CRASH }), Some(Lack::Until(11)));
        // This also applies after a clean shutdown: a file was truncated or lost.
        let in_order = Opened { committed: Some(11), after_crash: false, page_cache: true, ..AFTER_CRASH };
        assert_eq!(lack(&in_order), Some(Lack::Until(11)));
    }

    #[test]
    fn whole_batches_behind_the_end_are_a_suspicion() {
        assert_eq!(lack(&Opened { loss: SUSPECTED, ..AFTER_CRASH }), Some(Lack::Suspected));
        assert_eq!(lack(&Opened { loss: SUSPECTED, committed: Some(9), ..AFTER_CRASH }), Some(Lack::Suspected));
        // An earlier startup recorded the loss and the log has grown since, but the loss was never reported.
        let noted = Some(Loss { until: Some(9) });
        assert_eq!(lack(&Opened { loss: noted, ..AFTER_CRASH }), Some(Lack::Suspected));
    }

    #[test]
    fn what_the_page_cache_had_may_be_gone_but_not_what_was_synced() {
        let cached = Opened { page_cache: true, ..AFTER_CRASH };
        assert_eq!(lack(&Opened { committed: Some(11), loss: SUSPECTED, ..cached }), None);
        assert_eq!(lack(&Opened { loss: Some(Loss { until: Some(12) }), ..cached }), Some(Lack::Until(12)));
    }
}
