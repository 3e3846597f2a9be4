//! A connection storm: many clients connect at once, send ApiVersions and one record, and stay connected.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::StreamExt;
use futures_util::stream;
use goatq_protocol::message::ProduceRequest;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Records;

use crate::args::RunArgs;
use crate::clock::wall_ms;
use crate::cluster::{self, Partition};
use crate::report::Report;
use crate::run::Run;
use crate::stats::Counts;
use crate::wire::Connection;
use crate::workload::Workload;

/// The number of connections being opened concurrently.
const CONCURRENT_CONNECTS: usize = 100;
/// The Produce request timeout.
const TIMEOUT_MS: i32 = 30_000;

pub(super) async fn run(workload: &Workload, args: &RunArgs) -> Result<Report> {
    let partitions = cluster::partitions(&args.bootstrap, &args.topic).await?;
    let count = workload.producers;
    let args = RunArgs { records: Some(count as u64), warm_up: Duration::ZERO, ..args.clone() };
    let value = vec![7; workload.value_size];
    let run = Run::new(&args);
    let open = Cell::new(Vec::with_capacity(count));
    let work = async {
        run.wait_for_start().await;
        let clients = stream::iter(0..count).map(|index| {
            let partition = &partitions[index % partitions.len()];
            run_client(partition, &value, &run)
        });
        let mut clients = clients.buffer_unordered(CONCURRENT_CONNECTS);
        let mut connections = open.take();
        while let Some(connection) = clients.next().await {
            connections.extend(connection?);
        }
        open.set(connections);
        Ok(())
    };
    let measured = run.measure(&args, work).await?;
    let mut report = Report::new(&workload.name, &args, &run, &measured);
    report.payload(workload.value_size);
    report.figures.insert("connections open".to_owned(), open.take().len() as f64);
    Ok(report)
}

/// Runs one client. Returns its connection if the broker accepted the record.
async fn run_client(partition: &Partition, value: &[u8], run: &Run) -> Result<Option<Connection>> {
    let started = run.clock.now();
    let mut connection = Connection::open(&partition.leader).await?;
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: wall_ms(), value: Some(value), ..NewRecord::default() })?;
    let records: Records = builder.build_batch()?.to_chunks().into_iter().collect();
    let counts = Counts { records: 1, requests: 1, batch_bytes: records.len() as u64 };
    let partition_data = vec![PartitionProduceData { index: partition.index, records: Some(records) }];
    let topic = TopicProduceData { topic_id: partition.topic_id, name: partition.topic.clone(), partition_data };
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data: vec![topic] };
    let response = connection.call(&request).await?;
    let mut partition_responses = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let response = partition_responses.next().context("the Produce response is missing the partition")?;
    let done = run.clock.now();
    let mut stats = run.stats.borrow_mut();
    if !stats.check(response.error_code)? {
        return Ok(None);
    }
    stats.completed(done, done, counts);
    stats.latency(done, started, done);
    Ok(Some(connection))
}
