//! The `fail-over` command. A frozen process closes no connections, like a host that has lost power.

use anyhow::{Context, Result, anyhow};
use goatq_protocol::message::MetadataResponse;
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::args::FailOverArgs;
use crate::clock::Clock;
use crate::cluster;
use crate::wire::Connection;

/// Runs the command.
pub(crate) async fn run(args: &FailOverArgs) -> Result<()> {
    let pid = Pid::from_raw(args.leader_pid).context("--leader-pid")?;
    let topics = std::slice::from_ref(&args.topic);
    let mut connection = Connection::open(&args.bootstrap).await?;
    let before = cluster::poll(&mut connection, topics, |_| true).await?;
    let frozen = leader(&before).with_context(|| format!("topic {} is missing or has no leader", args.topic))?;
    let replaced = |metadata: &MetadataResponse| leader(metadata).is_some_and(|leader| leader != frozen);
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;

    kill_process(pid, Signal::STOP).context("freezing the leader")?;
    let clock = Clock::start();
    let elapsed = tokio::select! {
        found = cluster::poll(&mut connection, topics, replaced) => found.map(|_| clock.now()),
        _ = interrupted.recv() => Err(anyhow!("interrupted")),
        _ = terminated.recv() => Err(anyhow!("terminated")),
    };
    kill_process(pid, Signal::CONT).context("resuming the leader")?;
    println!("{}", serde_json::json!({ "elapsed_s": elapsed.context("waiting for a new leader")?.as_secs_f64() }));
    Ok(())
}

fn leader(metadata: &MetadataResponse) -> Option<i32> {
    Some(metadata.topics.first()?.partitions.first()?.leader_id).filter(|id| *id >= 0)
}
