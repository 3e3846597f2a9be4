//! The active controller's balancer task. Periodically and after metadata changes, it makes a plan ([`crate::balance`])
//! and submits it as ordinary reassignments.

use std::{collections::BTreeMap, time::Duration};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Controller, SubmitError, calls::LeaderRequest};
use crate::{
    balance::{
        BalanceSchedule, BalanceSettings, DueWork, Goals, LeaderRacks, Limits, Load, Plan, ReplicaChange,
        plan_with_racks,
    },
    decide::{
        elect_leaders::{ElectLeaders, Election},
        maintenance::VacateBrokers,
        reassign::{PlannedReassignments, Target},
    },
    image::SharedImage,
};

/// Maximum changes logged individually per plan. The remainder is logged as a count.
const MAX_LOGGED_CHANGES: usize = 20;

/// A broker's periodic report of its free space and the sizes of the partitions it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerReport {
    /// `node.id`.
    pub id: i32,
    /// Free disk space in bytes.
    pub free_bytes: u64,
    /// The index and size in bytes of each led partition, by topic. Small ones may be omitted.
    pub partitions: Vec<(Uuid, Vec<(i32, u64)>)>,
}

/// Asks the active controller for the brokers' free space and for the sizes of partitions, given by topic id and index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribeUsage(pub Vec<(Uuid, i32)>);

/// What the brokers last reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// Free bytes by broker. Brokers that have not reported yet are omitted.
    pub free_bytes: BTreeMap<i32, u64>,
    /// Bytes of each requested partition, in request order; 0 if unknown.
    pub sizes: Vec<u64>,
}

impl LeaderRequest for DescribeUsage {
    const NAME: &'static str = "DescribeUsage";
    type Answer = Usage;

    async fn answer(self, controller: &Controller) -> Result<Usage, SubmitError> {
        if !controller.running.is_leader() {
            return Err(controller.not_leader());
        }
        let reports = controller.running.reports.lock();
        let size = |key| reports.sizes.values().filter_map(|sizes| sizes.get(key)).copied().max().unwrap_or(0);
        Ok(Usage { free_bytes: reports.free_bytes.clone(), sizes: self.0.iter().map(size).collect() })
    }
}

/// The latest report of each broker.
#[derive(Debug, Default)]
pub(super) struct Reports {
    free_bytes: BTreeMap<i32, u64>,
    /// Partition sizes, by reporting broker.
    sizes: BTreeMap<i32, BTreeMap<(Uuid, i32), u64>>,
}

impl Reports {
    pub(super) fn full_brokers(&self) -> Vec<i32> {
        self.free_bytes.iter().filter(|(_, free)| **free == 0).map(|(id, _)| *id).collect()
    }

    fn record(&mut self, report: BrokerReport) {
        self.free_bytes.insert(report.id, report.free_bytes);
        let sizes = report
            .partitions
            .into_iter()
            .flat_map(|(topic, partitions)| partitions.into_iter().map(move |(index, bytes)| ((topic, index), bytes)));
        self.sizes.insert(report.id, sizes.collect());
    }
}

impl Controller {
    /// Sends the local broker's report to the active controller.
    ///
    /// # Errors
    /// Fails if the controller is unreachable. This is harmless, because every report is complete.
    pub async fn report(&self, report: BrokerReport) -> Result<(), SubmitError> {
        self.call(report).await
    }

    /// Stores a report if this node is the leader.
    pub(super) fn handle_report(&self, report: BrokerReport) -> Result<(), SubmitError> {
        if !self.running.is_leader() {
            return Err(self.not_leader());
        }
        self.running.reports.lock().record(report);
        Ok(())
    }

    /// Runs the balancer whenever this node is the leader.
    pub(super) async fn run_balancer(self, settings: BalanceSettings) {
        let mut stop = self.running.stop.subscribe();
        let (mut images, mut metrics) = (self.watch(), self.running.raft.server_metrics());
        let mut schedule = None;
        loop {
            let image = images.borrow_and_update().clone();
            let mut wake = Duration::MAX;
            if self.running.is_leader() && !image.cluster_id.is_empty() {
                let schedule = schedule.get_or_insert_with(BalanceSchedule::default);
                let settings = settings.at_run_time(&image.configs);
                self.balance_once(schedule, &image, &settings).await;
                wake = schedule.next_wakeup(&settings, self.running.started.elapsed());
            } else if schedule.take().is_some() {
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
            if schedule.is_some() {
                tokio::select! {
                    _ = stop.wait_for(|stop| *stop) => return,
                    () = tokio::time::sleep(BalanceSchedule::ACTIVE_INTERVAL) => {}
                }
            }
        }
    }

    async fn balance_once(&self, schedule: &mut BalanceSchedule, image: &SharedImage, settings: &BalanceSettings) {
        let due = schedule.poll(image, settings, self.running.started.elapsed());
        if VacateBrokers::is_needed(image) {
            match self.submit_here(VacateBrokers).await {
                Ok(partitions) => tracing::info!(partitions, "moved leaderships off brokers in maintenance"),
                Err(error) => tracing::debug!(%error, "failed to move leaderships off brokers in maintenance"),
            }
        }
        if due.leaders {
            self.elect_preferred_leaders(None).await;
        }
        let Some(goals) = due.goals else { return };
        let (planned, moving) = self.make_plan(image, settings, due, goals).await;
        let submitted = self.execute_plan(&planned, image).await;
        schedule.planned(image, settings, submitted, moving, self.running.started.elapsed());
    }

    /// Returns a plan and whether reassignments are already in progress. Planning is slow for large clusters, so it
    /// runs off the serving thread.
    async fn make_plan(
        &self,
        image: &SharedImage,
        settings: &BalanceSettings,
        due: DueWork,
        goals: Goals,
    ) -> (Plan, bool) {
        let (running, image, settings) = (self.running.clone(), image.clone(), settings.clone());
        let work = move || {
            let load = {
                let reports = running.reports.lock();
                let size = |topic: &Uuid, index| {
                    let reported = reports.sizes.values().filter_map(|sizes| sizes.get(&(*topic, index)));
                    reported.copied().max().unwrap_or(0)
                };
                Load::of(&image, &settings, &due.lost, size, |id| reports.free_bytes.get(&id).copied())
            };
            let limits = Limits { per_broker: settings.moves_per_broker, ..Limits::default() };
            let leader_racks = LeaderRacks::of(&image.configs);
            let plan = plan_with_racks(&load, &leader_racks, goals, &limits);
            for change in plan.changes.iter().take(MAX_LOGGED_CHANGES) {
                let (ReplicaChange { topic, partition, from, to, .. }, reason) =
                    (change, leader_racks.explain(&load, change));
                tracing::info!(%topic, partition, ?from, ?to, %reason, "balancer is reassigning partition");
            }
            (plan, load.is_moving())
        };
        match self.running.offload {
            true => tokio::task::spawn_blocking(work).await.unwrap_or_default(),
            false => goatq_storage::io::sim::delays::run_job(work).await,
        }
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
        let mut topics: BTreeMap<ByteString, Vec<Target>> = BTreeMap::new();
        for change in &plan.changes {
            topics.entry(change.topic.clone()).or_default().push((change.partition, Some(change.to.clone())));
        }
        let command = PlannedReassignments { topics: topics.into_iter().collect(), planned_on: image.clone() };
        let results = match self.submit_here(command).await {
            Ok(results) => results,
            Err(error) => {
                tracing::debug!(%error, "balancer failed to submit reassignments");
                return 0;
            }
        };
        // Outdated changes count too, so that the balancer plans again.
        let mut done = plan.changes.len();
        for (topic, partitions) in results {
            for (partition, result) in partitions {
                if let Err(error) = result {
                    done -= 1;
                    tracing::warn!(%topic, partition, %error, "balancer reassignment rejected; the partition keeps its replicas");
                }
            }
        }
        self.elect_preferred_leaders(Some(reordered(plan))).await;
        done
    }

    /// Runs preferred leader elections for these partitions, or for all if `None`.
    async fn elect_preferred_leaders(&self, partitions: Option<Vec<(ByteString, Vec<i32>)>>) {
        if partitions.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        match self.submit_here(ElectLeaders { election: Election::Preferred, partitions }).await {
            Ok(results) => {
                let elected = results.iter().filter(|(_, _, result)| result.is_ok()).count();
                if elected > 0 {
                    tracing::info!(partitions = elected, "elected preferred leaders");
                }
            }
            Err(error) => tracing::debug!(%error, "preferred leader election failed"),
        }
    }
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
