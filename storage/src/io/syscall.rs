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
pub(super) use portable::{append_cached, cachestat, is_on_overlayfs, write_back};

/// The syscall number of `cachestat` (Linux 6.5). It is the same on all Rust targets that use the unified syscall
/// table.
#[cfg(target_os = "linux")]
const CACHESTAT: libc::c_long = 451;

/// The kernel's `struct cachestat_range`.
#[cfg(target_os = "linux")]
#[repr(C)]
struct CachestatRange {
    offset: u64,
    len: u64,
}

/// The kernel's `struct cachestat`: page counts for a file range.
#[repr(C)]
#[derive(Default)]
pub(super) struct Cachestat {
    /// Pages in the page cache, including those still being read.
    pub(super) cached: u64,
    /// Cached pages that are dirty.
    pub(super) dirty: u64,
    /// Pages under writeback.
    pub(super) writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// Returns page cache statistics for a file range. Fails on older kernels and in containers that forbid the call. `len`
/// must be at least 1.
#[expect(unsafe_code, reason = "rustix has no cachestat")]
#[cfg(target_os = "linux")]
pub(super) fn cachestat(file: BorrowedFd<'_>, offset: u64, len: u64) -> io::Result<Cachestat> {
    let range = CachestatRange { offset, len };
    let mut stat = Cachestat::default();
    let flags: libc::c_uint = 0;
    // SAFETY: the kernel reads `range` and writes `stat`, which are live, aligned and laid out as it declares them. The
    // descriptor stays open while it is borrowed.
    let result = unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut stat, flags) };
    if result == 0 { Ok(stat) } else { Err(io::Error::last_os_error()) }
}

/// Returns whether a file is on overlayfs, as a container's files outside its volumes are.
#[cfg(target_os = "linux")]
pub(super) fn is_on_overlayfs(file: BorrowedFd<'_>) -> bool {
    const OVERLAYFS_SUPER_MAGIC: rustix::fs::FsWord = 0x794c_7630;
    rustix::fs::fstatfs(file).is_ok_and(|stat| stat.f_type == OVERLAYFS_SUPER_MAGIC)
}

/// Appends up to `len` bytes of a file to `buffer`, from the page cache only (`RWF_NOWAIT`). Returns the number of
/// bytes read, which is 0 at the end of the file.
#[expect(unsafe_code, reason = "preadv2 in rustix requires initialised memory, and zeroing it costs as much as a copy")]
#[cfg(target_os = "linux")]
pub(super) fn append_cached(file: BorrowedFd<'_>, buffer: &mut Vec<u8>, offset: u64, len: usize) -> io::Result<usize> {
    let offset = libc::off_t::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput)?;
    buffer.reserve(len);
    let spare = &mut buffer.spare_capacity_mut()[..len];
    let part = libc::iovec { iov_base: spare.as_mut_ptr().cast(), iov_len: len };
    // SAFETY: the single iovec points to the spare capacity of `buffer`, which is at least `len` bytes and exclusively
    // borrowed. The descriptor stays open while it is borrowed.
    let read = unsafe { libc::preadv2(file.as_raw_fd(), &raw const part, 1, offset, libc::RWF_NOWAIT) };
    let read = usize::try_from(read).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel initialised `read` bytes after the old length. That is at most `len`, which `reserve`
    // allocated.
    unsafe { buffer.set_len(buffer.len() + read) };
    Ok(read)
}

/// Writes back the dirty pages of a file range and waits for them. A failure is reported only here, not by a later sync
/// of the descriptor.
#[expect(unsafe_code, reason = "rustix has no sync_file_range")]
#[cfg(target_os = "linux")]
pub(super) fn write_back(file: BorrowedFd<'_>, offset: u64, len: u64) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let [offset, len] = [offset, len].map(libc::off64_t::try_from);
    let (Ok(offset), Ok(len)) = (offset, len) else { return Err(io::ErrorKind::InvalidInput.into()) };
    // SAFETY: the call takes no pointers, and the descriptor stays open while it is borrowed.
    let result = unsafe { libc::sync_file_range(file.as_raw_fd(), offset, len, flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Enables transparent huge pages only for memory that requests them, such as direct I/O buffers; elsewhere they waste
/// memory. Applies to the whole process. Linux before 6.18 has no such mode, so there the setting is left unchanged if
/// enabling it would give huge pages to all memory.
#[expect(unsafe_code, reason = "the rustix wrapper does not accept the flags")]
#[cfg(target_os = "linux")]
pub fn give_huge_pages_on_request() {
    const EXCEPT_ADVISED: libc::c_ulong = 1 << 1;
    const SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
    let (on, off): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: the call takes no pointers.
    let supported = unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, EXCEPT_ADVISED, off, off) } == 0;
    #[expect(clippy::disallowed_methods, reason = "reads a kernel setting, not a file on disk")]
    if !supported && std::fs::read(SETTING).is_ok_and(|setting| setting.starts_with(b"always [madvise]")) {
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
    fn freshly_written_data_is_cached() {
        let mut file = tempfile::tempfile().unwrap();
        let content: Vec<u8> = (0..100_000_u32).map(|at| at as u8).collect();
        file.write_all(&content).unwrap();
        let mut buffer = b"before".to_vec();
        // File systems without RWF_NOWAIT (tmpfs before Linux 6.0) reject the call.
        match append_cached(file.as_fd(), &mut buffer, 1_000, 50_000) {
            Ok(read) => assert_eq!(buffer, [b"before", &content[1_000..1_000 + read]].concat()),
            Err(error) => assert_eq!(error.raw_os_error(), Some(libc::EOPNOTSUPP)),
        }
        match cachestat(file.as_fd(), 0, 100_000) {
            Ok(stat) if stat.cached == 0 => assert!(is_on_overlayfs(file.as_fd()), "only overlayfs hides its pages"),
            Ok(stat) => assert_eq!(stat.cached, 100_000_u64.div_ceil(rustix::param::page_size() as u64)),
            // A kernel before 6.5, or a container that forbids the call.
            Err(error) => assert!(matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)), "{error}"),
        }
    }
}
