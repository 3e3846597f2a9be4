//! What a caller needs to keep a log's oldest records elsewhere: segment boundaries, and the producer state at them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use goatq_protocol::record::split;

use crate::error::LogError;
use crate::log::write::append::end_marker;
use crate::log::{Log, files};
use crate::producer::account::LoadPermit;
use crate::producer::snapshot;
use crate::producer::state::ProducerState;

/// Bytes read at a time to rebuild a missing producer snapshot.
const REPLAY_BYTES: usize = 1 << 20;

impl Log {
    /// Returns the offsets and the size of each segment, oldest first. The last one is active.
    pub fn segment_spans(&self) -> Vec<(Range<i64>, u64)> {
        let state = self.state.lock();
        let ends = state.segments().skip(1).map(|segment| segment.base_offset).chain([state.end]);
        state.segments().zip(ends).map(|(segment, end)| (segment.base_offset..end, segment.size())).collect()
    }

    /// Seals the active segment if it has records and the log ends at `end`. Blocks.
    pub fn seal_at(&self, end: i64, now_ms: i64) -> Result<(), LogError> {
        let _structure = self.structure.lock();
        let state = self.state.lock();
        self.check_writable(&state)?;
        if state.writer.segment.base_offset < end {
            drop(state);
            self.roll_at(end, now_ms)?;
        }
        Ok(())
    }

    /// Returns the producer state before the batch at `offset`, in the format of a snapshot file. Blocks.
    pub fn producer_snapshot_at(self: &Arc<Self>, offset: i64) -> Result<Vec<u8>, LogError> {
        let mut next = self.log_start_offset().min(offset);
        let mut producers = ProducerState::default();
        // An earlier snapshot misses the batches that were deleted since.
        let snapshots: Vec<i64> = self.settled_state().snapshots.range(next..=offset).rev().copied().collect();
        for at in snapshots {
            if let Some(found) =
                files::read_snapshot(self.resources.disk().as_ref(), &self.dir, at, &mut LoadPermit::default())?
            {
                (next, producers) = (at, found);
                break;
            }
        }
        // A roll does not sync its snapshot, so a crash can leave only an earlier one.
        while next < offset {
            let batches = Bytes::from(self.read(next, REPLAY_BYTES, offset, true)?.load_now()?.concat());
            next = offset;
            for batch in split(&batches).map_while(Result::ok) {
                let marker = if batch.header().is_control() { end_marker(&batch) } else { None };
                producers.replay(batch.header(), marker);
                next = batch.header().next_offset();
            }
        }
        Ok(snapshot::encode(&producers))
    }
}
