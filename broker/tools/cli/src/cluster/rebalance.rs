//! `goatq cluster balance` and `goatq cluster drain`, using the same planner as the controller's balancer.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use goatq_metadata::balance::safeguards::{Hold, Safeguards};
use goatq_metadata::balance::{Goals, LeaderRacks, Limits, Load, Plan, ReplicaChange, plan_safely};
use goatq_protocol::ErrorCode;
use serde_json::json;

use super::members::{Brokers, confirm_unregister, unregister};
use crate::connect::ClientArgs;
use crate::exit;
use crate::progress::Progress;
use crate::table::{count, escape};
use goatq_admin::Admin;
use goatq_admin::elections::ElectionType;
use goatq_admin::plan::MoveProgress;

/// Interval between rounds of planning.
const PLAN_INTERVAL: Duration = Duration::from_millis(500);
/// How many plans in a row may be outdated by the controller's own moves or by deleted topics.
const MAX_STALE_PLANS: usize = 5;

#[derive(Debug, Args)]
pub struct Drain {
    #[command(flatten)]
    brokers: Brokers,
    /// Print the planned moves without applying them.
    #[arg(long, group = "mode")]
    dry_run: bool,
    /// Return immediately and let the active controller move the replicas (see balancer.mode).
    #[arg(long, group = "mode")]
    no_wait: bool,
    /// Cancel the drain, so the brokers can be assigned replicas again.
    #[arg(long, group = "mode")]
    undo: bool,
    /// Afterwards, wait until the brokers are stopped and remove them from the cluster.
    #[arg(long, group = "mode")]
    unregister: bool,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

/// A plan, with the reason for each of its changes.
#[derive(Default)]
struct Explained {
    plan: Plan,
    reasons: Vec<String>,
    holds: Vec<Hold>,
}

impl Explained {
    fn new(load: &Load, racks: &LeaderRacks, safeguards: &Safeguards, goals: Goals, limits: &Limits) -> Self {
        let (plan, holds) = plan_safely(load, racks, safeguards, goals, limits);
        Self { reasons: plan.changes.iter().map(|change| racks.explain(load, change)).collect(), plan, holds }
    }

    /// Plans all changes at once.
    async fn plan(admin: &Admin, draining: &[i32], goals: Goals) -> anyhow::Result<Self> {
        let load = admin.load(draining).await?;
        Ok(Self::new(&load, &admin.leader_racks().await?, &admin.safeguards(&load).await?, goals, &Limits::UNBOUNDED))
    }
}

pub(super) async fn balance(admin: &Admin, args: &ClientArgs, dry_run: bool) -> anyhow::Result<ExitCode> {
    if dry_run {
        restore_leaders(admin, args, true).await?;
        return print_plan(args, &Explained::plan(admin, &[], Goals::Even).await?);
    }
    let done = rebalance_until_done(admin, args, Goals::Even, &[]).await?;
    restore_leaders(admin, args, false).await?;
    print_json(args, &done)?;
    Ok(exit::success_if(done.plan.stuck.is_empty()))
}

/// Elects the preferred leaders that are in sync. A plan evens out only those, and after a restart others lead.
async fn restore_leaders(admin: &Admin, args: &ClientArgs, dry_run: bool) -> anyhow::Result<()> {
    let topics = admin.topics(None).await?;
    let mut misplaced = Vec::new();
    for topic in &topics {
        for it in &topic.partitions {
            if it.replicas.first().is_some_and(|first| it.leader != Some(*first) && it.isr.contains(first)) {
                misplaced.push((topic.name.as_str(), it.partition));
            }
        }
    }
    if misplaced.is_empty() {
        return Ok(());
    }
    let leaders = count(misplaced.len(), "preferred leader");
    if dry_run {
        args.note(format!("would try to elect {leaders}"));
    } else {
        // A broker in maintenance is not elected, which is no failure.
        let elections = admin.elect_leaders(ElectionType::Preferred, &misplaced).await?;
        let elected = elections.iter().filter(|election| election.elected).count();
        args.note(format!("elected {elected} of {leaders}"));
    }
    Ok(())
}

impl Drain {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let args = &self.args;
        let ids = self.brokers.resolve(admin).await?;
        if ids.is_empty() {
            args.note("no broker matches");
            return print_json(args, &Explained::default()).map(|()| ExitCode::SUCCESS);
        }
        let registered = admin.cluster().await?.brokers;
        for id in ids.iter().filter(|id| registered.iter().all(|broker| broker.id != **id)) {
            args.note(format!("broker {id} is not registered; check the id with goatq cluster status"));
        }
        if self.dry_run {
            return print_plan(args, &Explained::plan(admin, &ids, Goals::Repair).await?);
        }
        if self.unregister {
            confirm_unregister(admin, args, &ids).await?;
        }
        admin.set_drained(&ids, !self.undo).await?;
        if self.undo || self.no_wait {
            let state = match self.undo {
                true => "can be assigned replicas again; run goatq cluster balance to move some to it now",
                false => "is marked for draining and gets no new replicas; run goatq cluster status to follow progress",
            };
            ids.iter().for_each(|id| args.note(format!("broker {id} {state}")));
            return print_json(args, &Explained::default()).map(|()| ExitCode::SUCCESS);
        }
        let done = rebalance_until_done(admin, args, Goals::Repair, &ids).await?;
        let counts = admin.replica_counts(&ids).await?;
        counts.iter().for_each(|(id, replicas)| args.note(format!("broker {id} has {replicas} replicas")));
        let empty = counts.values().all(|replicas| *replicas == 0);
        if empty && self.unregister {
            unregister(admin, args, &ids).await?;
        }
        print_json(args, &done)?;
        Ok(exit::success_if(empty))
    }
}

/// Plans and applies changes until none remain, allowing for concurrent reassignments from other sources. Returns the
/// applied changes and the partitions that cannot be moved.
async fn rebalance_until_done(
    admin: &Admin,
    args: &ClientArgs,
    goals: Goals,
    draining: &[i32],
) -> anyhow::Result<Explained> {
    let mut changes = Vec::new();
    let mut stale_plans = 0;
    let mut progress = Progress::new();
    let racks = admin.leader_racks().await?;
    let mut all_reasons = Vec::new();
    loop {
        let load = admin.load(draining).await?;
        let safeguards = admin.safeguards(&load).await?;
        let Explained { plan, reasons, holds } = Explained::new(&load, &racks, &safeguards, goals, &Limits::default());
        if !plan.changes.is_empty() {
            match admin.apply_changes(&plan.changes).await {
                Ok(()) => stale_plans = 0,
                Err(error) if stale_plans < MAX_STALE_PLANS && error.code.is_some_and(is_stale_plan) => {
                    stale_plans += 1;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            progress.clear();
            print_changes(args, &plan.changes, &reasons);
            changes.extend(plan.changes);
            all_reasons.extend(reasons);
        } else if !load.is_moving() {
            progress.clear();
            print_stuck(args, &plan, &holds);
            args.note(format!("{} partitions reassigned, {} cannot be moved", changes.len(), plan.stuck.len()));
            return Ok(Explained { plan: Plan { changes, ..plan }, reasons: all_reasons, holds });
        }
        let moves = admin.move_progress().await?;
        let mut text = format!("moving {}, {}", count(moves.len(), "partition"), MoveProgress::summary(&moves));
        for (id, replicas) in admin.replica_counts(draining).await? {
            text += &format!("; broker {id} has {}", count(replicas, "replica"));
        }
        progress.update(text);
        tokio::time::sleep(PLAN_INTERVAL).await;
    }
}

fn is_stale_plan(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidReplicationFactor)
}

fn print_plan(args: &ClientArgs, explained: &Explained) -> anyhow::Result<ExitCode> {
    let plan = &explained.plan;
    print_changes(args, &plan.changes, &explained.reasons);
    print_stuck(args, plan, &explained.holds);
    let moved = plan.changes.iter().filter(|change| !change.is_order());
    let mib = moved.clone().map(|change| change.bytes).sum::<u64>() >> 20;
    let changes = plan.changes.len();
    let moves = moved.count();
    let stuck = plan.stuck.len();
    args.note(format!("{changes} partitions would change, {moves} of them would move ({mib} MiB), {stuck} would stay"));
    print_json(args, explained).map(|()| ExitCode::SUCCESS)
}

fn print_json(args: &ClientArgs, Explained { plan, reasons, holds }: &Explained) -> anyhow::Result<()> {
    let changes = plan.changes.iter().zip(reasons).map(|(ReplicaChange { topic, partition, from, to, .. }, reason)| {
        json!({ "topic": topic, "partition": partition, "from": from, "to": to, "reason": reason })
    });
    let stuck = plan.stuck.iter().map(|(topic, partition, _)| json!({ "topic": topic, "partition": partition }));
    let held = holds.iter().map(|hold| json!({ "broker": hold.broker, "reason": hold.to_string() }));
    let json = json!({ "changes": Vec::from_iter(changes), "stuck": Vec::from_iter(stuck), "held_back": Vec::from_iter(held) });
    args.print(&json, String::new)
}

fn print_changes(args: &ClientArgs, changes: &[ReplicaChange], reasons: &[String]) {
    for (ReplicaChange { topic, partition, from, to, .. }, reason) in changes.iter().zip(reasons) {
        args.note(escape(&format!("{topic}-{partition}: {from:?} -> {to:?}, {reason}")));
    }
}

fn print_stuck(args: &ClientArgs, plan: &Plan, holds: &[Hold]) {
    for (topic, partition, reason) in &plan.stuck {
        args.note(format!(
            "{topic}-{partition}: stays in place although {reason}: no eligible broker is available, or the \
             partition has no leader"
        ));
    }
    for hold in holds {
        args.note(escape(&format!("moves are held back, because {hold}. {}", hold.remedy())));
    }
}
