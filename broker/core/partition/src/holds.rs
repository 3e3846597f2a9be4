//! Keeps a replica's records for the backups that have yet to copy them.
//!
//! A hold does not delay DeleteRecords: the log start offset moves as usual. It only keeps the segments and objects, and
//! lets the backup read them. A hold ends when its lease does, and yields when the disk is full.

use std::sync::Arc;
use std::time::Duration;

use goatq_objects::ObjectError;
use goatq_protocol::Uuid;
use goatq_storage::error::ReadError;
use goatq_storage::io::IoClass;
use goatq_storage::log::{Batches, ViewError};

use crate::fetch::planner::{ReadBounds, ReadRange};
use crate::remote::RemoteLog;
use crate::{Partition, PartitionReadError};

/// How long a hold lasts unless the backup renews it.
const LEASE: Duration = Duration::from_secs(30);
/// Most backups that hold one replica. A further one displaces the lease that ends first.
const MAX_HOLDS: usize = 16;

#[derive(Default)]
pub(crate) struct Holds {
    holds: Vec<Hold>,
    /// When the cleaner last started on this replica.
    compacted_ms: Option<i64>,
    /// `delete.retention.ms`, and since when this replica has had that value.
    tombstone_retention: Option<(i64, i64)>,
}

#[derive(Clone)]
struct Hold {
    backup: Uuid,
    /// On the monotonic clock.
    until: Duration,
    /// The log start offset when the hold began. Records that were deleted before that stay unreadable.
    start: i64,
    /// The newest remote log that still had those records.
    remote: Option<Arc<RemoteLog>>,
}

impl Hold {
    /// Returns the offset from which only the local log is sure to have the held records.
    fn local_start(&self) -> i64 {
        self.remote.as_ref().map_or(self.start, |remote| remote.manifest.end_offset().max(self.start))
    }
}

impl Partition {
    /// Begins or renews the hold of a backup.
    pub fn hold(&self, backup: Uuid, now: Duration) {
        let remote = self.remote();
        let until = now + LEASE;
        let holds = &mut self.holds.lock().holds;
        let renewed = holds.iter().position(|hold| hold.backup == backup).map(|index| holds.remove(index));
        if renewed.is_none() {
            // A run of retention may have read the holds already. The next run narrows this.
            self.log().keep_from(0);
        }
        let start = self.log_start_offset();
        holds.insert(0, Hold { until, ..renewed.unwrap_or(Hold { backup, until, start, remote }) });
        holds.truncate(MAX_HOLDS);
    }

    pub fn release(&self, backup: Uuid) {
        self.holds.lock().holds.retain(|hold| hold.backup != backup);
    }

    /// Returns whether a backup may need objects that the manifest no longer lists.
    pub fn is_held(&self, now: Duration) -> bool {
        self.holds.lock().holds.iter().any(|hold| now < hold.until)
    }

    /// Returns the offset from which the local segments must stay, and tells the log. Call it before each retention.
    pub fn apply_holds(&self, now: Duration) -> i64 {
        let remote = self.remote();
        let has_space = self.log().health().has_space();
        let holds = &mut self.holds.lock().holds;
        holds.retain(|hold| now < hold.until);
        for hold in holds.iter_mut() {
            if remote.as_ref().is_some_and(|remote| remote.manifest.start_offset <= hold.start) {
                hold.remote.clone_from(&remote);
            }
        }
        let held_from = if has_space { holds.iter().map(Hold::local_start).min() } else { None };
        let held_from = held_from.unwrap_or(i64::MAX);
        self.log().keep_from(held_from);
        held_from
    }

    /// Returns whether the cleaner must wait. A record after a backup's end could replace one that it has yet to copy.
    pub fn defers_compaction(&self, now: Duration) -> bool {
        self.is_held(now) && self.log().health().has_space()
    }

    pub fn record_compaction_start(&self, now_ms: i64) {
        self.holds.lock().compacted_ms = Some(now_ms);
    }

    /// Returns when the cleaner last started on this replica, if it has since the node started.
    pub fn last_compaction_ms(&self) -> Option<i64> {
        self.holds.lock().compacted_ms
    }

    /// Call it whenever the topic's config is set.
    pub fn record_tombstone_retention(&self, now_ms: i64) {
        let current = self.config().log.delete_retention_ms;
        let known = &mut self.holds.lock().tombstone_retention;
        *known = known.filter(|(value, _)| *value == current).or(Some((current, now_ms)));
    }

    pub fn tombstone_retention_since_ms(&self) -> i64 {
        self.holds.lock().tombstone_retention.map_or(i64::MAX, |(_, since_ms)| since_ms)
    }

    /// Reads committed batches for a backup, even below the log start offset. Returns `None` if they are not held.
    pub async fn read_held(
        &self,
        backup: Uuid,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Option<Batches>, PartitionReadError> {
        let hold = self.holds.lock().holds.iter().find(|hold| hold.backup == backup).cloned();
        let upper_bound = self.high_watermark();
        let Some(hold) = hold.filter(|hold| (hold.start..upper_bound).contains(&offset)) else { return Ok(None) };
        let local_offset = offset.max(hold.local_start());
        if let Some(remote) = hold.remote
            && offset < local_offset
        {
            let bounds = ReadBounds { max_bytes, min_one_batch: true };
            match Box::pin(remote.read(ReadRange { offset, upper_bound, bounds, wants_aborted: false })).await {
                Err(ObjectError::NotFound { .. }) => return Ok(None),
                Ok(None) => {}
                read => return Ok(read?),
            }
        }
        loop {
            let read = async {
                self.log()
                    .read_deleted(local_offset, max_bytes, upper_bound)?
                    .scheduled(IoClass::Upload)
                    .batches()
                    .await
            };
            match read.await {
                Err(ViewError::LogChanged) => {}
                Err(ViewError::Failed(ReadError::OutOfRange { .. })) => return Ok(None),
                read => return Ok(Some(read?)),
            }
        }
    }
}
