//! Reads a partition from a backup, as of a restore point.

use goatq_admin::Result;
use goatq_objects::{ObjectError, SegmentReader, max_timestamp};
use goatq_protocol::PartitionId;
use goatq_protocol::record::{Batch, split};

use super::cut::{Cut, RestorePoint};
use super::failed;
use super::manifest::{PartitionCopy, Segment, TopicCopy};
use super::repository::Repository;

/// The size of a read, and so of an append.
const READ_BYTES: u64 = 4 << 20;

/// One partition in a backup.
#[derive(Clone, Copy)]
pub(super) struct StoredLog<'a> {
    pub(super) repository: &'a Repository,
    pub(super) topic: &'a TopicCopy,
    pub(super) partition: i32,
}

impl StoredLog<'_> {
    /// Visits, in groups, the restored batches that end after offset `from`. Also passes the offset that is reached.
    pub(super) async fn replay(
        self,
        point: RestorePoint,
        from: i64,
        mut visit: impl AsyncFnMut(Vec<Batch>, i64) -> Result<()>,
    ) -> Result<()> {
        let id = (self.topic.description.id, self.partition);
        let segments = &self.repository.segments_of(id, &self.topic.partitions[self.partition as usize]).await?;
        let mut cut = Cut::new(point);
        for segment in segments {
            if segment.summary.next_offset > from && cut.must_scan(&segment.transactions) {
                let reader = self.repository.open_segment(id, segment).await?;
                let mut offset = 0;
                while let Some(batches) = read(&reader, &mut offset).await? {
                    batches.iter().for_each(|batch| cut.scan(batch.header()));
                }
            }
            cut.end_segment(&segment.transactions);
        }
        let mut offset = from;
        for segment in segments.iter().filter(|segment| segment.summary.next_offset > from) {
            let reader = self.repository.open_segment(id, segment).await?;
            while let Some(batches) = read(&reader, &mut offset).await? {
                let mut kept = Vec::new();
                for batch in batches {
                    kept.extend(cut.apply(batch)?.filter(|batch| batch.header().next_offset() > from));
                }
                visit(kept, offset).await?;
            }
        }
        Ok(())
    }
}

impl Repository {
    async fn open_segment(&self, id: PartitionId, segment: &Segment) -> Result<SegmentReader, ObjectError> {
        SegmentReader::open(&self.bucket, self.layout.segment(&segment.name(id)), segment.summary.seal).await
    }

    /// Returns the batches of one block, from the one that contains `offset` on.
    pub(super) async fn batches_at(
        &self,
        id: PartitionId,
        segment: &Segment,
        offset: i64,
    ) -> Result<Vec<Batch>, ObjectError> {
        let reader = self.open_segment(id, segment).await?;
        let Some(block) = reader.block_at_offset(offset) else { return Ok(Vec::new()) };
        let batches = reader.read(block..block + 1).await?;
        Ok(split(&batches).map_while(Result::ok).filter(|batch| batch.header().next_offset() > offset).collect())
    }

    /// Returns the timestamp by which retention judges a copy's first batch from `offset` on that has one.
    pub(super) async fn timestamp_at(&self, id: PartitionId, copy: &PartitionCopy, offset: i64) -> Result<Option<i64>> {
        let Some(segment) = self.segment_at(id, copy, offset).await? else { return Ok(None) };
        Ok(self.batches_at(id, &segment, offset).await?.iter().map(max_timestamp).find(|timestamp| *timestamp >= 0))
    }
}

/// Reads the next blocks from `offset` on, and advances it.
async fn read(reader: &SegmentReader, offset: &mut i64) -> Result<Option<Vec<Batch>>> {
    let Some(first) = reader.block_at_offset(*offset) else { return Ok(None) };
    let span = reader.span(first, READ_BYTES);
    *offset = reader.blocks()[span.end - 1].next_offset;
    split(&reader.read(span).await?).collect::<Result<_, _>>().map(Some).map_err(failed)
}
