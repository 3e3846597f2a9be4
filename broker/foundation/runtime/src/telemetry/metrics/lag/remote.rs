//! Log start offsets and high watermarks of partitions that other brokers lead.
//!
//! Collectors are synchronous, so the HTTP handler refreshes these before it encodes the metrics.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::OnceLock;

use goatq_protocol::PartitionId;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

/// The offsets that consumers can read in each partition: from the log start offset to the high watermark.
pub type ReadableOffsets = BTreeMap<PartitionId, Range<i64>>;

/// Requests watermarks from partition leaders.
pub trait WatermarkSource: Debug + Send + Sync + 'static {
    /// Returns the watermarks that leaders report within a timeout.
    fn fetch(&self) -> BoxFuture<'_, ReadableOffsets>;
}

/// The result of the latest refresh.
#[derive(Debug, Default)]
pub struct RemoteWatermarks {
    source: OnceLock<Box<dyn WatermarkSource>>,
    latest: Mutex<ReadableOffsets>,
}

impl RemoteWatermarks {
    /// Sets the source once the node has started. Later calls have no effect.
    pub fn set_source(&self, source: impl WatermarkSource) {
        self.source.get_or_init(|| Box::new(source));
    }

    /// Replaces all values, so a partition whose leader does not respond becomes unknown instead of stale.
    pub async fn refresh(&self) {
        if let Some(source) = self.source.get() {
            let fetched = source.fetch().await;
            *self.latest.lock() = fetched;
        }
    }

    /// Returns the readable offsets of a partition, if its leader reported them.
    pub fn get(&self, partition: PartitionId) -> Option<Range<i64>> {
        self.latest.lock().get(&partition).cloned()
    }
}
