//! Builds the registry's state from the batches of `_schemas`.

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_protocol::record::{BatchError, Limits, RecordView, split};
use goatq_registry::Registry;

use super::History;

/// Marks the records that goatQ wrote. Other registries ignore headers.
pub(super) const WRITER_HEADER: &str = "goatq-registry";
/// The most that one batch may decompress to.
const MAX_BATCH_BYTES: usize = 256 << 20;
/// The most skipped records that are remembered. The log names all of them.
const MAX_SKIPPED: usize = 100;

/// The state after the records below an offset.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    pub(super) registry: Registry,
    /// `None` while the topic does not exist.
    pub(super) history: Option<History>,
    pub(super) next_offset: i64,
    /// Whether goatQ has written a record.
    pub(super) is_owned: bool,
    /// Whether goatQ wrote the last record.
    pub(super) ends_with_own: bool,
    /// The records that another writer added after the first of goatQ.
    pub(super) intrusions: u64,
    /// The offsets of the records that had no effect, by the checksum of their key. A later record replaces one.
    pub(super) skipped: BTreeMap<u32, i64>,
}

impl Snapshot {
    pub(super) fn empty(history: Option<History>) -> Self {
        Self { history, ..Self::default() }
    }

    /// Applies whole batches, of which the first may start below the next offset.
    pub(super) fn replay(&mut self, batches: &Bytes) -> Result<(), BatchError> {
        for batch in split(batches) {
            let batch = batch?;
            batch.verify_crc()?;
            if !batch.header().is_control() {
                for record in batch.views(Limits { max_decompressed_bytes: MAX_BATCH_BYTES as u64 }, MAX_BATCH_BYTES) {
                    self.apply(&record?);
                }
            }
            self.next_offset = self.next_offset.max(batch.header().next_offset());
        }
        Ok(())
    }

    fn apply(&mut self, record: &RecordView) {
        if record.offset < self.next_offset {
            return;
        }
        self.next_offset = record.offset + 1;
        let is_own = record.headers().any(|(name, _)| name == WRITER_HEADER.as_bytes());
        self.intrusions += u64::from(self.is_owned && !is_own);
        self.is_owned |= is_own;
        self.ends_with_own = is_own;
        let key = record.key.as_deref().unwrap_or_default();
        self.skipped.remove(&crc32c::crc32c(key));
        if let Err(error) = self.registry.apply(key, record.value.as_deref(), record.offset, record.timestamp) {
            tracing::warn!(offset = record.offset, error = error.to_string(), "skipped a record of _schemas");
            if record.value.is_some() && self.skipped.len() < MAX_SKIPPED {
                self.skipped.insert(crc32c::crc32c(key), record.offset);
            }
        }
    }
}
