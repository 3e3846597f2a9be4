//! The active controller's balancer task. Periodically and after metadata changes, it makes a plan ([`goatq_metadata::balance`])
//! and submits it as ordinary reassignments.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytestring::ByteString;
use futures_util::FutureExt;
use goatq_metadata::{
    balance::{
        BalanceSchedule, BalanceSettings, DueWork, LeaderRacks, Limits, Load, Plan, ReplicaChange,
        own_moves::{Cancellation, OwnMoves},
        plan_safely,
        put_off::PutOffElections,
        safeguards::{Cause, Hold, Safeguards},
    },
    decide::{
        elect_leaders::{ElectLeaders, Election},
        maintenance::VacateBrokers,
        reassign::{AlterPartitionReassignments, PlannedReassignments, Reassignments, Target},
        successors::HandoverCause,
    },
    image::{ConfigKind, MetadataImage, SharedImage},
};
use goatq_protocol::Uuid;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::{Controller, SubmitError, calls::LeaderRequest, reports::Reports};
use crate::raft::disk::blocking;

/// Maximum changes logged individually per plan. The remainder is logged as a count.
const MAX_LOGGED_CHANGES: usize = 20;

/// What the task remembers while this node leads.
#[derive(Default)]
struct Balancer {
    term: u64,
    schedule: BalanceSchedule,
    /// What the last plan held back, so that retries add no log lines.
    holds: Vec<Hold>,
    put_off: PutOffElections,
}

/// The outcome of one round of planning.
#[derive(Default)]
struct Round {
    cancellations: Vec<Cancellation>,
    plan: Plan,
    holds: Vec<Hold>,
    is_moving: bool,
}

impl LeaderRequest for AlterPartitionReassignments {
    const NAME: &'static str = "AlterPartitionReassignments";
    type Answer = Reassignments;

    /// Takes the partitions out of the balancer's hands first.
    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Reassignments, SubmitError>> + Send {
        async move {
            if controller.running.is_leader() {
                let mut own = controller.running.own_moves.lock().await;
                let image = controller.image();
                for (topic, targets) in &self.topics {
                    for (index, target) in targets {
                        own.release(topic, *index, target.is_none() && is_moving(&image, topic, *index));
                    }
                }
            }
            controller.submit_with_handover(self).await
        }
        .boxed()
    }
}

impl Controller {
    /// Runs the balancer whenever this node is the leader.
    pub(super) async fn run_balancer(self, settings: BalanceSettings) {
        let mut stop = self.running.stop.subscribe();
        let mut images = self.watch();
        let mut metrics = self.running.raft.server_metrics();
        let mut balancer: Option<Balancer> = None;
        loop {
            let image = images.borrow_and_update().clone();
            let mut wake = Duration::MAX;
            if self.running.is_leader() && !image.cluster_id.is_empty() {
                let balancer = balancer.get_or_insert_default();
                let term = self.running.server_metrics().vote.leader_id.term;
                if std::mem::replace(&mut balancer.term, term) != term {
                    // An operator may have taken moves over through another controller.
                    *self.running.own_moves.lock().await = OwnMoves::default();
                }
                let settings = settings.at_run_time(&image.configs);
                self.balance_once(balancer, &image, &settings).await;
                wake = match self.running.own_moves.lock().await.is_empty() {
                    true => balancer.schedule.next_wakeup(&settings, self.running.started.elapsed()),
                    false => self.running.started.elapsed() + BalanceSchedule::ACTIVE_INTERVAL,
                };
                wake = wake.min(balancer.put_off.retry_at().unwrap_or(Duration::MAX));
            } else if balancer.take().is_some() {
                *self.running.reports.lock() = Reports::default();
            }
            let until = self.running.started.checked_add(wake);
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                changed = images.changed() => if changed.is_err() { return },
                changed = metrics.changed() => if changed.is_err() { return },
                () = sleep_until(until) => {}
            }
            // Debounce bursts of changes.
            if balancer.is_some() {
                tokio::select! {
                    _ = stop.wait_for(|stop| *stop) => return,
                    () = tokio::time::sleep(BalanceSchedule::ACTIVE_INTERVAL) => {}
                }
            }
        }
    }

    async fn balance_once(&self, balancer: &mut Balancer, image: &SharedImage, settings: &BalanceSettings) {
        let mut due = balancer.schedule.poll(image, settings, self.running.started.elapsed());
        if VacateBrokers::is_needed(image) {
            match self.submit_with_handover(VacateBrokers).await {
                Ok(partitions) => tracing::info!(partitions, "moved leaderships off brokers in maintenance"),
                Err(error) => tracing::debug!(%error, "failed to move leaderships off brokers in maintenance"),
            }
        }
        let put_off = balancer.put_off.take_due(self.running.started.elapsed());
        // An unreachable broker would get back the leaderships that it has just given up.
        if (due.leaders || !put_off.is_empty()) && self.unreachable_leaders(image).is_empty() {
            let partitions = if due.leaders { None } else { Some(by_name(image, &put_off)) };
            self.elect_preferred_leaders(partitions, balancer, settings).await;
        }
        let own = {
            let mut own = self.running.own_moves.lock().await;
            own.retain(|change| is_moving(image, &change.topic, change.partition));
            if own.is_paused(settings.interval, self.running.started.elapsed()) {
                due.goals = None;
            }
            own.clone()
        };
        let is_due = due.goals.is_some();
        if !is_due && own.is_empty() {
            return;
        }
        let round = self.plan_round(image, settings, due, own).await;
        if !is_due || !round.cancellations.is_empty() {
            return self.cancel_moves(round.cancellations, image).await;
        }
        let submitted = self.execute_plan(&round.plan, image).await;
        if submitted > 0 {
            self.elect_preferred_leaders(Some(reordered(&round.plan)), balancer, settings).await;
        }
        let is_waiting = round.is_moving || round.holds.iter().any(|hold| hold.cause == Cause::Unreported);
        balancer.schedule.planned(image, settings, submitted, is_waiting, self.running.started.elapsed());
        if !round.plan.stuck.is_empty() && !round.holds.is_empty() {
            balancer.schedule.retry_repairs();
        }
        for hold in round.holds.iter().filter(|hold| !balancer.holds.contains(hold)) {
            match hold.cause {
                Cause::Unreported | Cause::Away => tracing::info!("balancer waits, because {hold}"),
                _ => tracing::warn!("balancer holds back moves, because {hold}. {}", hold.remedy()),
            }
        }
        balancer.holds = round.holds;
    }

    /// Finds the moves to cancel, or else plans new ones if that is due. Planning is slow for large clusters, so it
    /// runs off the serving thread.
    async fn plan_round(&self, image: &SharedImage, settings: &BalanceSettings, due: DueWork, own: OwnMoves) -> Round {
        let running = self.running.clone();
        let image = image.clone();
        let settings = settings.clone();
        let work = move || {
            let reports = running.reports.lock();
            let size = |topic: &Uuid, index| reports.size(&image, *topic, index);
            let load = Load::of(&image, &settings, &due.lost, size, |_| None);
            let profiles = reports.profiles(&image);
            drop(reports);
            let overrides = image.configs.of_kind(ConfigKind::Topic);
            let overrides = overrides.map(|(topic, values)| (topic.name.clone(), values.clone()));
            let safeguards = Safeguards::new(&load, profiles, overrides.collect());
            let cancellations = own.to_cancel(&load, &safeguards);
            let goals = match due.goals {
                Some(goals) if cancellations.is_empty() => goals,
                _ => return Round { cancellations, ..Round::default() },
            };
            let limits = Limits { per_broker: settings.moves_per_broker, ..Limits::default() };
            let leader_racks = LeaderRacks::of(&image.configs);
            let (plan, holds) = plan_safely(&load, &leader_racks, &safeguards, goals, &limits);
            for change in plan.changes.iter().take(MAX_LOGGED_CHANGES) {
                let (ReplicaChange { topic, partition, from, to, .. }, reason) =
                    (change, leader_racks.explain(&load, change));
                tracing::info!(%topic, partition, ?from, ?to, %reason, "balancer is reassigning partition");
            }
            Round { cancellations, plan, holds, is_moving: load.is_moving() }
        };
        blocking(self.running.offload, move || Ok(work())).await.unwrap_or_default()
    }

    /// Submits a plan and returns the number of accepted changes.
    async fn execute_plan(&self, plan: &Plan, image: &SharedImage) -> usize {
        if plan.changes.is_empty() {
            return 0;
        }
        if plan.changes.len() > MAX_LOGGED_CHANGES {
            tracing::info!(
                more = plan.changes.len() - MAX_LOGGED_CHANGES,
                "balancer is reassigning more partitions than are logged individually"
            );
        }
        let mut own = self.running.own_moves.lock().await;
        let targets = plan.changes.iter().map(|change| (change, Some(change.to.clone()))).collect();
        let Some((accepted, rejected)) = self.reassign(targets, image).await else { return 0 };
        for change in accepted {
            own.started(change, is_moving(image, &change.topic, change.partition));
        }
        // Outdated changes count too, so that the balancer plans again.
        plan.changes.len() - rejected
    }

    /// Cancels those of the moves that no operator has taken over in the meantime.
    async fn cancel_moves(&self, cancellations: Vec<Cancellation>, image: &SharedImage) {
        let mut own = self.running.own_moves.lock().await;
        let mut targets = Vec::new();
        for (change, reason) in cancellations.iter().filter(|(change, _)| own.contains(change)) {
            let ReplicaChange { topic, partition, from, to, .. } = change;
            tracing::warn!(%topic, partition, ?from, ?to, reason, "balancer is cancelling its reassignment, and pauses");
            // Naming the old replicas also restores their order, but they must be registered.
            let are_registered = from.iter().all(|id| image.brokers.get(*id).is_some());
            targets.push((change, are_registered.then(|| from.clone())));
        }
        if !targets.is_empty()
            && let Some((accepted, _)) = self.reassign(targets, image).await
        {
            accepted.iter().for_each(|change| own.release(&change.topic, change.partition, true));
        }
    }

    /// Submits a target for each change. Returns the accepted ones and the number of rejected ones; the rest are outdated.
    async fn reassign<'a>(
        &self,
        targets: Vec<(&'a ReplicaChange, Option<Vec<i32>>)>,
        image: &SharedImage,
    ) -> Option<(Vec<&'a ReplicaChange>, usize)> {
        let mut topics: BTreeMap<ByteString, Vec<Target>> = BTreeMap::new();
        let mut changes = Vec::new();
        for (change, target) in targets {
            topics.entry(change.topic.clone()).or_default().push((change.partition, target));
            changes.push(change);
        }
        let command = PlannedReassignments { topics: topics.into_iter().collect(), planned_on: image.clone() };
        let results = self.submit_with_handover(command).await;
        let results =
            results.inspect_err(|error| tracing::debug!(%error, "balancer failed to submit reassignments")).ok()?;
        let mut accepted = BTreeSet::new();
        let mut rejected = 0;
        for (topic, partitions) in results {
            for (partition, result) in partitions {
                if let Err(error) = result {
                    rejected += 1;
                    tracing::warn!(%topic, partition, %error, "balancer reassignment rejected; the partition keeps its replicas");
                } else {
                    accepted.insert((topic.clone(), partition));
                }
            }
        }
        changes.retain(|change| accepted.contains(&(change.topic.clone(), change.partition)));
        Some((changes, rejected))
    }

    /// Runs preferred leader elections for these partitions, or for all if `None`.
    async fn elect_preferred_leaders(
        &self,
        partitions: Option<Vec<(ByteString, Vec<i32>)>>,
        balancer: &mut Balancer,
        settings: &BalanceSettings,
    ) {
        if partitions.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        let request = ElectLeaders { election: Election::Preferred, partitions };
        match self.elect_with_handover(request, HandoverCause::AutomaticElection).await {
            Ok((results, passed_over)) => {
                let elected = results.iter().filter(|(_, _, result)| result.is_ok()).count();
                if elected > 0 {
                    tracing::info!(partitions = elected, "elected preferred leaders");
                }
                if !passed_over.is_empty() {
                    let partitions = passed_over.len();
                    tracing::info!(partitions, "put off the election of preferred leaders that lag; retrying later");
                }
                let put_off = passed_over.into_iter().map(|(topic_id, index, _)| (topic_id, index));
                balancer.put_off.attempted(put_off, settings.leader_interval, self.running.started.elapsed());
            }
            Err(error) => tracing::debug!(%error, "preferred leader election failed"),
        }
    }
}

fn by_name(image: &MetadataImage, partitions: &BTreeSet<(Uuid, i32)>) -> Vec<(ByteString, Vec<i32>)> {
    partitions.iter().filter_map(|(id, index)| Some((image.topics.by_id(id)?.name.clone(), vec![*index]))).collect()
}

fn is_moving(image: &MetadataImage, topic: &str, index: i32) -> bool {
    image.topics.any_by_name(topic).and_then(|topic| topic.partition(index)).is_some_and(|it| it.is_reassigning())
}

/// Returns the partitions whose replicas are only reordered. Their leader can change immediately.
fn reordered(plan: &Plan) -> Vec<(ByteString, Vec<i32>)> {
    let mut topics: BTreeMap<ByteString, Vec<i32>> = BTreeMap::new();
    for change in plan.changes.iter().filter(|change| change.is_order()) {
        topics.entry(change.topic.clone()).or_default().push(change.partition);
    }
    topics.into_iter().collect()
}

async fn sleep_until(wake: Option<Instant>) {
    match wake {
        Some(wake) => tokio::time::sleep_until(wake).await,
        None => std::future::pending().await,
    }
}
