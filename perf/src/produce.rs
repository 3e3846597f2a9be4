//! The `produce` command, and the producers that other commands use.

mod sending;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use goatq_protocol::message::ProduceRequest;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::{Semaphore, mpsc};

use crate::args::{LoadArgs, ProduceArgs, RunArgs};
use crate::clock::Alarm;
use crate::cluster::{self, Partition, TopicSpec};
use crate::open_loop::Pacer;
use crate::payload::{Payloads, Pool, Templates};
use crate::produce::sending::{Pending, RequestWriter, Schedule, Source};
use crate::report::Report;
use crate::run::Run;
use crate::wire::{Connection, Receiver};

/// Runs the command.
pub(crate) async fn run(args: &ProduceArgs) -> Result<Report> {
    let partitions = prepare(&args.run, &args.load).await?;
    let assignments = assign(&partitions, usize::from(args.run.connections));
    let producers = open_producers(&assignments, &args.load, args.rate, false).await?;
    let run = Run::new(&args.run);
    let sent = Cell::new(0);
    let work = run_all(producers, &run, &sent);
    let measured = run.measure(&args.run, work).await?;
    let mut report = Report::new("produce", &args.run, &run, &measured);
    report.payload(args.load.record_size);
    report.describe_load(&args.load, args.rate, partitions.len());
    Ok(report)
}

/// Creates the topics if requested and returns their partitions.
pub(crate) async fn prepare(run: &RunArgs, load: &LoadArgs) -> Result<Vec<Partition>> {
    if let Some(partitions) = load.create {
        let spec = TopicSpec { partitions, replication_factor: -1, configs: Vec::new() };
        cluster::create(&run.bootstrap, &run.topic, &spec).await?;
    }
    cluster::partitions(&run.bootstrap, &run.topic).await
}

/// Runs all producers until the run ends. `sent` counts the records that the broker accepted.
pub(crate) async fn run_all(mut producers: Vec<Producer>, run: &Run, sent: &Cell<u64>) -> Result<()> {
    for producer in &mut producers {
        producer.start_at(run.begin);
    }
    try_join_all(producers.into_iter().map(|producer| producer.run(run, sent))).await.map(drop)
}

/// The partitions that one connection produces to, and the index of the first one it uses.
#[derive(Debug, Clone)]
pub(crate) struct Assignment {
    partitions: Rc<[Partition]>,
    first: usize,
}

/// Plans `connections` connections per leader. Each produces to all of that leader's partitions, starting at a
/// different one.
pub(crate) fn assign(partitions: &[Partition], connections: usize) -> Vec<Assignment> {
    let groups = cluster::by_leader(partitions);
    let assignments = groups.into_iter().flat_map(|group| {
        let (partitions, count): (Rc<[Partition]>, usize) = (group.into(), connections);
        (0..count)
            .map(move |index| Assignment { partitions: partitions.clone(), first: index * partitions.len() / count })
    });
    assignments.collect()
}

/// A producer on one connection.
pub(crate) struct Producer {
    receiver: Receiver,
    sending: RequestWriter,
    in_flight: usize,
}

/// Connects the producers. With a `rate`, they share one schedule. With `stamped`, each value starts with its scheduled
/// send time.
pub(crate) async fn open_producers(
    assignments: &[Assignment],
    load: &LoadArgs,
    rate: Option<f64>,
    stamped: bool,
) -> Result<Vec<Producer>> {
    let pool = Rc::new(Pool::new(load));
    let mut producers = Vec::with_capacity(assignments.len());
    for (index, assignment) in assignments.iter().enumerate() {
        let leader = assignment.partitions.first().context("a leader without partitions")?;
        let Connection { sender, receiver, versions } = Connection::open(&leader.leader).await?;
        let payloads = Payloads::new(load, Rc::clone(&pool), index as u64);
        let schedule = match rate {
            None => None,
            Some(rate) => {
                let pacer = Pacer::new(rate, Duration::ZERO, index, assignments.len());
                Some(Schedule { rate, index, senders: assignments.len(), pacer, alarm: Alarm::new()?, sent: 0 })
            }
        };
        // Arbitrary batch sizes would need too many templates.
        let any_size = load.scatter || !load.linger.is_zero();
        let sending = RequestWriter {
            sender,
            version: versions.of::<ProduceRequest>()?,
            partitions: assignment.partitions.clone(),
            next_partition: assignment.first,
            scatter: load.scatter.then(|| StdRng::seed_from_u64(load.seed.wrapping_add(index as u64))),
            source: if stamped || any_size {
                Source::Stamped(payloads)
            } else {
                Source::Templates(Templates::new(payloads))
            },
            acks: load.acks,
            batch_records: load.records_per_batch(),
            linger: load.linger,
            schedule,
            postponed: None,
        };
        producers.push(Producer { receiver, sending, in_flight: usize::from(load.in_flight) });
    }
    Ok(producers)
}

impl Producer {
    fn start_at(&mut self, begin: Duration) {
        if let Some(schedule) = &mut self.sending.schedule {
            schedule.pacer = Pacer::new(schedule.rate, begin, schedule.index, schedule.senders);
        }
    }

    /// Produces until the run ends and all responses have arrived. `sent` counts the records that the broker accepted.
    async fn run(mut self, run: &Run, sent: &Cell<u64>) -> Result<()> {
        loop {
            self.run_session(run, sent).await?;
            if self.sending.postponed.is_none() {
                return Ok(());
            }
            self.sending.sender.authenticate(&mut self.receiver).await?;
        }
    }

    /// Like [`Self::run`], but also ends when the SASL session must be renewed.
    async fn run_session(&mut self, run: &Run, sent: &Cell<u64>) -> Result<()> {
        let slots = Semaphore::new(self.in_flight);
        let (pending, mut awaiting_response) = mpsc::channel::<Pending>(self.in_flight);
        let pacer = self.sending.schedule.as_ref().map(|schedule| schedule.pacer);
        let version = self.sending.version;
        let Self { receiver, sending, .. } = self;
        let account = |request: &Pending| {
            sent.set(sent.get() + request.counts.records);
            record(run, pacer.as_ref(), request);
        };
        let receiving = async {
            while let Some(request) = awaiting_response.recv().await {
                let response = receiver.receive::<ProduceRequest>(request.correlation_id, version).await?;
                let mut accepted = true;
                for partition in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
                    accepted &= run.stats.borrow_mut().check(partition.error_code)?;
                }
                if accepted {
                    account(&request);
                }
                slots.add_permits(1);
            }
            Ok(())
        };
        tokio::try_join!(sending.run(run, &slots, pending, &account), receiving).map(drop)
    }
}

/// Records an accepted request. In an open loop, each record's latency starts at its scheduled send time.
fn record(run: &Run, pacer: Option<&Pacer>, request: &Pending) {
    let done = run.clock.now();
    let mut stats = run.stats.borrow_mut();
    match pacer {
        None => {
            stats.completed(done, done, request.counts);
            stats.latency(done, request.sent_at, done);
        }
        Some(pacer) => {
            stats.completed(pacer.due_at(request.first), done, request.counts);
            for number in request.first..request.first + request.counts.records {
                let due = pacer.due_at(number);
                stats.latency(due, due, done);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    #[test]
    fn connections_start_at_different_partitions() {
        let partition = |index| Partition { topic: "t".into(), topic_id: Uuid::ZERO, index, leader: "a".to_owned() };
        let partitions: Vec<Partition> = (0..12).map(partition).collect();
        let first: Vec<usize> = assign(&partitions, 4).iter().map(|assignment| assignment.first).collect();
        assert_eq!(first, [0, 3, 6, 9]);
        assert_eq!(assign(&partitions, 50).len(), 50);
    }
}
