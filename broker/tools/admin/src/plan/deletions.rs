//! Plans the deletion of a topic, a group or a user.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use futures_util::future::LocalBoxFuture;
use goatq_config::queue::GroupQueue;
use goatq_metadata::decide::undelete::INTERNAL_TOPICS;
use goatq_protocol::message::DescribeLogDirsRequest;
use goatq_protocol::message::describe_log_dirs::DescribableLogDirTopic;
use goatq_rpc::access::AccessCall;
use goatq_storage::io::Space;

use super::mirrored::{Copying, actor};
use super::{Plan, Step, figure, records, span};
use crate::acls::Acl;
use crate::configs::{Resource, value_of};
use crate::doctor::nodes::{RESERVE_KEYS, reserve};
use crate::groups::{GroupType, IS_QUEUE};
use crate::queue_setup::configs::overrides;
use crate::queues::{self, QueuePartition};
use crate::topics::Topic;
use crate::{Admin, AdminError, ErrorKind, Result, count};

const FINAL: &str = "The deletion is final.";

/// Says whether a deletion can be undone. `crowded` is a broker that would purge the topic for its space.
fn finality(name: &str, retention_ms: Option<i64>, copying: &Copying, crowded: Option<i32>) -> String {
    match (retention_ms, copying, crowded) {
        _ if INTERNAL_TOPICS.contains(&name) => FINAL.to_owned(),
        (_, Copying::Yes(mirror), _) => format!(
            "{FINAL} {} copies topic {name}, and creates it again while the source has it.",
            actor(mirror.as_ref())
        ),
        (Some(0), ..) => FINAL.to_owned(),
        (_, _, Some(id)) => format!(
            "The deletion is as good as final. Broker {id} is short of disk space, and can purge topic {name} within \
             seconds."
        ),
        (Some(ms), Copying::No, None) => {
            format!("You can undelete it for {}, unless a disk needs the space.", span(ms))
        }
        (Some(ms), Copying::Unknown, None) => {
            format!("You can undelete it for {}, unless a disk needs the space or a mirror still copies it.", span(ms))
        }
        (None, ..) => "The deletion may be final. No broker has shown you deleted.topic.retention.ms.".to_owned(),
    }
}

/// Says what the queues that the user may see lose with a topic.
fn queue_warnings(name: &str, topic: Option<&Topic>, rows: &[QueuePartition]) -> Vec<String> {
    let mut depths = BTreeMap::<&str, Vec<i64>>::new();
    for row in rows.iter().filter(|row| row.topic == name) {
        depths.entry(&row.group).or_default().push(row.depth);
    }
    let jobs = depths.into_iter().map(|(queue, depths)| {
        let bound = if topic.is_some_and(|topic| topic.partitions.len() == depths.len()) { "" } else { "at least " };
        format!(
            "Queue {queue} loses topic {name}, with {bound}{}.",
            count(depths.iter().sum::<i64>(), "unfinished job")
        )
    });
    let senders = rows.iter().filter(|row| row.dead_letter_topic.as_deref() == Some(name)).map(|row| &row.group);
    let letters =
        BTreeSet::from_iter(senders).into_iter().map(|queue| format!("Queue {queue} loses its dead letters."));
    jobs.chain(letters).collect()
}

impl Admin {
    /// The plans share their requests, so that a deletion of many topics is quick.
    pub fn plan_topic_deletions<'a>(&'a self, names: &'a [String]) -> LocalBoxFuture<'a, Vec<Plan>> {
        Box::pin(async move {
            let topics = self.topics(Some(names)).await.unwrap_or_default();
            let (configs, rows, counts, copying, crowded) = tokio::join!(
                self.any_brokers_configs(),
                figure(queues::describe(self, None)),
                figure(async { Ok(self.count_records(&topics).await) }),
                self.copying(names),
                figure(self.crowded(&topics))
            );
            let retention_ms = configs.map(|it| value_of::<i64>(&it, "deleted.topic.retention.ms").unwrap_or(0));
            let plan = |name: &String| {
                let copying = copying.get(name).unwrap_or(&Copying::Unknown);
                let crowded = crowded.as_ref().and_then(|brokers| brokers.get(name).copied());
                let mut warnings = vec![finality(name, retention_ms, copying, crowded)];
                let number = counts.as_ref().and_then(|counts| *counts.get(name)?);
                warnings.extend((number != Some(0)).then(|| format!("Topic {name} has {}.", records(number))));
                let topic = topics.iter().find(|topic| topic.name == *name);
                warnings.extend(queue_warnings(name, topic, rows.as_deref().unwrap_or_default()));
                let identity = topic.map(|topic| format!(" Its id is {}.", topic.id)).unwrap_or_default();
                let changes = vec![format!("Delete topic {name} and all its records.{identity}")];
                Plan { changes, warnings, steps: vec![Step::DeleteTopic(name.clone())], ..Plan::for_topic(topic) }
            };
            names.iter().map(plan).collect()
        })
    }

    /// Refuses what the broker would: a group with members, and a queue.
    pub async fn plan_group_deletion(&self, name: &str) -> Result<Plan> {
        let group = self.group(name).await?;
        let topics = group.topics();
        if let Some(error) = &group.error {
            return Err(error.clone());
        }
        let conflict = |why: &str| Err(AdminError::new(ErrorKind::Conflict, why).about(format_args!("group {name}")));
        let mut plan = Plan::default();
        if group.listing.group_type == GroupType::Share {
            match figure(overrides(self, Resource::Group(name.to_owned()))).await {
                Some(stored) if GroupQueue::build(&stored).keeps_group() && !topics.is_empty() => {
                    return conflict(IS_QUEUE);
                }
                Some(_) if !topics.is_empty() => {}
                _ => plan.warnings.push("If the group is a queue that has a topic, the broker keeps it.".to_owned()),
            }
        }
        if !group.members.is_empty() {
            return conflict(&format!("it has {}; stop them first", count(group.members.len(), "member")));
        }
        for (_, jobs) in self.waiting_jobs(slice::from_ref(&group)).await {
            let jobs =
                jobs.map_or_else(|| "an unknown number of waiting jobs".to_owned(), |it| count(it, "waiting job"));
            plan.warnings.push(format!("Share group {name} loses {jobs}."));
        }
        let names = Vec::from_iter(topics.iter().map(String::as_str)).join(", ");
        let known = if names.is_empty() { String::new() } else { format!(", such as those in {names}") };
        plan.changes.push(format!("Delete group {name} and all its committed offsets{known}."));
        plan.warnings.extend(self.undone_offsets(&[(name, topics)]).await.concat());
        plan.steps.push(Step::DeleteGroup(name.to_owned()));
        Ok(plan)
    }

    /// Returns the topics that have data in a log directory with less than twice its reserve, each with that broker.
    async fn crowded(&self, topics: &[Topic]) -> Result<BTreeMap<String, i32>> {
        let selection =
            |it: &Topic| DescribableLogDirTopic { topic: it.name.as_str().into(), partitions: it.indexes() };
        let topics = Some(topics.iter().map(selection).collect());
        let dirs = self.query_log_dirs(DescribeLogDirsRequest { topics }).await?;
        let brokers = Vec::from_iter(BTreeSet::from_iter(dirs.iter().map(|dir| dir.broker)));
        let configs = BTreeMap::from_iter(self.broker_configs(&brokers, &RESERVE_KEYS).await);
        let mut crowded = BTreeMap::new();
        for dir in dirs {
            if let (Some(Ok(configs)), Some(total), Some(available)) =
                (configs.get(&dir.broker), dir.total_bytes, dir.free_bytes)
                && available < reserve(configs).on(Space { total, available }).saturating_mul(2)
            {
                crowded.extend(dir.replicas.into_iter().filter(|it| it.bytes > 0).map(|it| (it.topic, dir.broker)));
            }
        }
        Ok(crowded)
    }

    /// `is_caller` says whether this is the login with which the user acts.
    pub async fn plan_user_deletion(&self, name: &str, is_caller: bool) -> Result<Plan> {
        self.user(name).await?;
        self.preflight(&AccessCall::UserDeletion { user: name.to_owned() }).await?;
        let mut plan = Plan::default();
        plan.changes.push(format!("Delete user {name}. Its sessions end, and its ACLs and quotas remain."));
        if is_caller {
            plan.warnings
                .push(format!("You are logged in as {name}. Only another administrator can let you in again."));
        }
        let member = format!("User:{name}");
        let roles = if self.has_roles().await? { figure(self.roles()).await.unwrap_or_default() } else { Vec::new() };
        let mut ended = Vec::new();
        for role in roles.iter().filter(|role| role.members.contains(&member)) {
            if role.denials().next().is_some() {
                let name = &role.name;
                plan.warnings.push(format!("{member} stays in role {name} with its rights, because it has a DENY."));
            } else {
                plan.changes.push(format!("Remove {member} from role {}.", role.name));
                ended.push(Acl::membership(&role.name, &member)?);
            }
        }
        if !ended.is_empty() {
            plan.warnings.extend(self.stops(&[], &ended).await);
        }
        plan.steps.push(Step::DeleteUser(name.to_owned()));
        Ok(plan)
    }
}
