//! Turns a range of a log into hashed records. A reader holds one response, and decodes one record at a time.

use std::cell::{Cell, OnceCell};
use std::ops::Range;

use goatq_admin::{AdminError, Result};
use goatq_protocol::record::{Batch, Limits, RecordViews, memory_limit};

use super::markers::Markers;
use crate::compare::content::{hash, hash_record, is_noop};
use crate::compare::log::{Bound, Fetched, Isolation, Log};
use crate::failed;

/// A committed record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<u128>,
    pub(super) hash: u128,
    pub(super) is_tombstone: bool,
}

/// A log, with what its readers have learned about it.
pub(super) struct View<'a, L> {
    pub(super) log: &'a L,
    is_registry: bool,
    pub(super) start: Cell<i64>,
    /// The last stable offset when the view was opened.
    pub(super) stable: i64,
    pub(super) high_watermark: i64,
    /// `stable`, or the high watermark if the view passes open transactions.
    pub(super) end: i64,
    /// Those from `stable` to `end`.
    markers: Markers,
    /// The offset that consumers cannot pass. Readers end there.
    pub(super) stuck: OnceCell<(i64, AdminError)>,
}

impl<'a, L: Log> View<'a, L> {
    /// With `passes_open`, the view also has the committed records behind an open transaction.
    pub(super) async fn open(log: &'a L, is_registry: bool, passes_open: bool) -> Result<Self> {
        let start = log.offset(Bound::Start).await?.into();
        let stable = log.offset(Bound::LastStable).await?;
        let high_watermark = log.offset(Bound::HighWatermark).await?;
        let end = if passes_open { high_watermark } else { stable };
        let markers = Markers::read(log, stable..end).await?;
        Ok(Self { log, is_registry, start, stable, high_watermark, end, markers, stuck: OnceCell::new() })
    }

    /// Lowers `end` to the offset that consumers cannot pass.
    pub(super) fn served(&self, end: i64) -> i64 {
        self.stuck.get().map_or(end, |(stuck, _)| end.min(*stuck))
    }

    /// Fetches committed batches.
    async fn fetch(&self, offset: i64) -> Result<Fetched> {
        if !(self.stable..self.end).contains(&offset) {
            return self.log.fetch(offset, Isolation::Committed).await;
        }
        let mut fetched = self.log.fetch(offset, Isolation::Uncommitted).await?;
        if let Fetched::Batches { batches, next } = &mut fetched {
            batches.retain(|batch| batch.header().base_offset < self.end && self.markers.is_committed(batch));
            *next = self.end.min(*next);
        }
        Ok(fetched)
    }

    pub(super) fn read(&self, offsets: Range<i64>) -> Reader<'_, L> {
        let next_fetch = offsets.start.max(self.start.get());
        Reader { view: self, wanted: offsets, next_fetch, batches: Vec::new().into_iter(), records: None }
    }
}

pub(super) struct Reader<'a, L> {
    view: &'a View<'a, L>,
    wanted: Range<i64>,
    next_fetch: i64,
    batches: std::vec::IntoIter<Batch>,
    records: Option<RecordViews>,
}

impl<L: Log> Reader<'_, L> {
    pub(super) async fn next(&mut self) -> Result<Option<Entry>> {
        loop {
            if let Some(record) = self.records.as_mut().and_then(Iterator::next) {
                let record = record.map_err(failed)?;
                if self.wanted.contains(&record.offset) && !(self.view.is_registry && is_noop(&record)) {
                    return Ok(Some(Entry {
                        offset: record.offset,
                        timestamp: record.timestamp,
                        key: record.key.as_deref().map(|key| hash([Some(key)])),
                        hash: hash_record(&record),
                        is_tombstone: record.value.is_none(),
                    }));
                }
            } else if let Some(batch) = self.batches.next() {
                self.records = Some(batch.views(Limits::default(), memory_limit(batch.size())));
            } else if self.is_done() {
                return Ok(None);
            } else {
                self.fetch().await?;
            }
        }
    }

    fn is_done(&self) -> bool {
        self.next_fetch >= self.wanted.end || self.view.stuck.get().is_some_and(|(at, _)| self.next_fetch >= *at)
    }

    async fn fetch(&mut self) -> Result<()> {
        self.records = None;
        // The first batch may begin earlier.
        self.wanted.start = self.next_fetch;
        match self.view.fetch(self.next_fetch).await? {
            Fetched::Batches { batches, next } => {
                self.batches = batches.into_iter();
                self.next_fetch = next;
            }
            Fetched::Deleted { start } => {
                self.view.start.set(start);
                self.next_fetch = start;
            }
            Fetched::Stuck(error) => {
                self.view.stuck.get_or_init(|| (self.next_fetch, error));
                self.next_fetch = self.wanted.end;
            }
        }
        Ok(())
    }
}
