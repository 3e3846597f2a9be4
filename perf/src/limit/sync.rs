//! Probes for synchronous, durable writes.

use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::fs::{FallocateFlags, OFlags, fallocate};

use crate::limit::files::{Aligned, create_filled, open};
use crate::limit::line::{Meter, Totals};
use crate::limit::{KIB, ProbeConfig};
use crate::stats::Latencies;

/// The size of the file that is overwritten repeatedly.
const OVERWRITTEN_BYTES: u64 = 1 << 30;
/// The size of the preallocated file.
const PREALLOCATED_BYTES: u64 = 1 << 30;

/// The state of the file before a write, and how the write is made durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// Appends to a file, then calls fdatasync.
    Growing,
    /// Writes to space reserved with fallocate, then calls fdatasync.
    Preallocated,
    /// Overwrites existing data, then calls fdatasync.
    Overwritten,
    /// Overwrites existing data with `O_DIRECT` and `O_DSYNC`.
    Direct,
}

impl Pattern {
    pub(crate) const ALL: [Self; 4] = [Self::Growing, Self::Preallocated, Self::Overwritten, Self::Direct];

    /// Prepares a file for this pattern. Also returns the size at which writes wrap around, or `None` if they must not.
    fn file(self, folder: &Path, bytes: u64) -> Result<(File, Option<u64>)> {
        let path = folder.join("synced");
        match self {
            Self::Growing => Ok((open(&path, OFlags::empty())?, None)),
            Self::Preallocated => {
                let file = open(&path, OFlags::empty())?;
                fallocate(&file, FallocateFlags::empty(), 0, PREALLOCATED_BYTES.min(bytes)).context("fallocate")?;
                file.sync_all()?;
                Ok((file, None))
            }
            Self::Overwritten => {
                Ok((create_filled(&path, OVERWRITTEN_BYTES.min(bytes))?, Some(OVERWRITTEN_BYTES.min(bytes))))
            }
            Self::Direct => {
                create_filled(&path, OVERWRITTEN_BYTES.min(bytes))?;
                let file = open(&path, OFlags::DIRECT | OFlags::DSYNC).context("O_DIRECT")?;
                Ok((file, Some(OVERWRITTEN_BYTES.min(bytes))))
            }
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Growing => "growing file",
            Self::Preallocated => "preallocated file",
            Self::Overwritten => "overwritten file",
            Self::Direct => "overwritten file, direct",
        })
    }
}

/// A file and its write position.
struct Log<'a> {
    pattern: Pattern,
    file: &'a File,
    wrap: Option<u64>,
    position: u64,
    /// The distance between this writer's writes, so that several writers can share a file.
    stride: u64,
}

impl Log<'_> {
    fn append(&mut self, block: &[u8]) -> Result<()> {
        if self.wrap.is_some_and(|wrap| self.position + block.len() as u64 > wrap) {
            self.position %= self.stride;
        }
        self.file.write_all_at(block, self.position)?;
        if self.pattern != Pattern::Direct {
            self.file.sync_data()?;
        }
        self.position += self.stride;
        Ok(())
    }

    /// Appends until the time is up or `bytes` are written.
    fn run(&mut self, block: &[u8], time: Duration, bytes: u64) -> Result<Totals> {
        let mut latency = Latencies::new();
        let meter = Meter::start();
        let mut operations = 0;
        let size = block.len() as u64;
        let mut started = meter.elapsed();
        while operations == 0 || (started < time && (operations + 1) * size <= bytes) {
            self.append(block)?;
            let done = meter.elapsed();
            latency.record(done.saturating_sub(started));
            started = done;
            operations += 1;
        }
        Ok(Totals { latency: Some(latency), ..meter.totals(operations * size, operations) })
    }
}

/// Measures fixed-size appends, each synced before the next.
pub(crate) fn appends(config: &ProbeConfig, folder: &Path, pattern: Pattern, size: usize) -> Result<Totals> {
    let (file, wrap) = pattern.file(folder, config.bytes)?;
    let bytes = if wrap.is_some() { u64::MAX } else { PREALLOCATED_BYTES.min(config.bytes) };
    let block = Aligned::new(size);
    Log { pattern, file: &file, wrap, position: 0, stride: size as u64 }.run(block.slice(), config.time, bytes)
}

/// Writes the configured number of bytes, however long that takes, with `in_flight` concurrent writes.
pub(crate) fn sustained(
    config: &ProbeConfig,
    folder: &Path,
    pattern: Pattern,
    size: usize,
    in_flight: usize,
) -> Result<Totals> {
    let (file, wrap) = pattern.file(folder, config.bytes)?;
    let block = Aligned::new(size);
    let file = &file;
    let block = block.slice();
    let meter = Meter::start();
    let parts: Vec<Result<Totals>> = std::thread::scope(|threads| {
        let started: Vec<_> = (0..in_flight)
            .map(|index| {
                let stride = (size * in_flight) as u64;
                let mut log = Log { pattern, file, wrap, position: (index * size) as u64, stride };
                threads.spawn(move || log.run(block, Duration::MAX, config.bytes / in_flight as u64))
            })
            .collect();
        started.into_iter().map(|part| part.join().unwrap_or_else(|_| anyhow::bail!("a thread panicked"))).collect()
    });
    let mut sum = Totals { latency: Some(Latencies::new()), ..meter.totals(0, 0) };
    for part in parts {
        let part = part?;
        sum.cpu += part.cpu;
        sum.bytes += part.bytes;
        sum.operations += part.operations;
        if let (Some(all), Some(part)) = (&mut sum.latency, &part.latency) {
            all.add(part);
        }
    }
    Ok(sum)
}

/// Imitates the commit rounds of a broker with many partitions: appends a little to each file, then syncs them all.
/// Each round counts as one operation.
pub(crate) fn many_files(scope: &ProbeConfig, folder: &Path, files: usize, threads: usize) -> Result<Totals> {
    let block = Aligned::new(4 * KIB);
    let logs: Result<Vec<File>> =
        (0..files).map(|index| open(&folder.join(index.to_string()), OFlags::empty())).collect();
    let logs = logs?;
    let mut latency = Latencies::new();
    let meter = Meter::start();
    let mut rounds = 0;
    let mut started = meter.elapsed();
    while rounds == 0 || started < scope.time {
        for log in &logs {
            log.write_all_at(block.slice(), rounds * block.slice().len() as u64)?;
        }
        if threads == 1 {
            logs.iter().try_for_each(File::sync_data)?;
        } else {
            std::thread::scope(|scope| {
                let shares = logs.chunks(files.div_ceil(threads));
                let syncing: Vec<_> =
                    shares.map(|share| scope.spawn(|| share.iter().try_for_each(File::sync_data))).collect();
                syncing
                    .into_iter()
                    .try_for_each(|share| share.join().unwrap_or_else(|_| Err(std::io::Error::other("panic"))))
            })?;
        }
        let done = meter.elapsed();
        latency.record(done.saturating_sub(started));
        started = done;
        rounds += 1;
    }
    Ok(Totals { latency: Some(latency), ..meter.totals(rounds * (files * block.slice().len()) as u64, rounds) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limit::MIB;

    #[test]
    fn writes_follow_stride_and_wrap() {
        let folder = tempfile::tempdir().unwrap();
        let (file, wrap) = Pattern::Growing.file(folder.path(), u64::MAX).unwrap();
        assert_eq!(wrap, None);
        let block = [9; 1000];
        let mut log = Log { pattern: Pattern::Growing, file: &file, wrap, position: 0, stride: 1000 };
        let totals = log.run(&block, Duration::MAX, 5500).unwrap();
        assert_eq!((totals.bytes, totals.operations, file.metadata().unwrap().len()), (5000, 5, 5000));
        let mut log =
            Log { pattern: Pattern::Overwritten, file: &file, wrap: Some(5000), position: 1000, stride: 2000 };
        log.run(&block, Duration::MAX, 4000).unwrap();
        assert_eq!((log.position, file.metadata().unwrap().len()), (5000, 5000));
    }

    #[test]
    fn overwritten_files_are_prefilled() {
        let folder = tempfile::tempdir().unwrap();
        let (file, wrap) = Pattern::Overwritten.file(folder.path(), 3 * MIB as u64).unwrap();
        assert_eq!((file.metadata().unwrap().len(), wrap), (3 * MIB as u64, Some(3 * MIB as u64)));
    }
}
