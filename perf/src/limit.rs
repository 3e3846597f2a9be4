//! The `limit` command: measures this machine's limits without a broker. Each probe performs one piece of the work that
//! any broker must do. Together they form the floor, the minimum cost that a broker's results are compared with.

mod files;
mod line;
mod round_trips;
mod sockets;
mod sync;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use regex::Regex;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::args::LimitArgs;
use crate::limit::files::Target;
pub(crate) use crate::limit::line::ProbeResult;
use crate::limit::round_trips::Server;
use crate::limit::sockets::SendMethod;
use crate::limit::sync::Pattern;
use crate::report::{Machine, write_json};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The settings shared by all probes.
#[derive(Debug, Clone)]
pub(crate) struct ProbeConfig {
    /// A directory on the file system under test. Each probe uses a temporary subdirectory.
    pub(crate) dir: PathBuf,
    /// How long each probe runs.
    pub(crate) time: Duration,
    /// Bytes that each sustained probe writes. Also caps the file data of the other probes.
    pub(crate) bytes: u64,
    /// The size of a received frame in bytes.
    pub(crate) frame: usize,
}

/// One microbenchmark.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Probe {
    Receive { crc: bool, target: Option<Target> },
    Sync { pattern: Pattern, size: usize },
    SyncMany { files: usize, threads: usize },
    Sustained { pattern: Pattern, size: usize, in_flight: usize },
    Send(SendMethod),
    RoundTrips { server: Server, connections: usize },
}

/// The result of the command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Limits {
    pub(crate) machine: Machine,
    pub(crate) dir: PathBuf,
    pub(crate) file_system: String,
    pub(crate) lines: Vec<ProbeResult>,
}

impl Limits {
    /// Returns the file system type of a directory.
    pub(crate) fn file_system(dir: &Path) -> String {
        files::file_system(dir)
    }
}

/// Runs the command.
pub(crate) fn run(args: &LimitArgs) -> Result<()> {
    let config = ProbeConfig { dir: args.dir.clone(), time: args.seconds, bytes: args.bytes, frame: args.frame };
    let only = args.only.as_deref().map(Regex::new).transpose().context("--only")?;
    let json_only = args.json.as_deref() == Some(Path::new("-"));
    let mut lines = Vec::new();
    if !json_only {
        println!("{}", line::HEADER);
    }
    for (name, probe) in probes(config.frame) {
        if only.as_ref().is_none_or(|only| only.is_match(&name)) {
            files::sync_all(&config.dir)?;
            let line = measure(&name, probe, &config);
            if !json_only {
                println!("{line}");
            }
            lines.push(line);
        }
    }
    let dir = config.dir.canonicalize().context("--dir")?;
    let limits = Limits { machine: Machine::current(), file_system: files::file_system(&dir), dir, lines };
    match &args.json {
        Some(path) => write_json(path, &limits),
        None => Ok(()),
    }
}

/// Returns the names of all probes for the default frame size.
#[cfg(test)]
pub(crate) fn names() -> Vec<String> {
    probes(64 * KIB).into_iter().map(|(name, _)| name).collect()
}

/// Runs the named probes in sequence.
pub(crate) fn lines(config: &ProbeConfig, names: &BTreeSet<&str>) -> Result<Vec<ProbeResult>> {
    let chosen = probes(config.frame).into_iter().filter(|(name, _)| names.contains(&name.as_str()));
    let measured = chosen.map(|(name, probe)| {
        files::sync_all(&config.dir)?;
        Ok(measure(&name, probe, config))
    });
    measured.collect()
}

/// Lists all probes with their names, in table order.
fn probes(frame: usize) -> Vec<(String, Probe)> {
    let mut probes = Vec::new();
    let received = format!("receive {} frames", size_name(frame));
    let mut receive =
        |suffix: &str, crc, target| probes.push((format!("{received}{suffix}"), Probe::Receive { crc, target }));
    receive("", false, None);
    receive(", CRC", true, None);
    receive(", CRC, page cache, new files", true, Some(Target::NewFiles));
    receive(", CRC, page cache, recycled files", true, Some(Target::RecycledFiles));
    receive(", CRC, direct writes, recycled files", true, Some(Target::RecycledDirect));
    for method in [SendMethod::ReadWrite(64 * KIB), SendMethod::ReadWrite(MIB), SendMethod::SendFile(MIB)] {
        probes.push((format!("send from page cache, {method}"), Probe::Send(method)));
    }
    for server in [Server::Blocking, Server::Epoll, Server::Tokio] {
        let counts: &[usize] = if server == Server::Blocking { &[1] } else { &[1, 50] };
        for connections in counts.iter().copied() {
            let name =
                format!("round trips, {connections} connection{}, {server}", if connections > 1 { "s" } else { "" });
            probes.push((name, Probe::RoundTrips { server, connections }));
        }
    }
    for size in [4 * KIB, 64 * KIB, MIB] {
        for pattern in Pattern::ALL {
            probes.push((format!("append and sync {}, {pattern}", size_name(size)), Probe::Sync { pattern, size }));
        }
    }
    for (files, threads) in [(10, 1), (100, 1), (100, 8)] {
        let by = if threads > 1 { format!(" by {threads} threads") } else { String::new() };
        probes.push((format!("sync {files} files of 4 KiB more each{by}"), Probe::SyncMany { files, threads }));
    }
    for (pattern, size, in_flight) in [
        (Pattern::Growing, MIB, 1),
        (Pattern::Overwritten, MIB, 1),
        (Pattern::Direct, 256 * KIB, 1),
        (Pattern::Direct, MIB, 1),
        (Pattern::Direct, MIB, 2),
    ] {
        let times = if in_flight > 1 { format!(", {in_flight} under way") } else { String::new() };
        let name = format!("sustained synced writes of {}, {pattern}{times}", size_name(size));
        probes.push((name, Probe::Sustained { pattern, size, in_flight }));
    }
    probes
}

/// Runs one probe. If it fails, for example because the file system lacks direct I/O, the result holds the reason.
fn measure(name: &str, probe: Probe, config: &ProbeConfig) -> ProbeResult {
    let line = (|| {
        let folder = TempDir::with_prefix_in("goatq-perf-limit-", &config.dir).context("--dir")?;
        match probe {
            Probe::Receive { crc, target } => sockets::receive(config, folder.path(), crc, target),
            Probe::Sync { pattern, size } => sync::appends(config, folder.path(), pattern, size),
            Probe::SyncMany { files, threads } => sync::many_files(config, folder.path(), files, threads),
            Probe::Sustained { pattern, size, in_flight } => {
                sync::sustained(config, folder.path(), pattern, size, in_flight)
            }
            Probe::Send(method) => sockets::send(config, folder.path(), method),
            Probe::RoundTrips { server, connections } => round_trips::measure(config.time, server, connections),
        }
    })();
    line.map_or_else(|error| ProbeResult::impossible(name, &error), |totals| ProbeResult::of(name, totals))
}

fn size_name(bytes: usize) -> String {
    match bytes {
        MIB.. if bytes.is_multiple_of(MIB) => format!("{} MiB", bytes / MIB),
        KIB.. if bytes.is_multiple_of(KIB) => format!("{} KiB", bytes / KIB),
        _ => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_distinct() {
        let names: Vec<String> = probes(64 * KIB).into_iter().map(|(name, _)| name).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        assert!(names.iter().any(|name| name == "receive 64 KiB frames, CRC, page cache, new files"), "{names:#?}");
    }

    #[test]
    fn every_supported_probe_runs() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().to_owned();
        let config = ProbeConfig { dir, time: Duration::from_millis(30), bytes: 8 << 20, frame: 64 * KIB };
        for (name, probe) in probes(config.frame) {
            let line = measure(&name, probe, &config);
            match &line.impossible {
                None => assert!(line.operations > 0 && line.seconds > 0.0, "{line:?}"),
                Some(why) => assert!(name.contains("direct"), "{name}: {why}"),
            }
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "everything is cleaned up");
    }
}
