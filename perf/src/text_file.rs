//! Reads the files that a user names: workloads and earlier reports.

use std::path::Path;

use anyhow::{Context, Result};

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark.
#[expect(clippy::disallowed_methods, reason = "the command reads a file that the user names")]
pub(crate) fn read(path: &Path) -> Result<String> {
    let read = || anyhow::Ok(goatq_text::encoding::decode(&std::fs::read(path)?)?);
    read().with_context(|| path.display().to_string())
}
