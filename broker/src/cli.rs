//! The `goatq` command line.
//!
//! With no subcommand it starts a node. The defaults need no config file: it listens on `127.0.0.1:9092` and stores
//! data in `./goatq-data`.

mod config;
mod dev;
mod dump;
mod load;
mod logging;
mod recover;
mod serve;
mod version;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand};
use goatq_cli::exit::format_error_chain;
use goatq_cli::{
    acl, audit, backup, cluster, connect, execute, group, guardrail, mirror, output, profile, queue, quota, role,
    running_config, schema, signals, team, topic, transaction, user, whoami,
};

/// A log broker that speaks the Kafka protocol.
#[derive(Debug, Parser)]
#[command(name = "goatq", version = version::text(), about, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    settings: SettingsArgs,
}

/// Configuration sources in addition to the environment (`GOATQ_LOG_DIRS` for `log.dirs`, and so on).
#[derive(Debug, Clone, Args, Default)]
struct SettingsArgs {
    /// Configuration file: YAML (.yaml, .yml), anything else is read as server.properties [env: GOATQ_CONFIG]
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set one config key, overriding the file and the environment.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Apply the container image's defaults to unset keys. They open unauthenticated listeners on all interfaces.
    #[arg(long, value_name = "ROOT", num_args = 0..=1, require_equals = true, default_missing_value = "/")]
    image_defaults: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node (the default command).
    Serve(SettingsArgs),
    /// Run a local cluster for development.
    Dev(dev::Dev),
    #[command(hide = true)]
    DevNode(SettingsArgs),
    #[command(hide = true)]
    JobGuard,
    /// Manage topics, and produce and consume records.
    #[command(alias = "topics")]
    Topic(connect::Remote<topic::TopicCommand>),
    /// Inspect and manage consumer, share and Streams groups.
    #[command(alias = "groups")]
    Group(connect::Remote<group::GroupCommand>),
    /// Manage work queues, and redrive their dead letters.
    #[command(alias = "queues")]
    Queue(Box<connect::Remote<queue::QueueCommand>>),
    /// Manage the subjects and schemas of the schema registry.
    #[command(alias = "schemas")]
    Schema(Box<connect::Remote<schema::SchemaCommand>>),
    /// Manage SCRAM users.
    #[command(alias = "users")]
    User(connect::Remote<user::UserCommand>),
    /// Manage access control lists.
    #[command(alias = "acls")]
    Acl(Box<connect::Remote<acl::AclCommand>>),
    /// Manage the members of roles, which ACLs name as Role:NAME.
    #[command(alias = "roles")]
    Role(connect::Remote<role::RoleCommand>),
    /// Give a team all rights on the names with its prefix.
    #[command(alias = "teams")]
    Team(connect::Remote<team::TeamCommand>),
    /// Show your principal, roles, rights and quotas, and the guardrails that bind you.
    Whoami(whoami::Whoami),
    /// Search the audit trail: who changed what, and when.
    Audit(Box<audit::Audit>),
    /// Back up a cluster to a directory or bucket, and restore it.
    #[command(alias = "backups")]
    Backup(Box<backup::Backup>),
    /// Copy a Kafka or goatQ cluster with the same offsets, to migrate or as a standby.
    #[command(alias = "mirrors")]
    Mirror(connect::Remote<mirror::MirrorCommand>),
    /// Manage client quotas.
    #[command(alias = "quotas")]
    Quota(connect::Remote<quota::QuotaCommand>),
    /// Bound the replicas, partitions and retention of the topics that users create.
    #[command(alias = "guardrails")]
    Guardrail(Box<connect::Remote<guardrail::GuardrailCommand>>),
    /// List, describe and abort transactions.
    #[command(aliases = ["transactions", "txn"])]
    Transaction(connect::Remote<transaction::TransactionCommand>),
    /// Save the addresses and credentials of clusters under names.
    #[command(alias = "profiles")]
    Profile(connect::Remote<profile::ProfileCommand>),
    /// Check or explain configuration, or show that of running brokers.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Inspect and manage a running cluster.
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Inspect log files.
    Log {
        #[command(subcommand)]
        command: LogCommand,
    },
    /// Print a shell completion script.
    Completions {
        /// The shell that will load the script.
        shell: clap_complete::Shell,
    },
    /// Print the version and the commit.
    Version,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    #[command(flatten)]
    Remote(cluster::ClusterCommand),
    /// Rebuild a lost metadata quorum from this stopped node. Takes the node's own configuration.
    Recover(recover::Recover),
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Validate a configuration and print the keys it sets.
    Check {
        /// Configuration file, as for --config.
        file: Option<PathBuf>,
        /// Skip the checks of this host's directories, addresses, key stores and JAAS file.
        #[arg(long)]
        offline: bool,
        #[command(flatten)]
        settings: SettingsArgs,
    },
    /// Show the configuration of running brokers, and where each value comes from.
    Show(running_config::Show),
    /// List every supported key with its default.
    List {
        /// Print the full reference as Markdown, including ignored and unsupported keys.
        #[arg(long)]
        markdown: bool,
    },
    /// Describe a broker, topic or group config key. With no key, list them all.
    Explain {
        /// Name of the key.
        key: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
enum LogCommand {
    /// Print segments, indexes, snapshots and checkpoints in readable form.
    Dump {
        /// Files: .log, .index, .timeindex, .txnindex, .snapshot, checkpoints.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Print individual records as well as batch headers.
        #[arg(long)]
        records: bool,
    },
}

/// Parses and runs the command line, printing errors to standard error. The binary was built from `commit`.
pub fn main(commit: Option<&'static str>) -> ExitCode {
    if let Some(id) = commit {
        version::set_commit(id);
    }
    let cli = Cli::parse_from(connect::with_flags_last(std::env::args_os().collect()));
    // `dev` handles the signals itself, because it must stop its nodes.
    if !matches!(cli.command, Some(Command::Dev(_)))
        && let Err(error) = signals::handle_as_init()
    {
        eprintln!("goatq: cannot handle SIGTERM and SIGINT: {error}");
        return ExitCode::FAILURE;
    }
    let result = match cli.command {
        None => serve::run(&cli.settings),
        Some(Command::Serve(settings)) => serve::run(&settings),
        Some(Command::Config { command: ConfigCommand::Check { file, offline, settings } }) => {
            config::check(file, offline, settings)
        }
        Some(Command::Dev(arguments)) => dev::run(&arguments),
        Some(Command::DevNode(settings)) => dev::run_node(&settings),
        Some(Command::JobGuard) => queue::guard::run(),
        Some(Command::Topic(remote)) => execute::topic(&remote),
        Some(Command::Group(remote)) => execute::group(&remote),
        Some(Command::Queue(remote)) => execute::queue(&remote),
        Some(Command::Schema(remote)) => execute::schema(&remote),
        Some(Command::User(remote)) => execute::user(&remote),
        Some(Command::Acl(remote)) => execute::acl(&remote),
        Some(Command::Role(remote)) => execute::role(&remote),
        Some(Command::Team(remote)) => execute::team(&remote),
        Some(Command::Audit(command)) => command.run(),
        Some(Command::Whoami(command)) => command.run(),
        Some(Command::Backup(arguments)) => backup::run(&arguments),
        Some(Command::Mirror(remote)) => execute::mirror(&remote),
        Some(Command::Guardrail(remote)) => execute::guardrail(&remote),
        Some(Command::Quota(remote)) => execute::quota(&remote),
        Some(Command::Transaction(remote)) => execute::transaction(&remote),
        Some(Command::Profile(remote)) => remote.run_locally(profile::run),
        Some(Command::Config { command: ConfigCommand::Show(command) }) => command.run(),
        Some(Command::Cluster { command: ClusterCommand::Remote(command) }) => cluster::run(&command),
        Some(Command::Cluster { command: ClusterCommand::Recover(arguments) }) => recover::run(&arguments),
        Some(Command::Config { command: ConfigCommand::List { markdown: false } }) => config::explain(None),
        Some(Command::Config { command: ConfigCommand::List { markdown: true } }) => {
            config::print_markdown();
            Ok(ExitCode::SUCCESS)
        }
        Some(Command::Config { command: ConfigCommand::Explain { key } }) => config::explain(key.as_deref()),
        Some(Command::Log { command: LogCommand::Dump { files, records } }) => dump::run(&files, records),
        Some(Command::Completions { shell }) => {
            // The generator panics on a write error, so it writes to memory.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "goatq", &mut script);
            print!("{}", String::from_utf8_lossy(&script));
            Ok(ExitCode::SUCCESS)
        }
        Some(Command::Version) => {
            println!("goatq {}", version::text());
            Ok(ExitCode::SUCCESS)
        }
    };
    result.and_then(|status| output::check().map(|()| status)).unwrap_or_else(|error| {
        eprintln!("goatq: {}", format_error_chain(&error));
        ExitCode::FAILURE
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cli_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_reference_lists_every_command() {
        let page = include_str!("../../docs/reference/cli.md");
        let table = page.split("\n## ").next().unwrap();
        let names = |cell: &str| -> Vec<String> {
            cell.split('`').skip(1).step_by(2).flat_map(|code| code.split(' ')).map(str::to_owned).collect()
        };
        let cells = table.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" | "));
        let rows: Vec<_> = cells.map(|(commands, subcommands)| (names(commands), names(subcommands))).collect();
        let visible = |command: &clap::Command| -> Vec<_> {
            command.get_subcommands().filter(|it| !it.is_hide_set()).cloned().collect()
        };
        for command in visible(&Cli::command()) {
            let name = command.get_name().to_owned();
            let row = rows.iter().find(|(commands, _)| commands.contains(&name));
            let (_, listed) = row.unwrap_or_else(|| panic!("no row for `{name}`"));
            for subcommand in visible(&command).iter().map(|it| it.get_name().to_owned()) {
                assert!(listed.contains(&subcommand), "the row of `{name}` lacks `{subcommand}`");
            }
        }
    }
}
