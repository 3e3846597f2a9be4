//! Plans the deletion of a topic or a user.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::LocalBoxFuture;
use goatq_metadata::decide::undelete::INTERNAL_TOPICS;

use super::{Plan, Step, figure, records, span};
use crate::acls::Acl;
use crate::configs::value_of;
use crate::queues::{self, QueuePartition};
use crate::topics::Topic;
use crate::{Admin, Result, count};

const FINAL: &str = "The deletion is final.";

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
            let (configs, rows, counts) = tokio::join!(
                self.any_brokers_configs(),
                figure(queues::describe(self, None)),
                figure(async { Ok(self.count_records(&topics).await) })
            );
            let finality = match configs.map(|configs| value_of::<i64>(&configs, "deleted.topic.retention.ms")) {
                Some(None | Some(0)) => FINAL.to_owned(),
                Some(Some(ms)) => format!(
                    "You can undelete it for {}, unless a disk needs the space or a mirror still copies it.",
                    span(ms)
                ),
                None => "The deletion may be final. No broker has shown you deleted.topic.retention.ms.".to_owned(),
            };
            let plan = |name: &String| {
                let finality = if INTERNAL_TOPICS.contains(&name.as_str()) { FINAL } else { &finality };
                let mut warnings = vec![finality.to_owned()];
                let number = counts.as_ref().and_then(|counts| *counts.get(name)?);
                warnings.extend((number != Some(0)).then(|| format!("Topic {name} has {}.", records(number))));
                let topic = topics.iter().find(|topic| topic.name == *name);
                warnings.extend(queue_warnings(name, topic, rows.as_deref().unwrap_or_default()));
                let changes = vec![format!("Delete topic {name} and all its records.")];
                Plan { changes, warnings, steps: vec![Step::DeleteTopic(name.clone())] }
            };
            names.iter().map(plan).collect()
        })
    }

    /// `is_caller` says whether this is the login with which the user acts.
    pub async fn plan_user_deletion(&self, name: &str, is_caller: bool) -> Result<Plan> {
        self.user(name).await?;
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
