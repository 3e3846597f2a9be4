//! Creates the load topic, then keeps creating other topics.

use std::rc::Rc;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use goatq_protocol::message::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use goatq_protocol::wire::Request;
use rand::RngExt;

use super::client::Client;
use super::{BEST_EFFORT_TOPIC, LOAD, PARTITIONS, Shared, TXN_TOPIC, Task, random_sleep};

const CREATE_TOPICS: i16 = 7;
const CREATE_PARTITIONS: i16 = 3;
const DELETE_TOPICS: i16 = 6;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::new(&shared, task.rng);
    while shared.is_aging.get() {
        random_sleep(&mut client.rng, 100).await;
    }
    create(&shared, &mut client, (LOAD, &shared.config.load_configs), PARTITIONS).await;
    if shared.config.extra_clients {
        create(&shared, &mut client, (BEST_EFFORT_TOPIC, &[]), 1).await;
        let mut configs = shared.config.load_configs.clone();
        configs.retain(|(name, _)| *name != "durability");
        create(&shared, &mut client, (TXN_TOPIC, &configs), PARTITIONS).await;
    }
    shared.ready.set(true);
    let mut number = 0;
    loop {
        let last = shared.draining();
        number += 1;
        create(&shared, &mut client, (&format!("other-{number}"), &[]), 1).await;
        if last {
            return;
        }
        if shared.config.extra_clients {
            let earlier = format!("other-{}", client.rng.random_range(1..=number));
            match client.rng.random_range(0..4) {
                0 => delete(&shared, &mut client, &earlier).await,
                1 => add_partition(&shared, &mut client, &earlier).await,
                _ => {}
            }
        }
        random_sleep(&mut client.rng, 1_500).await;
    }
}

/// Retries until the topic exists.
pub async fn create(
    shared: &Shared,
    client: &mut Client,
    (name, configs): (&str, &[(&'static str, String)]),
    partitions: i32,
) {
    let config = |(name, value): &(&str, String)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some(value.as_str().into()),
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: shared.config.replication,
        configs: configs.iter().map(config).collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..CreateTopicsRequest::default() };
    retry_until(client, &request, CREATE_TOPICS, |node, response| {
        let result = response.and_then(|response| response.topics.into_iter().next());
        let code = result.as_ref().and_then(|result| ErrorCode::from_code(result.error_code));
        let mut history = shared.history.borrow_mut();
        history.trace.note(shared.now(), format_args!("create {name} at {node}: {code:?}"));
        match (code, result) {
            (Some(ErrorCode::None), Some(result)) => {
                history.topics.insert(name.to_owned(), result.topic_id);
                true
            }
            // An earlier attempt succeeded, but its response was lost.
            (Some(ErrorCode::TopicAlreadyExists), _) => true,
            // The outcome is unknown: as in Kafka, the topic may still be created.
            (None | Some(ErrorCode::RequestTimedOut), _) => {
                history.in_doubt_topics.insert(name.to_owned());
                false
            }
            (Some(_), _) => false,
        }
    })
    .await;
}

/// Sends the request to random nodes until `is_done` accepts the result.
pub async fn retry_until<R: Request>(
    client: &mut Client,
    request: &R,
    version: i16,
    is_done: impl Fn(i32, Option<R::Response>) -> bool,
) {
    loop {
        let node = client.random_node();
        let response = client.request(node, request, version).await.ok();
        if is_done(node, response) {
            return;
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

/// Retries until the topic is deleted.
async fn delete(shared: &Shared, client: &mut Client, name: &str) {
    {
        // From now on the topic may be missing.
        let mut history = shared.history.borrow_mut();
        history.topics.remove(name);
        history.partition_counts.remove(name);
    }
    let topic = DeleteTopicState { name: Some(name.into()), ..DeleteTopicState::default() };
    let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..DeleteTopicsRequest::default() };
    retry_until(client, &request, DELETE_TOPICS, |node, response| {
        let result = response.and_then(|response| response.responses.into_iter().next());
        let code = result.and_then(|result| ErrorCode::from_code(result.error_code));
        let mut history = shared.history.borrow_mut();
        history.trace.note(shared.now(), format_args!("delete {name} at {node}: {code:?}"));
        let is_gone = matches!(code, Some(ErrorCode::None | ErrorCode::UnknownTopicOrPartition));
        // A creation request that timed out may still take effect.
        if is_gone && !history.in_doubt_topics.contains(name) {
            history.deleted_topics.insert(name.to_owned());
        }
        is_gone
    })
    .await;
}

/// Retries until the topic has a second partition, if the topic exists.
async fn add_partition(shared: &Shared, client: &mut Client, name: &str) {
    const COUNT: u8 = 2;
    if !shared.history.borrow().topics.contains_key(name) {
        return;
    }
    let topic = CreatePartitionsTopic { name: name.into(), count: COUNT.into(), assignments: None };
    let request =
        CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1_000, ..CreatePartitionsRequest::default() };
    retry_until(client, &request, CREATE_PARTITIONS, |node, response| {
        let result = response.and_then(|response| response.results.into_iter().next());
        let code = result.and_then(|result| ErrorCode::from_code(result.error_code));
        let mut history = shared.history.borrow_mut();
        history.trace.note(shared.now(), format_args!("grow {name} at {node}: {code:?}"));
        // INVALID_PARTITIONS means that an earlier attempt succeeded, but its response was lost.
        let has_grown = matches!(code, Some(ErrorCode::None | ErrorCode::InvalidPartitions));
        if has_grown {
            history.partition_counts.insert(name.to_owned(), COUNT.into());
        }
        has_grown
    })
    .await;
}
