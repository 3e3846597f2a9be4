//! Finds a good copy of a record, on another replica or in the object store.
//!
//! Any replica may supply a batch that the local log recognizes by its offset, and its leader epoch or CRC. Other batches
//! must be committed, and come from the ISR. A replica therefore never adopts records of another history.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use goatq_metadata::image::{NO_LEADER, PartitionImage};
use goatq_partition::{Partition, PartitionReadError, verified_batches};
use goatq_protocol::record::Batch;
use goatq_protocol::wire::Records;
use tokio::time::timeout;

use super::SegmentRepairer;

/// How long a silent source keeps the next one from being asked too.
const NEXT_SOURCE_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Replica(i32),
    Store,
}

/// Batches from the requested offset on.
pub(super) struct GoodCopy {
    pub(super) source: Source,
    pub(super) batches: Vec<Batch>,
    /// The source has compacted its log below this offset.
    pub(super) first_dirty_offset: i64,
}

pub(super) enum Found {
    Copy(GoodCopy),
    /// Retention or DeleteRecords has removed the records below this offset.
    Deleted {
        until: i64,
    },
    /// No source that responds has a record below this offset.
    Missing {
        until: i64,
    },
}

/// Why a source has supplied nothing.
pub(super) struct Failure {
    pub(super) reason: String,
    /// The end of the store's corrupt block. A source that has failed otherwise is not asked again.
    until: Option<i64>,
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, until: None }
    }
}

/// The sources of one attempt.
pub(super) struct Sources<'a> {
    repairer: &'a SegmentRepairer,
    partition: &'a Partition,
    assigned: PartitionImage,
    failures: BTreeMap<Source, Failure>,
    last_good: Option<Source>,
    /// Where the uploaded records ended in this node's metadata, before the attempt read the store.
    remote_end: i64,
}

impl<'a> Sources<'a> {
    pub(super) fn new(repairer: &'a SegmentRepairer, partition: &'a Partition, assigned: PartitionImage) -> Self {
        let remote_end = partition.remote_end_offset().unwrap_or(0);
        Self { repairer, partition, assigned, failures: BTreeMap::new(), last_good: None, remote_end }
    }

    pub(super) fn is_local_in_sync(&self) -> bool {
        self.assigned.isr.contains(&self.repairer.node_id)
    }

    /// Returns whether this replica leads, or the leader has responded to every read.
    pub(super) fn has_heard_leader(&self) -> bool {
        self.assigned.leader != NO_LEADER && !self.failures.contains_key(&Source::Replica(self.assigned.leader))
    }

    /// Describes a source that failed, and may still have what is missing.
    pub(super) fn failure(&self) -> Option<String> {
        self.failures.first_key_value().map(|(source, Failure { reason, .. })| match source {
            Source::Replica(id) => format!("cannot read the replica on broker {id}: {reason}"),
            Source::Store => format!("cannot read the object store: {reason}"),
        })
    }

    /// Asks the sources in turn: the last one that had a copy, then the ISR, then the others.
    pub(super) async fn find(&mut self, offset: i64) -> Found {
        let mut peers = self.assigned.replicas.clone();
        peers.retain(|id| *id != self.repairer.node_id);
        peers.sort_by_key(|id| !self.assigned.isr.contains(id));
        let mut sources: Vec<_> = peers.into_iter().map(Source::Replica).chain([Source::Store]).collect();
        sources.retain(|source| self.failures.get(source).is_none_or(|failure| failure.until.is_some()));
        sources.sort_by_key(|source| Some(*source) != self.last_good);
        let mut failures = BTreeMap::new();
        let found = self.ask(sources, offset, &mut failures).await;
        self.failures.append(&mut failures);
        if let Found::Copy(copy) = &found {
            self.last_good = Some(copy.source);
        }
        found
    }

    async fn ask(&self, sources: Vec<Source>, offset: i64, failures: &mut BTreeMap<Source, Failure>) -> Found {
        let mut unasked = sources.into_iter();
        let mut reads = FuturesUnordered::new();
        let mut deleted_until = offset;
        let mut missing_until = i64::MAX;
        loop {
            if let Some(source) = unasked.next() {
                reads.push(async move { (source, self.read(source, offset).await) });
            }
            let Ok(read) = timeout(NEXT_SOURCE_DELAY, reads.next()).await else { continue };
            let Some((source, found)) = read else { break };
            match found {
                Ok(Found::Copy(copy)) => return Found::Copy(copy),
                Ok(Found::Deleted { until }) => deleted_until = deleted_until.max(until),
                Ok(Found::Missing { until }) => missing_until = missing_until.min(until.max(offset + 1)),
                Err(failure) => {
                    missing_until = missing_until.min(failure.until.unwrap_or(i64::MAX));
                    failures.insert(source, failure);
                }
            }
        }
        if deleted_until > offset {
            Found::Deleted { until: deleted_until }
        } else {
            Found::Missing { until: missing_until }
        }
    }

    pub(super) async fn read(&self, source: Source, offset: i64) -> Result<Found, Failure> {
        let Source::Replica(peer) = source else { return self.read_store(offset).await };
        let response = self.repairer.read_replica(peer, self.partition, offset).await?;
        let is_in_sync = self.assigned.isr.contains(&peer);
        if response.log_start_offset > offset {
            let deleted = is_in_sync.then_some(Found::Deleted { until: response.log_start_offset });
            return deleted.ok_or_else(|| format!("it has deleted offset {offset}, but is not in sync").into());
        }
        if response.is_uploaded && offset >= self.remote_end {
            return Err(format!("offset {offset} is in the object store, but not yet in this node's metadata").into());
        }
        // Two such replicas must not wait for each other.
        if response.is_mislabeled && self.partition.log().crc_of_mislabeled(offset).is_none() {
            return Err(format!("it has yet to correct the leader epoch of offset {offset}").into());
        }
        // Any other replica may have another history, even a member of the ELR if its disk was just restored.
        let batches = self.accepted(offset, response.batches, if is_in_sync { response.high_watermark } else { 0 })?;
        if batches.is_empty() {
            return Ok(Found::Missing { until: response.missing_until });
        }
        Ok(Found::Copy(GoodCopy { source, batches, first_dirty_offset: response.first_dirty_offset }))
    }

    async fn read_store(&self, offset: i64) -> Result<Found, Failure> {
        let read = match (self.partition.read_stored_copy(offset).await, self.partition.remote()) {
            (Err(error @ PartitionReadError::Corrupt { .. }), Some(remote)) => {
                let until = Box::pin(remote.end_of_block(offset)).await.ok().flatten();
                return Err(Failure { reason: error.to_string(), until });
            }
            (read, _) => read.map_err(|error| error.to_string())?,
        };
        let batches = self.accepted(offset, read, i64::MAX)?;
        let copy = GoodCopy { source: Source::Store, batches, first_dirty_offset: i64::MAX };
        Ok(if copy.batches.is_empty() { Found::Missing { until: i64::MAX } } else { Found::Copy(copy) })
    }

    /// Returns the leading batches that belong to the local log's history. Fails if there are only others.
    fn accepted(&self, offset: i64, batches: Bytes, committed_at_source: i64) -> Result<Vec<Batch>, String> {
        let log = self.partition.log();
        // An unclean election replaces committed records.
        let is_current = log.latest_epoch().unwrap_or(-1) >= self.assigned.unclean_epoch;
        let committed = if is_current { committed_at_source.min(self.partition.high_watermark()) } else { 0 };
        let belongs = |batch: &Batch| batch.header().base_offset < committed || log.recognizes(batch.header());
        let mut batches = verified_batches(Records::from_iter([batches])).map_err(|error| error.to_string())?;
        for batch in &mut batches {
            let header = *batch.header();
            let local_epoch = if !belongs(batch) {
                // A producer may have sent the corrupt batch to two leaders.
                log.epoch_of_corrupt(&header)
            } else if header.partition_leader_epoch < 0 {
                // No leader has such an epoch, so the copy would need a repair too.
                log.epoch_at(header.base_offset)
            } else {
                None
            };
            if let Some(epoch) = local_epoch {
                batch.assign(header.base_offset, epoch).map_err(|error| error.to_string())?;
            }
        }
        if batches.first().is_some_and(|first| !belongs(first)) {
            return Err(format!("its copy of offset {offset} is not yet known to be committed"));
        }
        Ok(batches.into_iter().take_while(belongs).collect())
    }
}
