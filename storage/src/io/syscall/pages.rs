//! Memory that disks like: whole pages, huge ones where there is enough of it.

use std::{
    io,
    ops::{Deref, DerefMut},
    ptr::{self, NonNull},
    slice,
    sync::Arc,
};

/// Size of a huge page where pages have 4 KiB. Where they are larger the advice comes to nothing, and less is needed.
const HUGE: usize = 2 << 20;

/// From so many bytes on huge pages are asked for.
const HUGE_FROM: usize = 512 << 10;

/// A mapping of this process's own; goes with its last part.
struct Mapping {
    start: NonNull<libc::c_void>,
    len: usize,
}

/// Zeroed memory that begins at a page, apart from the heap. A device is told of what lies together in memory at once, and of 4 KiB at a time where
/// pages lie apart: with huge ones the same direct writes were up to twice as fast.
pub(in crate::io) struct Pages {
    start: NonNull<u8>,
    len: usize,
    mapping: Arc<Mapping>,
}

// SAFETY: a mapping belongs to the process, not to a thread, and nothing is read or written through this value.
#[expect(unsafe_code, reason = "pointers are not sent by themselves")]
unsafe impl Send for Mapping {}
// SAFETY: as above; it is unmapped by its last owner alone.
#[expect(unsafe_code, reason = "pointers are not shared by themselves")]
unsafe impl Sync for Mapping {}
// SAFETY: no two values have the same bytes, so it owns them as a vector does.
#[expect(unsafe_code, reason = "pointers are not sent by themselves")]
unsafe impl Send for Pages {}
// SAFETY: shared, the bytes can only be read.
#[expect(unsafe_code, reason = "pointers are not shared by themselves")]
unsafe impl Sync for Pages {}

impl Pages {
    /// At least so many bytes.
    #[expect(unsafe_code, reason = "memory is mapped by raw addresses")]
    pub(in crate::io) fn new(bytes: usize) -> io::Result<Pages> {
        let huge = bytes >= HUGE_FROM;
        let unit = if huge { HUGE } else { rustix::param::page_size() };
        let len = bytes.max(1).checked_next_multiple_of(unit).ok_or(io::ErrorKind::OutOfMemory)?;
        // Room to begin at a multiple of the unit.
        let mapped = if huge { len.saturating_add(HUGE) } else { len };
        let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        // SAFETY: a new mapping at a place of the kernel's choice touches no memory that is in use.
        let start = unsafe { libc::mmap(ptr::null_mut(), mapped, access, kind, -1, 0) };
        if start == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let start = NonNull::new(start).ok_or(io::ErrorKind::OutOfMemory)?;
        let mapping = Arc::new(Mapping { start, len: mapped });
        let skipped = if huge { start.cast::<u8>().align_offset(HUGE) } else { 0 };
        // SAFETY: less than `HUGE` bytes are skipped, by which the mapping is longer than `len`.
        let start = unsafe { start.cast::<u8>().add(skipped) };
        #[cfg(target_os = "linux")]
        if huge {
            // SAFETY: the range lies in the mapping. The advice does not change what is in it, and may come to nothing.
            let _taken = unsafe { libc::madvise(start.as_ptr().cast(), len, libc::MADV_HUGEPAGE) };
        }
        Ok(Pages { start, len, mapping })
    }

    /// The first bytes, up to `at`, which is at most the length; the others stay.
    #[expect(unsafe_code, reason = "an address within the mapping")]
    pub(in crate::io) fn split_to(&mut self, at: usize) -> Pages {
        assert!(at <= self.len, "split behind the end");
        let first = Pages { start: self.start, len: at, mapping: self.mapping.clone() };
        // SAFETY: at most the end of what was this value's.
        self.start = unsafe { self.start.add(at) };
        self.len -= at;
        first
    }
}

impl Deref for Pages {
    type Target = [u8];

    #[expect(unsafe_code, reason = "memory of the kernel's")]
    fn deref(&self) -> &[u8] {
        // SAFETY: these bytes of the mapping are this value's alone, and initialised: the kernel fills them with zeros.
        unsafe { slice::from_raw_parts(self.start.as_ptr(), self.len) }
    }
}

impl DerefMut for Pages {
    #[expect(unsafe_code, reason = "memory of the kernel's")]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above, and this value is borrowed exclusively.
        unsafe { slice::from_raw_parts_mut(self.start.as_ptr(), self.len) }
    }
}

impl Drop for Mapping {
    #[expect(unsafe_code, reason = "memory is unmapped by raw addresses")]
    fn drop(&mut self) {
        // SAFETY: no part of it is left, since each of them owns a share of this value.
        let _unmapped = unsafe { libc::munmap(self.start.as_ptr(), self.len) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_apart_and_outlive_the_whole() {
        for bytes in [0, 1, 10_000, HUGE_FROM, 3 * HUGE + 1] {
            let mut pages = Pages::new(bytes).unwrap();
            let unit = if bytes < HUGE_FROM { rustix::param::page_size() } else { HUGE };
            assert!(pages.len() >= bytes && pages.as_ptr().addr().is_multiple_of(unit));
            assert!(pages.iter().all(|byte| *byte == 0));
            let half = pages.len() / 2;
            let mut first = pages.split_to(half);
            first.fill(1);
            pages.fill(2);
            drop(pages);
            assert!(first.len() == half && first.iter().all(|byte| *byte == 1));
        }
        assert!(Pages::new(usize::MAX).is_err());
    }
}
