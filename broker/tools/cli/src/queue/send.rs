//! `goatq queue send`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::Args;
use goatq_admin::{Admin, ErrorKind};
use goatq_config::queue::headers::{DELAY, GROUP, MESSAGE_ID, PRIORITY, TTL};

use super::topics_of;
use crate::connect::ClientArgs;
use crate::exit::usage;
use crate::parse;
use crate::table::count;
use crate::topic::lines::MAX_LINE_BYTES;
use crate::topic::produce::{Destination, Input};

#[derive(Debug, Args)]
pub struct Send {
    /// Name of the queue.
    queue: String,
    /// The jobs [default: one per line of standard input]
    #[arg(value_name = "JOB", conflicts_with = "raw")]
    jobs: Vec<String>,
    /// Send this whole file as one job. - is standard input.
    #[arg(long, conflicts_with_all = ["jobs", "value"])]
    file: Option<PathBuf>,
    /// Deliver the jobs after this long, such as 10m.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    delay: Option<Duration>,
    /// Expire the jobs this long after they are due.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    ttl: Option<Duration>,
    /// From 0 to 255. Higher goes first.
    #[arg(long, value_name = "N")]
    priority: Option<u8>,
    /// The queue drops another job with this id, within its deduplication window.
    #[arg(long, value_name = "ID")]
    message_id: Option<String>,
    /// Hide the jobs from the other queues on the same topic.
    #[arg(long)]
    only_this_queue: bool,
    /// The topic, if the queue reads several.
    #[arg(long, short)]
    topic: Option<String>,
    #[command(flatten)]
    input: Input,
}

#[expect(clippy::disallowed_methods, reason = "the command reads a file that the user names")]
fn read_whole(path: &Path) -> anyhow::Result<Bytes> {
    let source: Box<dyn Read> = if path == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut content = Vec::new();
    source.take(MAX_LINE_BYTES as u64 + 1).read_to_end(&mut content)?;
    ensure!(content.len() <= MAX_LINE_BYTES, "it is longer than {MAX_LINE_BYTES} bytes");
    Ok(content.into())
}

impl Send {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut input = self.input.clone();
        input.value.extend(self.jobs.iter().cloned());
        if self.message_id.is_some() && self.file.is_none() && input.value.len() != 1 {
            return Err(usage("--message-id identifies one job; give that as an argument or with --file"));
        }
        let ms = |duration: Option<Duration>| duration.map(|duration| duration.as_millis().to_string());
        let headers = [
            (DELAY, ms(self.delay)),
            (TTL, ms(self.ttl)),
            (PRIORITY, self.priority.map(|priority| priority.to_string())),
            (MESSAGE_ID, self.message_id.clone()),
            (GROUP, self.only_this_queue.then(|| self.queue.clone())),
        ];
        input.header.extend(headers.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        let topic = self.topic(admin).await?;
        let read = |path: &Path| read_whole(path).with_context(|| format!("cannot read {}", path.display()));
        let target =
            Destination { topic: &topic, auto_create: false, whole: self.file.as_deref().map(read).transpose()? };
        input.write(admin, args, target, |total| format!("Sent {} to queue {}.", count(total, "job"), self.queue)).await
    }

    async fn topic(&self, admin: &Admin) -> anyhow::Result<String> {
        let read = match topics_of(admin, &self.queue).await {
            // A producer that names the topic needs no right on the group.
            Err(error) if error.kind == ErrorKind::Denied => {
                return self.topic.clone().ok_or(error).context("cannot find the queue's topic; name it with --topic");
            }
            read => Vec::from_iter(read?),
        };
        match (&self.topic, &read[..]) {
            (None, [only]) => Ok(only.clone()),
            (Some(topic), _) if read.contains(topic) => Ok(topic.clone()),
            _ => Err(usage(format!("queue {} reads {}; name one with --topic", self.queue, read.join(", ")))),
        }
    }
}
