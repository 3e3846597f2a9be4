//! `goatq cluster move`, `elect-leaders` and `abort-transactions`.

use std::path::Path;
use std::process::ExitCode;

use anyhow::ensure;
use clap::{ArgGroup, Args};
use serde_json::json;
use tokio::time::sleep;

use crate::connect::{ClientArgs, warn};
use crate::progress::{POLL_INTERVAL, Progress, poll};
use crate::table::{Table, count, size};
use crate::{exit, parse};
use goatq_admin::elections::ElectionType;
use goatq_admin::plan::{MoveProgress, Plan};
use goatq_admin::reset::TopicSelection;
use goatq_admin::topics::Topic;
use goatq_admin::{self as admin, Admin};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").required(true)))]
pub struct Move {
    /// A topic, or some of its partitions.
    #[arg(value_name = "TOPIC[:0,1,2]", value_parser = parse::topic_selection)]
    selection: TopicSelection,
    /// The comma-separated new replicas, the preferred leader first.
    #[arg(long, group = "target", value_name = "BROKERS", value_delimiter = ',')]
    to: Vec<i32>,
    /// Move the replicas on --broker to this directory from its log.dirs.
    #[arg(long, group = "target", value_name = "PATH", requires = "broker")]
    log_dir: Option<String>,
    /// The broker for --log-dir.
    #[arg(long, value_name = "ID", conflicts_with_all = ["to", "cancel"])]
    broker: Option<i32>,
    /// Cancel the moves between brokers that are in progress.
    #[arg(long, group = "target")]
    cancel: bool,
    /// Do not wait until the move is complete.
    #[arg(long)]
    no_wait: bool,
    /// Print the changes and their warnings, without making them.
    #[arg(long, conflicts_with = "log_dir")]
    dry_run: bool,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl Move {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let mut topic = admin.topic(&self.selection.topic).await?;
        topic.select(&self.selection.partitions)?;
        let mut is_unchanged = false;
        if let Some((broker, path)) = self.broker.zip(self.log_dir.as_ref()) {
            topic.partitions.retain(|partition| partition.replicas.contains(&broker));
            ensure!(!topic.partitions.is_empty(), "broker {broker} has no replica of these partitions");
            self.move_to_dir(admin, &topic, broker, path).await?;
        } else if self.cancel {
            let moves = admin.reassignments().await?;
            topic
                .partitions
                .retain(|it| moves.iter().any(|moved| moved.partition == it.partition && moved.topic == topic.name));
            let plan = admin.plan_revert(&topic).await?;
            if self.dry_run {
                return self.args.preview(&plan);
            }
            plan.changes.iter().for_each(|change| self.args.note(change));
            plan.warnings.iter().for_each(|warning| warn(warning));
            plan.apply(admin).await?;
        } else {
            let plan = admin.plan_move(&topic, &self.to).await?;
            if self.dry_run {
                return self.args.preview(&plan);
            }
            self.move_to_brokers(admin, &topic, &plan).await?;
            is_unchanged = plan.changes.is_empty();
        }
        let verb = match (self.cancel, self.no_wait) {
            (true, _) => "Cancelled the move of",
            _ if is_unchanged => "Kept the replicas of",
            (false, true) => "Started to move",
            (false, false) => "Moved",
        };
        let text = || format!("{verb} {} of topic {}.", count(topic.partitions.len(), "partition"), topic.name);
        self.args.finish(&json!({ "topic": topic.name, "partitions": topic.indexes() }), text)
    }

    async fn move_to_brokers(&self, admin: &Admin, topic: &Topic, plan: &Plan) -> anyhow::Result<()> {
        plan.warnings.iter().for_each(|warning| warn(warning));
        if topic.partitions.iter().any(|partition| partition.replicas.len() > self.to.len()) {
            self.args.confirm(format!("Lower the replication factor of these partitions to {}?", self.to.len()))?;
        }
        let indexes = topic.indexes();
        plan.apply(admin).await?;
        if !self.no_wait {
            wait_for_moves(admin, &topic.name, &indexes).await?;
            let moved = admin.topic(&topic.name).await?;
            for index in indexes {
                ensure!(
                    moved.partition(index)?.replicas == self.to,
                    "the move of partition {index} was cancelled or replaced"
                );
            }
        }
        Ok(())
    }

    async fn move_to_dir(&self, admin: &Admin, topic: &Topic, broker: i32, path: &str) -> anyhow::Result<()> {
        for index in topic.indexes() {
            admin.move_to_dir(broker, &topic.name, index, path).await?;
        }
        if self.no_wait {
            return Ok(());
        }
        poll(None, async || {
            let dirs = admin.log_dirs(true).await?;
            let target = dirs.iter().find(|dir| dir.broker == broker && Path::new(path) == Path::new(&dir.path));
            ensure!(target.is_some_and(|dir| !dir.offline), "broker {broker} or its directory {path} is offline");
            let replicas = target.into_iter().flat_map(|dir| &dir.replicas);
            let replicas = replicas.filter(|it| it.topic == topic.name && topic.partition(it.partition).is_ok());
            let left = topic.partitions.len().saturating_sub(replicas.clone().filter(|it| !it.future).count());
            let copied = size(replicas.map(|replica| replica.bytes).sum());
            Ok((left > 0).then(|| format!("moving {}: {copied} copied", count(left, "replica"))))
        })
        .await
    }
}

/// Shows the progress of a topic's reassignments until they end. An empty list selects all partitions.
pub(crate) async fn wait_for_moves(admin: &Admin, topic: &str, partitions: &[i32]) -> admin::Result<()> {
    let mut progress = Progress::new();
    loop {
        let mut moves = admin.move_progress().await?;
        moves.retain(|MoveProgress { reassignment: it, .. }| {
            it.topic == topic && (partitions.is_empty() || partitions.contains(&it.partition))
        });
        if moves.is_empty() {
            return Ok(());
        }
        let left = MoveProgress::summary(&moves);
        progress.update(format!("{topic}: moving {}, {left}", count(moves.len(), "partition")));
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn elect_leaders(admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
    let topics = admin.topics(None).await?;
    let mut partitions = Vec::new();
    for topic in &topics {
        let misplaced = topic.partitions.iter().filter(|it| it.leader.as_ref() != it.replicas.first());
        partitions.extend(misplaced.map(|partition| (topic.name.as_str(), partition.partition)));
    }
    let elections = admin.elect_leaders(ElectionType::Preferred, &partitions).await?;
    let (elected, failed): (Vec<_>, Vec<_>) = elections.iter().partition(|election| election.elected);
    for election in &failed {
        args.note(format!("{}-{}: {}", election.topic, election.partition, election.message));
    }
    args.print(&elections, || format!("Elected {}.", count(elected.len(), "preferred leader")))?;
    Ok(exit::success_if(failed.is_empty()))
}

pub(super) async fn abort_transactions(admin: &Admin, args: &ClientArgs, topic: &str) -> anyhow::Result<ExitCode> {
    let names = [topic.to_owned()];
    let mut hanging = admin.hanging_transactions(Some(&names)).await?;
    if !hanging.is_empty() {
        let mut table = Table::new(&["TOPIC", "PARTITION", "START", "PRODUCER"]);
        hanging
            .iter()
            .for_each(|open| table.row(&[&open.topic, &open.partition, &open.start_offset, &open.producer_id]));
        args.note(table);
        let transactions = count(hanging.len(), "transaction");
        args.confirm(format!("Abort {transactions}, whose records read_committed consumers will then skip?"))?;
        // The producer may have begun a new transaction while the question was open.
        let unchanged = admin.hanging_transactions(Some(&names)).await?;
        hanging.retain(|open| unchanged.contains(open));
        for open in &hanging {
            admin.abort_transaction(open).await?;
        }
    }
    args.finish(&hanging, || format!("Aborted {}.", count(hanging.len(), "hanging transaction")))
}
