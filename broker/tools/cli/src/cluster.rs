//! `goatq cluster`: health, configs, replica placement and membership. The commands use the Kafka protocol like any
//! other client.

mod acknowledge;
mod bundle;
mod clients;
mod configs;
mod maintenance;
mod members;
mod partitions;
mod rebalance;
mod report;
mod secrets;
pub mod status;
mod store;
mod unclean;
mod upgrade;
mod verify;

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use goatq_protocol::message::add_raft_voter::Listener;
pub(crate) use partitions::wait_for_moves;

use super::connect::{ClientArgs, Remote};
use super::exit;
use goatq_admin::Admin;
use goatq_admin::doctor::CHECKS;

/// How long `wait` and `unregister` wait without `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(300);

/// Cluster administration commands.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show nodes, leaders, the quorum, and partitions that are offline, under-replicated or being reassigned.
    Status(ClientArgs),
    /// Find risks to data and availability, and print their remedies.
    Doctor {
        /// Comma-separated checks whose findings to leave out.
        #[arg(long, value_name = "CHECK", value_delimiter = ',', value_parser = CHECKS)]
        ignore: Vec<String>,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Measure which clients cause the traffic: bytes, requests, errors and throttled time.
    Top(Box<clients::Top>),
    /// List the clients' open connections, with their software and its version.
    Connections(clients::Connections),
    /// Read all replicas now, compare them, and wait until any damage is repaired.
    Verify(verify::Verify),
    /// Give up damaged records of which no replica has a copy, so that consumers can go on.
    SkipLost(verify::SkipLost),
    /// Clear the reports of possible losses that doctor and verify show. Deletes no record.
    AcknowledgeLoss(acknowledge::AcknowledgeLoss),
    /// Keep one broker's version of a partition wherever its replicas differ with no majority.
    PickReplica(verify::PickReplica),
    /// Compare records, offsets, configs and access with Kafka, another cluster or a backup. Exits with 7 if they differ.
    Compare(Box<super::backup::compare::Compare>),
    /// Wait until the cluster is ready, for five minutes unless --wait says otherwise.
    Wait {
        /// The number of brokers that must be up.
        #[arg(long, value_name = "N", default_value_t = 1)]
        brokers: usize,
        /// Also wait until every partition has a leader, all replicas are in sync and all voters respond.
        #[arg(long)]
        healthy: bool,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Show and change the dynamic configs of brokers and groups.
    Config(Remote<configs::ConfigCommand>),
    /// Balance replicas, disk usage and leaders across brokers now, without waiting for the automatic balancer.
    Balance {
        /// Print the planned moves and their reasons without applying them.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Move partitions to the given brokers or log directory.
    Move(partitions::Move),
    /// Return each partition's leadership to its first replica.
    ElectLeaders(ClientArgs),
    /// Move all replicas off live or dead brokers and stop assigning them new ones.
    Drain(rebalance::Drain),
    /// Move leaderships off brokers, and keep their replicas in place however long they are down.
    Maintenance(maintenance::Maintenance),
    /// Write the cluster's state and configs to a file for a support request, without secrets or records.
    #[command(alias = "bundle")]
    SupportBundle(bundle::Bundle),
    /// Remove drained brokers from the cluster once they have stopped.
    Unregister {
        #[command(flatten)]
        brokers: members::Brokers,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Give a running controller a vote in the metadata quorum.
    AddVoter {
        /// Id of the node.
        id: i32,
        /// Its controller listener, such as CONTROLLER://10.0.0.4:9093.
        #[arg(value_parser = members::listener)]
        listener: Listener,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Take a controller's vote away.
    RemoveVoter {
        /// Id of the node.
        id: i32,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Abort the hanging transactions that doctor found in a topic.
    #[command(alias = "abort-transaction")]
    AbortTransactions {
        /// Name of the topic.
        topic: String,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// List partitions with no eligible leader. With --elect, run an unclean election (may lose data).
    Unclean {
        /// Limit to this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Run an unclean election for each listed partition. Records beyond the new leader's log end offset are lost.
        #[arg(long)]
        elect: bool,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Make the object store of tiered storage this cluster's own, after a copy, a rollback, a recovery or a move.
    ClaimStore(store::ClaimStore),
    /// Encrypt the secrets in the metadata with the first of `secrets.encryption.keys`.
    EncryptSecrets(ClientArgs),
    /// Raise the format level after all nodes were upgraded. Older releases cannot run in the cluster afterwards.
    Upgrade(upgrade::Upgrade),
}

/// Runs a command.
pub fn run(command: &ClusterCommand) -> anyhow::Result<ExitCode> {
    use ClusterCommand as Command;
    match command {
        Command::Status(args) => pass_or_fail(args, async |admin| status::run(admin, args).await),
        Command::Doctor { ignore, args } => args.run(async |admin| status::doctor(admin, args, ignore).await),
        Command::Top(command) => command.args.run(async |admin| command.run(admin).await),
        Command::Connections(command) => command.args.run(async |admin| command.run(admin).await),
        Command::Verify(command) => command.args.run(async |admin| command.run(admin).await),
        Command::SkipLost(command) => command.args.run(async |admin| command.run(admin).await),
        Command::AcknowledgeLoss(command) => command.args.run(async |admin| command.run(admin).await),
        Command::PickReplica(command) => command.args.run(async |admin| command.run(admin).await),
        Command::Compare(command) => command.args.accepting_old_kafka().run(async |admin| command.run(admin).await),
        Command::Wait { brokers, healthy, args } => {
            let mut args = args.clone();
            args.wait.get_or_insert(DEFAULT_WAIT);
            args.run(async |admin| status::wait(admin, &args, *brokers, *healthy).await)
        }
        Command::Config(remote) => remote.run(configs::run),
        Command::Balance { dry_run, args } => {
            pass_or_fail(args, async |admin| rebalance::balance(admin, args, *dry_run).await)
        }
        Command::Move(command) => command.args.run(async |admin| command.run(admin).await),
        Command::ElectLeaders(args) => args.run(async |admin| partitions::elect_leaders(admin, args).await),
        Command::Drain(command) => pass_or_fail(&command.args, async |admin| command.run(admin).await),
        Command::Maintenance(command) => command.args.run(async |admin| command.run(admin).await),
        Command::SupportBundle(command) => command.args.run(async |admin| command.run(admin).await),
        Command::Unregister { brokers, args } => {
            args.run(async |admin| members::run_unregister(admin, args, brokers).await)
        }
        Command::AddVoter { id, listener, args } => {
            args.run(async |admin| members::add_voter(admin, args, *id, listener).await)
        }
        Command::RemoveVoter { id, args } => args.run(async |admin| members::remove_voter(admin, args, *id).await),
        Command::AbortTransactions { topic, args } => {
            args.run(async |admin| partitions::abort_transactions(admin, args, topic).await)
        }
        Command::Unclean { topic, elect, args } => pass_or_fail(args, async |admin| {
            if *elect {
                args.check_target()?;
            }
            unclean::run(admin, args, topic.as_deref(), *elect).await
        }),
        Command::ClaimStore(command) => command.args.run(async |admin| command.run(admin).await),
        Command::EncryptSecrets(args) => args.run(async |admin| secrets::encrypt(admin, args).await),
        Command::Upgrade(command) => command.args.run(async |admin| command.run(admin).await),
    }
}

/// Runs a command that exits with 1 on any failure, which scripts rely on.
fn pass_or_fail(
    args: &ClientArgs,
    command: impl AsyncFnOnce(&Admin) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    args.run(command).map(|code| exit::success_if(code == ExitCode::SUCCESS))
}
