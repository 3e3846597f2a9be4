//! Buffers that hold a lease. A shared one is charged once, however many responses contain it.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Holder, Lease, Pool};

struct Leased<T> {
    buffer: T,
    _lease: Lease,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Leased<T> {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref()
    }
}

impl Lease {
    /// Returns `buffer` as bytes that keep this lease until their last clone is dropped.
    pub fn attach(self, buffer: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        Bytes::from_owner(Leased { buffer, _lease: self })
    }
}

/// A buffer's address and length.
type BufferId = (usize, usize);

/// The buffers that wait for slow readers. A buffer's first reader holds its lease.
#[derive(Debug, Clone, Default)]
pub struct SharedBuffers(Arc<Mutex<HashMap<BufferId, Readers>>>);

#[derive(Debug)]
struct Readers {
    count: usize,
    _lease: Lease,
}

/// One reader's use of a buffer. It keeps the buffer, so that no other one gets its address.
#[derive(Debug)]
pub struct SharedBuffer(SharedBuffers, Bytes);

fn id(buffer: &Bytes) -> BufferId {
    (buffer.as_ptr().addr(), buffer.len())
}

impl SharedBuffers {
    pub fn charge(&self, buffer: Bytes, pool: &Pool, holder: &Holder) -> SharedBuffer {
        let first = || Readers { count: 0, _lease: pool.force(holder, buffer.len()) };
        self.0.lock().entry(id(&buffer)).or_insert_with(first).count += 1;
        SharedBuffer(self.clone(), buffer)
    }
}

impl Drop for SharedBuffer {
    fn drop(&mut self) {
        let mut buffers = self.0.0.lock();
        match buffers.get_mut(&id(&self.1)) {
            Some(readers) if readers.count > 1 => readers.count -= 1,
            _ => drop(buffers.remove(&id(&self.1))),
        }
    }
}
