//! The version and commit that the command line reports.

use std::sync::{LazyLock, OnceLock};

pub(super) const NUMBER: &str = env!("CARGO_PKG_VERSION");
const SHORT_COMMIT_LEN: usize = 12;

/// The binary supplies the commit, so that a new commit does not recompile this library.
static COMMIT: OnceLock<&str> = OnceLock::new();

pub(super) fn set_commit(id: &'static str) {
    COMMIT.get_or_init(|| id.get(..SHORT_COMMIT_LEN).unwrap_or(id));
}

pub(super) fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// Returns what follows the program's name. Scripts read the number as the second word of the line.
pub(super) fn text() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| format!("{NUMBER} (commit {})", commit()));
    &TEXT
}
