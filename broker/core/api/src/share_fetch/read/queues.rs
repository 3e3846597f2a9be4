//! Acquires records from queues. A queue chooses the records first and reads them afterwards. It treats `max_records`
//! as a strict limit and does not wait for `min_bytes`.

use std::cmp::Reverse;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_partition::PartitionReadError;
use goatq_protocol::message::share_fetch::AcquiredRecords;
use goatq_queues::Loaded;
use goatq_queues::queue::Idle;
use goatq_queues::scheduler::{Allowance, Grant, Holder};

use super::{Opened, PartitionResult, Reader, load_error};
use crate::common::record_memory::RecordMemory;

/// Maximum bytes per response, unless the first record is larger.
const MAX_BYTES: usize = 4 << 20;
/// How long a fetch lets queues read records that were already in the log, and may have a higher priority.
pub(super) const LOOKAHEAD_WAIT: Duration = Duration::from_millis(250);

impl Reader<'_> {
    /// Counts the fetch as an idle worker of its queues.
    pub(super) fn wait_in_queues(&self, opened: &Opened, opens_session: bool) -> Vec<Idle> {
        let mut idle = Vec::new();
        for (_, opened) in opened {
            let Ok((_, Loaded::Queue(queue))) = opened else { continue };
            if opens_session {
                queue.return_held(Holder::of(self.params.member));
            }
            idle.push(queue.wait());
        }
        idle
    }

    /// Returns the end offset of each queue that the group may see now.
    pub(super) fn queue_ends(&self, opened: &Opened) -> Vec<i64> {
        let ends = opened.iter().map(|(_, opened)| match opened {
            Ok((partition, Loaded::Queue(_))) => partition.end_for(self.isolation()),
            _ => 0,
        });
        ends.collect()
    }

    /// Acquires and loads records, except from queues that are still looking ahead to their entry in `ends`. Returns
    /// `None` if no queue has a result. Otherwise the results include the partitions that failed to open.
    pub(super) async fn read_queues(
        &self,
        opened: &Opened,
        ends: &[i64],
        memory: &mut RecordMemory,
    ) -> Option<Vec<PartitionResult>> {
        let max_bytes = usize::try_from(self.params.max_bytes).unwrap_or(0).min(self.cx.node.fetch.max_bytes);
        let max_bytes = max_bytes.min(MAX_BYTES).min(memory.max_bytes());
        let mut allowance = Allowance { records: self.params.max_records, max_bytes, used_bytes: 0 };
        let queues = opened.iter().enumerate().filter_map(|(index, (_, opened))| {
            let Ok((partition, Loaded::Queue(queue))) = opened else { return None };
            (!ends.get(index).is_some_and(|end| queue.is_looking_ahead(*end))).then_some((partition, queue))
        });
        let mut queues = Vec::from_iter(queues);
        let holder = Holder::of(self.params.member);
        // Among partitions of equal priority, the session's rotation gives each its turn.
        queues.sort_by_cached_key(|(_, queue)| Reverse(queue.next_priority()));
        let mut acquisitions = Vec::new();
        for (partition, queue) in queues {
            // Only the first record can exceed the allowance.
            if acquisitions.is_empty() && !memory.try_reserve(queue.next_size()) {
                continue;
            }
            acquisitions.extend(queue.acquire(holder, &mut allowance).map(|acquisition| (partition, acquisition)));
        }
        if acquisitions.is_empty() {
            return None;
        }
        memory.add(allowance.used_bytes);
        let mut loading = Vec::new();
        for (_, acquisition) in &mut acquisitions {
            loading.push(acquisition.load());
        }
        let loaded = join_all(loading).await;
        let mut results = Vec::new();
        for ((partition, acquisition), loaded) in acquisitions.into_iter().zip(loaded) {
            let outcome = match loaded.map(|batches| (batches, acquisition.confirm())) {
                Ok((batches, grants)) if !grants.is_empty() => {
                    self.count(partition, &batches, grants.len() as i64);
                    Ok((batches, self.ranges(&grants)))
                }
                // The queue is about to notice that the records were deleted, or that its leadership has ended.
                Ok(_) | Err(PartitionReadError::OutOfRange { .. }) => Ok((Vec::new(), Vec::new())),
                Err(error) => Err(load_error(partition, &error)),
            };
            results.push(PartitionResult { topic: partition.topic_id(), partition: partition.index(), outcome });
        }
        results.extend(opened.iter().filter_map(|&((topic, partition), ref opened)| {
            Some(PartitionResult { topic, partition, outcome: Err(opened.as_ref().err()?.clone()) })
        }));
        Some(results)
    }

    fn ranges(&self, grants: &[Grant]) -> Vec<AcquiredRecords> {
        let runs = grants.chunk_by(|one, next| one.offset + 1 == next.offset && one.deliveries == next.deliveries);
        let runs = runs.flat_map(|run| run.chunks(usize::try_from(self.params.batch_size).unwrap_or(0).max(1)));
        let range = |run: &[Grant]| AcquiredRecords {
            first_offset: run[0].offset,
            last_offset: run[run.len() - 1].offset,
            delivery_count: run[0].deliveries,
        };
        runs.map(range).collect()
    }
}
