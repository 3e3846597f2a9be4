//! The light load of a run with lasting faults: a producer for each partition, and config changes through each broker.
//! When the faults have ended, consumers read everything.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use goatq_protocol::message::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use goatq_traffic::client::Client;
use goatq_traffic::{
    ClientFuture, LOAD, PARTITIONS, Shared, Task, consumer, creator, load_partitions, producer, random_sleep,
};

const INCREMENTAL_ALTER_CONFIGS: i16 = 1;
const TOPIC_RESOURCE: i8 = 2;
/// Leaves time for the several round trips of a forwarded change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(4);
const CHANGE_INTERVAL: Duration = Duration::from_secs(2);

/// When each broker last confirmed a metadata change.
pub(crate) type Changes = Rc<RefCell<BTreeMap<i32, Duration>>>;

/// Returns the clients. Start them once every broker can take replicas.
pub(crate) fn clients(shared: &Rc<Shared>, changes: &Changes) -> Vec<ClientFuture> {
    let mut seeds = StdRng::seed_from_u64(shared.seed);
    let mut rng = || StdRng::seed_from_u64(seeds.random());
    let mut clients: Vec<ClientFuture> = vec![Box::pin(create_topic(shared.clone(), rng()))];
    for partition in load_partitions() {
        let task = Task { number: 0, partition: partition.clone(), rng: rng() };
        clients.push(Box::pin(producer::run(shared.clone(), task)));
        clients.push(Box::pin(consume_at_the_end(shared.clone(), Task { number: 0, partition, rng: rng() })));
    }
    for node in &shared.config.nodes {
        clients.push(Box::pin(change_configs(shared.clone(), *node, changes.clone(), rng())));
    }
    shared.producing.set(PARTITIONS.unsigned_abs());
    clients
}

async fn create_topic(shared: Rc<Shared>, rng: StdRng) {
    creator::create(&shared, &mut Client::new(&shared, rng), (LOAD, &[]), PARTITIONS).await;
    shared.ready.set(true);
}

async fn consume_at_the_end(shared: Rc<Shared>, mut task: Task) {
    while !shared.draining() {
        random_sleep(&mut task.rng, 1_000).await;
    }
    consumer::run(shared, task).await;
}

async fn change_configs(shared: Rc<Shared>, node: i32, changes: Changes, rng: StdRng) {
    let mut client = Client::once_ready(&shared, rng).await;
    while !shared.draining() {
        // A new value each time, so that the controller must write a record. It has no effect without compaction.
        let value = client.rng.random::<u32>().to_string();
        let config = AlterableConfig {
            name: "delete.retention.ms".into(),
            value: Some(value.into()),
            ..AlterableConfig::default()
        };
        let resource =
            AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: LOAD.into(), configs: vec![config] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response = client.request_within(CHANGE_TIMEOUT, node, &request, INCREMENTAL_ALTER_CONFIGS).await;
        let code = response.ok().and_then(|response| response.responses.first().map(|result| result.error_code));
        shared.history.borrow_mut().trace.note(shared.now(), format_args!("change at {node}: {code:?}"));
        if code == Some(0) {
            changes.borrow_mut().insert(node, shared.now());
            tokio::time::sleep(CHANGE_INTERVAL).await;
        }
        random_sleep(&mut client.rng, 500).await;
    }
}
