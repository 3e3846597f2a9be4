//! `goatq cluster recover`: rebuilds a lost metadata quorum from one stopped node.

use std::process::ExitCode;

use clap::Args;
use goatq_config::machine::Machine;
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::threads::workers::Workers;

use crate::cli::SettingsArgs;
use crate::cli::load::load;
use crate::cli::serve::node_options;
use crate::server::assembly::recover_quorum;

#[derive(Debug, Args)]
pub(super) struct Recover {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Rebuild the quorum. Without this flag, only print what may be lost.
    #[arg(long)]
    execute: bool,
    /// Go on although these brokers do not respond. One that has newer metadata cannot rejoin by itself.
    #[arg(long, value_name = "BROKERS", value_delimiter = ',')]
    without: Vec<i32>,
}

pub(super) fn run(args: &Recover) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(recover(args))
}

async fn recover(args: &Recover) -> anyhow::Result<ExitCode> {
    let options =
        node_options(load(&args.settings)?.settings, Machine::detect(), Workers::current(), Loggers::detached())?;
    let confirm = |report: &str| {
        println!("{report}");
        args.execute
    };
    recover_quorum(options, &args.without, confirm).await?;
    match args.execute {
        true => {
            println!("This node is now the only voter. Start it; the other voters regain their votes as they rejoin.");
            println!("If partitions stay offline, as after a crash of this node, run `goatq cluster unclean --elect`.");
        }
        false => println!("The quorum is unchanged. If the lost disks cannot be brought back, repeat with --execute."),
    }
    Ok(ExitCode::SUCCESS)
}
