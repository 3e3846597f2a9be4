//! `goatq queue redrive`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, value_parser};
use goatq_runtime::clock::{Clock, SystemClock};
use tokio::time::{Instant, sleep_until};

use crate::connect::{ClientArgs, warn};
use crate::progress::Progress;
use crate::table::{count, escape};
use crate::{parse, signals};
use goatq_admin::Admin;
use goatq_admin::offsets::Position;
use goatq_admin::redrive::{Selection, Totals};

/// With a rate, each second's records go out in this many parts.
const STEPS_PER_SECOND: u64 = 10;

#[derive(Debug, Args)]
pub struct Redrive {
    /// Name of the share group.
    queue: String,
    /// Only dead letters whose headers match, such as 'tenant=a|b,type!=test*'. Repeatable.
    #[arg(long, value_name = "CONDITIONS", value_parser = parse::header_filter)]
    filter: Vec<String>,
    /// Only records with this key.
    #[arg(long, short)]
    key: Option<String>,
    /// Only records from this topic.
    #[arg(long, short)]
    topic: Option<String>,
    /// Only dead letters written since a time, or within an age such as 2h.
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<i64>,
    /// Records per second [default: no limit]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// Stop after this many records.
    #[arg(long, short = 'n', value_name = "N")]
    max_records: Option<u64>,
    /// The dead-letter topic [default: the queue's]
    #[arg(long, value_name = "TOPIC")]
    from: Option<String>,
    /// Skip and name the records that the topic refuses as invalid. No later redrive sends them.
    #[arg(long, conflicts_with = "dry_run")]
    skip_invalid: bool,
    /// Count the records without sending them.
    #[arg(long)]
    dry_run: bool,
}

fn time(text: &str) -> Result<i64, &'static str> {
    match parse::position(text) {
        Ok(Position::Timestamp(ms)) => Ok(ms),
        _ => Err("expected an age such as 2h, a time such as 2030-01-31T12:00:00Z, or @UNIX_TIME"),
    }
}

impl Redrive {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let totals = self.send(admin).await?;
        let verb = if self.dry_run { "Would send" } else { "Sent" };
        args.print(&totals, || escape(&format!("{verb} {} to queue {}.", count(totals.sent, "record"), self.queue)))?;
        ensure!(
            totals.unavailable == 0,
            "skipped {} without a copy of the record, which the source topic no longer has; set \
             errors.deadletterqueue.copy.record.enable=true on the queue",
            count(totals.unavailable, "dead letter")
        );
        Ok(ExitCode::SUCCESS)
    }

    async fn send(&self, admin: &Admin) -> anyhow::Result<Totals> {
        let filter = self.filter.join(",");
        let key = self.key.clone();
        let topic = self.topic.clone();
        let selection = Selection { filter, key, topic, since_ms: self.since };
        let mut redrive = admin.redrive(&self.queue, self.from.as_deref(), &selection, self.dry_run).await?;
        redrive.warn = Some(warn);
        if self.skip_invalid {
            redrive.skip_invalid();
        }
        // A signal takes effect between steps, when the position is saved.
        let stop = signals::graceful()?;
        let clock = SystemClock::new();
        let mut progress = Progress::new();
        let rate = self.rate.filter(|_| !self.dry_run).unwrap_or(u64::MAX);
        loop {
            let started = Instant::now();
            let before = redrive.totals.sent;
            let limit = (self.max_records.unwrap_or(u64::MAX) - before).min(rate.div_ceil(STEPS_PER_SECOND));
            let stopped = || format!("the redrive stopped after {}", count(before, "record"));
            if limit == 0 || !redrive.step(limit, clock.wall_ms()).await.with_context(stopped)? {
                return Ok(redrive.totals);
            }
            for letter in &redrive.skipped {
                eprintln!("warning: skipped {}", escape(letter));
            }
            progress.update(count(redrive.totals.sent, "record"));
            let pause = Duration::from_micros((redrive.totals.sent - before) * 1_000_000 / rate);
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = sleep_until(started + pause) => {}
            }
        }
        bail!("interrupted after {}; run the command again to continue", count(redrive.totals.sent, "record"))
    }
}
