//! `goatq cluster`: status, balancing, broker draining and unclean elections. Uses the Kafka protocol like any other
//! client.

mod balance;
mod connection;
mod rebalance;
mod recover;
mod report;
mod status;
mod unclean;
mod upgrade;

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumRequestPartition, DescribeQuorumRequestTopic,
};
use goatq_protocol::message::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeQuorumRequest, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, MetadataRequest, MetadataResponse,
};

use connection::Connection;

/// Timeout sent in admin requests, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// The cluster to connect to.
#[derive(Debug, Args)]
pub(super) struct Server {
    /// Comma-separated brokers as host:port. The first reachable one is used.
    #[arg(long, short, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    bootstrap_server: String,
}

/// Cluster administration commands.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Show nodes, leaders, the quorum, and partitions that are offline, under-replicated or being reassigned.
    Status {
        #[command(flatten)]
        server: Server,
        /// Print JSON instead of a table.
        #[arg(long)]
        json: bool,
    },
    /// Rebuild a lost metadata quorum from this stopped node. Takes the node's own configuration.
    Recover(recover::Recover),
    /// List partitions with no eligible leader. With --elect, run an unclean election (may lose data).
    Unclean {
        /// Limit to this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Run an unclean election for each listed partition. Records beyond the new leader's log end offset are lost.
        #[arg(long)]
        elect: bool,
        #[command(flatten)]
        server: Server,
    },
    /// Balance replicas, disk usage and leaders across brokers now, without waiting for the automatic balancer.
    Balance {
        #[command(flatten)]
        server: Server,
        /// Print the planned moves and their reasons without applying them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Move all replicas off a live or dead broker and stop assigning it new ones.
    Drain {
        /// Id of the broker.
        broker: i32,
        #[command(flatten)]
        server: Server,
        /// Print the planned moves without applying them.
        #[arg(long)]
        dry_run: bool,
        /// Return immediately and let the active controller move the replicas (see balancer.mode).
        #[arg(long, conflicts_with = "dry_run")]
        no_wait: bool,
        /// Cancel the drain, so the broker can be assigned replicas again.
        #[arg(long, conflicts_with_all = ["dry_run", "no_wait"])]
        undo: bool,
    },
    /// Raise the format level after all nodes were upgraded. Older releases cannot run in the cluster afterwards.
    Upgrade(upgrade::Upgrade),
}

/// Runs a command.
pub(super) fn run(command: &ClusterCommand) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        match command {
            ClusterCommand::Status { server, json } => status::run(server, *json).await,
            ClusterCommand::Recover(arguments) => recover::run(arguments).await,
            ClusterCommand::Balance { server, dry_run } => rebalance::balance(server, *dry_run).await,
            ClusterCommand::Drain { broker, server, undo: true, .. } => rebalance::undo(server, *broker).await,
            ClusterCommand::Drain { broker, server, dry_run: true, .. } => {
                rebalance::drain_dry_run(server, *broker).await
            }
            ClusterCommand::Drain { broker, server, no_wait, .. } => rebalance::drain(server, *broker, !no_wait).await,
            ClusterCommand::Upgrade(arguments) => upgrade::run(arguments).await,
            ClusterCommand::Unclean { topic, elect, server } => {
                let mut connection = Connection::open(&server.bootstrap_server).await?;
                unclean::run(&mut connection, topic.as_deref(), *elect).await
            }
        }
    })
}

/// Converts a non-zero response error code into an error.
fn check_error(code: i16, message: Option<&str>) -> anyhow::Result<()> {
    if code == ErrorCode::None.code() {
        return Ok(());
    }
    let name = ErrorCode::from_code(code).map_or("unknown error", |code| code.name());
    bail!("{name} ({code}): {}", message.unwrap_or("no error message"))
}

async fn metadata(connection: &mut Connection) -> anyhow::Result<MetadataResponse> {
    let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..MetadataRequest::default() };
    connection.send(&request, 12).await
}

async fn quorum(connection: &mut Connection) -> anyhow::Result<DescribeQuorumPartition> {
    let partitions = vec![DescribeQuorumRequestPartition { partition_index: 0 }];
    let topics = vec![DescribeQuorumRequestTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let response = connection.send(&DescribeQuorumRequest { topics }, 2).await?;
    check_error(response.error_code, response.error_message.as_deref())?;
    let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    partition.context("the DescribeQuorum response contains no partition")
}

/// Describes all brokers, including fenced ones.
async fn brokers(connection: &mut Connection) -> anyhow::Result<DescribeClusterResponse> {
    let all = DescribeClusterRequest { include_fenced_brokers: true, ..DescribeClusterRequest::default() };
    let cluster = connection.send(&all, 2).await?;
    check_error(cluster.error_code, cluster.error_message.as_deref())?;
    Ok(cluster)
}

/// Lists the ongoing partition reassignments.
async fn reassignments(connection: &mut Connection) -> anyhow::Result<ListPartitionReassignmentsResponse> {
    let reassignments = ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: None };
    let reassignments = connection.send(&reassignments, 0).await?;
    check_error(reassignments.error_code, reassignments.error_message.as_deref())?;
    Ok(reassignments)
}
