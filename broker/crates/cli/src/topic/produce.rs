//! `goatq topic produce`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::Context;
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use goatq_runtime::clock::{Clock, SystemClock};

use super::encode::{EncodeArgs, Encoding};
use super::lines::Lines;
use crate::connect::ClientArgs;
use crate::parse;
use crate::progress::Progress;
use crate::table::count;
use goatq_admin::produce::{NewRecord, Producer};
use goatq_admin::schemas::codec::Part;
use goatq_admin::{Admin, AdminError};

#[derive(Debug, Args)]
pub struct Produce {
    /// Name of the topic.
    topic: String,
    /// Write this value instead of reading standard input. Repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    value: Vec<String>,
    /// The key of every record.
    #[arg(long, short)]
    key: Option<String>,
    /// Split each line into key and value at the first occurrence of this text (\t for a tab).
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "key")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// A header for every record. Repeatable.
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Write to this partition [default: by key, as the Java client does]
    #[arg(long, short, value_name = "N")]
    partition: Option<i32>,
    /// Write an empty value as null, which deletes its key from a compacted topic.
    #[arg(long, short = 'Z')]
    tombstone: bool,
    /// Keep a byte order mark at the start of the input, and do not convert UTF-16.
    #[arg(long, conflicts_with = "value")]
    raw: bool,
    #[command(flatten)]
    schemas: EncodeArgs,
}

struct Encodings {
    key: Encoding,
    value: Encoding,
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
    /// Adds the line to a broker's refusal of a record.
    fn blame(&self, producer: &Producer<'_>, error: AdminError) -> anyhow::Error {
        let Some(index) = producer.refused_record(&error) else { return error.into() };
        let mut context = format!("the broker refused line {}", self.line_numbers[index]);
        if let [first, .., last] = self.line_numbers[..] {
            context += &format!(" (other lines from {first} to {last} may have been written)");
        }
        anyhow::Error::new(error).context(context)
    }
}

/// Also accepts `KEY:VALUE`, as other tools do.
fn header(text: &str) -> Result<(String, String), String> {
    parse::key_value(text).or_else(|_| parse::key_value(&text.replacen(':', "=", 1)))
}

impl Produce {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let encodings = Encodings {
            key: self.schemas.encoding(admin, &self.topic, Part::Key).await?,
            value: self.schemas.encoding(admin, &self.topic, Part::Value).await?,
        };
        let (mut producer, mut total) = (admin.producer(&self.topic, true).await?, 0);
        let sent = self.send_input(&mut producer, &encodings, args, &mut total).await;
        if !args.json && (sent.is_ok() || total > 0) {
            println!("Produced {} to {}.", count(total, "record"), self.topic);
        }
        sent.map(|()| ExitCode::SUCCESS)
    }

    async fn send_input(
        &self,
        producer: &mut Producer<'_>,
        encodings: &Encodings,
        args: &ClientArgs,
        total: &mut usize,
    ) -> anyhow::Result<()> {
        let typed = self.value.is_empty() && io::stdin().is_terminal();
        if typed {
            eprintln!("Type one record per line, and Ctrl-D to finish.");
        }
        let mut values: Vec<_> = self.value.iter().cloned().map(Bytes::from).collect();
        let (mut input, mut progress) = (Lines::new(io::stdin()), Progress::new());
        if self.value.is_empty()
            && !self.raw
            && !typed
            && let Some(warning) = input.detect_encoding().context("cannot read standard input")?
        {
            eprintln!("warning: {warning}");
        }
        let mut lines_read = 0;
        loop {
            let lines = if self.value.is_empty() { input.read()? } else { std::mem::take(&mut values) };
            if lines.is_empty() {
                return Ok(());
            }
            let chunk = self.chunk(&lines, lines_read + 1, encodings);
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
    fn chunk(&self, lines: &[Bytes], first_number: usize, encodings: &Encodings) -> Chunk {
        let (mut chunk, now) = (Chunk::default(), SystemClock::new().wall_ms());
        // A blank line is no JSON value.
        let skips_blank_lines = encodings.value.is_on() && !self.tombstone;
        for (line, number) in lines.iter().zip(first_number..) {
            if skips_blank_lines && line.trim_ascii().is_empty() {
                continue;
            }
            match self.record(line.clone(), number, now, encodings) {
                Ok(record) => chunk.records.push(record),
                Err(error) => return Chunk { error: Some(error), ..chunk },
            }
            chunk.line_numbers.push(number);
        }
        chunk
    }

    fn record(&self, line: Bytes, number: usize, timestamp: i64, encodings: &Encodings) -> anyhow::Result<NewRecord> {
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
        let key = encodings.key.apply(key).with_context(|| format!("line {number}"))?;
        let value = encodings.value.apply(value).with_context(|| format!("line {number}"))?;
        let headers = self.header.iter().cloned().map(|(key, value)| (key, Some(value.into()))).collect();
        Ok(NewRecord { partition: self.partition, timestamp, key, value, headers })
    }
}
