//! Detects the host properties that config defaults depend on.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The open file limit that macOS always grants.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Host properties that some defaults depend on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    /// Cores this process may use.
    pub cores: usize,
    /// Host or container memory, in bytes.
    pub memory: u64,
    /// The process's open file limit.
    pub open_files: u64,
    /// The host name, advertised by listeners that bind all interfaces.
    pub host_name: String,
}

impl Default for Machine {
    /// Returns a small machine for tests.
    fn default() -> Self {
        Self { cores: 2, memory: 4 << 30, open_files: 1024, host_name: "localhost".to_owned() }
    }
}

impl Machine {
    /// Detects the properties of the current host.
    pub fn detect() -> Self {
        let open_files = least_limit(getrlimit(Resource::Nofile).current, kernel_file_limit());
        let uname = rustix::system::uname();
        Self {
            cores: std::thread::available_parallelism().map_or(1, NonZeroUsize::get),
            memory: memory().unwrap_or(1 << 30),
            open_files: open_files.unwrap_or(u64::MAX),
            host_name: uname.nodename().to_string_lossy().into_owned(),
        }
    }

    /// Returns how much more memory the host and the cgroups allow now, if they tell. Blocks briefly.
    pub fn available_memory() -> Option<u64> {
        least_memory("MemAvailable:", available_below)
    }

    /// Returns the file descriptors that connections may use, and that journals borrow while they do not. The rest are
    /// for segments, indexes and peer connections.
    pub fn shared_descriptors(&self) -> usize {
        usize::try_from(self.open_files).unwrap_or(usize::MAX) / 100 * 75
    }
}

/// Raises the open file limit as far as the system allows, since both connections and segments need descriptors.
pub fn raise_open_files() {
    if let Some(limit) = raised(getrlimit(Resource::Nofile), kernel_file_limit()) {
        // This fails only in unusual sandboxes, and the node still works with the lower limit.
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// Returns `limit` with the highest usable soft limit, or `None` if that is no higher than the current one.
fn raised(limit: Rlimit, kernel_limit: Option<u64>) -> Option<Rlimit> {
    let highest = least_limit(limit.maximum, kernel_limit);
    (limit.current? < highest.unwrap_or(u64::MAX)).then_some(Rlimit { current: highest, ..limit })
}

/// Returns the lower of two limits, where `None` is no limit.
fn least_limit(first: Option<u64>, second: Option<u64>) -> Option<u64> {
    first.into_iter().chain(second).min()
}

/// Returns how many files macOS lets a process open. Its hard limit is infinite by default, and does not tell.
fn kernel_file_limit() -> Option<u64> {
    cfg!(target_os = "macos").then(|| macos_sysctl("kern.maxfilesperproc").unwrap_or(MACOS_OPEN_MAX))
}

/// Reads a number from the kernel. It runs a program, because the C function has no safe wrapper.
fn macos_sysctl(name: &str) -> Option<u64> {
    let output = Command::new("/usr/sbin/sysctl").args(["-n", name]).output().ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}

/// Returns the minimum of the host's memory and all applicable cgroup limits.
fn memory() -> Option<u64> {
    if cfg!(target_os = "macos") { macos_sysctl("hw.memsize") } else { least_memory("MemTotal:", read_number) }
}

/// Returns the minimum of one line of `/proc/meminfo` and of what `of_cgroup` finds for each limit file.
fn least_memory(label: &str, of_cgroup: fn(&Path) -> Option<u64>) -> Option<u64> {
    let host = std::fs::read_to_string("/proc/meminfo").ok().and_then(|text| meminfo_bytes(&text, label));
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    host.into_iter().chain(limit_files(&groups).iter().filter_map(|file| of_cgroup(file))).min()
}

fn read_number(path: &Path) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// Returns the cgroup v1 and v2 memory limit files for the groups in `/proc/self/cgroup` and their ancestors. This
/// includes the root, which in a container is the container's own group.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files =
        vec![PathBuf::from("/sys/fs/cgroup/memory.max"), PathBuf::from("/sys/fs/cgroup/memory/memory.limit_in_bytes")];
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
        let (root, name) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            some if some.split(',').any(|controller| controller == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        let group = Path::new(group.trim_start_matches('/'));
        let above = group.ancestors().filter(|group| !group.as_os_str().is_empty());
        files.extend(above.map(|group| Path::new(root).join(group).join(name)));
    }
    // Above `memory.high` the kernel throttles the process and reclaims its memory.
    let limits = files.iter().filter(|file| file.ends_with("memory.max"));
    let throttles: Vec<_> = limits.map(|file| file.with_file_name("memory.high")).collect();
    files.extend(throttles);
    files
}

/// Returns the memory that a cgroup has left below one of its limits. The page cache counts as free.
fn available_below(limit_file: &Path) -> Option<u64> {
    let limit = read_number(limit_file)?;
    let (usage, cache) = match limit_file.ends_with("memory.limit_in_bytes") {
        true => ("memory.usage_in_bytes", ["total_active_file", "total_inactive_file"]),
        false => ("memory.current", ["active_file", "inactive_file"]),
    };
    let stat = std::fs::read_to_string(limit_file.with_file_name("memory.stat")).ok()?;
    let entries = stat.lines().filter_map(|line| line.split_once(' ')).filter(|(key, _)| cache.contains(key));
    let cached: u64 = entries.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum();
    Some(limit.saturating_sub(read_number(&limit_file.with_file_name(usage))?.saturating_sub(cached)))
}

fn meminfo_bytes(meminfo: &str, label: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix(label))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raises_the_file_limit_to_the_lower_of_the_hard_limit_and_the_kernels() {
        for (current, maximum, kernel, expected) in [
            (Some(1_024), Some(524_288), None, Some(524_288)),
            (Some(1_024), Some(1_024), None, None),
            // The defaults of macOS.
            (Some(256), None, Some(61_440), Some(61_440)),
            (Some(256), Some(4_096), Some(61_440), Some(4_096)),
            (Some(100_000), None, Some(61_440), None),
            (None, None, Some(61_440), None),
        ] {
            let expected = expected.map(|soft| Rlimit { current: Some(soft), maximum });
            assert_eq!(raised(Rlimit { current, maximum }, kernel), expected);
        }
    }

    #[test]
    fn parses_total_memory_from_meminfo() {
        let total_memory = |text| meminfo_bytes(text, "MemTotal:");
        assert_eq!(total_memory("MemTotal:       24594968 kB\nMemFree: 1 kB\n"), Some(24_594_968 * 1024));
        assert_eq!(total_memory("MemTotal: many kB\n"), None);
        assert_eq!(total_memory(""), None);
    }

    #[test]
    fn finds_limit_files_of_the_process_cgroups() {
        let files_for =
            |groups| limit_files(groups).split_off(2).iter().map(|path| path.display().to_string()).collect::<Vec<_>>();
        assert_eq!(
            files_for("0::/system.slice/goatq.service\n"),
            [
                "/sys/fs/cgroup/system.slice/goatq.service/memory.max",
                "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/memory.high",
                "/sys/fs/cgroup/system.slice/goatq.service/memory.high",
                "/sys/fs/cgroup/system.slice/memory.high"
            ]
        );
        assert_eq!(
            files_for("9:name=systemd:/x\n4:cpu,memory:/jobs\n3:cpuset:/\n0::/\n"),
            ["/sys/fs/cgroup/memory/jobs/memory.limit_in_bytes", "/sys/fs/cgroup/memory.high"]
        );
        assert_eq!(files_for("4:memory:/\nnonsense"), ["/sys/fs/cgroup/memory.high"]);
    }
}
