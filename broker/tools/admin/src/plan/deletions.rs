//! Plans the deletion of a topic or a user.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use goatq_metadata::decide::undelete::INTERNAL_TOPICS;

use super::{Plan, Step, span};
use crate::configs::value_of;
use crate::{Admin, Result, count, queues};

const FINAL: &str = "The deletion is final.";

impl Admin {
    /// The plans share their requests, so that a deletion of many topics is quick.
    pub fn plan_topic_deletions<'a>(&'a self, names: &'a [String]) -> LocalBoxFuture<'a, Vec<Plan>> {
        Box::pin(async move {
            let (configs, partitions) = tokio::join!(self.any_brokers_configs(), queues::describe(self, None));
            let finality = match configs.map(|configs| value_of::<i64>(&configs, "deleted.topic.retention.ms")) {
                Some(None | Some(0)) => FINAL.to_owned(),
                Some(Some(ms)) => format!(
                    "You can undelete it for {}, unless a disk needs the space or a mirror still copies it.",
                    span(ms)
                ),
                None => {
                    "The deletion may be final; you may not see the cluster's deleted.topic.retention.ms.".to_owned()
                }
            };
            let mut jobs = BTreeMap::<(&str, &str), i64>::new();
            for row in partitions.iter().flatten() {
                *jobs.entry((&row.topic, &row.group)).or_default() += row.depth;
            }
            let plan = |name: &String| {
                let queues = jobs.iter().filter(|((topic, _), _)| topic == name);
                let losses = queues.map(|((_, queue), jobs)| {
                    format!("Queue {queue} loses topic {name}, with {}.", count(jobs, "unfinished job"))
                });
                let finality = if INTERNAL_TOPICS.contains(&name.as_str()) { FINAL } else { &finality };
                Plan {
                    changes: vec![format!("Delete topic {name} and all its records.")],
                    warnings: [finality.to_owned()].into_iter().chain(losses).collect(),
                    steps: vec![Step::DeleteTopic(name.clone())],
                }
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
        plan.steps.push(Step::DeleteUser(name.to_owned()));
        Ok(plan)
    }
}
