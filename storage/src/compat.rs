//! Paths and method names of earlier releases, kept so that programs written against them still compile.
//!
//! The old name of a type stays beside the type, because it must be in the same module.

use std::io;
use std::sync::Arc;

use goatq_protocol::Uuid;

use crate::commit::group_commit::GroupCommit;
use crate::error::LogError;
use crate::health::{DirHealth, Reserve};
use crate::io::Space;
use crate::io::direct::AlignedBuffer;
use crate::io::sim::SimDisk;
use crate::log::Log;
use crate::log::recovery::repair::SegmentRepair;
use crate::log_dir::error::LogDirError;
use crate::log_dir::future::FutureLog;
use crate::log_dir::{LogDir, LogRequest, OpenLogError};

pub use crate::commit::group_commit;
pub use crate::commit::journal;

impl GroupCommit {
    #[deprecated(note = "use `write_deferred`")]
    pub async fn write_late(&self) -> usize {
        self.write_deferred().await
    }

    #[deprecated(note = "use `commit_round`")]
    pub async fn turn(&self) -> usize {
        self.commit_round().await
    }
}

impl Reserve {
    #[deprecated(note = "use `leaves_space`")]
    pub fn room(&self, space: Space, had_space: bool) -> bool {
        self.leaves_space(space, had_space)
    }
}

impl DirHealth {
    #[deprecated(note = "use `fail_until_restart`")]
    pub fn give_up(&self, reason: &str) {
        self.fail_until_restart(reason)
    }

    #[deprecated(note = "use `has_space`")]
    pub fn has_room(&self) -> bool {
        self.has_space()
    }

    #[deprecated(note = "use `has_space_for`")]
    pub fn has_room_for(&self, bytes: u64) -> bool {
        self.has_space_for(bytes)
    }
}

impl AlignedBuffer {
    #[deprecated(note = "use `capacity`")]
    pub fn room(&self) -> usize {
        self.capacity()
    }
}

impl SimDisk {
    #[deprecated(note = "use `clear_faults`")]
    pub fn heal(&self) {
        self.clear_faults()
    }

    #[deprecated(note = "use `pending_faults`")]
    pub fn planned(&self) -> usize {
        self.pending_faults()
    }

    #[deprecated(note = "use `resume`")]
    pub fn go_on(&self) {
        self.resume()
    }

    #[deprecated(note = "use `set_early_ack`")]
    pub fn set_hasty(&self, path_part: &str) {
        self.set_early_ack(path_part)
    }
}

impl Log {
    #[deprecated(note = "use `has_write_in_flight`")]
    pub fn is_written_late(&self) -> bool {
        self.has_write_in_flight()
    }

    #[deprecated(note = "use `uncheckpointed_bytes`")]
    pub fn unproven_bytes(&self) -> u64 {
        self.uncheckpointed_bytes()
    }

    #[deprecated(note = "use `begin_repair`")]
    pub fn heal(self: &Arc<Self>, base_offset: i64, now_ms: i64) -> Result<Option<SegmentRepair>, LogError> {
        self.begin_repair(base_offset, now_ms)
    }
}

impl LogDir {
    #[deprecated(note = "use `incarnations`")]
    pub fn lives(&self) -> &[Uuid] {
        self.incarnations()
    }

    #[deprecated(note = "use `record_incarnation`")]
    pub fn begin_life(&self, incarnation_id: Uuid) -> Result<(), LogDirError> {
        self.record_incarnation(incarnation_id)
    }

    #[deprecated(note = "use `promote_future`")]
    pub fn take_over(
        &self,
        future: &FutureLog,
        moves: u64,
        request: LogRequest,
        now_ms: i64,
    ) -> Result<Arc<Log>, OpenLogError> {
        self.promote_future(future, moves, request, now_ms)
    }

    #[deprecated(note = "use `write_checkpoint_files`")]
    pub fn remember_arrivals(&self) -> io::Result<()> {
        self.write_checkpoint_files()
    }
}

impl LogDirError {
    #[deprecated(note = "use `is_transient`")]
    pub fn may_pass(&self) -> bool {
        self.is_transient()
    }
}

impl OpenLogError {
    #[deprecated(note = "use `is_transient`")]
    pub fn may_pass(&self) -> bool {
        self.is_transient()
    }
}
