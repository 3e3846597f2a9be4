//! Finds the committed batches behind an open transaction, where brokers do not list the aborted ones.

use std::collections::BTreeMap;
use std::ops::Range;

use goatq_admin::Result;
use goatq_protocol::record::Batch;
use goatq_protocol::record::control::end_txn_marker;

use crate::compare::log::{Log, scan};
use crate::failed;

/// The most markers to hold. Each takes about 50 bytes.
const MAX_MARKERS: usize = 1_000_000;

/// Whether a marker commits, by producer id and offset. Of a producer's equal markers in a row, it holds the last.
#[derive(Default)]
pub(super) struct Markers(BTreeMap<(i64, i64), bool>);

impl Markers {
    pub(super) async fn read(log: &impl Log, offsets: Range<i64>) -> Result<Self> {
        let first = offsets.start;
        let mut markers = Self::default();
        scan(log, offsets, &mut |batch| {
            markers.add(batch)?;
            if markers.0.len() > MAX_MARKERS {
                let remedy = "end it, and repeat the command";
                return Err(failed(format!(
                    "over {MAX_MARKERS} transactions follow the open one at {first}; {remedy}"
                )));
            }
            Ok(true)
        })
        .await?;
        Ok(markers)
    }

    fn add(&mut self, batch: &Batch) -> Result<()> {
        let header = batch.header();
        if !header.is_control() || header.record_count == 0 {
            return Ok(());
        }
        let Some(marker) = end_txn_marker(batch).map_err(failed)? else { return Ok(()) };
        let producer = header.producer_id;
        let previous = self.0.range((producer, i64::MIN)..(producer, header.base_offset)).next_back();
        if let Some((&key, &committed)) = previous
            && committed == marker.committed
        {
            self.0.remove(&key);
        }
        self.0.insert((producer, header.base_offset), marker.committed);
        Ok(())
    }

    /// Returns whether consumers get a batch once the open transactions have ended, however they end.
    pub(super) fn is_committed(&self, batch: &Batch) -> bool {
        let header = batch.header();
        let mut later = self.0.range((header.producer_id, header.base_offset)..=(header.producer_id, i64::MAX));
        !header.is_control() && (!header.is_transactional() || later.next().is_some_and(|(_, committed)| *committed))
    }
}
