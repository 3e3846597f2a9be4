//! Replacements for the `print!` family of macros that do not panic. They shadow the standard macros in every
//! module declared after this one, and in `goatq-broker`.
//!
//! When the reader closes the pipe, as `head` does, the command discards its output, finishes its work and keeps its
//! exit status. Any other error on standard output fails the command when it ends.

pub(crate) mod spool;

use std::fmt::Arguments;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::OnceLock;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

#[macro_export]
macro_rules! print {
    ($($argument:tt)+) => { $crate::output::to_stdout(format_args!($($argument)+)) };
}

#[macro_export]
macro_rules! println {
    () => { print!("\n") };
    ($($argument:tt)+) => { print!("{}\n", format_args!($($argument)+)) };
}

#[macro_export]
macro_rules! eprint {
    ($($argument:tt)+) => { $crate::output::to_stderr(format_args!($($argument)+)) };
}

#[macro_export]
macro_rules! eprintln {
    ($($argument:tt)+) => { eprint!("{}\n", format_args!($($argument)+)) };
}

/// The first error on standard output. Nothing is written after it.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

pub fn to_stdout(text: Arguments<'_>) {
    bytes_to_stdout(text.to_string().as_bytes());
}

/// Writes bytes that need not be text. Returns false once standard output has failed or was closed.
pub(crate) fn bytes_to_stdout(bytes: &[u8]) -> bool {
    let mut stdout = io::stdout().lock();
    if STDOUT_ERROR.get().is_none()
        && let Err(error) = stdout.write_all(bytes).and_then(|()| stdout.flush())
    {
        STDOUT_ERROR.get_or_init(|| error);
    }
    STDOUT_ERROR.get().is_none()
}

pub fn to_stderr(text: Arguments<'_>) {
    // There is nowhere to report this error.
    let _ = io::stderr().write_fmt(text);
}

/// Fails if output was lost for another reason than a closed pipe.
pub fn check() -> anyhow::Result<()> {
    match STDOUT_ERROR.get().filter(|error| error.kind() != io::ErrorKind::BrokenPipe) {
        Some(error) => anyhow::bail!("cannot write to standard output: {error}"),
        None => Ok(()),
    }
}

/// Whether the reader has closed the pipe. A command that has nothing to write would not notice otherwise.
pub(crate) fn is_reader_gone() -> bool {
    is_closed(io::stdout())
}

/// Whether a pipe, socket or terminal has lost its other end.
pub(crate) fn is_closed(output: impl AsFd) -> bool {
    let mut polled = [PollFd::new(&output, PollFlags::OUT)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}
