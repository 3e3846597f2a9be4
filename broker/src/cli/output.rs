//! Replacements for `print!`, `println!` and `eprintln!` that do not panic. They shadow the standard macros in every
//! module declared after this one.
//!
//! When the reader closes the pipe, as `head` does, the command discards its output, finishes its work and keeps its
//! exit status. Any other error on standard output fails the command when it ends.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::OnceLock;

macro_rules! print {
    ($($argument:tt)+) => { $crate::cli::output::to_stdout(format_args!($($argument)+)) };
}

macro_rules! println {
    () => { print!("\n") };
    ($($argument:tt)+) => { print!("{}\n", format_args!($($argument)+)) };
}

macro_rules! eprintln {
    ($($argument:tt)+) => { $crate::cli::output::line_to_stderr(format_args!($($argument)+)) };
}

/// The first error on standard output. Nothing is written after it.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

pub(super) fn to_stdout(text: Arguments<'_>) {
    let mut stdout = io::stdout().lock();
    if STDOUT_ERROR.get().is_none()
        && let Err(error) = stdout.write_fmt(text).and_then(|()| stdout.flush())
    {
        STDOUT_ERROR.get_or_init(|| error);
    }
}

pub(super) fn line_to_stderr(text: Arguments<'_>) {
    // There is nowhere to report this error.
    let _ = writeln!(io::stderr(), "{text}");
}

/// Fails if output was lost for another reason than a closed pipe.
pub(super) fn check() -> anyhow::Result<()> {
    match STDOUT_ERROR.get().filter(|error| error.kind() != io::ErrorKind::BrokenPipe) {
        Some(error) => anyhow::bail!("cannot write to standard output: {error}"),
        None => Ok(()),
    }
}
