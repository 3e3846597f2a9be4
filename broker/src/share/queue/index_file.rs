//! The file that holds the blocks of a queue's index.
//!
//! It is created in the partition's directory and unlinked at once. It is never synced, no other process reads it, and
//! its space is freed when the queue drops it or the process ends.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use goatq_storage::io::{DiskFile, OpenMode};

use super::Queue;
use crate::share::scheduler::index::Block;

const NAME: &str = "queue-index.tmp";

/// Has no file while all entries fit in memory.
#[derive(Default)]
pub(super) struct IndexFile(Option<Arc<dyn DiskFile>>);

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
        if let Some(file) = self.0.take_if(|_| !has_blocks) {
            queue.shares.offload.run(move || drop(file)).await;
        }
        let (Some(file), Some(block)) = (&self.0, next) else { return Ok(false) };
        let read = file.read(block.position, block.len).await;
        let mut scheduler = queue.scheduler.lock();
        if read.as_ref().is_ok_and(|data| scheduler.index.restore(block, data)) {
            return Ok(true);
        }
        scheduler.rebuild();
        Err(read.err().unwrap_or_else(|| io::Error::other("a block of the index has a wrong checksum")))
    }

    async fn write(&mut self, queue: &Queue, blocks: Vec<(Block, Bytes)>) -> io::Result<()> {
        let (shares, file, path) = (queue.shares.clone(), self.0.clone(), queue.partition.log().dir().join(NAME));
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
        self.0 = Some(queue.shares.offload.run(write).await?);
        Ok(())
    }
}
