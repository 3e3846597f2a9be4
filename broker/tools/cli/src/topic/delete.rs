//! `goatq topic delete`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use goatq_admin::{Admin, ErrorKind};
use goatq_config::schemas::TOPIC as SCHEMAS;

use super::show::{ListedTopic, summaries};
use crate::connect::{ClientArgs, warn};
use crate::names::Names;

#[derive(Debug, Args)]
pub struct Delete {
    /// Names of the topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Delete every topic whose whole name matches one of the arguments, except internal ones and _schemas.
    #[arg(long, short)]
    regex: bool,
    /// Skip topics that do not exist, and succeed if no pattern matches.
    #[arg(long)]
    if_exists: bool,
    /// List the topics without deleting them.
    #[arg(long)]
    dry_run: bool,
}

impl Delete {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let names = Names::new("topic", &self.topics, self.regex)?;
        let existing = if self.regex { self.matching(admin, &names).await? } else { self.named(admin, &names).await? };
        let plans = if existing.is_empty() { Vec::new() } else { admin.plan_topic_deletions(&existing).await };
        let mut warned = BTreeSet::new();
        plans.iter().flat_map(|plan| &plan.warnings).filter(|it| warned.insert(*it)).for_each(|warning| warn(warning));
        if self.dry_run {
            let topics = listed(admin, &existing).await?;
            return args.finish(&topics, || summaries(&topics, false).or("No topics."));
        }
        if self.regex && !existing.is_empty() {
            // The list goes where the question goes, so that a redirection cannot hide it.
            eprintln!("{}", summaries(&listed(admin, &existing).await?, false));
        }
        match existing.as_slice() {
            [] => {}
            [name] => args.confirm(format!("Delete topic {name} and all its records?"))?,
            all if self.regex => args.confirm(format!("Delete these {} topics and all their records?", all.len()))?,
            all => args.confirm(format!("Delete topics {} and all their records?", all.join(", ")))?,
        }
        args.for_each(names.exact().unwrap_or(&existing), async |name| {
            let absent = ("absent", format!("Topic {name} does not exist."));
            let Some(index) = existing.iter().position(|topic| topic == name) else { return Ok(absent) };
            match plans[index].apply(admin).await {
                Err(error) if error.kind == ErrorKind::NotFound && self.if_exists => Ok(absent),
                result => result.map(|()| ("deleted", format!("Deleted topic {name}."))),
            }
        })
        .await
    }

    async fn named(&self, admin: &Admin, names: &Names<'_>) -> anyhow::Result<Vec<String>> {
        let mut existing = Vec::new();
        for name in &self.topics {
            match admin.topic(name).await {
                Ok(topic) if topic.internal => anyhow::bail!("{name} is an internal topic, which the cluster needs"),
                Ok(topic) => existing.push(topic.name),
                Err(error) if error.kind == ErrorKind::NotFound && self.if_exists => {}
                Err(error) => return Err(names.explain(error).also_needing("Delete").into()),
            }
        }
        Ok(existing)
    }

    async fn matching(&self, admin: &Admin, names: &Names<'_>) -> anyhow::Result<Vec<String>> {
        let mut matching = Vec::new();
        for topic in admin.topics(None).await?.into_iter().filter(|topic| names.selects(&topic.name)) {
            if topic.name == SCHEMAS {
                eprintln!("Keeping {SCHEMAS}, which stores the registry's schemas. Only its exact name deletes it.");
            } else if !topic.internal {
                matching.push(topic.name);
            }
        }
        names.check_matches(matching.iter(), !self.if_exists)?;
        Ok(matching)
    }
}

async fn listed(admin: &Admin, names: &[String]) -> anyhow::Result<Vec<ListedTopic>> {
    let topics = admin.list_topics().await?.into_iter().filter(|topic| names.contains(&topic.name));
    Ok(topics.map(|summary| ListedTopic { summary, records: None }).collect())
}
