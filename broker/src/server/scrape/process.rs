//! Prometheus's standard process metrics and Kafka's disk I/O gauges. Those that need `/proc` are omitted without it.

use std::fs::{metadata, read_dir, read_to_string};
use std::{fmt, io};

use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::count;

/// The unit of times in `/proc`.
const TICKS_PER_SECOND: i64 = 100;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let [status, io, stat, system] = ["/proc/self/status", "/proc/self/io", "/proc/self/stat", "/proc/stat"]
        .map(|path| read_to_string(path).unwrap_or_default());
    let resident = field(&status, "VmRSS:").map(|kibibytes| kibibytes.saturating_mul(1024));
    for (name, help, value) in [
        ("process_open_fds", "Open file descriptors.", open_files().ok()),
        ("process_max_fds", "Limit on open file descriptors.", max_files()),
        ("process_resident_memory_bytes", "Resident memory.", resident),
        ("process_threads", "Threads of the process.", field(&status, "Threads:")),
        ("process_start_time_seconds", "Start of the process, in Unix time.", start_time(&stat, &system)),
        ("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes read from disks.", field(&io, "read_bytes:")),
        ("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes written to disks.", field(&io, "write_bytes:")),
    ] {
        if let Some(value) = value {
            Metric::gauge(encoder, name, help)?.integer(&[], value)?;
        }
    }
    let cpu = clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default();
    Metric::counter(encoder, "process_cpu_seconds", "User and system CPU time.")?.seconds(&[], cpu)
}

/// Returns the number that follows `name` at the start of a line.
fn field(text: &str, name: &str) -> Option<i64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Counts the open file descriptors. On older kernels this needs one itself.
pub(in crate::server) fn open_files() -> io::Result<i64> {
    // Linux 6.2 and later report the number as the directory's size.
    match metadata("/proc/self/fd")?.len() {
        0 => Ok(count(read_dir("/proc/self/fd")?.count())),
        open => Ok(i64::try_from(open).unwrap_or(i64::MAX)),
    }
}

/// Returns the limit on open file descriptors, if there is one.
pub(in crate::server) fn max_files() -> Option<i64> {
    getrlimit(Resource::Nofile).current.and_then(|limit| i64::try_from(limit).ok())
}

fn start_time(process_stat: &str, system_stat: &str) -> Option<i64> {
    // The command name, in parentheses, may contain spaces. The start time is the 20th field after it.
    let ticks: i64 = process_stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    field(system_stat, "btime")?.checked_add(ticks / TICKS_PER_SECOND)
}
