//! Sizes the fetches of a reader that wants every record, so that it fetches no batch only to discard it.
//!
//! A Fetch request limits compressed bytes, but the reader's limits are offsets and decoded bytes. The previous fetch
//! gives the rates between them. A wrong estimate costs another fetch, and never a record.

use std::collections::BTreeMap;

use goatq_protocol::message::FetchRequest;
use serde::{Deserialize, Serialize};

use super::{MAX_DECODED_BYTES, MAX_FETCH_BYTES, MIN_PARTITION_BYTES};

/// Leaves room for batches that are compressed better than the previous ones.
const TARGET_DECODED_BYTES: usize = MAX_DECODED_BYTES / 4;

/// What the batches of one fetch measured.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct BatchSizes {
    bytes: usize,
    offsets: usize,
    max_batch_bytes: usize,
    pub max_batch_offsets: u32,
    /// A batch may be decoded only in part.
    decoded_records: usize,
    decoded_bytes: usize,
}

/// Returns `value * numerator / denominator`. A client may have made up the numbers.
fn scale(value: usize, numerator: usize, denominator: usize) -> usize {
    value.saturating_mul(numerator) / denominator.max(1)
}

impl BatchSizes {
    pub(super) fn add_batch(&mut self, bytes: usize, offsets: u32) {
        self.bytes += bytes;
        self.offsets += offsets as usize;
        self.max_batch_bytes = self.max_batch_bytes.max(bytes);
        self.max_batch_offsets = self.max_batch_offsets.max(offsets);
    }

    pub(super) fn add_record(&mut self, bytes: usize) {
        self.decoded_records += 1;
        self.decoded_bytes += bytes;
    }
}

pub struct Sweep {
    /// Where to stop, for the partitions that have such an offset. Exclusive.
    pub until: BTreeMap<i32, i64>,
    /// Each fetch replaces them.
    pub sizes: BatchSizes,
}

impl Sweep {
    pub(super) fn offsets_left(&self, partition: i32, next: i64) -> usize {
        self.until.get(&partition).map_or(usize::MAX, |until| until.saturating_sub(next).try_into().unwrap_or(0))
    }

    /// Sets the limits of the request to one of `brokers`.
    pub(super) fn fit(&self, request: &mut FetchRequest, brokers: usize) {
        let sizes = &self.sizes;
        let bytes_for = |offsets: usize| scale(offsets, sizes.bytes, sizes.offsets);
        let max_bytes = if sizes.decoded_records == 0 {
            MAX_FETCH_BYTES
        } else {
            let offsets = scale(TARGET_DECODED_BYTES / brokers, sizes.decoded_records, sizes.decoded_bytes);
            bytes_for(offsets).clamp(MIN_PARTITION_BYTES, MAX_FETCH_BYTES)
        };
        request.max_bytes = max_bytes as i32;
        for topic in &mut request.topics {
            let share = max_bytes / topic.partitions.len().max(1);
            for partition in &mut topic.partitions {
                let wanted = bytes_for(self.offsets_left(partition.partition, partition.fetch_offset));
                let limit = wanted.min(share).max(sizes.max_batch_bytes).clamp(MIN_PARTITION_BYTES, max_bytes);
                partition.partition_max_bytes = limit as i32;
            }
        }
    }
}
