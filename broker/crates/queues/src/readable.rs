//! Decides which batches a share group may read.

use goatq_partition::fetch::batches::Span;
use goatq_partition::{Partition, PartitionReadError};

use super::partition::Batch;

/// Marks which batches of a read at `from` are deliverable. Control batches and aborted transactions are not.
pub async fn readable(
    partition: &Partition,
    read_committed: bool,
    from: i64,
    spans: &[Span],
) -> Result<Vec<Batch>, PartitionReadError> {
    let mut aborted = match spans.last() {
        Some(last) if read_committed && spans.iter().any(|span| span.is_transactional) => {
            partition.aborted_transactions(from, last.last + 1).await?
        }
        _ => Vec::new(),
    };
    let mut batch = |span: &Span| {
        let is_aborted = aborted.iter().any(|txn| txn.producer_id == span.producer_id && txn.first_offset <= span.last);
        if span.is_control && is_aborted {
            // The producer's records after this marker belong to a new transaction.
            aborted.retain(|txn| txn.producer_id != span.producer_id || txn.first_offset > span.last);
        }
        let is_readable = !(span.is_control || span.is_transactional && is_aborted);
        Batch { first: span.first, last: span.last, is_readable }
    };
    Ok(spans.iter().map(&mut batch).collect())
}
