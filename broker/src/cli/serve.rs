//! `goatq serve`: one node in this process until a signal stops it.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use goatq_cli::exit::format_error_chain;
use goatq_cli::signals;
use goatq_config::listener::SecurityProtocol;
use goatq_config::machine::{Machine, raise_open_files};
use goatq_config::{LiveConfig, Settings};
use goatq_metadata::format::LATEST_FORMAT_LEVEL;
use goatq_net::Transport;
use goatq_runtime::clock::SystemClock;
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::outside::await_at_start;
use goatq_runtime::threads::workers::Workers;
use rand::TryRng;
use rand::rngs::SysRng;
use tokio_util::sync::CancellationToken;

use super::load::{Loaded, load};
use super::logging::LogWriter;
use super::{SettingsArgs, logging, version};
use crate::server::assembly::{NodeOptions, RunningNode};

/// How long a signal waits for a step of the start that cannot be interrupted, such as the recovery of logs.
const START_STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the node until it is signalled or fails. The exit code indicates whether the shutdown was clean.
///
/// A node prints only through [`logging`], because a write to standard error or output may block for good.
pub(super) fn run(args: &SettingsArgs) -> anyhow::Result<ExitCode> {
    let writer = LogWriter::of_process().context("failed to start the thread that writes the log")?;
    let exit_code = run_node(args, &writer).unwrap_or_else(|error| {
        writer.print_failure(format!("goatq: {}\n", format_error_chain(&error)));
        ExitCode::FAILURE
    });
    writer.flush();
    Ok(exit_code)
}

fn run_node(args: &SettingsArgs, writer: &LogWriter) -> anyhow::Result<ExitCode> {
    signals::set_limit(Some(START_STEP_TIMEOUT));
    let stop = signals::graceful_for_node().context("cannot handle signals")?;
    let loggers = logging::init(writer)?;
    // Raise the limit before detecting the machine, because the connection and open file limits derive from it.
    raise_open_files();
    // The main thread runs metadata, coordinators, background tasks and HTTP.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().thread_name("goatq").build()?;
    let args = args.clone();
    let read =
        await_at_start(Offload::Threads, "the configuration", move || anyhow::Ok((load(&args)?, Machine::detect())));
    let Some((loaded, machine)) = runtime.block_on(stop.run_until_cancelled(read)).transpose()? else {
        tracing::info!("stopped before the node had read its configuration");
        runtime.shutdown_background();
        return Ok(ExitCode::SUCCESS);
    };
    let Loaded { settings, warnings, file } = loaded;
    for warning in &warnings {
        tracing::warn!(key = warning.key, "{warning}");
    }
    // Resolve the thread count before spawning any threads.
    let config = LiveConfig::new(settings.clone(), machine.clone())?;
    tracing::info!(version = version::NUMBER, commit = version::commit(), "starting goatQ");
    // The spare threads sleep until num.network.threads is raised.
    let (workers, worker_threads) =
        Workers::start(config.max_network_threads()).context("failed to start the network threads")?;
    workers.set_limit(config.current().network.threads);
    let options = node_options(settings, machine, workers, loggers)?;
    runtime.spawn(goatq_runtime::threads::heap::run_timer());
    let exit_code = runtime.block_on(async {
        let Some(node) = RunningNode::start_until(options, stop.clone()).await? else {
            tracing::info!("stopped before the node had joined the cluster");
            return Ok(ExitCode::SUCCESS);
        };
        signals::set_limit(None);
        logging::report_drops(writer, &node.node().metrics, node.health().clone());
        if let Some(file) = file {
            tracing::info!(file = %file.display(), "loaded configuration file");
        }
        if !stop.is_cancelled() {
            logging::print_banner(banner(&node));
        }
        anyhow::Ok(serve(node, &stop).await)
    });
    worker_threads.join();
    runtime.shutdown_background();
    exit_code
}

/// The options of a node on this machine's real disk, network and clock.
pub(super) fn node_options(
    settings: Settings,
    machine: Machine,
    workers: Workers,
    loggers: Loggers,
) -> anyhow::Result<NodeOptions> {
    let mut seed = [0; 32];
    SysRng.try_fill_bytes(&mut seed).context("failed to get a random seed from the operating system")?;
    Ok(NodeOptions {
        settings,
        machine,
        clock: Arc::new(SystemClock::new()),
        disk: goatq_storage::io::default_disk(),
        transport: Transport::System,
        workers,
        offload: Offload::Threads,
        loggers,
        seed,
        first_format_level: LATEST_FORMAT_LEVEL,
        store: None,
        planted: None,
    })
}

async fn serve(node: RunningNode, stop: &CancellationToken) -> ExitCode {
    let health = node.health().clone();
    let failure = stop.run_until_cancelled(health.failure()).await;
    match &failure {
        Some(reason) => {
            tracing::error!(reason, "fatal error; shutting down the node");
            // The failure stands for the first signal, so the next one ends a shutdown that hangs on a disk.
            stop.cancel();
        }
        None => tracing::info!("shutting down; completing in-flight requests"),
    }
    node.shutdown().await;
    if failure.is_none() {
        signals::set_finished();
    }
    tracing::info!("stopped");
    if failure.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the client flags needed for a listener's security protocol.
fn client_options(security: SecurityProtocol) -> String {
    let mut options = String::new();
    if security != SecurityProtocol::Plaintext {
        options += &format!(" -X security.protocol={security}");
    }
    if security.has_tls() {
        options += " -X ssl.ca.location=CERTIFICATE.pem";
    }
    if security.has_sasl() {
        options += " -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=USER -X sasl.password=PASSWORD";
    }
    options
}

/// Returns the node's addresses and example client commands.
fn banner(node: &RunningNode) -> String {
    let mut lines = Vec::new();
    let shared = node.node();
    let config = node.node().config.current();
    let dirs: Vec<_> = config.log.dirs.iter().map(|dir| dir.display().to_string()).collect();
    lines.push(format!("goatq {}: node {} of cluster {}", version::NUMBER, shared.id(), shared.image().cluster_id));
    for (name, address) in node.addresses() {
        lines.push(format!("  kafka    {name}://{address}"));
    }
    for (name, address) in node.quorum_addresses() {
        lines.push(format!("  quorum   {name}://{address}"));
    }
    lines.push(format!("  data     {}", dirs.join(", ")));
    if let Some(settings) = shared.config.http() {
        let scheme = if settings.has_tls { "https" } else { "http" };
        if let Some(http) = node.http_address() {
            lines.push(format!("  metrics  {scheme}://{http}/metrics  (health: /healthz, /readyz)"));
            if settings.has_console(http) {
                lines.push(format!("  console  {scheme}://{http}/"));
            }
        }
        if let Some(registry) = node.schema_registry_address() {
            lines.push(format!("  schemas  {scheme}://{registry}"));
        }
        if let Some(sqs) = node.sqs_address() {
            lines.push(format!("  sqs      {scheme}://{sqs}"));
        }
    }
    let listeners = config.network.listeners.iter();
    if let Some(listener) = listeners.min_by_key(|listener| (listener.security.has_sasl(), listener.security.has_tls()))
        && let Some(address) = node.addresses().get(&listener.name)
    {
        let options = client_options(listener.security);
        let host =
            if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() };
        lines.push("Try it, in another terminal:".to_owned());
        lines.push(format!("  echo hello | goatq topic produce greetings -b {host}{options}"));
        lines.push(format!("  goatq topic consume greetings --exit -b {host}{options}"));
    }
    lines.join("\n") + "\nStop it with Ctrl-C.\n"
}
