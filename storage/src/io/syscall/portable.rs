//! The Linux-only system calls on other systems. Each returns the error of a Linux kernel that lacks the call, so
//! callers take the fallback that they have for old kernels.

use std::{io, os::fd::BorrowedFd};

use rustix::io::Errno;

use super::Cachestat;

/// The caller treats the range as not cached, and uses neither `sendfile` nor direct reads.
pub(in crate::io) fn cachestat(_file: BorrowedFd<'_>, _offset: u64, _len: u64) -> io::Result<Cachestat> {
    Err(Errno::NOSYS.into())
}

/// Only Linux has overlayfs.
pub(in crate::io) fn is_on_overlayfs(_file: BorrowedFd<'_>) -> bool {
    false
}

/// The caller reads on a disk thread instead.
pub(in crate::io) fn append_cached(
    _file: BorrowedFd<'_>,
    _buffer: &mut Vec<u8>,
    _offset: u64,
    _len: usize,
) -> io::Result<usize> {
    Err(Errno::OPNOTSUPP.into())
}

/// The next sync writes the range instead.
pub(in crate::io) fn write_back(_file: BorrowedFd<'_>, _offset: u64, _len: u64) -> io::Result<()> {
    Err(Errno::NOSYS.into())
}

/// Does nothing: only Linux has transparent huge pages.
pub(crate) fn give_huge_pages_on_request() {}
