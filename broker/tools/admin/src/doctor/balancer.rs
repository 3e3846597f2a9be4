//! Finds the moves that the balancer holds back, by making its next plan.

use goatq_metadata::balance::safeguards::Cause;
use goatq_metadata::balance::{BalanceMode, Goals, Limits, PlacementStatus, plan_safely};

use super::Finding;
use super::Severity::Warning;
use crate::configs::{Resource, value_of};
use crate::survey::Survey;
use crate::{Admin, Result};

pub(super) const CHECK: &str = "balancer";

pub(super) async fn check(admin: &Admin, survey: &Survey) -> Result<Vec<Finding>> {
    let serving = survey.serving();
    let has_quorum = survey.quorum.as_ref().is_ok_and(|quorum| quorum.has_majority);
    // Other checks report a missing quorum or broker, for which these requests would wait.
    if serving.len() < 2 || !has_quorum || serving != survey.cluster.live_brokers() {
        return Ok(Vec::new());
    }
    let goals = match value_of(&admin.configs(&Resource::Broker(serving[0])).await?, "balancer.mode") {
        None | Some(BalanceMode::Off) => return Ok(Vec::new()),
        Some(BalanceMode::Repair) => Goals::LeaderRacks,
        Some(BalanceMode::Even) => Goals::Even,
    };
    let mut load = admin.load(&[]).await?;
    let maintained = admin.in_maintenance().await?;
    // Only the controller knows for how long a broker has been down.
    for (id, broker) in &mut load.brokers {
        if broker.standing == PlacementStatus::Away && !maintained.contains(id) {
            broker.standing = PlacementStatus::Lost;
        }
    }
    let safeguards = admin.safeguards(&load).await?;
    let (_, holds) = plan_safely(&load, &admin.leader_racks().await?, &safeguards, goals, &Limits::default());
    // A broker lacks a profile here only if it has just stopped.
    let findings = holds.iter().filter(|hold| hold.cause != Cause::Unreported).map(|hold| {
        Finding::new(Warning, CHECK, format!("the balancer holds back moves, because {hold}"), hold.remedy())
    });
    Ok(findings.collect())
}
