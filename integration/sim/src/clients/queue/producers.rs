//! The queue's producers. Besides new jobs, they send copies of recent ones: their own, each other's and aborted ones.

use bytes::Bytes;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord, RecordHeader};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Job, LONG_DELAY_MS, QueueLoad};
use goatq_traffic::client::Client;
use goatq_traffic::history::{TxnOutcome, Value};
use goatq_traffic::random_sleep;
use goatq_traffic::txn_producer::{TxnProducer, produce_batch};

impl QueueLoad {
    /// Produces without idempotence, so that every retry is a copy.
    pub(super) async fn produce(&self, mut client: Client) {
        while !self.shared.draining() {
            let (values, batch) = self.next_batch(&mut client.rng, BatchOptions::default());
            match produce_batch(&mut client, None, &(self.topic.to_owned(), 0), batch, 12).await {
                Ok(()) => self.history.borrow_mut().produced.extend(values),
                Err(error) => self.violation(format!("Produce failed with {error}")),
            }
            random_sleep(&mut client.rng, 200).await;
        }
    }

    pub(super) async fn produce_in_transactions(&self, mut client: Client) {
        // Odd producers need no AddPartitionsToTxn.
        let mut producer = TxnProducer::new(1);
        producer.init(&self.shared, &mut client).await;
        while !self.shared.draining() {
            let (values, batch) = self.next_batch(&mut client.rng, producer.batch_options(0));
            let commits = client.rng.random_bool(0.6);
            let outcome =
                producer.write_one(&self.shared, &mut client, (&(self.topic.to_owned(), 0), batch), commits).await;
            if outcome == TxnOutcome::Committed {
                self.history.borrow_mut().produced.extend(values);
            }
            random_sleep(&mut client.rng, 600).await;
        }
        // This succeeds only after the last markers are written.
        producer.init(&self.shared, &mut client).await;
    }

    fn next_batch(&self, rng: &mut StdRng, options: BatchOptions) -> (Vec<Value>, Bytes) {
        let (mut values, mut builder) = (Vec::new(), BatchBuilder::new(options));
        let jobs = &mut self.history.borrow_mut().jobs;
        for _ in 0..rng.random_range(1..=8) {
            let age = if rng.random_bool(0.3) { rng.random_range(1..20) } else { 0 };
            let value = Value { producer: 0, number: (jobs.len() as u32).saturating_sub(age) };
            let job = *jobs.entry(value).or_insert_with(|| new_job(rng, self.shared.env.wall_ms()));
            let headers = [
                ("goatq-message-id", Some(value.number.into())),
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
            values.push(value);
        }
        (values, builder.build().expect("a small batch always encodes"))
    }
}

fn new_job(rng: &mut StdRng, timestamp_ms: i64) -> Job {
    let delay_ms = match rng.random_range(0..20) {
        0 => LONG_DELAY_MS,
        1..6 => rng.random_range(1..3_000),
        _ => 0,
    };
    Job {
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
