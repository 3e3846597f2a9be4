//! Future logs: moves a log from one log directory to another (KIP-113).
//!
//! As in Kafka, the copy is built in `<topic>-<partition>.<id>-future`, and is disposable until it is promoted.
//! Promotion is ordered so that a crash at any point leaves a log with all records:
//!
//! 1. The copy is fully synced. Nothing is appended to the source log from here on.
//! 2. The copy records a move count one higher than the source's, and is renamed to the log's name. Both now exist and
//!    are identical; at startup the higher move count wins.
//! 3. The source log is deleted. Only then may records be appended to the copy.

use std::{io, path::PathBuf, sync::Arc};

use goatq_protocol::Uuid;

use super::offset_checkpoint::CheckpointedOffsets;
use super::{LogDir, LogRequest, OpenLogError};
use crate::commit::group_commit::NoListener;
use crate::config::Durability;
use crate::error::{LogError, OpenError};
use crate::io::{read_small_file, replace_file};
use crate::layout::names::{MOVES_FILE, future_dir, parse_future_dir, partition_dir};
use crate::log::{Checkpoints, Log};

/// Maximum size of [`MOVES_FILE`].
const MAX_MOVES_LEN: usize = 32;

/// The copy of a log that is being moved into this directory.
#[derive(Debug)]
pub struct FutureLog {
    log: Arc<Log>,
    path: PathBuf,
}

impl FutureLog {
    /// Returns the copy.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }
}

impl LogDir {
    /// Returns the partitions that were being moved here when the previous process stopped. Their copies are removed
    /// when the move restarts.
    pub fn found_futures(&self) -> &[(String, i32)] {
        &self.found_futures
    }

    /// Returns how many times a partition's log has moved between directories, or 0 if it is not here.
    pub fn moves(&self, topic: &str, partition: i32) -> u64 {
        let path = self.path.join(partition_dir(topic, partition)).join(MOVES_FILE);
        let content = read_small_file(&*self.disk, &path, MAX_MOVES_LEN).unwrap_or_default();
        std::str::from_utf8(&content).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }

    /// Creates an empty future log, replacing any earlier ones. `unique` is a random ID. Regardless of the topic
    /// config, the log is synced only by checkpoints and on promotion. Blocks.
    ///
    /// # Errors
    /// Returns an [`OpenLogError`] if the directory already has the log or cannot create it.
    pub fn begin_future(&self, request: LogRequest, unique: Uuid, now_ms: i64) -> Result<FutureLog, OpenLogError> {
        let name = self.check_name(&request)?;
        let future = future_dir(&name, unique).ok_or(OpenLogError::UnusableName(name))?;
        let create_error = |error: io::Error| OpenLogError::Make(Arc::new(error));
        self.remove_futures(&request.topic, request.partition).map_err(create_error)?;
        let path = self.path.join(&future);
        let config = crate::config::LogConfig { durability: Durability::PageCache, ..request.config };
        let request = LogRequest { config, listener: Arc::new(NoListener), ..request };
        let opened = self.open_one(
            future,
            request,
            now_ms,
            CheckpointedOffsets { recovery_point: Some(0), ..CheckpointedOffsets::default() },
        )?;
        opened.unsynced.iter().try_for_each(|file| file.sync_now()).map_err(create_error)?;
        Ok(FutureLog { log: opened.log, path })
    }

    /// Removes all future logs of a partition. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn remove_futures(&self, topic: &str, partition: i32) -> io::Result<()> {
        for entry in self.disk.list(&self.path)? {
            if parse_future_dir(&entry.name) == Some((topic, partition)) {
                self.disk.remove_dir_all(&self.path.join(&entry.name))?;
            }
        }
        Ok(())
    }

    /// Discards a future log. Blocks.
    ///
    /// # Errors
    /// Returns an error if it cannot be removed. The next move of the partition to this directory then removes it.
    pub fn discard_future(&self, future: &FutureLog) -> io::Result<()> {
        future.log.abandon();
        match self.disk.remove_dir_all(&future.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Promotes a future log and reopens it as this directory's log (steps 1 and 2 in the module documentation).
    /// `moves` is the source's [`Self::moves`] plus one. The caller must not append to either log until the source is
    /// deleted. Blocks.
    ///
    /// # Errors
    /// See [`OpenLogError`]. An error after the rename also fails the directory.
    pub fn promote_future(
        &self,
        future: &FutureLog,
        moves: u64,
        request: LogRequest,
        now_ms: i64,
    ) -> Result<Arc<Log>, OpenLogError> {
        let name = self.check_name(&request)?;
        let create_error = |error: io::Error| OpenLogError::Make(Arc::new(error));
        let log_start_offset = future.log.log_start_offset();
        let end = future.log.close(now_ms).map_err(|error| match error {
            LogError::Io(error) => create_error(error),
            other => OpenLogError::Log(OpenError::from(io::Error::other(other))),
        })?;
        future.log.abandon();
        // The checkpoints of an earlier log with this name do not apply to this one.
        self.forget_predecessors(std::slice::from_ref(&name)).map_err(create_error)?;
        if log_start_offset > 0 {
            // Otherwise a crash would make trimmed records readable again.
            self.checkpoints.save_log_start(&name, log_start_offset).map_err(create_error)?;
        }
        replace_file(&*self.disk, &future.path.join(MOVES_FILE), format!("{moves}\n").as_bytes())
            .map_err(create_error)?;
        self.disk.rename(&future.path, &self.path.join(&name)).map_err(create_error)?;
        let first_dirty_offset = future.log.first_dirty_offset();
        let offsets = CheckpointedOffsets { recovery_point: Some(end), log_start_offset, first_dirty_offset };
        let opened = self.sync_entries().map_err(create_error).and_then(|()| {
            let opened = self.open_one(name.clone(), request, now_ms, offsets);
            self.sync_opened(vec![opened]).pop().unwrap_or(Err(OpenLogError::UnusableName(name.clone())))
        });
        let log = opened.inspect_err(|error| {
            self.health.fail(
                &format!("failed to open {name} after moving it to this log directory: {error}"),
                error.is_transient(),
            );
        })?;
        self.checkpoints.insert(&name, offsets);
        Ok(log)
    }

    /// Writes the checkpoint files, including the entries of newly promoted logs. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn write_checkpoint_files(&self) -> io::Result<()> {
        self.checkpoints.write()
    }
}
