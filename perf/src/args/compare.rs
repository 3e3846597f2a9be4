//! The options of `compare`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::args::{parse_amount, parse_bytes, parse_millis, parse_rate, parse_seconds};
use crate::compare::{Running, Start};
use crate::workload::{Durability, Overrides};

/// Options of `compare`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CompareArgs {
    /// A broker to start, as NAME=COMMAND; may be repeated. The command is run by sh, with {port} and {dir}
    /// substituted. If it exits with status 0, its last output line must list the process ids of the brokers it started
    #[arg(long)]
    pub(crate) start: Vec<Start>,
    /// A running broker, as name=NAME,bootstrap=HOST:PORT,pid=PID[,kind=goatq|kafka]; may be repeated
    #[arg(long)]
    pub(crate) system: Vec<Running>,
    /// Comma-separated workloads: names, OpenMessaging Benchmark YAML files, `goals` (one node) or `cluster-goals`
    /// (three nodes)
    #[arg(long, value_delimiter = ',')]
    pub(crate) workload: Vec<String>,
    /// Lists the workloads
    #[arg(long)]
    pub(crate) list: bool,
    /// Number of runs per system
    #[arg(long, default_value_t = 5)]
    pub(crate) rounds: usize,
    /// The system to compare the others with
    #[arg(long, default_value = "kafka")]
    pub(crate) reference: String,
    /// Seconds to run the first workload against each system before measuring
    #[arg(long, default_value = "10", value_parser = parse_seconds)]
    pub(crate) prime: Duration,
    /// Seconds that the disk must be idle before each run, with all dirty pages written; 0 disables the wait
    #[arg(long, default_value = "1.5", value_parser = parse_seconds)]
    pub(crate) settle: Duration,
    /// Seconds that a run may exceed its duration, for topic creation, backlogs and late responses
    #[arg(long, default_value = "600", value_parser = parse_seconds)]
    pub(crate) patience: Duration,
    /// First port for brokers started with --start
    #[arg(long, default_value_t = 31_900)]
    pub(crate) port_base: u16,
    /// Directory for the data of started brokers and of the floor probes
    #[arg(long, default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Skips measuring the floor, the machine's limits without a broker (see `limit`)
    #[arg(long)]
    pub(crate) no_floor: bool,
    /// Seconds per floor probe in each round; defaults to the workload's duration, capped at 10
    #[arg(long, value_parser = parse_seconds)]
    pub(crate) floor_seconds: Option<Duration>,
    /// Bytes that each sustained floor probe writes per round
    #[arg(long, default_value = "2g", value_parser = parse_amount)]
    pub(crate) floor_bytes: u64,
    /// Earlier JSON results to include in the report; without --workload, nothing new is measured
    #[arg(long)]
    pub(crate) from: Vec<PathBuf>,
    /// Writes all results as JSON to this file
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
    /// Writes an HTML report with plots to this file
    #[arg(long)]
    pub(crate) html: Option<PathBuf>,
    /// Writes results in OpenMessaging Benchmark format to this directory, one file per system, mode and workload
    #[arg(long)]
    pub(crate) omb: Option<PathBuf>,
    /// Measures only these durability modes
    #[arg(long, value_delimiter = ',')]
    pub(crate) durability: Vec<Durability>,
    /// Overrides the workload's duration, in seconds
    #[arg(long, value_parser = parse_seconds)]
    pub(crate) duration: Option<Duration>,
    /// Overrides the workload's warm-up, in seconds
    #[arg(long, value_parser = parse_seconds)]
    pub(crate) warm_up: Option<Duration>,
    /// Overrides the workload's rate, in records per second
    #[arg(long, value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
    /// Overrides the workload's partitions per topic
    #[arg(long)]
    pub(crate) partitions: Option<i32>,
    /// Overrides the workload's replication factor
    #[arg(long)]
    pub(crate) replicas: Option<i16>,
    /// Overrides the workload's value size, in bytes
    #[arg(long, value_parser = parse_bytes)]
    pub(crate) record_size: Option<usize>,
    /// Overrides the workload's producers per topic
    #[arg(long)]
    pub(crate) producers: Option<usize>,
    /// Overrides the workload's consumers per subscription
    #[arg(long)]
    pub(crate) consumers: Option<usize>,
    /// Overrides the workload's records per batch
    #[arg(long)]
    pub(crate) batch_records: Option<usize>,
    /// Overrides the workload's linger time, in milliseconds
    #[arg(long, value_parser = parse_millis)]
    pub(crate) linger: Option<Duration>,
    /// Overrides the workload's in-flight requests per connection
    #[arg(long)]
    pub(crate) in_flight: Option<u16>,
    /// Overrides the workload's number of distinct keys
    #[arg(long)]
    pub(crate) keys: Option<u32>,
    /// Overrides the workload's backlog size, in bytes
    #[arg(long, value_parser = parse_amount)]
    pub(crate) backlog: Option<u64>,
}

impl CompareArgs {
    pub(crate) fn overrides(&self) -> Overrides {
        Overrides {
            duration: self.duration,
            warm_up: self.warm_up,
            rate: self.rate,
            partitions: self.partitions,
            replicas: self.replicas,
            value_size: self.record_size,
            producers: self.producers,
            consumers: self.consumers,
            batch_records: self.batch_records,
            linger: self.linger,
            in_flight: self.in_flight,
            keys: self.keys,
            backlog_bytes: self.backlog,
            durabilities: self.durability.clone(),
        }
    }
}
