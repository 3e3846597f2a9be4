//! `goatq topic`: the subcommands.

mod change;
mod consume;
mod data_types;
mod decode;
mod delete;
mod edits;
mod encode;
pub(crate) mod format;
mod json_input;
pub(crate) mod lines;
pub(crate) mod marks;
mod matching;
mod open_transactions;
pub(crate) mod produce;
mod resend;
mod show;
mod sources;
mod undelete;

use std::process::ExitCode;

use clap::Subcommand;

use super::connect::ClientArgs;
use goatq_admin::Admin;

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// List topics with their size and health.
    #[command(alias = "ls")]
    List(show::List),
    /// Create topics.
    Create(change::Create),
    /// Show the configs, partitions, replicas and offsets of topics.
    Describe(show::Describe),
    /// Change the configs, partition count or replication factor of topics.
    Alter(change::Alter),
    /// Delete topics with their records.
    #[command(alias = "rm")]
    Delete(delete::Delete),
    /// Bring back a deleted topic with its records, configs and group offsets. Without a topic, list the recoverable ones.
    Undelete(undelete::Undelete),
    /// Remove a deleted topic for good and free its space.
    Purge(undelete::Purge),
    /// Delete a topic's oldest records.
    Trim(change::Trim),
    /// Write one record per line of standard input.
    Produce(Box<produce::Produce>),
    /// Print the records of topics.
    Consume(Box<consume::Consume>),
    /// Send a stored record again, to its topic or another, with or without edits.
    Resend(Box<resend::Resend>),
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &TopicCommand) -> anyhow::Result<ExitCode> {
    match command {
        TopicCommand::List(command) => command.run(admin, args).await,
        TopicCommand::Describe(command) => command.run(admin, args).await,
        TopicCommand::Create(command) => command.run(admin, args).await,
        TopicCommand::Alter(command) => command.run(admin, args).await,
        TopicCommand::Delete(command) => command.run(admin, args).await,
        TopicCommand::Undelete(command) => command.run(admin, args).await,
        TopicCommand::Purge(command) => command.run(admin, args).await,
        TopicCommand::Trim(command) => command.run(admin, args).await,
        TopicCommand::Produce(command) => command.run(admin, args).await,
        TopicCommand::Consume(command) => command.run(admin, args).await,
        TopicCommand::Resend(command) => command.run(admin, args).await,
    }
}
