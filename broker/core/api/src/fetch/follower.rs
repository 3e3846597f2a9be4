//! What a follower reports in one request besides its positions. The fetch session does not keep it.

use std::collections::BTreeMap;

use goatq_partition::Partition;
use goatq_protocol::Uuid;
use goatq_protocol::message::fetch::FetchRequest;
use goatq_rpc::fetch_ahead::SyncingPartition;

#[derive(Default)]
pub(super) struct FollowerReport {
    durable_ends: BTreeMap<(Uuid, i32), i64>,
    high_watermarks: BTreeMap<(Uuid, i32), i64>,
}

impl FollowerReport {
    pub(super) fn new(request: &FetchRequest, syncing: &[SyncingPartition]) -> Self {
        let high_watermarks = request.topics.iter().flat_map(|topic| {
            // A follower's high watermark cannot pass its log end.
            let awaiting = topic.partitions.iter().filter(|it| it.high_watermark < it.fetch_offset);
            awaiting.map(|it| ((topic.topic_id, it.partition), it.high_watermark))
        });
        let durable_ends = syncing.iter().map(|it| ((it.topic_id, it.partition), it.durable_end));
        Self { durable_ends: durable_ends.collect(), high_watermarks: high_watermarks.collect() }
    }

    /// Returns the offset that a fetch from `fetch_offset` acknowledges.
    pub(super) fn acknowledged(&self, partition: &Partition, fetch_offset: i64) -> i64 {
        let durable_end = self.durable_ends.get(&(partition.topic_id(), partition.index()));
        durable_end.map_or(fetch_offset, |end| fetch_offset.min(*end))
    }

    /// Returns the high watermark from which on the follower wants a response at once (KIP-1166).
    pub(super) fn awaited_high_watermark(&self, partition: &Partition) -> Option<i64> {
        self.high_watermarks.get(&(partition.topic_id(), partition.index())).map(|known| known + 1)
    }
}
