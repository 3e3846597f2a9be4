//! `goatq cluster balance` and `goatq cluster drain`, using the same planner as the controller's balancer.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use goatq_controller::balance::{DRAIN, Goals, Limits, Load, Plan, ReplicaChange, plan};
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::elect_leaders::TopicPartitions;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{
    DescribeConfigsRequest, DescribeLogDirsRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest,
};

use super::balance::{ClusterResponses, reassignment};
use super::connection::Connection;
use super::{Server, TIMEOUT_MS, brokers, check_error, metadata, reassignments};

/// Interval between checks on reassignment progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The broker config resource type.
const BROKER: i8 = 4;
/// IncrementalAlterConfigs operations on list values.
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Balances the cluster.
pub(super) async fn balance(server: &Server, dry_run: bool) -> anyhow::Result<ExitCode> {
    let mut connection = Connection::open(&server.bootstrap_server).await?;
    if dry_run {
        let load = fetch_load(&mut connection, None).await?;
        return Ok(print_plan(&plan(&load, Goals::Even, &Limits::UNBOUNDED)));
    }
    let stuck = rebalance_until_done(&mut connection, Goals::Even).await?;
    Ok(if stuck == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the moves that draining a broker would make.
pub(super) async fn drain_dry_run(server: &Server, broker: i32) -> anyhow::Result<ExitCode> {
    let mut connection = Connection::open(&server.bootstrap_server).await?;
    let load = fetch_load(&mut connection, Some(broker)).await?;
    Ok(print_plan(&plan(&load, Goals::Repair, &Limits::UNBOUNDED)))
}

/// Drains a broker. It stops receiving new replicas immediately.
pub(super) async fn drain(server: &Server, broker: i32, wait: bool) -> anyhow::Result<ExitCode> {
    let mut connection = Connection::open(&server.bootstrap_server).await?;
    set_drained(&mut connection, broker, APPEND).await?;
    if !wait {
        println!(
            "broker {broker} is marked for draining and gets no new replicas; run goatq cluster status to follow \
         progress"
        );
        return Ok(ExitCode::SUCCESS);
    }
    rebalance_until_done(&mut connection, Goals::Repair).await?;
    let load = fetch_load(&mut connection, None).await?;
    let remaining = load.partitions.iter().filter(|partition| partition.replicas.contains(&broker)).count();
    println!("broker {broker} has {remaining} replicas");
    Ok(if remaining == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Cancels a drain, so the broker can be assigned replicas again.
pub(super) async fn undo(server: &Server, broker: i32) -> anyhow::Result<ExitCode> {
    let mut connection = Connection::open(&server.bootstrap_server).await?;
    set_drained(&mut connection, broker, SUBTRACT).await?;
    println!("broker {broker} can be assigned replicas again; run goatq cluster balance to move some to it now");
    Ok(ExitCode::SUCCESS)
}

/// Plans and applies changes until none remain, allowing for concurrent reassignments from other sources. Returns the
/// number of partitions that cannot be moved.
async fn rebalance_until_done(connection: &mut Connection, goals: Goals) -> anyhow::Result<usize> {
    let mut reassigned = 0;
    loop {
        let load = fetch_load(connection, None).await?;
        let plan = plan(&load, goals, &Limits::default());
        if plan.changes.is_empty() && !load.is_moving() {
            print_stuck(&plan);
            println!("{reassigned} partitions reassigned, {} cannot be moved", plan.stuck.len());
            return Ok(plan.stuck.len());
        }
        plan.changes.iter().for_each(print_change);
        reassigned += plan.changes.len();
        if !plan.changes.is_empty() {
            change(connection, &plan.changes).await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fetches the current cluster load, treating `drained` as an additional draining broker.
async fn fetch_load(connection: &mut Connection, drained: Option<i32>) -> anyhow::Result<Load> {
    let cluster = brokers(connection).await?;
    let mut directories = BTreeMap::new();
    for broker in cluster.brokers.iter().filter(|broker| !broker.is_fenced) {
        // Skip unreachable brokers: replica and leader counts can be balanced without partition sizes.
        let address = format!("{}:{}", broker.host, broker.port);
        let Ok(mut broker_connection) = Connection::open(&address).await else { continue };
        if let Ok(response) = broker_connection.send(&DescribeLogDirsRequest { topics: None }, 5).await {
            directories.insert(broker.broker_id, response.results);
        }
    }
    let mut all_drained = all_drained(connection).await?;
    all_drained.extend(drained);
    let (moving, metadata) = (reassignments(connection).await?, metadata(connection).await?);
    Ok(ClusterResponses { cluster, metadata, reassignments: moving, directories, drained: all_drained }.load())
}

async fn all_drained(connection: &mut Connection) -> anyhow::Result<BTreeSet<i32>> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        configuration_keys: Some(vec![DRAIN.into()]),
        ..DescribeConfigsResource::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    let response = connection.send(&request, 4).await?;
    let mut drained = BTreeSet::new();
    for result in &response.results {
        check_error(result.error_code, result.error_message.as_deref())?;
        let values = result.configs.iter().filter_map(|config| config.value.as_deref());
        drained.extend(values.flat_map(|value| value.split(',')).filter_map(|id| id.trim().parse::<i32>().ok()));
    }
    Ok(drained)
}

async fn set_drained(connection: &mut Connection, broker: i32, operation: i8) -> anyhow::Result<()> {
    let config =
        AlterableConfig { name: DRAIN.into(), config_operation: operation, value: Some(broker.to_string().into()) };
    let resource = AlterConfigsResource { resource_type: BROKER, resource_name: "".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    for response in connection.send(&request, 1).await?.responses {
        check_error(response.error_code, response.error_message.as_deref())?;
    }
    Ok(())
}

/// Submits the reassignments, and runs a preferred leader election for partitions whose replicas were only reordered.
async fn change(connection: &mut Connection, changes: &[ReplicaChange]) -> anyhow::Result<()> {
    let response = connection.send(&reassignment(changes), 1).await?;
    check_error(response.error_code, response.error_message.as_deref())?;
    for topic in &response.responses {
        for partition in &topic.partitions {
            let partition_name = || format!("{}-{}", topic.name, partition.partition_index);
            check_error(partition.error_code, partition.error_message.as_deref()).with_context(partition_name)?;
        }
    }
    let reordered = changes.iter().filter(|change| change.is_order());
    let partitions: Vec<TopicPartitions> = reordered
        .map(|change| TopicPartitions { topic: change.topic.clone(), partitions: vec![change.partition] })
        .collect();
    if !partitions.is_empty() {
        let request =
            ElectLeadersRequest { election_type: 0, topic_partitions: Some(partitions), timeout_ms: TIMEOUT_MS };
        let response = connection.send(&request, 2).await?;
        check_error(response.error_code, None)?;
    }
    Ok(())
}

fn print_plan(plan: &Plan) -> ExitCode {
    plan.changes.iter().for_each(print_change);
    print_stuck(plan);
    let moved = plan.changes.iter().filter(|change| !change.is_order());
    let bytes: u64 = moved.clone().map(|change| change.bytes).sum();
    let (changes, moves) = (plan.changes.len(), moved.count());
    println!(
        "{changes} partitions would change, {moves} of them would move ({} MiB), {} would stay",
        bytes >> 20,
        plan.stuck.len()
    );
    ExitCode::SUCCESS
}

fn print_change(change: &ReplicaChange) {
    println!("{}-{}: {:?} -> {:?}, {}", change.topic, change.partition, change.from, change.to, change.reason);
}

fn print_stuck(plan: &Plan) {
    for (topic, partition, reason) in &plan.stuck {
        println!(
            "{topic}-{partition}: stays in place although {reason}: no eligible broker is available, or the \
             partition has no leader"
        );
    }
}
