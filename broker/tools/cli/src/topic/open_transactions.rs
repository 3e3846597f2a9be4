//! Notices the open transactions that hold `goatq topic consume` back.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use goatq_admin::consume::Cursor;
use tokio::time::Instant;

use crate::connect::warn;

/// Most transactions end sooner, and need no warning.
const WARN_AFTER: Duration = Duration::from_secs(1);
const REMEDY: &str = "`goatq transaction list` shows it, and --read-uncommitted reads on";

struct Wait {
    /// The last stable offset.
    offset: i64,
    since: Instant,
    has_warned: bool,
}

/// The partitions of one topic that wait for a transaction.
#[derive(Default)]
pub(super) struct OpenTransactions(BTreeMap<i32, Wait>);

impl OpenTransactions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows the cursor's last fetch, and warns once of each lasting wait.
    pub(super) fn update(&mut self, cursor: &Cursor) {
        let mut earlier = std::mem::take(&mut self.0);
        for (partition, next) in &cursor.next {
            let Some((&offset, high_watermark)) = cursor.end.get(partition).zip(cursor.high_watermarks.get(partition))
            else {
                continue;
            };
            if !(offset..*high_watermark).contains(next) {
                continue;
            }
            let same = earlier.remove(partition).filter(|wait| wait.offset == offset);
            let mut wait = same.unwrap_or(Wait { offset, since: Instant::now(), has_warned: false });
            if !wait.has_warned && wait.since.elapsed() >= WARN_AFTER {
                warn(&format!(
                    "waiting for the open transaction at offset {offset} of {}-{partition}; {REMEDY}",
                    cursor.topic
                ));
                wait.has_warned = true;
            }
            self.0.insert(*partition, wait);
        }
    }

    /// Fails once a partition has waited for `limit`.
    pub(super) fn check(&self, topic: &str, limit: Duration) -> anyhow::Result<()> {
        for (partition, Wait { offset, since, .. }) in &self.0 {
            ensure!(
                since.elapsed() < limit,
                "the output is incomplete, because the transaction at offset {offset} of {topic}-{partition} is still \
                 open. Pass a longer --wait; {REMEDY}"
            );
        }
        Ok(())
    }
}
