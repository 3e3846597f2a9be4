//! `goatq topic consume`.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use goatq_admin::consume::{ConsumedRecord, FetchLimits};
use goatq_admin::offsets::Position;
use goatq_admin::schemas::codec::Part;
use goatq_admin::{Admin, AdminError};
use goatq_filter::Verdict;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::data_types::{TypeArgs, likely_flag};
use super::decode::Decoding;
use super::format::Format;
use super::marks::Marks;
use super::matching::{FilterArgs, Matching, group_obstacle};
use super::sources::{Selection, Sources};
use crate::connect::ClientArgs;
use crate::exit::usage;
use crate::output::spool::Spool;
use crate::table::count;
use crate::{output, parse, signals};

const FETCH_WAIT: Duration = Duration::from_millis(250);
/// Output is written once it has this size, because decoded records can be much larger than a fetch.
const OUTPUT_BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, Args)]
pub struct Consume {
    /// Names of the topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Read every topic whose whole name matches one of the arguments, also those that are created later.
    #[arg(long, short, conflicts_with = "partitions")]
    regex: bool,
    /// Where to begin in each partition: start, end, an offset, -N from the end, an age such as 2h, or a time.
    #[arg(long, short, value_name = "POSITION", default_value = "start")]
    #[arg(allow_hyphen_values = true, value_parser = parse::log_position)]
    offset: Position,
    /// Stop before this position in each partition, or at its end.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = parse::log_position)]
    until: Option<Position>,
    /// Comma-separated partitions [default: all]
    #[arg(long, short, alias = "partition", value_name = "N", value_delimiter = ',')]
    partitions: Vec<i32>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Stop after printing this many records.
    #[arg(long, short = 'n', aliases = ["num", "max-messages"], value_name = "N")]
    count: Option<usize>,
    /// Stop at the end of the topic instead of waiting for new records. Fails if a transaction stays open for --wait.
    #[arg(long, short)]
    exit: bool,
    /// Stop when no record, or no match of a filter, arrives for this long. Fails if --count was not reached.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    idle_timeout: Option<Duration>,
    /// Resume from this group's offsets and commit to it. Without --join, the group must have no members.
    #[arg(long, short)]
    group: Option<String>,
    /// Join the group, and share the partitions with its other members.
    #[arg(long, requires = "group", conflicts_with_all = ["until", "partitions"])]
    join: bool,
    /// Skip aborted transactions, and wait for open ones. This is the default.
    #[arg(long)]
    read_committed: bool,
    /// Also print the records of aborted and open transactions, and mark them.
    #[arg(long, conflicts_with = "read_committed")]
    read_uncommitted: bool,
    /// Output per record: %v value, %k key, %h headers, %t topic, %p partition, %o offset, %d timestamp.
    #[arg(long, short, default_value = r"%v\n", value_parser = Format::parse)]
    format: Format,
    /// Decode records to JSON with their schemas: key, value or key,value [default: values, and keys with a schema id]
    #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    decode: Option<Vec<Part>>,
    #[command(flatten)]
    types: TypeArgs,
}

struct Printer<'a> {
    command: &'a Consume,
    admin: &'a Admin,
    json: bool,
    /// By topic.
    decodings: BTreeMap<String, Decoding<'a>>,
    matching: Matching<'a>,
    /// Whether the filter has selected each record of the fetch, as far as the printing has come.
    selected: Vec<bool>,
    /// Why the printing of the fetch has stopped before a record that the group must not skip.
    obstacle: Option<AdminError>,
    may_hint: bool,
    marks: Marks,
    spool: Spool,
}

/// Why the printing of a fetch has ended.
enum Printed {
    All,
    /// Standard output is closed.
    Closed,
    /// The assignment has changed, or a signal has arrived.
    Interrupted,
}

impl Consume {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        if let Some(part) = self.decode.iter().flatten().find(|part| self.types.get().of(**part).is_some()) {
            return Err(usage(format!("pass either --decode={part} or --{part}-type")));
        }
        // A member that leaves spares the others the wait for its session's end.
        let stop = if self.join { signals::graceful()? } else { CancellationToken::new() };
        let selection = Selection {
            topics: &self.topics,
            is_regex: self.regex,
            partitions: &self.partitions,
            from: self.offset,
            until: self.until,
            stops_at_end: self.exit || self.until.is_some(),
            read_committed: !self.read_uncommitted,
            transaction_wait: args.retry(),
            group: self.group.as_deref(),
            joins: self.join,
        };
        let matching = Matching::new(admin, &self.filter, self.types.get())?;
        let mut sources = Sources::open(admin, selection).await?;
        let may_hint = self.decode.is_none() && io::stdout().is_terminal() && io::stderr().is_terminal();
        let mut printer = Printer {
            command: self,
            admin,
            json: args.json,
            decodings: BTreeMap::new(),
            matching,
            selected: Vec::new(),
            obstacle: None,
            may_hint,
            marks: Marks::new(args.json),
            spool: Spool::default(),
        };
        let result = self.read(&mut sources, &mut printer, &stop).await;
        sources.close().await;
        printer.spool.finish().await;
        printer.matching.report_missing_fields();
        result?;
        printer.matching.finish()?;
        printer.decodings.values().try_for_each(Decoding::finish)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn read(
        &self,
        sources: &mut Sources<'_>,
        printer: &mut Printer<'_>,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let limit = self.count.unwrap_or(usize::MAX);
        let mut printed = 0;
        let mut last_record = Instant::now();
        let mut last_match = last_record;
        while printed < limit && !sources.is_finished() && !stop.is_cancelled() {
            let topics = sources.next_round().await?;
            let began = Instant::now();
            let mut is_idle = true;
            let printed_before = printed;
            // An idle topic must not delay the others, so only a single topic waits at the broker.
            let wait = if topics.len() == 1 && !sources.stops_at_end() { FETCH_WAIT } else { Duration::ZERO };
            for topic in &topics {
                let wanted = limit - printed;
                let max_records = if printer.matching.selects_all() { wanted } else { usize::MAX };
                let limits = FetchLimits { max_records, max_bytes: usize::MAX, wait };
                let records = sources.fetch(topic, limits).await?;
                let Some(done) = printer.deliver(sources, topic, &records, wanted, stop).await? else { return Ok(()) };
                is_idle &= records.is_empty();
                printed += printer.selected.iter().take(done).filter(|is_selected| **is_selected).count();
                sources.put_back(topic, &records[done..]);
                sources.commit(topic).await?;
                printer.obstacle.take().map_or(Ok(()), Err)?;
                if printed == limit || stop.is_cancelled() || output::is_reader_gone() {
                    return Ok(());
                }
            }
            if printed > printed_before {
                last_match = Instant::now();
            }
            // A backlog may hold a match, however long its scan takes.
            let has_checked_all = !printer.matching.selects_all() && sources.is_caught_up() && !sources.is_finished();
            if has_checked_all {
                printer.matching.report_missing_fields();
            }
            let is_over = |timeout| {
                (is_idle && last_record.elapsed() >= timeout)
                    || (has_checked_all && began.checked_duration_since(last_match) >= Some(timeout))
            };
            let awaits_transaction = sources.stops_at_end() && sources.is_held_back();
            if !awaits_transaction && self.idle_timeout.is_some_and(is_over) {
                ensure!(self.count.is_none(), "timed out after {printed} of {}", count(limit, "record"));
                break;
            } else if !is_idle {
                last_record = Instant::now();
            } else if sources.is_finished() || output::is_reader_gone() {
                break;
            } else if awaits_transaction {
                sources.check_transactions()?;
                sleep(FETCH_WAIT).await;
            } else if topics.is_empty() || (topics.len() > 1 && !sources.stops_at_end()) {
                sleep(began.elapsed().clamp(FETCH_WAIT / 2, 4 * FETCH_WAIT)).await;
            }
        }
        Ok(())
    }
}

impl Printer<'_> {
    /// Prints a fetch, and sends heartbeats while the reader is slow. Returns how many of its records are done, or
    /// `None` if standard output is closed: a reader such as `head` has then discarded an unknown number.
    async fn deliver(
        &mut self,
        sources: &mut Sources<'_>,
        topic: &str,
        records: &[ConsumedRecord],
        wanted: usize,
        stop: &CancellationToken,
    ) -> anyhow::Result<Option<usize>> {
        self.spool.begin_batch();
        let printed = async {
            let mut stopped = pin!(self.spool.stopped(stop));
            let mut print = pin!(self.print(topic, records, wanted));
            loop {
                tokio::select! {
                    biased;
                    is_open = &mut print => return anyhow::Ok(if is_open? { Printed::All } else { Printed::Closed }),
                    () = &mut stopped => return Ok(Printed::Interrupted),
                    () = sources.heartbeat_due() => {}
                }
                if sources.heartbeat().await? {
                    return Ok(Printed::Interrupted);
                }
            }
        };
        let printed = printed.await;
        self.spool.interrupt().await;
        Ok(match printed? {
            Printed::All => Some(self.selected.len()),
            Printed::Closed if !stop.is_cancelled() => None,
            Printed::Closed | Printed::Interrupted => (!output::is_reader_gone()).then(|| self.spool.written()),
        })
    }

    /// Prints the first `wanted` records that the filter selects. Returns false if standard output is closed.
    async fn print(&mut self, topic: &str, records: &[ConsumedRecord], mut wanted: usize) -> anyhow::Result<bool> {
        let Consume { format, decode, topics, regex, group, types, .. } = self.command;
        let prints_keys = self.json || format.has_key();
        if self.may_hint
            && let Some(hint) = records.iter().find_map(|record| hint(record, *types, prints_keys))
        {
            eprintln!("{hint}");
            self.may_hint = false;
        }
        let new = || Decoding::new(self.admin, topic, decode.as_deref(), types.get(), prints_keys);
        let decoding = self.decodings.entry(topic.to_owned()).or_insert_with(new);
        let spool = &mut self.spool;
        let terminal = io::stdout().is_terminal();
        decoding.forget_failures();
        self.matching.forget_failures(topic);
        self.selected.clear();
        let mut obstacle = None;
        for record in records {
            if wanted == 0 {
                break;
            }
            let verdict = self.matching.judge(topic, record).await?;
            if let Verdict::Unchecked(error) = &verdict {
                if let Some(group) = group {
                    obstacle = Some(group_obstacle(group, topic, record, error));
                    break;
                }
                self.matching.report(topic, record, error);
            }
            let is_selected = verdict == Verdict::Match;
            self.selected.push(is_selected);
            if !is_selected {
                spool.end_record();
                continue;
            }
            wanted -= 1;
            let decoded = decoding.decode(record).await?;
            self.marks.write(topic, record, &mut spool.buffer);
            if self.json {
                decoded.write_json(record, (*regex || topics.len() > 1).then_some(topic), &mut spool.buffer)?;
                spool.buffer.push(b'\n');
            } else {
                format.write(topic, record, &decoded, terminal, &mut spool.buffer);
            }
            spool.end_record();
            if spool.buffer.len() >= OUTPUT_BUFFER_BYTES && !spool.flush().await {
                return Ok(false);
            }
        }
        let is_whole = spool.flush().await;
        self.obstacle = obstacle.filter(|_| is_whole);
        Ok(is_whole)
    }
}

/// Names the flags that would make a binary record readable.
fn hint(record: &ConsumedRecord, types: TypeArgs, prints_keys: bool) -> Option<String> {
    let is_untyped = |part: &Part| types.get().of(*part).is_none();
    let parts = prints_keys.then_some(Part::Key).into_iter().chain([Part::Value]).filter(is_untyped);
    let flags = parts.filter_map(|part| likely_flag(record, part)).collect::<Vec<_>>().join(" ");
    if is_untyped(&Part::Value) && Part::Value.framed(record).is_some() {
        let other = if flags.is_empty() { flags } else { format!(" Or try {flags}.") };
        return Some(format!("These values seem to have schemas. Pass --decode to see them as JSON.{other}"));
    }
    (!flags.is_empty()).then(|| format!("These records are binary. To read them, try {flags}."))
}
