//! The command line.

mod compare;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use goatq_protocol::record::Compression;
use goatq_text::typed;

pub(crate) use crate::args::compare::CompareArgs;

/// Ends the help of every command that takes a size, a duration or a rate.
const UNITS: &str = "\
Units:
  Sizes      k, m, g and t are powers of 1,024, also as kB or KiB. In a topic config, 1kB is 1,000 bytes, as for goatq.
  Durations  500ms, 30s, 5m, 1h30m or 1.5d. A number without a unit has the unit that its option names.
  Rates      5000, 5k or 5k/s. Here k is 1,000.";

/// Generates load for a Kafka broker and measures it.
#[derive(Debug, Parser)]
#[command(name = "goatq-perf", version, after_help = UNITS)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Kafka client properties with security.protocol and its ssl.* and sasl.* settings
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) command_config: Option<PathBuf>,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Produces records, as fast as the broker acknowledges them or at a fixed rate
    #[command(after_help = UNITS)]
    Produce(ProduceArgs),
    /// Consumes topics from the beginning, repeatedly
    #[command(after_help = UNITS)]
    Consume(ConsumeArgs),
    /// Produces at a fixed rate while consuming, and measures latency from the scheduled send time to receipt
    #[command(after_help = UNITS)]
    EndToEnd(EndToEndArgs),
    /// Publishes to a temporary work queue, named after --topic, while consumers acknowledge every message
    #[command(after_help = UNITS)]
    Queue(QueueArgs),
    /// Joins many members to a new group and prints, as JSON, the time until it is stable
    Rebalance(RebalanceArgs),
    /// Freezes a leader (SIGSTOP), prints as JSON the time until Metadata names another, and resumes it
    FailOver(FailOverArgs),
    /// Starts a broker, measures the time to its first acknowledgement, then kills it (kill -9)
    Start(StartArgs),
    /// Measures the disk and network limits of this machine, without a broker
    #[command(after_help = UNITS)]
    Limit(LimitArgs),
    /// Runs your load or named workloads against several clusters, and compares the results
    Compare(Box<CompareArgs>),
    /// Creates or deletes topics
    #[command(after_help = UNITS)]
    Topic(TopicArgs),
    /// Prints reports as a Markdown table
    Table(TableArgs),
}

/// Options shared by all measurements.
#[derive(Debug, Clone, Args)]
pub(crate) struct RunArgs {
    /// Addresses of brokers, separated by commas
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub(crate) bootstrap: String,
    /// Topics, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "goatq-perf")]
    pub(crate) topic: Vec<String>,
    /// Connections to each broker that leads partitions
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) connections: u16,
    /// Seconds to measure, after the warm-up
    #[arg(long, default_value = "10", value_parser = parse_seconds)]
    pub(crate) duration: Duration,
    /// Stops after this many records, including the warm-up, instead of after --duration
    #[arg(long)]
    pub(crate) records: Option<u64>,
    /// Seconds of warm-up before measuring starts
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    pub(crate) warm_up: Duration,
    /// Process id of a broker whose CPU time and memory to report; may be repeated
    #[arg(long)]
    pub(crate) broker_pid: Vec<u32>,
    /// Writes the report as JSON to this file (- for standard output)
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
    /// Name of the scenario in tables
    #[arg(long, default_value = "")]
    pub(crate) scenario: String,
    /// Name of the broker in tables
    #[arg(long, default_value = "")]
    pub(crate) label: String,
    /// Suppresses progress output on standard error
    #[arg(long)]
    pub(crate) quiet: bool,
    /// Counts error responses and continues, instead of stopping at the first one
    #[arg(long)]
    pub(crate) keep_going: bool,
}

/// Producer options.
#[derive(Debug, Clone, Args)]
pub(crate) struct LoadArgs {
    /// Size of each record value in bytes; 1k is 1024
    #[arg(long, default_value = "1k", value_parser = parse_bytes)]
    pub(crate) record_size: usize,
    /// Batch size, in bytes of record values
    #[arg(long, default_value = "16k", value_parser = parse_bytes)]
    pub(crate) batch_bytes: usize,
    /// Batch size in records; overrides --batch-bytes
    #[arg(long)]
    pub(crate) batch_records: Option<usize>,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, default_value = "none", value_parser = parse_codec)]
    pub(crate) codec: Compression,
    /// Compression level
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) level: Option<i32>,
    /// all (or -1), 1 or 0
    #[arg(long, default_value = "all", value_parser = parse_acks, allow_negative_numbers = true)]
    pub(crate) acks: i16,
    /// Maximum in-flight requests per connection
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) in_flight: u16,
    /// Number of distinct keys; 0 sends records without keys
    #[arg(long, default_value_t = 0)]
    pub(crate) keys: u32,
    /// Fraction of each value that is random; the rest is zeros
    #[arg(long, default_value_t = 1.0)]
    pub(crate) random_share: f64,
    /// Random seed for keys and values
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Sends each record to a random partition, as keyed records would be, with one batch per partition in each
    /// request. By default, requests go to the partitions round-robin
    #[arg(long)]
    pub(crate) scatter: bool,
    /// Milliseconds to wait for a batch to fill when producing at a fixed rate
    #[arg(long, default_value = "0", value_parser = parse_millis)]
    pub(crate) linger: Duration,
    /// Creates missing topics with this many partitions
    #[arg(long)]
    pub(crate) create: Option<i32>,
}

impl LoadArgs {
    /// Returns the number of records in a full batch, at least one.
    pub(crate) fn records_per_batch(&self) -> usize {
        self.batch_records.unwrap_or(self.batch_bytes / self.record_size.max(1)).max(1)
    }
}

/// Options of `produce`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProduceArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Records per second across all connections. By default, the next batch is sent as soon as --in-flight allows
    #[arg(long, value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
}

/// Options of fetch requests.
#[derive(Debug, Clone, Args)]
pub(crate) struct FetchArgs {
    /// fetch.max.bytes
    #[arg(long, default_value = "50m", value_parser = parse_bytes)]
    pub(crate) fetch_max_bytes: usize,
    /// max.partition.fetch.bytes
    #[arg(long, default_value = "1m", value_parser = parse_bytes)]
    pub(crate) partition_max_bytes: usize,
    /// fetch.min.bytes
    #[arg(long, default_value = "1", value_parser = parse_bytes)]
    pub(crate) fetch_min_bytes: usize,
    /// fetch.max.wait.ms
    #[arg(long, default_value_t = 500)]
    pub(crate) fetch_max_wait_ms: i32,
    /// Uses fetch sessions (KIP-227): requests name only partitions whose offset has changed
    #[arg(long)]
    pub(crate) sessions: bool,
}

/// Options of `consume`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConsumeArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,
    #[command(flatten)]
    pub(crate) fetch: FetchArgs,
    /// Size of each record value in bytes. If given, throughput counts values instead of whole batches
    #[arg(long, value_parser = parse_bytes)]
    pub(crate) record_size: Option<usize>,
    /// Verifies the CRC of every batch
    #[arg(long)]
    pub(crate) check_crc: bool,
}

/// Options of `end-to-end`.
#[derive(Debug, Clone, Args)]
pub(crate) struct EndToEndArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) fetch: FetchArgs,
    /// Records per second over all connections
    #[arg(long, default_value = "5000", value_parser = parse_rate)]
    pub(crate) rate: f64,
    /// Address of a follower to fetch from instead of the leader; it must have a replica of every partition
    #[arg(long)]
    pub(crate) fetch_from: Option<String>,
}

/// Options of `queue`.
#[derive(Debug, Clone, Args)]
#[command(mut_arg("connections", |arg| arg.help("Publishers, each with its own connection")))]
#[command(mut_arg("keep_going", |arg| arg.hide(true)))]
pub(crate) struct QueueArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,
    /// The kind of queue. rabbitmq and nats need a build with `--features peers`
    #[arg(long, default_value = "share-group")]
    pub(crate) kind: QueueKind,
    /// Size of each message in bytes; at least 8
    #[arg(long, default_value = "1k", value_parser = parse_bytes)]
    pub(crate) record_size: usize,
    /// Most messages that a publisher sends before it waits for their confirmation
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u16).range(1..=5000))]
    pub(crate) batch_records: u16,
    /// Consumers, each with its own connection
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) consumers: u16,
    /// Messages per second. By default, publishers send as fast as the consumers acknowledge
    #[arg(long, value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
    /// Delays each message by this many milliseconds and measures latency from its due time (goatQ only)
    #[arg(long, value_parser = parse_millis, requires = "rate")]
    pub(crate) delay: Option<Duration>,
    /// First publishes this many messages that are due in 1 to 24 hours, in random order
    #[arg(long, requires = "delay")]
    pub(crate) delayed_backlog: Option<usize>,
}

/// The servers that `queue` has a client for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum QueueKind {
    ShareGroup,
    /// A share group with the settings of a goatQ queue, whose locks are durable
    Queue,
    /// A standard queue of the SQS API at --bootstrap, without TLS or signatures; --batch-records is at most 10
    Sqs,
    Rabbitmq,
    Nats,
}

/// Options of `rebalance`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RebalanceArgs {
    /// Addresses of brokers, separated by commas
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub(crate) bootstrap: String,
    /// An existing topic to subscribe to
    #[arg(long, default_value = "goatq-perf")]
    pub(crate) topic: String,
    /// Members, each with its own connection
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) members: u16,
    /// Uses JoinGroup and SyncGroup instead of the consumer protocol (KIP-848)
    #[arg(long)]
    pub(crate) classic: bool,
    /// Milliseconds between a member's heartbeats
    #[arg(long, default_value = "500", value_parser = parse_millis)]
    pub(crate) heartbeat: Duration,
}

/// Options of `fail-over`.
#[derive(Debug, Clone, Args)]
pub(crate) struct FailOverArgs {
    /// Address of a broker other than the leader
    #[arg(long)]
    pub(crate) bootstrap: String,
    /// A replicated topic with one partition
    #[arg(long, default_value = "goatq-perf")]
    pub(crate) topic: String,
    /// Process id of the partition's leader
    #[arg(long, value_parser = clap::value_parser!(i32).range(2..))]
    pub(crate) leader_pid: i32,
}

/// Options of `topic`.
#[derive(Debug, Clone, Args)]
pub(crate) struct TopicArgs {
    /// create, recreate or delete
    #[arg(value_parser = ["create", "recreate", "delete"])]
    pub(crate) action: String,
    /// Addresses of brokers, separated by commas
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub(crate) bootstrap: String,
    /// Topics, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "goatq-perf")]
    pub(crate) topic: Vec<String>,
    /// Partitions per topic
    #[arg(long, default_value_t = 1)]
    pub(crate) partitions: i32,
    /// Replication factor; -1 for the broker's default
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    pub(crate) replication_factor: i16,
    /// Topic config as name=value; may be repeated
    #[arg(long, value_parser = typed::config)]
    pub(crate) config: Vec<(String, String)>,
}

/// Options of `start`.
#[derive(Debug, Clone, Args)]
pub(crate) struct StartArgs {
    /// Address on which the broker will listen
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub(crate) bootstrap: String,
    /// Topic to produce to; created if missing
    #[arg(long, default_value = "goatq-perf-start")]
    pub(crate) topic: String,
    /// Seconds to leave the broker idle before measuring its memory
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    pub(crate) settle: Duration,
    /// The broker command and its arguments
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<String>,
}

/// Options of `limit`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LimitArgs {
    /// Directory on the file system to measure
    #[arg(long, default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Seconds to run each probe
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Bytes that each sustained probe writes, however long that takes; also caps the file data of the other probes
    #[arg(long, default_value = "4g", value_parser = parse_amount)]
    pub(crate) bytes: u64,
    /// Size of each received frame in bytes
    #[arg(long, default_value = "64k", value_parser = parse_bytes)]
    pub(crate) frame: usize,
    /// Runs only the probes whose name matches this regular expression
    #[arg(long)]
    pub(crate) only: Option<String>,
    /// Writes the result as JSON to this file; with -, prints only the JSON to standard output
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
}

/// Options of `table`.
#[derive(Debug, Clone, Args)]
pub(crate) struct TableArgs {
    /// Reports written with --json
    #[arg(required = true)]
    pub(crate) reports: Vec<PathBuf>,
}

fn parse_codec(name: &str) -> Result<Compression, String> {
    Compression::from_name(name).ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}

fn parse_acks(acks: &str) -> Result<i16, String> {
    match acks {
        "all" | "-1" => Ok(-1),
        "1" => Ok(1),
        "0" => Ok(0),
        _ => Err("expected all, 1 or 0".to_owned()),
    }
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    parse_duration(text, "s", 1.0)
}

fn parse_millis(text: &str) -> Result<Duration, String> {
    parse_duration(text, "ms", 1e3)
}

/// Parses a duration. A number without a unit has the option's own, of which a second has `per_second`.
fn parse_duration(text: &str, own_unit: &str, per_second: f64) -> Result<Duration, String> {
    match text.trim_end_matches(own_unit).parse::<f64>() {
        Ok(number) => Duration::try_from_secs_f64(number / per_second).map_err(|error| error.to_string()),
        Err(_) => typed::duration(text),
    }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let count = text.trim_end_matches("/s");
    let is_size = count.ends_with(['B', 'b', 'i']);
    match typed::amount(count, 1000) {
        Ok(rate) if rate > 0.0 && !is_size => Ok(rate),
        _ => Err("expected a number of records per second above 0, such as 5000 or 5k".to_owned()),
    }
}

/// Parses a byte size that fits the protocol's 32-bit length fields.
fn parse_bytes(text: &str) -> Result<usize, String> {
    let bytes = parse_amount(text)?;
    if bytes <= i32::MAX as u64 { Ok(bytes as usize) } else { Err("must be below 2g".to_owned()) }
}

fn parse_amount(text: &str) -> Result<u64, String> {
    let bytes = typed::amount(text, 1024)?;
    if bytes.fract() == 0.0 { Ok(bytes as u64) } else { Err("expected a whole number of bytes".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_option_values() {
        assert_eq!(parse_bytes("100"), Ok(100));
        assert_eq!(parse_bytes("16K"), Ok(16_384));
        assert_eq!(["1024B", "1KB", "1KiB"].map(parse_bytes), [Ok(1024), Ok(1024), Ok(1024)]);
        assert_eq!(parse_bytes("1m"), Ok(1 << 20));
        assert_eq!(parse_bytes("1g"), Ok(1 << 30));
        assert!(parse_bytes("2g").is_err());
        assert!(parse_bytes("4294967295g").is_err());
        assert_eq!(parse_amount("4g"), Ok(4 << 30));
        assert!(parse_bytes("k").is_err());
        assert!(parse_bytes("-1").is_err());
        assert_eq!(parse_acks("all"), Ok(-1));
        assert!(parse_acks("2").is_err());
        assert_eq!(parse_seconds("0.5s"), Ok(Duration::from_millis(500)));
        assert!(parse_seconds("-1").is_err());
        assert!(parse_rate("0").is_err());
        assert!(parse_rate("inf").is_err());
    }

    #[test]
    fn options_take_the_units_of_goatq() {
        assert_eq!(["1.5k", "1.5 KiB", "1,5kB"].map(parse_bytes), [Ok(1536), Ok(1536), Ok(1536)]);
        assert_eq!(parse_amount("1TB"), Ok(1 << 40));
        for text in ["120", "120s", "2m", "2 minutes", "120000ms", "PT2M"] {
            assert_eq!(parse_seconds(text), Ok(Duration::from_secs(120)), "{text}");
        }
        for text in ["500", "500ms", "0.5s", "500000us"] {
            assert_eq!(parse_millis(text), Ok(Duration::from_millis(500)), "{text}");
        }
        assert_eq!(["5k", "5000/s", "0.5"].map(parse_rate), [Ok(5000.0), Ok(5000.0), Ok(0.5)]);
        assert!(parse_bytes("1.5").is_err() && parse_bytes("1,024").is_err());
        assert!(parse_seconds("1M").is_err() && parse_seconds("1,800").is_err());
        assert!(parse_rate("5MB/s").is_err() && parse_rate("5,000").is_err());
    }

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory;
        Cli::command().debug_assert();
        let cli = Cli::try_parse_from(["goatq-perf", "produce", "--record-size", "100", "--acks", "-1"]).unwrap();
        let Command::Produce(args) = cli.command else { panic!("{cli:?}") };
        assert_eq!(args.load.records_per_batch(), 163);
        assert_eq!(args.run.duration, Duration::from_secs(10));
    }
}
