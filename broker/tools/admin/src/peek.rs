//! Reads a queue's unfinished jobs from its topic, without locks and without counting deliveries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_config::queue::filter::Filter;
use goatq_config::queue::headers::GROUP;
use goatq_rpc::queue_backlog::{EXPORT, QueueSnapshot};

use crate::backlog::{PARALLEL, request};
use crate::configs::{Resource, value_of};
use crate::consume::{ConsumedRecord, Cursor, FetchLimits};
use crate::offsets::Position;
use crate::{Admin, AdminError, ErrorKind, Result, Target, queues};

/// The unfinished jobs of a queue in one topic, as of the moment at which the peek began.
pub struct Peek<'a> {
    admin: &'a Admin,
    queue: String,
    filter: Filter,
    /// The queues on the topic. A `goatq-group` header that names none of them has no effect.
    readers: BTreeSet<String>,
    cursor: Cursor,
    end: BTreeMap<i32, i64>,
    snapshots: BTreeMap<i32, QueueSnapshot>,
}

/// Returns the first unfinished offset from `from` on.
fn next_unfinished(snapshot: &QueueSnapshot, from: i64) -> i64 {
    let first_page = snapshot.pages.partition_point(|page| page.number < from / QueueSnapshot::PAGE_OFFSETS);
    let starts = snapshot.pages[first_page..].iter().map(|page| page.number * QueueSnapshot::PAGE_OFFSETS);
    let mut offsets = starts.flat_map(|start| start.max(from)..start + QueueSnapshot::PAGE_OFFSETS);
    let found = offsets.find(|offset| snapshot.is_unfinished(*offset));
    found.unwrap_or(i64::MAX).min(snapshot.end_offset.max(from))
}

impl Admin {
    pub async fn peek(&self, queue: &str, topic: &str) -> Result<Peek<'_>> {
        if !self.keeps_jobs().await? {
            return Err(AdminError::new(
                ErrorKind::Conflict,
                "a peek needs format level 3; run `goatq cluster upgrade`",
            ));
        }
        let mut starts = self.share_group(queue).await?.offsets;
        starts.retain(|start| start.topic == topic);
        let configs = self.configs(&Resource::Group(queue.to_owned())).await?;
        let read_committed =
            value_of::<String>(&configs, "share.isolation.level").is_some_and(|it| it == "read_committed");
        let mut cursor = self.seek(topic, &[], Position::Start, read_committed).await?;
        for start in starts {
            cursor.next.entry(start.partition).and_modify(|next| *next = start.committed.unwrap_or(0).max(*next));
        }
        let exports = stream::iter(cursor.next.keys().copied()).map(async |partition| {
            let request = request(EXPORT, queue, topic, partition);
            let response = self.retrying(|| self.backlog(Target::Any, &request)).await?;
            Result::<_>::Ok(response.snapshot.map(|snapshot| (partition, snapshot)))
        });
        let snapshots: Vec<_> = exports.buffer_unordered(PARALLEL).try_collect().await?;
        let readers = queues::describe(self, None).await?.into_iter();
        Ok(Peek {
            admin: self,
            queue: queue.to_owned(),
            filter: value_of(&configs, "queue.filter").unwrap_or_default(),
            readers: readers.filter(|row| row.topic == topic).map(|row| row.group).collect(),
            end: cursor.end.clone(),
            cursor,
            snapshots: snapshots.into_iter().flatten().collect(),
        })
    }
}

impl Peek<'_> {
    /// Returns the next jobs, oldest first, which may be none. Returns `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Vec<ConsumedRecord>>> {
        for (partition, next) in &mut self.cursor.next {
            *next = self.snapshots.get(partition).map_or(*next, |snapshot| next_unfinished(snapshot, *next));
        }
        self.cursor.next.retain(|partition, next| self.end.get(partition).is_some_and(|end| *next < *end));
        if self.cursor.next.is_empty() {
            return Ok(None);
        }
        // Without known ends the broker waits for records that it must load from remote storage.
        self.cursor.end.clear();
        let limits = FetchLimits { max_records: 10_000, max_bytes: 4 << 20, wait: Duration::from_secs(1) };
        let mut records = self.admin.fetch(&mut self.cursor, limits).await?;
        records.retain(|record| self.is_job(record));
        Ok(Some(records))
    }

    /// The snapshot does not know the records that the leader has yet to read, so this applies the filter too.
    fn is_job(&self, record: &ConsumedRecord) -> bool {
        self.end.get(&record.partition).is_some_and(|end| record.offset < *end)
            && self.snapshots.get(&record.partition).is_none_or(|snapshot| snapshot.is_unfinished(record.offset))
            && record.header::<String>(GROUP).is_none_or(|only| only == self.queue || !self.readers.contains(&only))
            && self.filter.matches(record.raw_headers())
    }
}
