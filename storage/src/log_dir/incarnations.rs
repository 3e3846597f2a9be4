//! `.goatq-lives`: the incarnation IDs of the processes that have used the directory, oldest first.
//!
//! Each process generates an ID and writes it here before announcing it. A node that knows the last incarnation that
//! served can therefore distinguish its directory from an older copy or a different directory, where that ID is
//! missing. A process that dies before announcing its ID is harmless, because the earlier IDs are still listed.
//!
//! An operator creates the file empty to start a directory that has lost its dot files.

use std::{io, path::Path};

use goatq_protocol::Uuid;

use crate::io::{Disk, read_optional_file, replace_file};

/// Name of the file in a log directory.
pub(super) const FILE_NAME: &str = ".goatq-lives";

/// The number of IDs kept. It bounds how many processes in a row may die before announcing theirs.
const MAX_INCARNATIONS: usize = 64;

/// Maximum accepted file size.
const MAX_LEN: usize = 4096;

/// Reads the incarnation IDs. Returns none if the file is missing or malformed.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<Uuid>> {
    Ok(read_optional_file(disk, &dir.join(FILE_NAME), MAX_LEN)?.and_then(|content| parse(&content)).unwrap_or_default())
}

fn parse(content: &[u8]) -> Option<Vec<Uuid>> {
    std::str::from_utf8(content).ok()?.lines().map(|line| line.parse().ok()).collect()
}

/// Adds an incarnation ID durably.
pub(super) fn add(disk: &dyn Disk, dir: &Path, previous: &[Uuid], id: Uuid) -> io::Result<()> {
    let kept = &previous[previous.len().saturating_sub(MAX_INCARNATIONS - 1)..];
    let lines: String = kept.iter().chain([&id]).map(|id| format!("{id}\n")).collect();
    replace_file(disk, &dir.join(FILE_NAME), lines.as_bytes())
}
