//! The options of `compare`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use goatq_text::typed;

use crate::args::{UNITS, parse_amount, parse_bytes, parse_millis, parse_rate, parse_seconds};
use crate::compare::{Running, Start};
use crate::workload::{Durability, Overrides};

const EXAMPLE: &str = "\
Example, which creates and deletes its own topics:
  goatq-perf compare --rate 5000 --record-size 1k --partitions 12 --html load.html \\
    --system name=kafka,bootstrap=kafka-1:9093,config=kafka.properties \\
    --system name=goatq,bootstrap=goatq-1:9092";

/// Options of `compare`.
#[derive(Debug, Clone, Args)]
#[command(after_help = format!("{UNITS}\n\n{EXAMPLE}"))]
pub(crate) struct CompareArgs {
    /// A broker to start, as NAME=COMMAND; may be repeated. The command is run by sh, with {port} and {dir}
    /// substituted. If it exits with status 0, its last output line must list the process ids of the brokers it started
    #[arg(long)]
    pub(crate) start: Vec<Start>,
    /// A running cluster, as name=NAME,bootstrap=HOST:PORT,...; may be repeated. Further fields: config=FILE for
    /// its client properties in place of --command-config, pid=PID for each broker on this machine, and
    /// kind=goatq|kafka if a proxy hides which it is
    #[arg(long)]
    pub(crate) system: Vec<Running>,
    /// Comma-separated workloads: names, OpenMessaging Benchmark YAML files, `goals` (one node) or `cluster-goals`
    /// (three nodes). The options from --durability on override their settings. Without a workload, they state the load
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
    /// Seconds that the disk must be idle before each run, with all dirty pages written; 0 disables the wait. The
    /// default is 1.5 with --workload, and otherwise 0
    #[arg(long, value_parser = parse_seconds)]
    pub(crate) settle: Option<Duration>,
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
    /// Duration, in seconds
    #[arg(long, value_parser = parse_seconds)]
    pub(crate) duration: Option<Duration>,
    /// Warm-up, in seconds
    #[arg(long, value_parser = parse_seconds)]
    pub(crate) warm_up: Option<Duration>,
    /// Rate, in records per second
    #[arg(long, value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
    /// Partitions per topic
    #[arg(long)]
    pub(crate) partitions: Option<i32>,
    /// Replication factor
    #[arg(long)]
    pub(crate) replicas: Option<i16>,
    /// Value size, in bytes
    #[arg(long, value_parser = parse_bytes)]
    pub(crate) record_size: Option<usize>,
    /// Producer connections to each leader, per topic
    #[arg(long)]
    pub(crate) producers: Option<usize>,
    /// Subscriptions. Each reads every record, as a consumer group does
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) subscriptions: Option<u16>,
    /// Consumer connections to each leader, per subscription
    #[arg(long)]
    pub(crate) consumers: Option<usize>,
    /// Records per batch
    #[arg(long)]
    pub(crate) batch_records: Option<usize>,
    /// Linger time, in milliseconds
    #[arg(long, value_parser = parse_millis)]
    pub(crate) linger: Option<Duration>,
    /// In-flight requests per connection
    #[arg(long)]
    pub(crate) in_flight: Option<u16>,
    /// Number of distinct keys
    #[arg(long)]
    pub(crate) keys: Option<u32>,
    /// Backlog size, in bytes
    #[arg(long, value_parser = parse_amount)]
    pub(crate) backlog: Option<u64>,
    /// Topic config for every cluster, as name=value; may be repeated
    #[arg(long, value_parser = typed::config)]
    pub(crate) topic_config: Vec<(String, String)>,
}

impl CompareArgs {
    /// Whether the options state the load, instead of naming workloads or earlier results.
    pub(crate) fn states_load(&self) -> bool {
        self.workload.is_empty() && self.from.is_empty()
    }

    /// Returns how long the local disk must be idle before a run. The clusters of a stated load are usually elsewhere.
    pub(crate) fn settle(&self) -> Duration {
        self.settle.unwrap_or(if self.states_load() { Duration::ZERO } else { Duration::from_millis(1500) })
    }

    pub(crate) fn overrides(&self) -> Overrides {
        Overrides {
            duration: self.duration,
            warm_up: self.warm_up,
            rate: self.rate,
            partitions: self.partitions,
            replicas: self.replicas,
            value_size: self.record_size,
            producers: self.producers,
            subscriptions: self.subscriptions.map(usize::from),
            consumers: self.consumers,
            batch_records: self.batch_records,
            linger: self.linger,
            in_flight: self.in_flight,
            keys: self.keys,
            backlog_bytes: self.backlog,
            configs: self.topic_config.clone(),
            durabilities: self.durability.clone(),
        }
    }
}
