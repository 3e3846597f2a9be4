//! `goatq topic produce`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::Context;
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use goatq_protocol::record::Compression;
use goatq_runtime::clock::{Clock, SystemClock};

use super::edits::EditCheck;
use super::encode::{EncodeArgs, Encoding};
use super::json_input;
use super::lines::Lines;
use crate::connect::ClientArgs;
use crate::parse;
use crate::progress::Progress;
use crate::table::{count, escape};
use goatq_admin::produce::{NewRecord, Producer};
use goatq_admin::schemas::codec::Part;
use goatq_admin::{Admin, AdminError, ErrorKind};

#[derive(Debug, Args)]
pub struct Produce {
    /// Name of the topic.
    topic: String,
    #[command(flatten)]
    input: Input,
}

// The flags that turn the input into records.
#[derive(Debug, Clone, Args)]
pub(crate) struct Input {
    /// Write this value instead of reading standard input. Repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) value: Vec<String>,
    /// The key of every record.
    #[arg(long, short, allow_negative_numbers = true)]
    key: Option<String>,
    /// Split each line into key and value at the first occurrence of this text (\t for a tab).
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "key")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// A header for every record. Repeatable.
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    pub(crate) header: Vec<(String, String)>,
    /// Write to this partition [default: by key, as the Java client does]
    #[arg(long, short, value_name = "N")]
    partition: Option<i32>,
    /// Write an empty value as null, which deletes its key from a compacted topic.
    #[arg(long, short = 'Z')]
    tombstone: bool,
    /// Keep a byte order mark at the start of the input, and do not convert UTF-16.
    #[arg(long, conflicts_with = "value")]
    raw: bool,
    /// Read records as `consume --json` prints them: with key, value, headers and timestamp.
    #[arg(long, conflicts_with_all = ["key", "key_separator", "tombstone"])]
    from_json: bool,
    /// With --from-json, write each record to the partition that it names.
    #[arg(long, requires = "from_json", conflicts_with = "partition")]
    keep_partitions: bool,
    /// none, gzip, snappy, lz4 or zstd.
    #[arg(long, short = 'z', value_name = "CODEC", default_value = "none", value_parser = compression)]
    compression: Compression,
    #[command(flatten)]
    schemas: EncodeArgs,
}

struct Encodings<'a> {
    key: Encoding,
    value: Encoding,
    edits: EditCheck<'a>,
}

/// The records for the lines that arrived together.
#[derive(Default)]
struct Chunk {
    records: Vec<NewRecord>,
    /// The line of each record.
    line_numbers: Vec<usize>,
    /// What is wrong with the line after the last record.
    error: Option<anyhow::Error>,
}

impl Chunk {
    /// Adds to a failure the line that the broker has refused, and those that it has written all the same.
    fn blame(&self, producer: &Producer<'_>, error: AdminError) -> anyhow::Error {
        let mut context = Vec::new();
        context.extend(
            producer.refused_record(&error).map(|it| format!("the broker refused line {}", self.line_numbers[it])),
        );
        let written = producer.written().iter().flatten().count();
        if let [first, .., last] = self.line_numbers[..] {
            let others = if error.kind == ErrorKind::Invalid { "" } else { ", and others may be" };
            context.push(format!("of the lines from {first} to {last}, {written} are written{others}"));
        }
        if context.is_empty() { error.into() } else { anyhow::Error::new(error).context(context.join("; ")) }
    }
}

fn compression(text: &str) -> Result<Compression, &'static str> {
    let codec = Compression::ALL.into_iter().find(|codec| codec.name().eq_ignore_ascii_case(text));
    codec.ok_or("expected none, gzip, snappy, lz4 or zstd")
}

/// Also accepts `KEY:VALUE`, as other tools do.
pub(super) fn header(text: &str) -> Result<(String, String), String> {
    parse::key_value(text).or_else(|_| parse::key_value(&text.replacen(':', "=", 1)))
}

impl Produce {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let target = Destination { topic: &self.topic, auto_create: true, whole: None };
        let report = |total| format!("Produced {} to {}.", count(total, "record"), self.topic);
        self.input.write(admin, args, target, report).await
    }
}

pub(crate) struct Destination<'a> {
    pub(crate) topic: &'a str,
    pub(crate) auto_create: bool,
    /// The only value, which takes the place of the input.
    pub(crate) whole: Option<Bytes>,
}

impl Input {
    /// Writes the records. `report` makes the closing line from their number.
    pub(crate) async fn write(
        &self,
        admin: &Admin,
        args: &ClientArgs,
        Destination { topic, auto_create, whole }: Destination<'_>,
        report: impl FnOnce(usize) -> String,
    ) -> anyhow::Result<ExitCode> {
        let key = self.schemas.encoding(admin, topic, Part::Key).await?;
        let value = self.schemas.encoding(admin, topic, Part::Value).await?;
        let encoded = [key.is_on().then_some(Part::Key), value.is_on().then_some(Part::Value)];
        let edits = EditCheck::new(admin, topic, encoded.into_iter().flatten().collect(), self.schemas.types.get());
        let mut encodings = Encodings { key, value, edits };
        let mut producer = admin.producer(topic, auto_create).await?;
        let mut total = 0;
        producer.compression = self.compression;
        let values = self.value.iter().cloned().map(Bytes::from).chain(whole).collect();
        let sent = self.send_input(&mut producer, values, &mut encodings, args, &mut total).await;
        if !args.json && (sent.is_ok() || total > 0) {
            println!("{}", escape(&report(total)));
        }
        sent.map(|()| ExitCode::SUCCESS)
    }

    /// Sends `values`, or standard input if there are none.
    async fn send_input(
        &self,
        producer: &mut Producer<'_>,
        mut values: Vec<Bytes>,
        encodings: &mut Encodings<'_>,
        args: &ClientArgs,
        total: &mut usize,
    ) -> anyhow::Result<()> {
        let reads_input = values.is_empty();
        let typed = reads_input && io::stdin().is_terminal();
        if typed {
            eprintln!("Type one record per line, and Ctrl-D to finish.");
        }
        let mut input = Lines::new(io::stdin());
        let mut progress = Progress::new();
        if reads_input
            && !self.raw
            && !typed
            && let Some(warning) = input.detect_encoding()?
        {
            eprintln!("warning: {warning}");
        }
        let mut lines_read = 0;
        loop {
            let lines = if reads_input { input.read()? } else { std::mem::take(&mut values) };
            if lines.is_empty() {
                return Ok(());
            }
            let chunk = self.chunk(&lines, lines_read + 1, encodings).await;
            lines_read += lines.len();
            let sent = producer.send(&chunk.records).await;
            for produced in sent.map_err(|error| chunk.blame(producer, error))? {
                if args.json {
                    println!("{}", serde_json::to_string(&produced)?);
                } else if typed {
                    println!("-> partition {}, offset {}", produced.partition, produced.offset);
                }
            }
            *total += chunk.records.len();
            if let Some(error) = chunk.error {
                return Err(error);
            }
            if !typed && !args.json {
                progress.update(format!("produced {}", count(*total, "record")));
            }
        }
    }

    /// Converts the lines up to the first invalid one.
    async fn chunk(&self, lines: &[Bytes], first_number: usize, encodings: &mut Encodings<'_>) -> Chunk {
        let mut chunk = Chunk::default();
        let now = SystemClock::new().wall_ms();
        // A blank line is no JSON value and no number. An empty `--value` must still fit its type.
        let needs_text = encodings.value.is_on() || self.value.is_empty() && encodings.value.refuses_empty_text();
        let skips_blank_lines = self.from_json || needs_text && !self.tombstone;
        for (line, number) in lines.iter().zip(first_number..) {
            if skips_blank_lines && line.trim_ascii().is_empty() {
                continue;
            }
            match self.record(line.clone(), number, now, encodings).await {
                Ok(record) => chunk.records.push(record),
                Err(error) => return Chunk { error: Some(error), ..chunk },
            }
            chunk.line_numbers.push(number);
        }
        chunk
    }

    async fn record(
        &self,
        line: Bytes,
        number: usize,
        timestamp: i64,
        encodings: &mut Encodings<'_>,
    ) -> anyhow::Result<NewRecord> {
        let mut record = match self.from_json {
            true => {
                let (mut record, decoded) =
                    json_input::parse(&line, timestamp).with_context(|| format!("line {number}"))?;
                encodings.edits.apply(&mut record, &decoded, &line).await.with_context(|| format!("line {number}"))?;
                record
            }
            false => self.split(line, number, timestamp)?,
        };
        record.partition = self.partition.or(record.partition.filter(|_| self.keep_partitions));
        record.key = encodings.key.apply(record.key).with_context(|| format!("line {number}"))?;
        record.value = encodings.value.apply(record.value).with_context(|| format!("line {number}"))?;
        record.headers.extend(self.header.iter().cloned().map(|(key, value)| (key, Some(value.into()))));
        Ok(record)
    }

    fn split(&self, line: Bytes, number: usize, timestamp: i64) -> anyhow::Result<NewRecord> {
        let (key, value) = match self.key_separator.as_deref() {
            None => (self.key.clone().map(Bytes::from), line),
            Some(separator) => {
                let separator = if separator == r"\t" { "\t" } else { separator }.as_bytes();
                let at = line.windows(separator.len()).position(|window| window == separator);
                let at = at.with_context(|| format!("line {number} has no key separator"))?;
                (Some(line.slice(..at)), line.slice(at + separator.len()..))
            }
        };
        let value = Some(value).filter(|value| !(self.tombstone && value.is_empty()));
        Ok(NewRecord { partition: None, timestamp, key, value, headers: Vec::new() })
    }
}
