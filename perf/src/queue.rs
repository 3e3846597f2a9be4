//! The `queue` command: the same work-queue load for share groups, the SQS API, RabbitMQ and NATS JetStream.

mod client;
#[cfg(feature = "peers")]
mod nats;
#[cfg(feature = "peers")]
mod rabbitmq;
mod share_group;
mod sqs;

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::args::{QueueArgs, QueueKind};
use crate::clock::{Alarm, Clock, wall, wall_ms};
use crate::open_loop::Pacer;
use crate::payload::stamp_of;
use crate::queue::client::{Consumer, Message, Publisher, Queue};
use crate::report::Report;
use crate::run::Run;
use crate::stats::Counts;
use crate::workload::Progress;

/// Without a rate, how far publishers may run ahead of the consumers, beyond their unconfirmed messages. A short queue
/// reaches its steady state during the warm-up.
const MAX_DEPTH: usize = 2_000;
/// How long the first message may take to arrive, behind any delayed backlog.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long publishers wait for consumers that acknowledge nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The allowance for rounding and clock drift before a delivery counts as early.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(1);
const HOUR_MS: i64 = 3_600_000;

/// Runs the command.
pub(crate) async fn run(args: &QueueArgs) -> Result<Report> {
    ensure!(args.record_size >= 8, "--record-size must be at least 8 bytes, to hold the send time");
    ensure!(
        args.delay.is_none() || matches!(args.kind, QueueKind::ShareGroup | QueueKind::Queue),
        "--delay needs --kind queue or share-group"
    );
    ensure!(args.delay.unwrap_or_default() <= args.run.warm_up, "--warm-up must be at least as long as --delay");
    ensure!(!args.run.keep_going, "`queue` stops at the first error; remove --keep-going");
    let [prefix] = &args.run.topic[..] else { bail!("`queue` takes one --topic") };
    let name = format!("{prefix}-{}", wall_ms());
    match args.kind {
        QueueKind::ShareGroup | QueueKind::Queue => run_on::<share_group::ShareGroup>(&name, args).await,
        QueueKind::Sqs => run_on::<sqs::StandardQueue>(&name, args).await,
        #[cfg(feature = "peers")]
        QueueKind::Rabbitmq => run_on::<rabbitmq::QuorumQueue>(&name, args).await,
        #[cfg(feature = "peers")]
        QueueKind::Nats => run_on::<nats::WorkQueue>(&name, args).await,
        #[cfg(not(feature = "peers"))]
        QueueKind::Rabbitmq | QueueKind::Nats => bail!("this --kind needs a build with `--features peers`"),
    }
}

async fn run_on<Q: Queue>(name: &str, args: &QueueArgs) -> Result<Report> {
    let queue = Q::create(name, args).await.context("creating the queue")?;
    let report = measure(&queue, args).await;
    let deleted = queue.delete().await.context("deleting the queue");
    report.and_then(|report| deleted.map(|()| report))
}

async fn measure(queue: &impl Queue, args: &QueueArgs) -> Result<Report> {
    let mut publishers = try_join_all((0..args.run.connections).map(|_| queue.publisher())).await?;
    let mut consumers = try_join_all((0..args.consumers.into()).map(|index| queue.consumer(index))).await?;
    let mut value = vec![0; args.record_size];
    StdRng::seed_from_u64(1).fill_bytes(&mut value);
    let value = Bytes::from(value);
    let clock = Clock::start();
    let preparing = prepare(&mut publishers[0], &mut consumers, &value, args);
    timeout(FIRST_MESSAGE_TIMEOUT, preparing).await.context("waiting for the first message")??;
    let prepared_s = clock.now().as_secs_f64();

    let run = Run::new(&args.run);
    let wall_origin = wall().saturating_sub(run.clock.now());
    let depth = Semaphore::new(MAX_DEPTH + publishers.len() * usize::from(args.batch_records));
    let load = Load { args, run, wall_origin, value, progress: Progress::new(1, 0), depth };
    let publishing = async {
        try_join_all(publishers.iter_mut().enumerate().map(|(index, client)| load.publish(index, client))).await?;
        load.progress.all_sent(load.run.clock.now() + args.delay.unwrap_or_default());
        Ok(())
    };
    let consuming = try_join_all(consumers.iter_mut().map(|client| load.consume(client)));
    let measured = load.run.measure(&args.run, async { tokio::try_join!(publishing, consuming).map(drop) }).await?;
    let sent = load.progress.sent.get();
    let received = load.progress.received.get();
    ensure!(received <= sent, "{received} deliveries of {sent} messages");
    load.run.stats.borrow_mut().missing += load.progress.lost();

    let mut report = Report::new("queue", &args.run, &load.run, &measured);
    report.payload(args.record_size);
    report.option("batch_records", args.batch_records);
    report.option("consumers", args.consumers);
    report.figures.insert("first_message_s".to_owned(), prepared_s);
    Ok(report)
}

/// Publishes the delayed backlog and one message behind it, and waits until a consumer receives that message.
async fn prepare(
    publisher: &mut impl Publisher,
    consumers: &mut [impl Consumer],
    value: &Bytes,
    args: &QueueArgs,
) -> Result<()> {
    let publishing = async {
        let mut rng = StdRng::seed_from_u64(1);
        let now_ms = wall_ms();
        let mut backlog = (0..args.delayed_backlog.unwrap_or(0)).map(|_| Message {
            value: value.clone(),
            deliver_at_ms: Some(now_ms + rng.random_range(HOUR_MS..24 * HOUR_MS)),
        });
        while backlog.len() > 0 {
            publisher.publish(backlog.by_ref().take(args.batch_records.into()).collect()).await?;
        }
        publisher.publish(vec![Message { value: Bytes::from_static(b"first"), deliver_at_ms: None }]).await
    };
    let arrived = &Cell::new(false);
    let consuming = consumers.iter_mut().map(|consumer| async move {
        while !arrived.get() {
            for value in consumer.receive().await? {
                ensure!(value == "first", "the server delivered a message of the delayed backlog");
                arrived.set(true);
            }
        }
        Ok(())
    });
    tokio::try_join!(publishing, try_join_all(consuming)).map(drop)
}

/// The state that publishers and consumers share.
struct Load<'a> {
    args: &'a QueueArgs,
    run: Run,
    /// The wall-clock time at which the run's clock started.
    wall_origin: Duration,
    value: Bytes,
    progress: Progress,
    depth: Semaphore,
}

impl Load<'_> {
    async fn publish(&self, index: usize, publisher: &mut impl Publisher) -> Result<()> {
        let Self { args, run, .. } = self;
        let pacer = args.rate.map(|rate| Pacer::new(rate, run.begin, index, args.run.connections.into()));
        let mut alarm = Alarm::new()?;
        let mut sent = 0;
        run.wait_for_start().await;
        loop {
            let mut times = if let Some(pacer) = pacer {
                alarm.sleep_until(&run.clock, pacer.due_at(sent).min(run.window().end)).await?;
                let due = sent..pacer.due(run.clock.now());
                due.take(args.batch_records.into()).map(|number| pacer.due_at(number)).collect()
            } else {
                let permits = timeout(STALL_TIMEOUT, self.depth.acquire_many(args.batch_records.into()));
                permits.await.context("the consumers receive nothing")??.forget();
                vec![run.clock.now(); args.batch_records.into()]
            };
            times.retain(|time| *time < run.window().end);
            times.truncate(run.take(times.len()));
            self.depth.add_permits(usize::from(args.batch_records) - times.len());
            if times.is_empty() {
                return Ok(());
            }
            publisher.publish(times.iter().map(|time| self.message(*time)).collect()).await?;
            sent += times.len() as u64;
            self.progress.sent.update(|total| total + times.len() as u64);
            let confirmed = run.clock.now();
            let mut stats = run.stats.borrow_mut();
            times.into_iter().for_each(|time| stats.latency(time, time, confirmed));
        }
    }

    /// Builds a message whose value starts with the time from which a consumer may receive it.
    fn message(&self, scheduled: Duration) -> Message {
        let deliver_at_ms = self.args.delay.map(|delay| (self.wall_origin + scheduled + delay).as_millis() as u64);
        let due = deliver_at_ms.map_or(scheduled, |ms| Duration::from_millis(ms).saturating_sub(self.wall_origin));
        let value = [&(due.as_nanos() as u64).to_be_bytes(), &self.value[8..]].concat();
        Message { value: value.into(), deliver_at_ms: deliver_at_ms.map(u64::cast_signed) }
    }

    /// Records a message's latency on receipt, and counts the message once the next call has acknowledged it.
    async fn consume(&self, consumer: &mut impl Consumer) -> Result<()> {
        let mut held = Vec::new();
        while !self.progress.complete(self.run.clock.now()) {
            let values = consumer.receive().await?;
            let now = self.run.clock.now();
            let mut stats = self.run.stats.borrow_mut();
            self.progress.received.update(|total| total + held.len() as u64);
            self.depth.add_permits(values.len());
            let counts = Counts { records: 1, requests: 0, batch_bytes: self.args.record_size as u64 };
            for moment in held.drain(..) {
                stats.completed(moment, moment, counts);
            }
            for value in values {
                let due = stamp_of(&value).context("a message has no send time")?;
                ensure!(due <= now + CLOCK_TOLERANCE, "the server delivered a message {:?} early", due - now);
                // At full speed, latency would only reflect the depth of the queue.
                if self.args.rate.is_some() {
                    stats.received(due, now);
                }
                held.push(if self.args.rate.is_some() { due } else { now });
            }
        }
        Ok(())
    }
}
