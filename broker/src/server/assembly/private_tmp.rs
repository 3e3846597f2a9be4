//! Finds data directories that systemd deletes at every stop: with `PrivateTmp`, those in `/tmp` and `/var/tmp`.

use std::path::{Path, PathBuf};

use goatq_config::LiveConfig;
use goatq_runtime::telemetry::health::Problem;

use super::error::StartError;

/// Starts the name of the folder that systemd creates for a service, and mounts on `/tmp` or `/var/tmp`.
const PRIVATE_FOLDER: &str = "/systemd-private-";
const TIERED_STORAGE: &str = "remote.log.storage.url";

/// Returns the `mountinfo` file, if the process has a private folder. Only Linux has the file, and systemd.
fn private_mounts() -> Option<String> {
    std::fs::read_to_string("/proc/self/mountinfo").ok().filter(|mounts| mounts.contains(PRIVATE_FOLDER))
}

/// Refuses such a directory, unless it already has data that the operator must first move. Blocks.
pub(super) fn refuse_new(live: &LiveConfig) -> Result<(), StartError> {
    let Some(mounts) = private_mounts() else { return Ok(()) };
    let mut temporary = data_dirs(live);
    // The directory of tiered storage may hang, so its links are not followed.
    temporary
        .retain(|(key, dir)| is_private(&mounts, &if *key == TIERED_STORAGE { dir.clone() } else { resolve(dir) }));
    let has_data = |(_, dir): &(_, PathBuf)| dir.read_dir().is_ok_and(|mut entries| entries.next().is_some());
    if temporary.is_empty() || temporary.iter().any(has_data) {
        return Ok(());
    }
    Err(StartError::PrivateTmp(names(&temporary)))
}

fn names(dirs: &[(&str, PathBuf)]) -> String {
    Vec::from_iter(dirs.iter().map(|(key, dir)| format!("{} ({key})", dir.display()))).join(", ")
}

/// Returns a problem if the node has such directories. Blocks.
pub(super) fn problems(live: &LiveConfig) -> Vec<Problem> {
    let Some(mounts) = private_mounts() else { return Vec::new() };
    let mut temporary = data_dirs(live);
    temporary.retain(|(_, dir)| is_private(&mounts, &resolve(dir)));
    if temporary.is_empty() {
        return Vec::new();
    }
    vec![Problem::degraded(format!(
        "data in a temporary directory: systemd deletes {} whenever node {} stops, because its unit has PrivateTmp. \
         Do not restart the node before you have followed \"Move data out of /tmp\" in docs/operate/production.md",
        names(&temporary),
        live.current().identity.node_id
    ))]
}

/// Returns each directory in which the node keeps data, with the config key that changes it.
fn data_dirs(live: &LiveConfig) -> Vec<(&'static str, PathBuf)> {
    let config = live.current();
    let store = live.tiering().store.ok();
    let others = [
        ("metadata.log.dir", Some(config.log.metadata_dir.as_path())),
        ("log.journal.dir", config.log.journal_dir.as_deref()),
        (TIERED_STORAGE, store.as_ref().and_then(|store| store.directory())),
    ];
    let mut dirs: Vec<_> = config.log.dirs.iter().map(|dir| ("log.dirs", dir.clone())).collect();
    for (key, dir) in others {
        // A default lies in a log directory, and moves with it.
        if let Some(dir) = dir
            && live.settings().get(key).is_some()
        {
            dirs.push((key, dir.to_owned()));
        }
    }
    dirs
}

/// Follows links, as far as the path exists.
fn resolve(dir: &Path) -> PathBuf {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    dir.ancestors().find_map(|part| part.canonicalize().ok()).unwrap_or_else(|| dir.clone())
}

/// Returns whether the innermost mount that holds `dir` is a private folder. `mounts` is a `mountinfo` file.
fn is_private(mounts: &str, dir: &Path) -> bool {
    let holders = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let root = fields.next()?;
        let mount_point = fields.next()?;
        dir.starts_with(mount_point).then_some((mount_point.len(), root))
    });
    // Of two mounts on one point, this takes the later one, which hides the other.
    holders.max_by_key(|(depth, _)| *depth).is_some_and(|(_, root)| root.contains(PRIVATE_FOLDER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_innermost_mount_counts() {
        let mounts = "\
60 40 259:0 / / rw,relatime shared:30 master:1 - ext4 /dev/root rw
61 60 0:30 / /tmp rw shared:31 master:9 - tmpfs tmpfs rw
62 61 0:30 /systemd-private-5f-goatq.service-Ab/tmp /tmp rw shared:32 master:9 - tmpfs tmpfs rw
63 60 259:0 /var/tmp/systemd-private-5f-goatq.service-Cd/tmp /var/tmp rw shared:33 master:1 - ext4 /dev/root rw
64 62 259:1 / /tmp/bound rw shared:34 master:2 - ext4 /dev/nvme1n1 rw";
        for dir in ["/tmp", "/tmp/kraft-combined-logs", "/var/tmp/a/b"] {
            assert!(is_private(mounts, Path::new(dir)), "{dir}");
        }
        for dir in ["/var/lib/goatq/tmp", "/tmpdata", "/tmp/bound/data"] {
            assert!(!is_private(mounts, Path::new(dir)), "{dir}");
        }
    }

    #[test]
    fn a_link_is_followed_to_a_directory_that_does_not_exist_yet() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().canonicalize().unwrap().join("target");
        std::fs::create_dir(&target).unwrap();
        std::os::unix::fs::symlink(&target, folder.path().join("link")).unwrap();
        assert_eq!(resolve(&folder.path().join("link/new")), target);
    }
}
