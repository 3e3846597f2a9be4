//! `goatq topic resend`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use goatq_admin::Admin;
use goatq_admin::produce::Produced;
use goatq_admin::resend;
use goatq_admin::schemas::codec::Part;
use goatq_filter::shown::is_text;
use goatq_runtime::clock::{Clock, SystemClock};

use super::data_types::{TypeArgs, likely_flag};
use super::produce::header;
use crate::connect::{ClientArgs, warn};
use crate::exit::usage;
use crate::prompt;

#[derive(Debug, Args)]
pub struct Resend {
    /// The record's topic.
    topic: String,
    /// The record's partition.
    #[arg(long, short, value_name = "N")]
    partition: i32,
    /// The record's offset.
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    offset: i64,
    /// Write to this topic [default: the record's]
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Write to this partition [default: the record's if the topic and key stay, or else by key]
    #[arg(long, value_name = "N")]
    to_partition: Option<i32>,
    /// Replace the key. If it has a schema, give JSON.
    #[arg(long, short, value_name = "TEXT", allow_negative_numbers = true)]
    key: Option<String>,
    /// Replace the value. If it has a schema, give JSON.
    #[arg(long, value_name = "TEXT", allow_negative_numbers = true)]
    value: Option<String>,
    /// Replace the value with null, which deletes the key from a compacted topic.
    #[arg(long, short = 'Z', conflicts_with = "value")]
    tombstone: bool,
    #[command(flatten)]
    types: TypeArgs,
    /// Add a header, in place of those with its name. Repeatable.
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Leave out the headers with this name. Repeatable.
    #[arg(long, value_name = "KEY")]
    remove_header: Vec<String>,
    /// Keep the record's timestamp instead of the current time. Retention counts from it.
    #[arg(long)]
    keep_timestamp: bool,
}

impl Resend {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut resend = admin.begin_resend(&self.topic, self.partition, self.offset).await?;
        for (part, text) in [(Part::Key, &self.key), (Part::Value, &self.value)] {
            match text {
                Some(text) => self.replace(&mut resend, part, text).await?,
                None if self.types.get().of(part).is_some() => {
                    return Err(usage(format!(
                        "--{part}-type needs --{part}; without both, the {part} keeps its bytes"
                    )));
                }
                None => {}
            }
        }
        if self.tombstone {
            resend.set(Part::Value, None);
        }
        let added = self.header.iter().cloned().map(|(name, value)| (name, Some(value.into())));
        resend.edit_headers(&self.remove_header, added.collect())?;
        let timestamp = if self.keep_timestamp { resend.original.timestamp } else { SystemClock::new().wall_ms() };
        let topic = self.to.as_ref().unwrap_or(&self.topic);
        if let Some(caution) = resend.caution() {
            warn(&caution);
            // Unlike other questions, this one must not stop a script.
            if !args.yes && !args.json && prompt::has_terminal() && io::stdout().is_terminal() {
                prompt::confirm("Send it anyway?")?;
            }
        }
        let resent = resend.send(topic, self.to_partition, timestamp).await?;
        if let Some(warning) = &resent.warning {
            eprintln!("warning: {warning}");
        }
        let Produced { partition, offset } = resent.produced;
        args.finish(&resent, || format!("Sent the record to {topic}, partition {partition}, offset {offset}."))
    }

    /// Text replaces binary data only on request, because the topic's consumers could not read it.
    async fn replace(&self, resend: &mut resend::Resend<'_>, part: Part, text: &str) -> anyhow::Result<()> {
        let flag = likely_flag(&resend.original, part).unwrap_or_else(|| format!("--{part}-type hex"));
        if let Some(data_type) = self.types.get().of(part) {
            resend.set(part, Some(data_type.encode(text).with_context(|| format!("--{part}"))?));
        } else if part.framed(&resend.original).is_some() {
            let context = || format!("--{part} must fit the record's schema, or have a type such as {flag}");
            resend.set_json(part, text).await.with_context(context)?;
        } else if part.of(&resend.original).is_none_or(is_text) {
            resend.set(part, Some(text.to_owned().into()));
        } else {
            return Err(usage(format!("the record's {part} is binary; name the type of --{part}, such as {flag}")));
        }
        Ok(())
    }
}
