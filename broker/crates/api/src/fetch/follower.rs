//! What a follower reports besides its positions, and how its leaders record it. The fetch session does not keep it.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_cluster::replica::in_sync::broker_status;
use goatq_partition::fetch::session::Position;
use goatq_partition::replication::leader::{BrokerStatus, FollowerFetch, FollowerRefusal};
use goatq_partition::{FetchOrigin, Partition};
use goatq_protocol::message::fetch::FetchRequest;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::fetch_ahead::SyncingPartition;
use goatq_rpc::stream_progress::StreamProgressRequest;

use super::read::{Follower, agrees};
use crate::RequestContext;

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

    /// For a part of a stream that no request precedes, and which therefore acknowledges nothing.
    pub(super) fn awaiting(high_watermarks: BTreeMap<(Uuid, i32), i64>) -> Self {
        Self { durable_ends: BTreeMap::new(), high_watermarks }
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

/// A follower's request that the leaders of its partitions have yet to record.
#[derive(Debug, Clone, Copy)]
pub(super) struct FollowerArrival {
    follower: Follower,
    status: Option<BrokerStatus>,
    now: Duration,
}

impl FollowerArrival {
    pub(super) fn new(cx: &RequestContext, follower: Follower) -> Self {
        Self { follower, status: broker_status(&cx.node.image(), follower.node), now: cx.node.clock.monotonic() }
    }

    /// Records the follower's position on the leader, once its log is known not to diverge.
    pub(super) fn record(self, partition: &Partition, position: &Position, acknowledged: i64) -> Result<(), ErrorCode> {
        let Follower { node, broker_epoch } = self.follower;
        let fetch = FollowerFetch { node, broker_epoch, offset: acknowledged, log_start: position.log_start_offset };
        let origin = FetchOrigin {
            fetch_offset: position.fetch_offset,
            leader_epoch: position.current_leader_epoch,
            declines_records: position.max_bytes == 0,
        };
        partition.on_follower_fetch_from(origin, fetch, self.status, self.now).map_err(|refusal| match refusal {
            // The follower may have seen a newer assignment than this broker.
            FollowerRefusal::NotAReplica if position.current_leader_epoch >= 0 => ErrorCode::UnknownLeaderEpoch,
            FollowerRefusal::NotAReplica | FollowerRefusal::StaleBroker => ErrorCode::NotLeaderOrFollower,
        })
    }
}

/// Records what a follower reports during a stream. It skips what a fetch would reject: the follower's next request
/// gets those errors.
pub(crate) fn record_progress(cx: &RequestContext, request: &StreamProgressRequest) {
    let arrival = FollowerArrival::new(cx, Follower { node: request.replica_id, broker_epoch: request.replica_epoch });
    for progress in &request.partitions {
        let position = Position {
            fetch_offset: progress.log_end,
            max_bytes: i32::MAX,
            current_leader_epoch: progress.leader_epoch,
            last_fetched_epoch: progress.last_epoch,
            log_start_offset: progress.log_start,
        };
        if let Some(partition) = cx.node.partitions.any_by_id(progress.topic_id, progress.partition)
            && agrees(&partition, &position)
        {
            let _ = arrival.record(&partition, &position, progress.durable_end.min(progress.log_end));
        }
    }
}
