//! `goatq cluster unregister`, `add-voter` and `remove-voter`. Each succeeds if its work is already done.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use goatq_protocol::message::add_raft_voter::Listener;
use serde_json::json;

use super::DEFAULT_WAIT;
use crate::connect::ClientArgs;
use crate::parse;
use crate::progress::poll;
use crate::table::{count, list};
use goatq_admin::{Admin, ErrorKind};

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Brokers {
    /// Ids of the brokers.
    #[arg(value_name = "BROKER", value_delimiter = ',')]
    ids: Vec<i32>,
    /// Every broker with this id or a higher one.
    #[arg(long, value_name = "ID")]
    from_id: Option<i32>,
}

impl Brokers {
    pub(super) async fn resolve(&self, admin: &Admin) -> anyhow::Result<Vec<i32>> {
        let Some(first) = self.from_id else { return Ok(self.ids.clone()) };
        // An interrupted run may have left an unregistered broker marked as drained.
        let mut ids = admin.drained().await?;
        ids.extend(admin.cluster().await?.brokers.iter().map(|broker| broker.id));
        Ok(ids.range(first..).copied().collect())
    }
}

pub(super) fn listener(text: &str) -> Result<Listener, String> {
    let name = text.split_once("://").map_or("CONTROLLER", |(name, _)| name);
    let address = parse::address(text)?;
    Ok(Listener { name: name.to_uppercase().into(), host: address.host.into(), port: address.port })
}

pub(super) async fn run_unregister(admin: &Admin, args: &ClientArgs, brokers: &Brokers) -> anyhow::Result<ExitCode> {
    let ids = brokers.resolve(admin).await?;
    if ids.is_empty() {
        args.note("no broker to unregister");
    } else {
        ensure_empty(admin, &ids).await?;
        confirm_unregister(admin, args, &ids).await?;
        unregister(admin, args, &ids).await?;
    }
    args.finish(&json!({ "unregistered": ids }), String::new)
}

async fn ensure_empty(admin: &Admin, ids: &[i32]) -> anyhow::Result<()> {
    for (id, replicas) in admin.replica_counts(ids).await? {
        ensure!(replicas == 0, "broker {id} has {}; run `goatq cluster drain {id}` first", count(replicas, "replica"));
    }
    Ok(())
}

pub(super) async fn confirm_unregister(admin: &Admin, args: &ClientArgs, ids: &[i32]) -> anyhow::Result<()> {
    for id in admin.quorum().await?.voters.iter().map(|voter| voter.id).filter(|id| ids.contains(id)) {
        args.note(format!("node {id} keeps its vote until you run `goatq cluster remove-voter {id}`"));
    }
    args.confirm(format!("Remove broker {} from the cluster?", list(ids)))
}

/// Waits until the brokers have stopped, because a running broker would register again, and unregisters them. Their
/// ids can then be used again.
pub(super) async fn unregister(admin: &Admin, args: &ClientArgs, ids: &[i32]) -> anyhow::Result<()> {
    poll(args.wait.or(Some(DEFAULT_WAIT)), async || {
        let mut running = admin.cluster().await?.live_brokers();
        running.retain(|id| ids.contains(id));
        Ok((!running.is_empty()).then(|| format!("waiting for broker {} to be stopped", list(&running))))
    })
    .await?;
    ensure_empty(admin, ids).await?;
    for id in ids {
        match admin.unregister_broker(*id).await {
            Err(error) if error.kind == ErrorKind::NotFound => args.note(format!("broker {id} is not registered")),
            result => result.map(|()| args.note(format!("unregistered broker {id}")))?,
        }
    }
    Ok(admin.set_drained(ids, false).await?)
}

pub(super) async fn add_voter(
    admin: &Admin,
    args: &ClientArgs,
    id: i32,
    listener: &Listener,
) -> anyhow::Result<ExitCode> {
    match admin.add_voter(id, listener.clone()).await {
        Err(error) if error.kind == ErrorKind::AlreadyExists => {}
        result => result?,
    }
    args.finish(&json!({ "id": id, "voter": true }), || format!("Node {id} is a voter."))
}

pub(super) async fn remove_voter(admin: &Admin, args: &ClientArgs, id: i32) -> anyhow::Result<ExitCode> {
    let voters = admin.quorum().await?.voters;
    ensure!(!voters.is_empty(), "the metadata quorum has no leader; run `goatq cluster status`");
    if let Some(voter) = voters.iter().find(|voter| voter.id == id) {
        args.confirm(format!("Remove the vote of node {id}, which leaves {}?", count(voters.len() - 1, "voter")))?;
        match admin.remove_voter(voter).await {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            result => result?,
        }
    }
    args.finish(&json!({ "id": id, "voter": false }), || format!("Node {id} is not a voter."))
}
