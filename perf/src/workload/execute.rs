//! Runs one workload once against one broker.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::future::try_join_all;
use goatq_protocol::message::create_topics::CreatableTopicResult;
use goatq_protocol::record::Compression;
use goatq_security::client::ClientSecurity;

use crate::args::{ConsumeArgs, FetchArgs, LoadArgs, ProduceArgs, RunArgs};
use crate::cluster::{self, Partition, TopicSpec};
use crate::fetch::Reader;
use crate::produce::{self, Producer};
use crate::report::Report;
use crate::run::Run;
use crate::signals::Signals;
use crate::wire::Connection;
use crate::workload::consumers::{BacklogRead, Progress, drain, read_once, tail};
use crate::workload::topics::CreatedTopics;
use crate::workload::{Rate, Task, Workload, storm};
use crate::{clock, consume, security};

/// Value bytes per backlog batch.
const BACKLOG_BATCH: usize = 64 << 10;
/// How long a backlog may take to be written.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(3600);

/// The broker under test.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) bootstrap: String,
    pub(crate) security: Arc<ClientSecurity>,
    pub(crate) pids: Vec<u32>,
    /// The topic configs that select the durability mode.
    pub(crate) configs: Vec<(String, String)>,
    /// The broker's name in the report.
    pub(crate) label: String,
    /// The resolved value of [`Rate::ShareOf`], in records per second.
    pub(crate) rate: Option<f64>,
}

impl Target {
    /// Reads the durability back from a new topic, so that no run has a wrong label.
    fn check_durability(&self, topic: &CreatableTopicResult) -> Result<()> {
        const REMEDY: &str = "check --topic-config and kind=, or pass --durability default";
        for (name, value) in &self.configs {
            let Some(configs) = topic.configs.as_ref().filter(|configs| !configs.is_empty()) else {
                eprintln!("{}: {name} is unconfirmed; the user needs DescribeConfigs on its topics", self.label);
                continue;
            };
            let value_of = |name: &str| configs.iter().find(|config| config.name == name)?.value.as_deref();
            let found = value_of(name).unwrap_or("unset");
            ensure!(found == value, "the topic's {name} is {found}, not {value}; {REMEDY}");
            ensure!(name == "durability" || value_of("durability").is_none(), "this broker is goatQ; {REMEDY}");
        }
        Ok(())
    }
}

/// Creates topics and runs the workload on them. Then deletes them, also after a failure or a signal. The run may take
/// `extra_time` longer than its duration.
pub(crate) async fn execute(
    workload: &Workload,
    target: &Target,
    extra_time: Duration,
    signals: &mut Signals,
) -> Result<Report> {
    let run = workload.run_args(target);
    let mut topics = CreatedTopics::new(&target.bootstrap);
    let measuring = async {
        let brokers_timeout = if workload.is_stated { Duration::ZERO } else { cluster::BROKERS_TIMEOUT };
        let created = topics.create(&run.topic, &workload.topic_spec(target), brokers_timeout, signals).await?;
        target.check_durability(created.first().context("the broker created no topic")?)?;
        let limit = run.warm_up + run.duration + extra_time;
        signals.interruptible(clock::within(limit, Box::pin(run_workload(workload, target, &run)))).await
    };
    let measured = security::scope(&target.security, measuring).await;
    let deleted = security::scope(&target.security, topics.delete(signals)).await;
    match (measured, deleted) {
        (measured, Ok(())) => measured,
        (Ok(_), Err(left)) => Err(left),
        (Err(error), Err(left)) => bail!("{error:#}; {left:#}"),
    }
}

async fn run_workload(workload: &Workload, target: &Target, run: &RunArgs) -> Result<Report> {
    let metadata =
        cluster::wait_until_ready(&mut Connection::open(&run.bootstrap).await?, &run.bootstrap, &run.topic).await?;
    // Some brokers create files on a partition's first record. Keep that out of the measurement.
    fill(workload, run, workload.topics as u64 * u64::from(workload.partitions.unsigned_abs()), 1).await?;
    if workload.backlog_bytes > 0 && workload.task != Task::Produce {
        let records = workload.backlog_bytes / workload.value_size as u64;
        fill(workload, run, records, BACKLOG_BATCH / workload.value_size).await.context("writing the backlog")?;
    }
    if workload.task == Task::ColdRead {
        drop_caches()?;
    }
    let fetch = FetchArgs {
        fetch_max_bytes: 50 << 20,
        partition_max_bytes: 1 << 20,
        fetch_min_bytes: 1,
        fetch_max_wait_ms: 500,
        sessions: true,
    };
    let mut report = match workload.task {
        Task::Fetch => {
            let run = RunArgs { connections: connections(workload.consumers)?, ..run.clone() };
            let args = ConsumeArgs { run, fetch, record_size: Some(workload.value_size), check_crc: false };
            consume::run(&args).await?
        }
        Task::Storm => storm::run(workload, run).await?,
        Task::Produce | Task::Drain | Task::ColdRead => produce_and_consume(workload, target, run, &fetch).await?,
    };
    workload.name.clone_into(&mut report.command);
    report.option("brokers", metadata.brokers.len());
    if let Some(partition) = metadata.topics.first().and_then(|topic| topic.partitions.first()) {
        report.option("replicas", partition.replica_nodes.len());
    }
    Ok(report)
}

/// The consumers of a run, by where they start.
#[derive(Default)]
struct Readers {
    tail: Vec<Reader>,
    drain: Vec<Reader>,
}

impl Readers {
    async fn open(workload: &Workload, topics: &[Vec<Partition>], fetch: &FetchArgs) -> Result<Self> {
        let mut readers = Self::default();
        for topic in topics {
            for _ in 0..if workload.consumers > 0 { workload.subscriptions } else { 0 } {
                for assignment in cluster::distribute(topic, workload.consumers) {
                    let mut reader = Reader::open(assignment, fetch).await?;
                    if workload.task == Task::Drain {
                        readers.drain.push(reader);
                    } else {
                        reader.seek_to_end();
                        readers.tail.push(reader);
                    }
                }
            }
        }
        Ok(readers)
    }
}

async fn produce_and_consume(
    workload: &Workload,
    target: &Target,
    run_args: &RunArgs,
    fetch: &FetchArgs,
) -> Result<Report> {
    let rate = match &workload.rate {
        Rate::Full => None,
        Rate::PerSecond(rate) => Some(*rate),
        Rate::ShareOf { workload, .. } => Some(target.rate.with_context(|| format!("{workload} was not measured"))?),
    };
    let partitions = cluster::partitions(&run_args.bootstrap, &run_args.topic).await?;
    let topics: Vec<Vec<Partition>> =
        partitions.chunk_by(|one, next| one.topic == next.topic).map(<[Partition]>::to_vec).collect();
    let readers = Readers::open(workload, &topics, fetch).await?;
    let consumed = workload.consumers > 0;
    let load = workload.load_args();
    ensure!(!consumed || load.record_size >= 8, "--record-size must be at least 8 bytes, to hold the send time");
    let producers = connect_producers(workload, &topics, &load, rate, consumed).await?;
    let run = Run::new(run_args);
    let progress = Progress::new(workload.subscriptions, readers.drain.len());
    let sending = async {
        produce::run_all(producers, &run, &progress.sent).await?;
        progress.all_sent(run.clock.now());
        Ok(())
    };
    let tails = try_join_all(readers.tail.into_iter().map(|reader| tail(reader, &run, &progress)));
    let drains = try_join_all(readers.drain.into_iter().map(|reader| drain(reader, &run, &progress)));
    let cold = Cell::new(None);
    let cold_reads = async {
        if workload.task == Task::ColdRead {
            let assignments = topics.iter().flat_map(|topic| cluster::distribute(topic, 1)).collect();
            cold.set(Some(read_once(assignments, fetch.clone(), run_args.clone()).await?));
            run.end_now();
        }
        Ok(())
    };
    let work = async { tokio::try_join!(sending, tails, drains, cold_reads).map(drop) };
    let measured = run.measure(run_args, work).await?;
    if consumed {
        run.stats.borrow_mut().missing += progress.lost();
    }
    let mut report = Report::new(&workload.name, run_args, &run, &measured);
    report.payload(workload.value_size);
    report.describe_load(&load, rate, partitions.len());
    if workload.task != Task::Produce {
        let BacklogRead { bytes, elapsed, complete } = cold.get().unwrap_or_else(|| progress.backlog_read(&run));
        let mb = bytes as f64 / 1e6;
        let seconds = elapsed.as_secs_f64();
        report.figures.insert("backlog MB/s".to_owned(), if seconds > 0.0 { mb / seconds } else { 0.0 });
        report.figures.insert("backlog MB read".to_owned(), mb);
        report.figures.insert("backlog read to its end (1: yes)".to_owned(), if complete { 1.0 } else { 0.0 });
    }
    Ok(report)
}

/// Connects the producers of all topics, which share one schedule.
async fn connect_producers(
    workload: &Workload,
    topics: &[Vec<Partition>],
    load: &LoadArgs,
    rate: Option<f64>,
    stamped: bool,
) -> Result<Vec<Producer>> {
    let assignments: Vec<_> = topics.iter().flat_map(|topic| produce::assign(topic, workload.producers)).collect();
    produce::open_producers(&assignments, load, rate, stamped).await
}

/// Produces `records` records to all partitions round-robin, over one connection per leader.
async fn fill(workload: &Workload, run: &RunArgs, records: u64, batch: usize) -> Result<()> {
    let run = RunArgs {
        records: Some(records.max(1)),
        connections: 1,
        warm_up: Duration::ZERO,
        duration: BACKLOG_TIMEOUT,
        broker_pid: Vec::new(),
        ..run.clone()
    };
    let load = LoadArgs {
        batch_records: Some(batch.max(1)),
        linger: Duration::ZERO,
        scatter: false,
        in_flight: 5,
        ..workload.load_args()
    };
    let report = produce::run(&ProduceArgs { run, load, rate: None }).await?;
    ensure!(report.errors.is_empty(), "{:?}", report.errors);
    Ok(())
}

/// Syncs and drops the page cache.
fn drop_caches() -> Result<()> {
    rustix::fs::sync();
    let file = std::fs::OpenOptions::new().write(true).open("/proc/sys/vm/drop_caches");
    match file.and_then(|mut file| file.write_all(b"1")) {
        Ok(()) => Ok(()),
        Err(error) => bail!("could not drop the page cache (requires root): {error}"),
    }
}

pub(super) fn connections(count: usize) -> Result<u16> {
    u16::try_from(count).context("more than 65,535 connections")
}

impl Workload {
    fn topic_spec(&self, target: &Target) -> TopicSpec {
        let mut configs = BTreeMap::new();
        if !self.is_stated {
            // Free the disk space promptly for the next run.
            configs.insert("file.delete.delay.ms".to_owned(), "1000".to_owned());
        }
        configs.extend(target.configs.clone());
        configs.extend(self.configs.clone());
        TopicSpec { partitions: self.partitions, replication_factor: self.replicas, configs: Vec::from_iter(configs) }
    }

    fn run_args(&self, target: &Target) -> RunArgs {
        // Never reuse a topic name, because brokers delete topics asynchronously. The random part keeps
        // concurrent comparisons apart.
        let random = RandomState::new().hash_one(std::process::id()) as u32;
        let topic = format!("perf-{}-{}-{random:08x}", self.name, clock::wall_ms());
        let topics =
            (0..self.topics).map(|index| if self.topics > 1 { format!("{topic}-{index}") } else { topic.clone() });
        RunArgs {
            bootstrap: target.bootstrap.clone(),
            topic: topics.collect(),
            connections: 1,
            duration: Duration::from_secs_f64(self.duration_s),
            records: None,
            warm_up: Duration::from_secs_f64(self.warm_up_s),
            broker_pid: target.pids.clone(),
            json: None,
            scenario: self.name.clone(),
            label: target.label.clone(),
            quiet: true,
            keep_going: !self.is_stated,
        }
    }

    pub(super) fn load_args(&self) -> LoadArgs {
        LoadArgs {
            record_size: self.value_size,
            batch_bytes: 0,
            batch_records: Some(self.batch_records),
            codec: Compression::None,
            level: None,
            acks: -1,
            in_flight: self.in_flight,
            keys: self.keys,
            random_share: self.random_share,
            seed: 1,
            scatter: self.scatter,
            linger: Duration::from_secs_f64(self.linger_ms / 1e3),
            create: None,
        }
    }
}
