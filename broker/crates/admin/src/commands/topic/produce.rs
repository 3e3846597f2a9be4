//! `goatq topic produce`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use goatq_runtime::clock::{Clock, SystemClock};

use super::lines::Lines;
use crate::admin::Admin;
use crate::admin::produce::{NewRecord, Producer};
use crate::commands::connect::ClientArgs;
use crate::commands::parse;
use crate::commands::progress::Progress;
use crate::commands::table::count;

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
}

/// Also accepts `KEY:VALUE`, as other tools do.
fn header(text: &str) -> Result<(String, String), String> {
    parse::key_value(text).or_else(|_| parse::key_value(&text.replacen(':', "=", 1)))
}

impl Produce {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let (mut producer, mut total) = (admin.producer(&self.topic, true).await?, 0);
        let sent = self.send_input(&mut producer, args, &mut total).await;
        if !args.json && (sent.is_ok() || total > 0) {
            println!("Produced {} to {}.", count(total, "record"), self.topic);
        }
        sent.map(|()| ExitCode::SUCCESS)
    }

    async fn send_input(
        &self,
        producer: &mut Producer<'_>,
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
        loop {
            let lines = if self.value.is_empty() { input.read()? } else { std::mem::take(&mut values) };
            if lines.is_empty() {
                return Ok(());
            }
            let (read, now) = (lines.len(), SystemClock::new().wall_ms());
            let records: Vec<_> = lines.into_iter().map_while(|line| self.record(line, now)).collect();
            for produced in producer.send(&records).await? {
                if args.json {
                    println!("{}", serde_json::to_string(&produced)?);
                } else if typed {
                    println!("-> partition {}, offset {}", produced.partition, produced.offset);
                }
            }
            *total += records.len();
            ensure!(records.len() == read, "line {} has no key separator", *total + 1);
            if !typed && !args.json {
                progress.update(format!("produced {}", count(*total, "record")));
            }
        }
    }

    /// Returns `None` if the line lacks the key separator.
    fn record(&self, line: Bytes, timestamp: i64) -> Option<NewRecord> {
        let (key, value) = match self.key_separator.as_deref() {
            None => (self.key.clone().map(Bytes::from), line),
            Some(separator) => {
                let separator = if separator == r"\t" { "\t" } else { separator }.as_bytes();
                let at = line.windows(separator.len()).position(|window| window == separator)?;
                (Some(line.slice(..at)), line.slice(at + separator.len()..))
            }
        };
        let value = Some(value).filter(|value| !(self.tombstone && value.is_empty()));
        let headers = self.header.iter().cloned().map(|(key, value)| (key, Some(value.into()))).collect();
        Some(NewRecord { partition: self.partition, timestamp, key, value, headers })
    }
}
