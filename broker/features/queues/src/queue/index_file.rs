//! The file that holds the blocks of a queue's index.
//!
//! It is created in the partition's directory and unlinked at once. No other process reads it, and its space is freed
//! when the queue drops it or the process ends.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use goatq_storage::io::{DiskFile, OpenMode};
use tokio::task::JoinHandle;

use super::Queue;
use crate::scheduler::index::Block;

const NAME: &str = "queue-index.tmp";
/// How many written bytes start a sync.
const SYNC_BYTES: usize = 8 << 20;

/// Has no file while all entries fit in memory.
#[derive(Default)]
pub(super) struct IndexFile {
    file: Option<Arc<dyn DiskFile>>,
    syncer: Syncer,
}

impl IndexFile {
    /// Writes the entries that the index has no room for. After a failure they are back in memory.
    pub(super) async fn spill(&mut self, queue: &Queue) -> io::Result<()> {
        let blocks = queue.scheduler.lock().index.spill();
        if blocks.is_empty() {
            return Ok(());
        }
        let written = self.write(queue, blocks.clone()).await;
        if written.is_err() {
            let mut scheduler = queue.scheduler.lock();
            for (block, data) in blocks {
                scheduler.index.restore(block, &data);
            }
        }
        written
    }

    /// Reads the block that the index needs next, and returns whether there was one. A failure starts a rebuild.
    pub(super) async fn refill(&mut self, queue: &Queue) -> io::Result<bool> {
        let (has_blocks, next) =
            queue.update(|scheduler, _| (scheduler.index.has_blocks(), scheduler.index.next_read()));
        if !has_blocks {
            // The disk closes an unlinked file in the background.
            *self = Self::default();
        }
        let (Some(file), Some(block)) = (&self.file, next) else { return Ok(false) };
        let read = file.read(block.position, block.len).await;
        let mut scheduler = queue.scheduler.lock();
        if read.as_ref().is_ok_and(|data| scheduler.index.restore(block, data)) {
            return Ok(true);
        }
        scheduler.rebuild();
        Err(read.err().unwrap_or_else(|| io::Error::other("a block of the index has a wrong checksum")))
    }

    async fn write(&mut self, queue: &Queue, blocks: Vec<(Block, Bytes)>) -> io::Result<()> {
        let shares = queue.shares.clone();
        let file = self.file.clone();
        let path = queue.partition.log().dir().join(NAME);
        let bytes = blocks.iter().map(|(block, _)| block.len).sum();
        let create = move || {
            // All queues use one name, so that a crash leaves at most one empty file.
            let disk = shares.index_disk.lock();
            let file = disk.open(&path, OpenMode::Create)?;
            disk.remove_file(&path).map(|()| file)
        };
        let write = move || {
            let file = file.map_or_else(create, Ok)?;
            blocks.iter().try_for_each(|(block, data)| file.write_at(&[IoSlice::new(data)], block.position))?;
            io::Result::Ok(file)
        };
        let file = self.file.insert(queue.shares.offload.run(write).await?);
        self.syncer.on_written(&**file, bytes).await
    }
}

/// Syncs the file in the background, which bounds its dirty pages to about twice [`SYNC_BYTES`].
///
/// The index need not be durable. But the kernel would write a large one back in one burst, which delays every synced
/// append on that disk.
#[derive(Default)]
struct Syncer {
    /// Bytes written since the latest sync started.
    unsynced: usize,
    in_flight: Option<JoinHandle<io::Result<()>>>,
}

impl Syncer {
    /// Waits only if a sync is due while the previous one is still in flight.
    async fn on_written(&mut self, file: &dyn DiskFile, bytes: usize) -> io::Result<()> {
        self.unsynced += bytes;
        if self.unsynced < SYNC_BYTES {
            return Ok(());
        }
        if let Some(previous) = self.in_flight.take() {
            previous.await??;
        }
        self.unsynced = 0;
        self.in_flight = Some(tokio::spawn(file.sync()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use goatq_storage::io::Disk;
    use goatq_storage::io::sim::SimDisk;

    use super::*;

    #[tokio::test]
    async fn the_writer_waits_only_for_a_disk_that_is_two_syncs_behind() {
        let disk = SimDisk::new(1);
        let file = disk.open("/index".as_ref(), OpenMode::Create).unwrap();
        let mut syncer = Syncer::default();
        disk.stall("index");
        for _ in 0..3 {
            assert!(matches!(syncer.on_written(&*file, SYNC_BYTES / 2).now_or_never(), Some(Ok(()))));
        }
        let mut behind = std::pin::pin!(syncer.on_written(&*file, SYNC_BYTES / 2));
        tokio::task::yield_now().await;
        assert!((&mut behind).now_or_never().is_none());
        disk.resume();
        behind.await.unwrap();
        tokio::task::yield_now().await;
        assert_eq!(disk.counters().syncs, 2);
    }
}
