//! Holds a request back before its append, while a partition changes its leader or has no memory to stage it.
//!
//! The connection reads nothing meanwhile, so order is kept. The request's timeout starts with the append, as in Kafka.

use std::sync::Arc;

use goatq_partition::Partition;
use goatq_protocol::message::produce::ProduceRequest;
use goatq_protocol::wire::Records;
use goatq_storage::health::StagedBytes;

use super::first_stage::find_topic;
use crate::RequestContext;

/// The partitions that a request waits for.
#[derive(Default)]
pub(super) struct Obstacles {
    handing_over: Vec<Arc<Partition>>,
    /// One for each log directory, so that a request takes one turn there however many partitions it has.
    lacking_room: Vec<Arc<Partition>>,
}

impl Obstacles {
    pub(super) fn of(cx: &RequestContext, request: &ProduceRequest) -> Self {
        let mut obstacles = Self::default();
        for topic in &request.topic_data {
            let Some(found) = find_topic(cx, topic) else { continue };
            for data in &topic.partition_data {
                if let Some(partition) = found.get(data.index).filter(|partition| partition.is_leader()) {
                    obstacles.check(partition, request.acks != 0, data.records.as_ref().map_or(0, Records::len));
                }
            }
        }
        obstacles
    }

    fn check(&mut self, partition: &Arc<Partition>, has_response: bool, bytes: usize) {
        let shares_directory = |other: &Arc<Partition>| Arc::ptr_eq(other.log().health(), partition.log().health());
        // Without a response, the client would not resend what has waited for the new leader.
        if has_response && partition.is_draining() {
            self.handing_over.push(Arc::clone(partition));
        } else if partition.lacks_room(bytes) && !self.lacking_room.iter().any(shares_directory) {
            self.lacking_room.push(Arc::clone(partition));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.handing_over.is_empty() && self.lacking_room.is_empty()
    }

    /// Keep the result until the append.
    pub(super) async fn wait(self, cx: &RequestContext) -> Option<StagedBytes> {
        for partition in self.handing_over {
            partition.wait_for_handover().await;
        }
        let mut reserved = None;
        for partition in self.lacking_room {
            // Requests that held room in one directory and waited for another could block each other.
            drop(reserved);
            cx.node.metrics.network.back_pressure.staging.add(1);
            reserved = partition.wait_for_room(usize::try_from(cx.size).unwrap_or(0)).await;
        }
        reserved
    }
}
