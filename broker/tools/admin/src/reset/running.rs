//! The reset of a group that has members: whether the cluster can remove them, what that costs, and who has rejoined.

use std::time::Duration;

use goatq_metadata::format::Gate;
use goatq_rpc::reset_group::RemovedMember;
use serde::Serialize;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{OffsetChange, PartitionOffsets, ResetPlan};
use crate::client::PROBE_TIMEOUT;
use crate::groups::{Group, GroupType, Member};
use crate::{Admin, AdminError, ErrorKind, Result, count};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many absent members a warning names.
const MAX_NAMED_MEMBERS: usize = 10;

/// A group after a reset has removed its members.
#[derive(Debug, Clone, Serialize)]
pub struct Rejoin {
    pub removed: usize,
    /// The members that the group has now. Unknown if it could not be described.
    pub members: Option<Vec<RejoinedMember>>,
    /// The removed members that are not known to be back. A member has a new id, so it counts as back if its instance
    /// id is, or else its client id on the same host.
    pub missing: Vec<RemovedMember>,
    /// What is left to do or to check.
    pub warning: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct RejoinedMember {
    #[serde(flatten)]
    pub member: Member,
    /// The committed offsets of its partitions, which it may have advanced already.
    pub offsets: PartitionOffsets,
}

impl Rejoin {
    fn unknown(removed: &[RemovedMember], why: &str) -> Self {
        let warning = format!("The offsets are reset, but it is unknown who has rejoined: {why}.");
        Self { removed: removed.len(), members: None, missing: removed.to_vec(), warning: Some(warning) }
    }

    fn new(plan: &ResetPlan, removed: &[RemovedMember], group: Group) -> Self {
        let undone = warn_of_undone(plan, &group);
        let mut missing = removed.to_vec();
        let mut members = Vec::new();
        for member in group.members {
            if let Some(index) = missing.iter().position(|former| is_same_client(former, &member)) {
                missing.remove(index);
            }
            let mut offsets = PartitionOffsets::new();
            for it in group.offsets.iter().filter(|offset| offset.member.as_ref() == Some(&member.id)) {
                offsets.entry(it.topic.clone()).or_default().extend(it.committed.map(|offset| (it.partition, offset)));
            }
            members.push(RejoinedMember { member, offsets });
        }
        let warning = if undone.is_some() {
            undone
        } else if !missing.is_empty() {
            Some(warn_of_missing(&missing))
        } else if group.listing.state != "Stable" {
            Some("The members have rejoined, but the group is still rebalancing.".to_owned())
        } else {
            None
        };
        Self { removed: removed.len(), members: Some(members), missing, warning }
    }
}

fn is_same_client(former: &RemovedMember, member: &Member) -> bool {
    match &former.instance_id {
        Some(instance) => member.instance_id.as_deref() == Some(instance),
        None => member.instance_id.is_none() && former.client_id == member.client_id && former.host == member.host,
    }
}

fn warn_of_undone(plan: &ResetPlan, group: &Group) -> Option<String> {
    plan.changes.iter().find_map(|OffsetChange { topic, partition, to, .. }| {
        let index = group.offsets.binary_search_by_key(&(topic, partition), |it| (&it.topic, &it.partition)).ok()?;
        let now = group.offsets[index].committed.filter(|now| now < to)?;
        Some(format!("A consumer has set {topic}-{partition} back to {now}. It may keep positions of its own."))
    })
}

fn warn_of_missing(missing: &[RemovedMember]) -> String {
    let names = missing.iter().take(MAX_NAMED_MEMBERS).map(|it| format!("{}@{}", it.client_id, it.host));
    let names = Vec::from_iter(names).join(", ");
    let more = if missing.len() > MAX_NAMED_MEMBERS { " and more" } else { "" };
    format!("Not back yet: {names}{more}. A consumer rejoins when it polls, so restart one that no longer does.")
}

impl ResetPlan {
    /// Returns why the members would not continue from new offsets, if so.
    pub fn protocol_obstacle(&self) -> Option<String> {
        match self.group_type {
            GroupType::Share => Some("it is a share group, whose members hold locks on records".to_owned()),
            GroupType::Streams => Some("it is a Streams group, whose members keep state for their offsets".to_owned()),
            GroupType::Classic if self.protocol_type != "consumer" => {
                Some(format!("its members are not consumers, but use the {} protocol", self.protocol_type))
            }
            GroupType::Classic | GroupType::Consumer => None,
        }
    }
}

impl Admin {
    /// Lets the plan remove the group's members, and adds the warnings. Fails if it has some that must be stopped.
    pub async fn plan_running_reset(&self, plan: &mut ResetPlan) -> Result<()> {
        // A consumer that crashes and restarts may be absent now, and present when the plan is applied.
        plan.removes_members = true;
        if plan.members == 0 {
            return Ok(());
        }
        let group = &plan.group;
        let members = count(plan.members, "active member");
        let refuse = |reason: String| {
            let message = format!("cannot remove the {members} of group {group}: {reason}");
            Err(AdminError::new(ErrorKind::Conflict, message))
        };
        if let Some(obstacle) = plan.protocol_obstacle() {
            return refuse(format!("{obstacle}; stop them first"));
        }
        let needed = Gate::GroupReset.level();
        match self.format_levels().await? {
            (_, None) => return refuse("only a goatQ cluster resets a running group; stop them first".to_owned()),
            (level, _) if level < needed => {
                return refuse(format!(
                    "that needs format level {needed}, but the cluster is at level {level}; stop them first, or \
                     upgrade every node and run `goatq cluster upgrade`"
                ));
            }
            _ => {}
        }
        plan.warnings.push(format!(
            "The reset removes {members} from group {group}. Consumers rejoin and repeat the work that they have not \
             committed, also in partitions that this reset does not name."
        ));
        plan.warnings.push("A consumer that no longer polls does not rejoin, and needs a restart.".to_owned());
        Ok(())
    }

    /// Waits up to `wait` until the removed members are back and have their partitions, and notes that in the plan.
    pub async fn await_rejoin(&self, plan: &mut ResetPlan, removed: &[RemovedMember], wait: Duration) {
        if removed.is_empty() {
            return;
        }
        let started = Instant::now();
        let deadline = started.checked_add(wait).unwrap_or(started);
        loop {
            let rejoin = match timeout_at(deadline + PROBE_TIMEOUT, Box::pin(self.group(&plan.group))).await {
                Ok(Ok(group)) => Rejoin::new(plan, removed, group),
                Ok(Err(error)) => Rejoin::unknown(removed, &error.to_string()),
                Err(_) => Rejoin::unknown(removed, "the cluster does not respond"),
            };
            if rejoin.warning.is_none() || Instant::now() >= deadline {
                plan.rejoin = Some(rejoin);
                return;
            }
            sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
        }
    }
}
