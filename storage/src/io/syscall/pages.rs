//! Page-aligned memory for direct I/O. Large allocations use huge pages.

use std::{
    io,
    ops::{Deref, DerefMut},
    ptr::{self, NonNull},
    slice,
    sync::Arc,
};

/// The huge page size on systems with 4 KiB pages. With larger base pages the advice has no effect, and matters less.
const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Allocations of at least this size request huge pages.
const HUGE_PAGE_THRESHOLD: usize = 512 << 10;

/// A private anonymous mapping, unmapped when its last part is dropped.
struct Mapping {
    start: NonNull<libc::c_void>,
    len: usize,
    /// The aligned part that was handed out.
    usable: NonNull<[u8]>,
}

/// Zeroed, page-aligned memory outside the heap. A device transfers physically contiguous memory in one piece, but
/// scattered pages 4 KiB at a time, so huge pages make direct writes up to twice as fast.
pub(in crate::io) struct Pages {
    start: NonNull<u8>,
    len: usize,
    mapping: Arc<Mapping>,
}

// SAFETY: a mapping belongs to the process, not to a thread, and nothing is read or written through this value.
#[expect(unsafe_code, reason = "raw pointers are not Send")]
unsafe impl Send for Mapping {}
// SAFETY: as above; only the last owner unmaps it.
#[expect(unsafe_code, reason = "raw pointers are not Sync")]
unsafe impl Sync for Mapping {}
// SAFETY: no two values overlap, so each owns its bytes like a `Vec`.
#[expect(unsafe_code, reason = "raw pointers are not Send")]
unsafe impl Send for Pages {}
// SAFETY: a shared reference only allows reading the bytes.
#[expect(unsafe_code, reason = "raw pointers are not Sync")]
unsafe impl Sync for Pages {}

impl Pages {
    /// Allocates at least `bytes` bytes.
    #[expect(unsafe_code, reason = "mmap works with raw pointers")]
    pub(in crate::io) fn new(bytes: usize) -> io::Result<Pages> {
        let huge = bytes >= HUGE_PAGE_THRESHOLD;
        let unit = if huge { HUGE_PAGE_BYTES } else { rustix::param::page_size() };
        let len = bytes.max(1).checked_next_multiple_of(unit).ok_or(io::ErrorKind::OutOfMemory)?;
        // Over-allocate so that the start can be aligned to a huge page.
        let mapped = if huge { len.saturating_add(HUGE_PAGE_BYTES) } else { len };
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: a new mapping at an address that the kernel chooses does not affect memory in use.
        let start = unsafe { libc::mmap(ptr::null_mut(), mapped, access, kind, -1, 0) };
        if start == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let start = NonNull::new(start).ok_or(io::ErrorKind::OutOfMemory)?;
        let base = start;
        let skipped = if huge { start.cast::<u8>().align_offset(HUGE_PAGE_BYTES) } else { 0 };
        // SAFETY: less than one huge page is skipped, and the mapping is one huge page longer than `len`.
        let start = unsafe { start.cast::<u8>().add(skipped) };
        #[cfg(target_os = "linux")]
        if huge {
            // SAFETY: the range is within the mapping. The advice does not change its content, and the kernel may
            // ignore it.
            let _taken = unsafe { libc::madvise(start.as_ptr().cast(), len, libc::MADV_HUGEPAGE) };
        }
        let mapping = Arc::new(Mapping { start: base, len: mapped, usable: NonNull::slice_from_raw_parts(start, len) });
        Ok(Pages { start, len, mapping })
    }

    /// Covers the whole allocation again if all its other parts have been dropped, and returns whether it does.
    pub(in crate::io) fn rejoin(&mut self) -> bool {
        let Some(mapping) = Arc::get_mut(&mut self.mapping) else { return false };
        self.start = mapping.usable.cast();
        self.len = mapping.usable.len();
        true
    }

    /// Splits off and returns the first `at` bytes. `at` must not exceed the length.
    #[expect(unsafe_code, reason = "pointer arithmetic within the mapping")]
    pub(in crate::io) fn split_to(&mut self, at: usize) -> Pages {
        assert!(at <= self.len, "split position is past the end");
        let first = Pages { start: self.start, len: at, mapping: self.mapping.clone() };
        // SAFETY: `at <= self.len`, so the pointer stays within this value's range or at its end.
        self.start = unsafe { self.start.add(at) };
        self.len -= at;
        first
    }
}

impl Deref for Pages {
    type Target = [u8];

    #[expect(unsafe_code, reason = "builds a slice over mapped memory")]
    fn deref(&self) -> &[u8] {
        // SAFETY: this value exclusively owns these bytes of the mapping, and the kernel initialised them to zero.
        unsafe { slice::from_raw_parts(self.start.as_ptr(), self.len) }
    }
}

impl AsRef<[u8]> for Pages {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl DerefMut for Pages {
    #[expect(unsafe_code, reason = "builds a slice over mapped memory")]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above, and this value is borrowed exclusively.
        unsafe { slice::from_raw_parts_mut(self.start.as_ptr(), self.len) }
    }
}

impl Drop for Mapping {
    #[expect(unsafe_code, reason = "munmap takes a raw pointer")]
    fn drop(&mut self) {
        // SAFETY: no `Pages` refers to the mapping any more, because each holds an `Arc` of this value.
        let _unmapped = unsafe { libc::munmap(self.start.as_ptr(), self.len) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_parts_are_disjoint_and_outlive_the_original() {
        for bytes in [0, 1, 10_000, HUGE_PAGE_THRESHOLD, 3 * HUGE_PAGE_BYTES + 1] {
            let mut pages = Pages::new(bytes).unwrap();
            let unit = if bytes < HUGE_PAGE_THRESHOLD { rustix::param::page_size() } else { HUGE_PAGE_BYTES };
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
