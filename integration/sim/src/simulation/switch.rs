//! A scripted run in which one Produce request meets the switches of two logs, which overlap.
//!
//! While many logs move between directories, there may be no moment at which all partitions of a request are free.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_traffic::best_effort::PRODUCE;
use goatq_traffic::client::Client;
use goatq_traffic::{LOAD, Shared, TrafficConfig, creator};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::{Options, Report, Simulation, add_host, new_network};
use crate::machine::{ClusterSpec, DiskMode, Machine};
use crate::net::SimClientEnv;

const REQUEST_TIMEOUT_MS: i32 = 1_000;
/// Longer than the request's timeout, which must not run before the append.
const SWITCH_TIME: Duration = Duration::from_secs(2);

/// Runs the script on one node.
pub fn run_overlapping_switches(seed: u64, options: Options) -> Report {
    let mut rng = StdRng::seed_from_u64(seed);
    let spec = ClusterSpec {
        machines: 1,
        replication: 1,
        min_insync: 1,
        page_cache: false,
        disks: DiskMode::Reliable,
        rolls: false,
        defect: options.defect,
    };
    let config = TrafficConfig {
        nodes: vec![1],
        newcomer: None,
        replication: 1,
        max_pause_ms: 0,
        padding: 0,
        extra_clients: false,
        load_configs: Vec::new(),
    };
    let shared = Shared::new(config, Rc::new(SimClientEnv), seed);
    shared.history.borrow_mut().trace.loud = options.loud;
    shared.working.set(1);
    let mut sim = new_network(&mut rng);
    let machine = Machine::new(1, &spec, seed);
    add_host(&mut sim, &machine);
    let script = produce_during_switches(shared.clone(), machine.clone());
    sim.client("producer", async { Ok(script.await?) });
    let mut simulation = Simulation::assemble(sim, vec![machine], &spec, shared, rng);
    let outcome = simulation.run_until("the request has its response", |run| run.shared.working.get() == 0);
    Report::new(seed, &simulation.shared, simulation.sim.elapsed(), 0, outcome)
}

async fn produce_during_switches(shared: Rc<Shared>, machine: Arc<Machine>) -> anyhow::Result<()> {
    let mut client = Client::new(&shared, StdRng::seed_from_u64(shared.seed));
    creator::create(&shared, &mut client, (LOAD, &[]), 2).await;
    let (_, node) = machine.node().context("the node is down")?;
    let first = node.partitions().get(LOAD, 0).context("partition 0 is not open")?;
    let second = node.partitions().get(LOAD, 1).context("partition 1 is not open")?;
    let partition_data = vec![one_record(&shared, 0)?, one_record(&shared, 1)?];
    let topic_data = vec![TopicProduceData { name: LOAD.into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: REQUEST_TIMEOUT_MS, topic_data, ..Default::default() };

    let first_switch = first.announce_switch().await;
    let switches = async {
        sleep(SWITCH_TIME).await;
        ensure!(first.log_end_offset() == 0, "the broker appended to a log during its switch");
        let second_switch = second.announce_switch().await;
        drop(first_switch);
        Ok(second_switch)
    };
    let (response, second_switch) =
        tokio::join!(client.request_within(2 * SWITCH_TIME, 1, &request, PRODUCE), switches);
    drop(second_switch?);

    let response = response.context("the request waits for a switch that began after it")?;
    let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let codes: Vec<_> = results.map(|result| result.error_code).collect();
    ensure!(codes == [0, 0], "the request got the error codes {codes:?}");
    shared.working.set(0);
    Ok(())
}

fn one_record(shared: &Shared, index: i32) -> anyhow::Result<PartitionProduceData> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: shared.env.wall_ms(), ..NewRecord::default() })?;
    Ok(PartitionProduceData { index, records: Some(builder.build()?.into()) })
}
