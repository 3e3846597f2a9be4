//! `.goatq-format`: the cluster's format level, copied into each directory from level 2 on.
//!
//! The metadata log is authoritative. The copy lets a release that is too old refuse before it opens any file.

use std::path::Path;
use std::sync::Arc;

use goatq_metadata::format::Gate;
use goatq_metadata::format::{BASE_FORMAT_LEVEL, check_supported};
use goatq_metadata::image::SharedImage;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::io::{Disk, read_small_file, replace_file};
use goatq_storage::log_dir::LogDir;
use tokio::sync::watch;

const FILE_NAME: &str = ".goatq-format";
const MAX_BYTES: usize = 64;

fn read(disk: &dyn Disk, dir: &Path) -> Option<i16> {
    let content = read_small_file(disk, &dir.join(FILE_NAME), MAX_BYTES).ok()?;
    str::from_utf8(&content).ok()?.trim().parse().ok()
}

/// Checks that this build supports the level that a directory is marked with. Blocks.
pub(super) fn check(disk: &dyn Disk, dir: &Path) -> Result<(), String> {
    read(disk, dir).map_or(Ok(()), check_supported).map_err(|error| {
        format!(
            "{}: {error}. If no newer release has used this directory, its {FILE_NAME} is corrupt: remove that file",
            dir.display()
        )
    })
}

/// Marks the directories whenever the level rises. Ends with the sender of `images`.
pub(super) async fn maintain(mut images: watch::Receiver<SharedImage>, dirs: Vec<Arc<LogDir>>, offload: Offload) {
    let mut level = BASE_FORMAT_LEVEL;
    while images.wait_for(|image| image.features.format_level() > level).await.is_ok() {
        level = images.borrow().features.format_level();
        let dirs = dirs.clone();
        offload.run(move || dirs.iter().for_each(|dir| mark(dir, level))).await;
    }
}

fn mark(dir: &LogDir, level: i16) {
    let disk = &**dir.disk();
    let path = dir.path();
    if !dir.health().is_poisoned()
        && read(disk, path) < Some(level)
        && let Err(error) = replace_file(disk, &path.join(FILE_NAME), format!("{level}\n").as_bytes())
    {
        tracing::warn!(dir = %path.display(), %error, "failed to write {FILE_NAME}; the next start retries");
    } else {
        allow_formats(dir, level);
    }
}

/// Allows the formats of the level that a directory is already marked with. Blocks.
pub(super) fn apply(dir: &LogDir) {
    allow_formats(dir, read(&**dir.disk(), dir.path()).unwrap_or(BASE_FORMAT_LEVEL));
}

fn allow_formats(dir: &LogDir, level: i16) {
    if let Some(journal) = dir.commit().journal().filter(|_| level >= Gate::ExternalJournal.level()) {
        journal.allow_external();
    }
}
