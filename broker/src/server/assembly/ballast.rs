//! `.goatq-ballast`: disk space that a node holds for its next start, which writes before it can delete anything.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use goatq_config::BrokerConfig;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::health::Reserve;
use goatq_storage::io::{Disk, Reservation, Space};
use goatq_storage::log_dir::LogDir;

const FILE_NAME: &str = Reservation::BALLAST.file_name;
/// A start on a full disk keeps the ballast divided by this, in case the disk is full again at the next one.
const KEPT_DIVISOR: u64 = 4;
/// How often a directory without its full ballast is checked for room.
const RESTORE_INTERVAL: Duration = Duration::from_secs(10);

fn size(config: &BrokerConfig, space: Space) -> u64 {
    Reserve { bytes: config.log.reserve_bytes, percent: config.log.reserve_percent }
        .on(space)
        .min(Reservation::MAX_BALLAST_BYTES)
}

/// Frees most of the ballast if the disk has less free space than that. Blocks.
pub(super) fn release_if_full(disk: &dyn Disk, dir: &Path, config: &BrokerConfig) {
    let release = || -> io::Result<()> {
        let before = disk.space(dir)?;
        if before.available >= size(config, before) || !Reservation::BALLAST.release(disk, dir)? {
            return Ok(());
        }
        let freed = disk.space(dir)?.available.saturating_sub(before.available).min(Reservation::MAX_BALLAST_BYTES);
        tracing::warn!(dir = %dir.display(), freed, "the disk is full; starting with the space of {FILE_NAME}");
        Reservation::BALLAST.allocate(disk, dir, freed / KEPT_DIVISOR)
    };
    if let Some(error) = release().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(dir = %dir.display(), %error, "failed to free the space of {FILE_NAME}");
    }
}

/// Allocates the whole ballast as soon as the directory has room for it.
pub(super) async fn restore(dir: Arc<LogDir>, config: Arc<BrokerConfig>, offload: Offload) {
    loop {
        let bytes = dir.health().last_space().map_or(0, |space| size(&config, space));
        let target = dir.clone();
        let allocate = move || -> io::Result<bool> {
            let fits = target.health().has_space_for(bytes);
            if fits {
                Reservation::BALLAST.allocate(&**target.disk(), target.path(), bytes)?;
            }
            Ok(fits)
        };
        match offload.run(allocate).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(dir = %dir.path().display(), %error, "failed to allocate {FILE_NAME}; retrying")
            }
        }
        tokio::time::sleep(RESTORE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use goatq_storage::io::OpenMode;
    use goatq_storage::io::sim::SimDisk;

    use super::*;
    use crate::server::assembly::testing::started;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_starts_again_and_again_on_a_disk_that_another_program_keeps_full() {
        let disk = SimDisk::new(1);
        let settings = [("log.dirs", "/data"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
        let mut node = started(&settings, Arc::new(disk.clone())).await;
        let allocated = async {
            while disk.used() < Reservation::MAX_BALLAST_BYTES {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), allocated).await.unwrap();
        let other = disk.open(Path::new("/other"), OpenMode::Create).unwrap();
        let mut taken = 4 << 30;
        other.preallocate(taken).unwrap();
        let capacity = disk.used();
        disk.set_capacity(capacity);
        let mut disk = disk;
        for _ in 0..3 {
            node.shutdown().await;
            taken += capacity - disk.used();
            disk.open(Path::new("/other"), OpenMode::Write).unwrap().preallocate(taken).unwrap();
            assert_eq!(disk.space(Path::new("/data")).unwrap().available, 0);
            disk = disk.restart();
            node = started(&settings, Arc::new(disk.clone())).await;
            assert!(node.health().is_serving());
        }
        node.shutdown().await;
    }
}
