//! Named workloads: the load, rate and duration of a benchmark, independent of the broker.

mod catalogue;
mod consumers;
mod execute;
mod omb;
mod storm;
mod topics;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

pub(crate) use crate::workload::catalogue::stated;
pub(crate) use crate::workload::consumers::{Progress, tail};
pub(crate) use crate::workload::execute::{Target, execute};

/// When the broker acknowledges a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Durability {
    /// Acknowledge once the record is in the page cache.
    PageCache,
    /// Acknowledge once the record is synced to disk.
    Synced,
    /// Acknowledge once a majority of the replicas has synced the record. Kafka has no such mode, and syncs on all.
    FsyncMajority,
    /// Leave it to the cluster's configuration.
    Default,
}

impl Durability {
    /// Returns the name of a system in this mode.
    pub(crate) fn label(self, system: &str) -> String {
        if self == Self::Default { system.to_owned() } else { format!("{system}, {self}") }
    }
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PageCache => "page cache",
            Self::Synced => "synced",
            Self::FsyncMajority => "fsync majority",
            Self::Default => "default",
        })
    }
}

/// How fast records are sent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rate {
    /// As fast as responses arrive (closed loop).
    Full,
    /// A fixed number of records per second across all producers (open loop).
    PerSecond(f64),
    /// A fraction of the rate that the same broker reached in page-cache mode in another workload of this comparison
    /// (open loop).
    ShareOf { workload: String, share: f64 },
}

/// The kind of client activity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Task {
    /// Producers, and consumers (if any) at the tail.
    Produce,
    /// Consumers read the backlog over and over; no producers.
    Fetch,
    /// Producers, and consumers that read the backlog until they have caught up with the producers.
    Drain,
    /// Producers and consumers at the tail, while others read the backlog, which is not in memory.
    ColdRead,
    /// A connection storm: each new connection sends one record and stays open.
    Storm,
}

/// A workload.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Workload {
    pub(crate) name: String,
    pub(crate) about: String,
    /// Whether a user stated this load with options. Its clusters may be in production: it sets no topic config unasked,
    /// and a run stops at the first error.
    #[serde(default)]
    pub(crate) is_stated: bool,
    pub(crate) task: Task,
    pub(crate) topics: usize,
    /// Partitions per topic.
    pub(crate) partitions: i32,
    /// The replication factor. Reports that predate this field use -1, the broker's default.
    #[serde(default = "brokers_default")]
    pub(crate) replicas: i16,
    /// Topic configs, in addition to those that set durability.
    pub(crate) configs: BTreeMap<String, String>,
    pub(crate) value_size: usize,
    /// The number of distinct keys; 0 sends records without keys.
    pub(crate) keys: u32,
    /// Whether each record goes to a random partition.
    pub(crate) scatter: bool,
    pub(crate) random_share: f64,
    /// Producer connections per topic.
    pub(crate) producers: usize,
    pub(crate) subscriptions: usize,
    /// Consumer connections per subscription and topic.
    pub(crate) consumers: usize,
    pub(crate) rate: Rate,
    /// Maximum records per request.
    pub(crate) batch_records: usize,
    pub(crate) linger_ms: f64,
    /// Maximum in-flight requests per connection.
    pub(crate) in_flight: u16,
    /// Value bytes produced before the run.
    pub(crate) backlog_bytes: u64,
    /// The durability modes in which each broker is measured.
    pub(crate) durabilities: Vec<Durability>,
    pub(crate) duration_s: f64,
    pub(crate) warm_up_s: f64,
    /// The `limit` probes that form this workload's floor: the unavoidable work, measured without a broker.
    pub(crate) floor: Vec<String>,
}

/// Returns the replication factor that selects the broker's default.
const fn brokers_default() -> i16 {
    -1
}

/// Command-line overrides of a workload's settings.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Overrides {
    pub(crate) duration: Option<Duration>,
    pub(crate) warm_up: Option<Duration>,
    pub(crate) rate: Option<f64>,
    pub(crate) partitions: Option<i32>,
    pub(crate) replicas: Option<i16>,
    pub(crate) value_size: Option<usize>,
    pub(crate) producers: Option<usize>,
    pub(crate) subscriptions: Option<usize>,
    pub(crate) consumers: Option<usize>,
    pub(crate) batch_records: Option<usize>,
    pub(crate) linger: Option<Duration>,
    pub(crate) in_flight: Option<u16>,
    pub(crate) keys: Option<u32>,
    pub(crate) backlog_bytes: Option<u64>,
    pub(crate) configs: Vec<(String, String)>,
    pub(crate) durabilities: Vec<Durability>,
}

impl Overrides {
    pub(crate) fn apply(&self, workload: &mut Workload) {
        fn set<T: Clone>(value: &mut T, other: &Option<T>) {
            if let Some(other) = other {
                *value = other.clone();
            }
        }
        set(&mut workload.duration_s, &self.duration.map(|time| time.as_secs_f64()));
        set(&mut workload.warm_up_s, &self.warm_up.map(|time| time.as_secs_f64()));
        set(&mut workload.rate, &self.rate.map(Rate::PerSecond));
        set(&mut workload.partitions, &self.partitions);
        set(&mut workload.replicas, &self.replicas);
        set(&mut workload.value_size, &self.value_size);
        set(&mut workload.producers, &self.producers);
        set(&mut workload.subscriptions, &self.subscriptions);
        set(&mut workload.consumers, &self.consumers);
        set(&mut workload.batch_records, &self.batch_records);
        set(&mut workload.linger_ms, &self.linger.map(|time| time.as_secs_f64() * 1e3));
        set(&mut workload.in_flight, &self.in_flight);
        set(&mut workload.keys, &self.keys);
        workload.configs.extend(self.configs.iter().cloned());
        // Do not add a backlog to a workload that has none.
        if workload.backlog_bytes > 0 {
            set(&mut workload.backlog_bytes, &self.backlog_bytes);
        }
        if !self.durabilities.is_empty() {
            workload.durabilities.clone_from(&self.durabilities);
        }
    }
}

/// Resolves `name` to workloads. Accepts a built-in name, an OpenMessaging Benchmark name or YAML file, `goals` for all
/// single-node workloads with goals, or `cluster-goals` for the three-node ones.
///
/// # Errors
/// Fails if the name is unknown or the file is not a valid workload.
pub(crate) fn named(name: &str) -> Result<Vec<Workload>> {
    let built_in = catalogue::built_in();
    if name == "goals" {
        return Ok(built_in.into_iter().filter(|workload| catalogue::has_goal(&workload.name)).collect());
    }
    if name == "cluster-goals" {
        return Ok(built_in.into_iter().filter(|workload| workload.replicas > 1).collect());
    }
    if let Some(found) = built_in.into_iter().find(|workload| workload.name == name) {
        return Ok(vec![found]);
    }
    if name.ends_with(".yaml") || name.ends_with(".yml") {
        let text = crate::text_file::read(Path::new(name))?;
        let stem = Path::new(name).file_stem().unwrap_or_default().to_string_lossy();
        return Ok(vec![omb::from_yaml(&stem, &text).with_context(|| name.to_owned())?]);
    }
    match omb::from_name(name) {
        Some(workload) => Ok(vec![workload]),
        None => bail!("unknown workload {name}; see --list"),
    }
}

/// Lists the built-in workloads with descriptions, followed by example OpenMessaging Benchmark names.
pub(crate) fn list() -> String {
    let built_in = catalogue::built_in();
    let width = built_in.iter().map(|workload| workload.name.len()).max().unwrap_or(0);
    let line = |workload: &Workload| format!("{:width$}  {}\n", workload.name, workload.about);
    built_in.iter().map(line).collect::<String>() + omb::NAMES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found() {
        assert_eq!(named("produce-64k").unwrap().len(), 1);
        assert!(named("goals").unwrap().len() > 10);
        assert!(named("goals").unwrap().iter().all(|workload| workload.replicas == -1));
        assert!(named("cluster-goals").unwrap().iter().all(|workload| workload.replicas == 3));
        assert_eq!(named("simple-workload").unwrap()[0].partitions, 10);
        assert!(named("nonsense").unwrap_err().to_string().contains("unknown workload nonsense"));
        assert!(named("/nowhere/x.yaml").unwrap_err().to_string().contains("x.yaml"));
        assert!(list().contains("backlog-drain"));
    }

    #[test]
    fn options_override_workload_settings() {
        let mut workload = named("produce-64k").unwrap().remove(0);
        Overrides::default().apply(&mut workload);
        assert_eq!(workload, named("produce-64k").unwrap()[0]);
        let overrides = Overrides {
            duration: Some(Duration::from_secs(1)),
            rate: Some(5.0),
            linger: Some(Duration::from_millis(2)),
            backlog_bytes: Some(7),
            durabilities: vec![Durability::Synced],
            ..Overrides::default()
        };
        overrides.apply(&mut workload);
        assert_eq!((workload.duration_s, workload.linger_ms, workload.backlog_bytes), (1.0, 2.0, 0));
        assert_eq!((workload.rate, workload.durabilities), (Rate::PerSecond(5.0), vec![Durability::Synced]));
    }
}
