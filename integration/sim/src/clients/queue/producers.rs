//! The queue's producers. Besides new jobs, they send copies of recent ones: their own, each other's and aborted ones.

use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord, RecordHeader};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Job, LOCK_MS, LONG_DELAY_MS, Probe, QueueLoad};
use goatq_traffic::client::Client;
use goatq_traffic::history::{TxnOutcome, Value};
use goatq_traffic::random_sleep;
use goatq_traffic::txn_producer::{TxnProducer, produce_batch};

const PROBES: usize = 12;

impl QueueLoad {
    /// Produces without idempotence, so that every retry is a copy.
    pub(super) async fn produce(&self, mut client: Client) {
        while !self.shared.draining() {
            let (busy, partition) = (self.enter().await, self.choose_partition(&mut client.rng));
            let (values, batch) = self.next_batch(&mut client.rng, partition, BatchOptions::default());
            self.send(&mut client, partition, (&values, batch)).await;
            drop(busy);
            random_sleep(&mut client.rng, 200).await;
        }
    }

    async fn send(&self, client: &mut Client, partition: i32, (values, batch): (&[Value], Bytes)) {
        loop {
            match produce_batch(client, None, &(self.topic.to_owned(), partition), batch.clone(), 12).await {
                Ok(_) => return self.history.borrow_mut().produced.extend(values),
                // The broker has not learned yet that the restore is finished.
                Err(ErrorCode::PolicyViolation) if self.shape.restores => random_sleep(&mut client.rng, 200).await,
                Err(error) => return self.violation(format!("Produce failed with {error}")),
            }
        }
    }

    /// Sends jobs that nothing holds up but their delays, while some workers are slow.
    pub(super) async fn produce_probes(&self, mut client: Client) {
        while self.probe.get() == Probe::NotYet {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        // A single active consumer that has vanished keeps its partition for this long.
        tokio::time::sleep(Duration::from_millis(if self.single_consumer { 2 * LOCK_MS as u64 } else { 0 })).await;
        for _ in 0..PROBES {
            let (partition, now_ms) = (self.choose_partition(&mut client.rng), self.shared.env.wall_ms());
            let delay_ms = client.rng.random_range(-500..500).max(0);
            let plain = Job {
                key: None,
                expires_ms: None,
                is_filtered: false,
                is_poison: false,
                ..new_job(&mut client.rng, partition, now_ms)
            };
            let (job, mut builder) = (Job { delay_ms, ..plain }, BatchBuilder::new(BatchOptions::default()));
            let value = Value { producer: 0, number: self.history.borrow().jobs.len() as u32 };
            self.history.borrow_mut().jobs.insert(value, job);
            self.push(&mut builder, value, job);
            self.send(&mut client, partition, (&[value], builder.build().expect("a small batch always encodes"))).await;
            self.history.borrow_mut().probes.insert(value, self.shared.env.wall_ms().max(now_ms + delay_ms));
            random_sleep(&mut client.rng, 200).await;
        }
        self.probe.set(Probe::Done);
    }

    fn choose_partition(&self, rng: &mut StdRng) -> i32 {
        if self.shape.partitions > 1 { rng.random_range(0..self.shape.partitions) } else { 0 }
    }

    pub(super) async fn produce_in_transactions(&self, mut client: Client) {
        // Odd producers need no AddPartitionsToTxn.
        let mut producer = TxnProducer::new(1);
        producer.init(&self.shared, &mut client).await;
        while !self.shared.draining() {
            let (busy, partition) = (self.enter().await, self.choose_partition(&mut client.rng));
            let (values, batch) = self.next_batch(&mut client.rng, partition, producer.batch_options(0));
            let commits = client.rng.random_bool(0.6);
            let outcome = producer
                .write_one(&self.shared, &mut client, (&(self.topic.to_owned(), partition), batch), commits)
                .await;
            if outcome == TxnOutcome::Committed {
                self.history.borrow_mut().produced.extend(values);
            }
            if self.is_restoring.get() {
                // The backup must have the markers.
                producer.init(&self.shared, &mut client).await;
            }
            drop(busy);
            random_sleep(&mut client.rng, 600).await;
        }
        // This succeeds only after the last markers are written.
        producer.init(&self.shared, &mut client).await;
    }

    fn next_batch(&self, rng: &mut StdRng, partition: i32, options: BatchOptions) -> (Vec<Value>, Bytes) {
        let (mut values, mut builder) = (Vec::new(), BatchBuilder::new(options));
        let jobs = &mut self.history.borrow_mut().jobs;
        for _ in 0..rng.random_range(1..=8) {
            let age = if rng.random_bool(0.3) { rng.random_range(1..20) } else { 0 };
            let new = Value { producer: 0, number: jobs.len() as u32 };
            let copied = Value { number: new.number.saturating_sub(age), ..new };
            // Deduplication works within a partition.
            let may_copy = !self.shape.has_retention && jobs.get(&copied).is_some_and(|job| job.partition == partition);
            let value = if may_copy { copied } else { new };
            let job = *jobs.entry(value).or_insert_with(|| new_job(rng, partition, self.shared.env.wall_ms()));
            self.push(&mut builder, value, job);
            values.push(value);
        }
        (values, builder.build().expect("a small batch always encodes"))
    }

    fn push(&self, builder: &mut BatchBuilder, value: Value, job: Job) {
        let headers = [
            ("goatq-message-id", (!self.shape.has_retention).then_some(value.number.into())),
            ("goatq-delay-ms", Some(job.delay_ms)),
            ("goatq-expires-at", job.expires_ms),
            ("goatq-priority", Some(job.priority.into())),
            ("tenant", Some((value.number % 3).into())),
            ("skip", job.is_filtered.then_some(1)),
        ];
        let header = |(key, value): (&'static str, Option<i64>)| {
            Some(RecordHeader { key: key.into(), value: Some(value?.to_string().into()) })
        };
        let headers: Vec<_> = headers.into_iter().filter_map(header).collect();
        let (key, bytes) = (job.key.as_ref().map(std::slice::from_ref), value.to_bytes());
        let record = NewRecord { timestamp: job.timestamp_ms, key, value: Some(&bytes), headers: &headers };
        builder.push(record).expect("a small record always fits");
    }
}

fn new_job(rng: &mut StdRng, partition: i32, timestamp_ms: i64) -> Job {
    let delay_ms = match rng.random_range(0..20) {
        0 => LONG_DELAY_MS,
        1..6 => rng.random_range(1..3_000),
        _ => 0,
    };
    Job {
        partition,
        // A job that stays pending would hold up its key.
        key: (delay_ms != LONG_DELAY_MS && rng.random_bool(0.8)).then(|| rng.random_range(0..24)),
        timestamp_ms,
        delay_ms,
        expires_ms: rng.random_bool(0.15).then(|| timestamp_ms + delay_ms + rng.random_range(0..1_000)),
        priority: rng.random_range(0..3),
        is_filtered: rng.random_bool(0.1),
        is_poison: rng.random_bool(0.05),
    }
}
