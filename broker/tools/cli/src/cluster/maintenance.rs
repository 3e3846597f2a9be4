//! `goatq cluster maintenance`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use goatq_admin::cluster::QuorumReplica;
use goatq_admin::configs::{ConfigEntry, min_in_sync, value_of};
use goatq_admin::elections::ElectionType;
use goatq_admin::topics::{Partition, Topic};
use goatq_admin::unsynced::{NeededDisks, SyncTargets, TARGET_LIFETIME};
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_metadata::durability::Durability;
use serde_json::json;
use tokio::time::Instant;

use super::DEFAULT_WAIT;
use crate::connect::ClientArgs;
use crate::progress::poll;
use crate::table::{count, list};

/// The most partitions that a message names.
const MAX_EXAMPLES: usize = 5;
const REMEDY: &str = "Do not stop them until the other nodes are back, and out of maintenance";

type TopicConfigs = BTreeMap<String, Result<Vec<ConfigEntry>, AdminError>>;

#[derive(Debug, Args)]
pub struct Maintenance {
    /// Ids of the brokers [default: list those in maintenance]
    #[arg(value_name = "BROKER", value_delimiter = ',')]
    ids: Vec<i32>,
    /// End the maintenance, wait until the brokers are in sync, and give them their leaderships back.
    #[arg(long, alias = "undo", requires = "ids")]
    end: bool,
    /// Return as soon as the setting is changed, without checking that the cluster can spare the brokers.
    #[arg(long, requires = "ids")]
    no_wait: bool,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

/// Returns the topics and indexes of the partitions that match.
async fn partitions(admin: &Admin, matches: impl Fn(&Partition) -> bool) -> anyhow::Result<Vec<(String, i32)>> {
    let mut found = Vec::new();
    for topic in admin.topics(None).await? {
        found.extend(topic.partitions.iter().filter(|it| matches(it)).map(|it| (topic.name.clone(), it.partition)));
    }
    Ok(found)
}

/// Fails if the quorum needs one of `ids`. The voters in `awaited` count as running even if they are silent.
fn check_quorum(
    ids: &[i32],
    voters: &[QuorumReplica],
    maintained: &BTreeSet<i32>,
    awaited: &[i32],
) -> anyhow::Result<()> {
    let running = voters.iter().filter(|voter| voter.responsive || awaited.contains(&voter.id));
    let others = running.filter(|voter| !maintained.contains(&voter.id)).count();
    ensure!(
        others * 2 > voters.len() || !voters.iter().any(|voter| ids.contains(&voter.id)),
        "without the brokers, only {others} of {} voters would run. {REMEDY}",
        voters.len()
    );
    Ok(())
}

impl Maintenance {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let before = admin.in_maintenance().await?;
        let mut maintained = before.clone();
        if !self.ids.is_empty() {
            let brokers = admin.cluster().await?.brokers;
            let is_known = |id: &i32| maintained.contains(id) || brokers.iter().any(|broker| broker.id == *id);
            if let Some(id) = self.ids.iter().find(|id| !is_known(id)) {
                let message = format!("broker {id} is not registered; `goatq cluster status` shows the ids");
                return Err(AdminError::new(ErrorKind::NotFound, message).into());
            }
            admin.set_maintenance(&self.ids, !self.end).await?;
            maintained.extend(&self.ids);
            maintained.retain(|id| !(self.end && self.ids.contains(id)));
        }
        let waits = !self.ids.is_empty() && !self.no_wait;
        if waits
            && !self.end
            && let Err(refusal) = self.await_handover(admin, &maintained).await
        {
            let added: Vec<_> = maintained.difference(&before).copied().collect();
            if !added.is_empty() {
                let ended = admin.set_maintenance(&added, false).await;
                ended.with_context(|| format!("{refusal}. The maintenance is still in force; end it with --end"))?;
                let returned = self.elect_preferred(admin, &added).await;
                returned.with_context(|| format!("{refusal}. The brokers did not get their leaderships back"))?;
            }
            self.print(&before)?;
            return Err(refusal);
        }
        self.print(&maintained)?;
        match (waits, self.end) {
            (false, _) => {}
            (true, true) => self.restore_leaders(admin).await?,
            (true, false) => self.args.note("No leaderships are left to move."),
        }
        Ok(ExitCode::SUCCESS)
    }

    fn print(&self, maintained: &BTreeSet<i32>) -> anyhow::Result<()> {
        let ids = Vec::from_iter(maintained.iter().copied());
        self.args.print(&json!({ "maintenance": ids }), || match ids.is_empty() {
            true => "No broker is in maintenance.".to_owned(),
            false => format!("In maintenance: {}.", list(&ids)),
        })
    }

    /// Fails if stopping the brokers would take partitions offline.
    async fn await_handover(&self, admin: &Admin, maintained: &BTreeSet<i32>) -> anyhow::Result<()> {
        let started = Instant::now();
        let is_led = |partition: &Partition| partition.leader.is_some_and(|leader| self.ids.contains(&leader));
        poll(self.args.wait.or(Some(DEFAULT_WAIT)), async || {
            let live = admin.cluster().await?.live_brokers();
            let can_take_over = |id: &i32| !maintained.contains(id) && live.contains(id);
            let left = partitions(admin, |it| is_led(it) && it.replicas.iter().any(can_take_over)).await?;
            Ok((!left.is_empty()).then(|| format!("waiting for {} to move", count(left.len(), "leadership"))))
        })
        .await?;
        let left = partitions(admin, is_led).await?;
        let examples = left.iter().take(MAX_EXAMPLES).map(|(topic, index)| format!("{topic}-{index}"));
        ensure!(
            left.is_empty(),
            "the brokers still lead {}, such as {}, because no other broker can. Stopping them takes those offline; \
             start the other replicas, or add some with `goatq topic alter TOPIC --replication-factor N`",
            count(left.len(), "partition"),
            Vec::from_iter(examples).join(", ")
        );
        self.await_others(admin, maintained, started).await
    }

    /// Waits until the quorum can spare the brokers, and the disks that `fsync-majority` then needs have no backlog.
    async fn await_others(&self, admin: &Admin, maintained: &BTreeSet<i32>, started: Instant) -> anyhow::Result<()> {
        let configs = BTreeMap::from_iter(admin.all_topic_configs().await?);
        let mut targets = SyncTargets::default();
        // Under load, no disk passes before it has had time to reach a target.
        let timeout = self.args.wait.unwrap_or(DEFAULT_WAIT).max(started.elapsed() + TARGET_LIFETIME);
        poll(None, async || {
            let mut voters = admin.quorum().await?.voters;
            let cluster = admin.cluster().await?;
            // The quorum takes a few seconds to miss a node that has stopped.
            for voter in &mut voters {
                voter.responsive &= !cluster.brokers.iter().any(|broker| broker.id == voter.id && broker.fenced);
            }
            if let Err(refusal) = check_quorum(&self.ids, &voters, maintained, &[]) {
                // A voter with a saturated disk can be silent for a few seconds. Its broker still sends heartbeats.
                check_quorum(&self.ids, &voters, maintained, &cluster.live_brokers())?;
                ensure!(started.elapsed() < timeout, refusal);
                return Ok(Some("waiting for the other voters to respond".to_owned()));
            }
            // A slow replica may leave the ISR meanwhile.
            let topics = admin.topics(None).await?;
            self.check_writes(maintained, &topics, &configs)?;
            let needs = self.needed_disks(maintained, &topics, &configs);
            if needs.is_empty() {
                return Ok(None);
            }
            let progress = admin.sync_progress(topics, &needs).await?;
            let behind = Vec::from_iter(targets.behind(&needs, progress, started.elapsed()));
            if behind.is_empty() {
                return Ok(None);
            }
            ensure!(
                started.elapsed() < timeout,
                "without the brokers, writes with durability=fsync-majority would pause, because these other brokers \
                 have not synced their backlog, or do not respond: {}. Check their disks or reduce the load, and try \
                 again",
                list(&behind)
            );
            Ok(Some(format!("waiting for these brokers to sync their backlog: {}", list(&behind))))
        })
        .await
    }

    /// Returns the disks that must make up a majority without the brokers.
    fn needed_disks(&self, maintained: &BTreeSet<i32>, topics: &[Topic], configs: &TopicConfigs) -> Vec<NeededDisks> {
        let mut needs = Vec::new();
        for topic in topics {
            let Some(Ok(entries)) = configs.get(&topic.name) else { continue };
            let durability = value_of::<String>(entries, "durability").and_then(|value| Durability::parse(&value));
            // Zero if commits leave no disk behind, or wait for none.
            let majority = durability.unwrap_or_default().min_insync(topic.replication_factor(), 0);
            for Partition { partition, isr, .. } in &topic.partitions {
                if majority > 0 && isr.iter().any(|id| self.ids.contains(id)) {
                    let brokers: Vec<_> = isr.iter().copied().filter(|id| !maintained.contains(id)).collect();
                    let needed = majority.min(brokers.len());
                    needs.push(NeededDisks { partition: (topic.name.clone(), *partition), brokers, needed });
                }
            }
        }
        needs
    }

    /// Fails if `acks=all` writes need the brokers.
    fn check_writes(&self, maintained: &BTreeSet<i32>, topics: &[Topic], configs: &TopicConfigs) -> anyhow::Result<()> {
        for topic in topics {
            let Some(entries) = configs.get(&topic.name) else { continue };
            let minimum = min_in_sync(entries.as_ref().map_err(Clone::clone)?, topic.replication_factor());
            for Partition { partition, replicas, isr, .. } in &topic.partitions {
                let others = isr.iter().filter(|id| !maintained.contains(id)).count();
                ensure!(
                    others >= replicas.len().min(minimum) || !isr.iter().any(|id| self.ids.contains(id)),
                    "without the brokers, {}-{partition} would refuse acks=all writes, because its \
                     min.insync.replicas is {minimum}. {REMEDY}, or add replicas",
                    topic.name
                );
            }
        }
        Ok(())
    }

    async fn restore_leaders(&self, admin: &Admin) -> anyhow::Result<()> {
        let is_behind = |it: &Partition| self.ids.iter().any(|id| it.replicas.contains(id) && !it.isr.contains(id));
        poll(self.args.wait.or(Some(DEFAULT_WAIT)), async || {
            let behind = partitions(admin, is_behind).await?.len();
            Ok((behind > 0).then(|| format!("waiting for {} to catch up", count(behind, "partition"))))
        })
        .await?;
        self.elect_preferred(admin, &self.ids).await
    }

    async fn elect_preferred(&self, admin: &Admin, ids: &[i32]) -> anyhow::Result<()> {
        let is_away = |it: &Partition| it.replicas.first().is_some_and(|id| ids.contains(id) && it.leader != Some(*id));
        let away = partitions(admin, is_away).await?;
        let away = Vec::from_iter(away.iter().map(|(topic, index)| (topic.as_str(), *index)));
        let elections = admin.elect_leaders(ElectionType::Preferred, &away).await?;
        let elected = elections.iter().filter(|election| election.elected).count();
        self.args.note(format!("Returned {}.", count(elected, "leadership")));
        if elected < elections.len() {
            let left = count(elections.len() - elected, "leadership");
            self.args.note(format!("The brokers cannot take {left} yet. Run `goatq cluster elect-leaders` later."));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    #[test]
    fn a_silent_voter_is_awaited_only_while_its_broker_runs() {
        let voters = [1, 2, 3].map(|id| QuorumReplica { id, directory_id: Uuid::ZERO, lag: None, responsive: id != 3 });
        let check = |awaited: &[i32]| check_quorum(&[1], &voters, &[1].into(), awaited);
        assert!(check(&[]).is_err() && check(&[1, 2, 3]).is_ok());
        assert!(check(&[1, 2]).unwrap_err().to_string().contains("only 1 of 3 voters would run"));
    }
}
