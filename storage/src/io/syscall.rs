//! System calls that have no safe wrapper.

#[cfg(target_os = "linux")]
use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
};

mod pages;
#[cfg(not(target_os = "linux"))]
mod portable;

pub(super) use pages::Pages;
#[cfg(not(target_os = "linux"))]
pub use portable::give_huge_pages_on_request;
#[cfg(not(target_os = "linux"))]
pub(super) use portable::{append_cached, cachestat, write_back};

/// Number of `cachestat`, the same on all architectures that Rust has with a unified table (Linux 6.5).
#[cfg(target_os = "linux")]
const CACHESTAT: libc::c_long = 451;

/// The kernel's `struct cachestat_range`.
#[cfg(target_os = "linux")]
#[repr(C)]
struct CachestatRange {
    offset: u64,
    len: u64,
}

/// The kernel's `struct cachestat`: pages of a range of a file.
#[repr(C)]
#[derive(Default)]
pub(super) struct Cachestat {
    /// In the page cache, those included that are just being read.
    pub(super) cached: u64,
    /// Of these, not written yet.
    pub(super) dirty: u64,
    /// Being written.
    pub(super) writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// What the page cache has of a range of a file. An error where the kernel does not say: an old one, or a container that forbids
/// the call. `len` is at least 1.
#[expect(unsafe_code, reason = "rustix has no cachestat")]
#[cfg(target_os = "linux")]
pub(super) fn cachestat(file: BorrowedFd<'_>, offset: u64, len: u64) -> io::Result<Cachestat> {
    let range = CachestatRange { offset, len };
    let mut stat = Cachestat::default();
    let flags: libc::c_uint = 0;
    // SAFETY: the kernel reads `range` and writes `stat`, which are live, aligned and laid out as it declares them, and the
    // descriptor is open for the time of the borrow.
    let result = unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut stat, flags) };
    if result == 0 { Ok(stat) } else { Err(io::Error::last_os_error()) }
}

/// Appends up to `len` bytes of a file to `buffer`, only what is in memory (`RWF_NOWAIT`). How many; 0 at the end of the file.
#[expect(
    unsafe_code,
    reason = "rustix reads with flags into initialised memory only, and clearing it costs as much as a copy"
)]
#[cfg(target_os = "linux")]
pub(super) fn append_cached(file: BorrowedFd<'_>, buffer: &mut Vec<u8>, offset: u64, len: usize) -> io::Result<usize> {
    let offset = libc::off_t::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput)?;
    buffer.reserve(len);
    let room = &mut buffer.spare_capacity_mut()[..len];
    let part = libc::iovec { iov_base: room.as_mut_ptr().cast(), iov_len: len };
    // SAFETY: the one slice named is the spare room of `buffer`, of at least `len` bytes, exclusively borrowed; the
    // descriptor is open for the time of the borrow.
    let read = unsafe { libc::preadv2(file.as_raw_fd(), &raw const part, 1, offset, libc::RWF_NOWAIT) };
    let read = usize::try_from(read).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel has filled so many bytes behind the old length, at most `len`, which `reserve` made room for.
    unsafe { buffer.set_len(buffer.len() + read) };
    Ok(read)
}

/// Writes what is dirty in a part of a file, and waits for it. A failure is told here, and by no later sync of the descriptor.
#[expect(unsafe_code, reason = "rustix has no sync_file_range")]
#[cfg(target_os = "linux")]
pub(super) fn write_back(file: BorrowedFd<'_>, offset: u64, len: u64) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let [offset, len] = [offset, len].map(libc::off64_t::try_from);
    let (Ok(offset), Ok(len)) = (offset, len) else { return Err(io::ErrorKind::InvalidInput.into()) };
    // SAFETY: the call takes no memory, and the descriptor is open for the time of the borrow.
    let result = unsafe { libc::sync_file_range(file.as_raw_fd(), offset, len, flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives huge pages to whoever asks for them in particular, as the buffers of direct writes do, and to nothing else: elsewhere they
/// keep memory that is not used. For the whole process; where the system does not know the difference (Linux before 6.18) it is left as it is
/// if it would give them to all.
#[expect(unsafe_code, reason = "rustix has the call without its flags")]
#[cfg(target_os = "linux")]
pub fn give_huge_pages_on_request() {
    const EXCEPT_ADVISED: libc::c_ulong = 1 << 1;
    const SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
    let (on, off): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: the call reads its arguments and no memory.
    let known = unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, EXCEPT_ADVISED, off, off) } == 0;
    #[expect(clippy::disallowed_methods, reason = "a setting of the kernel's, on no disk")]
    if !known && std::fs::read(SETTING).is_ok_and(|setting| setting.starts_with(b"always [madvise]")) {
        // SAFETY: as above.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, off, off, off, off) };
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{io::Write, os::fd::AsFd};

    use super::*;

    #[test]
    fn what_was_just_written_is_in_memory() {
        let mut file = tempfile::tempfile().unwrap();
        let content: Vec<u8> = (0..100_000_u32).map(|at| at as u8).collect();
        file.write_all(&content).unwrap();
        let mut buffer = b"before".to_vec();
        // File systems without RWF_NOWAIT (tmpfs has it since 6.0) refuse.
        match append_cached(file.as_fd(), &mut buffer, 1_000, 50_000) {
            Ok(read) => assert_eq!(buffer, [b"before", &content[1_000..1_000 + read]].concat()),
            Err(error) => assert_eq!(error.raw_os_error(), Some(libc::EOPNOTSUPP)),
        }
        if let Ok(stat) = cachestat(file.as_fd(), 0, 100_000) {
            assert_eq!(stat.cached, 100_000_u64.div_ceil(rustix::param::page_size() as u64));
        }
    }
}
