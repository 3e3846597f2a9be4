//! `goatq topic create`, `alter` and `trim`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{ArgGroup, Args, value_parser};
use goatq_protocol::ErrorCode;
use goatq_runtime::clock::{Clock, SystemClock};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::show::print_min_isr_note;
use crate::cluster::wait_for_moves;
use crate::connect::{ClientArgs, warn};
use crate::parse;
use crate::progress::{POLL_INTERVAL, Progress};
use crate::table::{Table, count};
use goatq_admin::configs::Resource;
use goatq_admin::offsets::Position;
use goatq_admin::placement::plan_replication_factor;
use goatq_admin::plan::Plan;
use goatq_admin::plan::configs::short_retention;
use goatq_admin::topics::NewTopic;
use goatq_admin::{self as admin, Admin, AdminError, ErrorKind};

#[derive(Debug, Args)]
pub struct Create {
    /// Names of the topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Number of partitions [default: the broker's num.partitions]
    #[arg(long, short, value_name = "N", allow_negative_numbers = true)]
    partitions: Option<i32>,
    /// Replicas per partition [default: the broker's default.replication.factor]
    #[arg(long, short, alias = "replicas", value_name = "N", allow_negative_numbers = true)]
    replication_factor: Option<i16>,
    /// A topic config, such as retention.ms=7d or retention.bytes=1.5GiB. Repeatable.
    ///
    /// A number without a unit has the unit in its key. 1kB is 1,000 bytes, and 1KiB is 1,024.
    #[arg(long, short, alias = "topic-config", value_name = "KEY=VALUE", value_parser = parse::config)]
    config: Vec<(String, String)>,
    /// Leave an existing topic as it is.
    #[arg(long)]
    if_not_exists: bool,
    /// Set the configs of an existing topic and add the partitions that it lacks.
    #[arg(long, conflicts_with = "if_not_exists")]
    update: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)))]
pub struct Alter {
    /// Names of the topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Raise the number of partitions to N. Keys then map to other partitions.
    #[arg(long, short, group = "change", value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Add or remove replicas until every partition has N.
    #[arg(long, short, alias = "replicas", group = "change", value_name = "N")]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Set a topic config, such as retention.ms=7d or retention.bytes=1.5GiB. Repeatable.
    ///
    /// A number without a unit has the unit in its key. 1kB is 1,000 bytes, and 1KiB is 1,024.
    #[arg(long, short, alias = "set", group = "change", value_name = "KEY=VALUE", value_parser = parse::config)]
    config: Vec<(String, String)>,
    /// Return a topic config to its default. Repeatable.
    #[arg(long, group = "change", value_name = "KEY", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// Do not wait until new replicas are in sync.
    #[arg(long)]
    no_wait: bool,
    /// Print the changes and their warnings, without making them.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub struct Trim {
    /// Name of the topic.
    topic: String,
    /// The first record to keep: an offset, -N from the end, an age such as 7d, a time, or end.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = parse::log_position)]
    before: Position,
    /// Comma-separated partitions [default: all]
    #[arg(long, short, alias = "partition", value_name = "N", value_delimiter = ',')]
    partitions: Vec<i32>,
}

async fn plan_configs(admin: &Admin, topic: &str, set: &[(String, String)], delete: &[String]) -> admin::Result<Plan> {
    let mut changes: BTreeMap<_, _> = delete.iter().map(|key| (key.clone(), None)).collect();
    changes.extend(set.iter().map(|(key, value)| (key.clone(), Some(value.clone()))));
    admin.plan_configs(Resource::Topic(topic.to_owned()), changes, SystemClock::new().wall_ms()).await
}

impl Create {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        if self.update {
            args.check_target()?;
        }
        self.warnings().for_each(|warning| warn(&warning));
        let deadline = Instant::now() + args.wait.unwrap_or_default();
        args.for_each(&self.topics, async |name| self.create(admin, name, deadline).await).await
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        self.config.iter().filter_map(|(key, value)| short_retention(key, value))
    }

    async fn create(&self, admin: &Admin, name: &str, deadline: Instant) -> admin::Result<(&'static str, String)> {
        let Self { partitions, replication_factor, .. } = *self;
        let configs = self.config.iter().cloned().collect();
        let topic = NewTopic { name: name.to_owned(), partitions, replication_factor, configs };
        let mut progress = Progress::new();
        loop {
            let error = match admin.create_topic(&topic).await {
                // The broker withholds the sizes from a user without DescribeConfigs.
                Ok(created) if created.partitions < 0 => return Ok(("created", format!("Created topic {name}."))),
                Ok(created) => {
                    let partitions = count(created.partitions, "partition");
                    let factor = created.replication_factor;
                    return Ok((
                        "created",
                        format!("Created topic {name} with {partitions} and replication factor {factor}."),
                    ));
                }
                Err(error) => error,
            };
            match error.code {
                Some(ErrorCode::TopicAlreadyExists) if self.update => break,
                Some(ErrorCode::TopicAlreadyExists) if self.if_not_exists => {
                    return Ok(("exists", format!("Topic {name} already exists.")));
                }
                Some(ErrorCode::InvalidReplicationFactor) if Instant::now() < deadline => {
                    progress.update(format!("waiting for brokers: {error}"));
                    sleep(POLL_INTERVAL).await;
                }
                _ => return Err(error),
            }
        }
        let plan = plan_configs(admin, name, &self.config, &[]).await?;
        let printed = Vec::from_iter(self.warnings());
        plan.warnings.iter().filter(|warning| !printed.contains(warning)).for_each(|warning| warn(warning));
        plan.apply(admin).await?;
        let current = admin.topic(name).await?;
        let existing = current.partitions.len() as i32;
        let total = partitions.unwrap_or(0).max(existing);
        let growth = admin.plan_partitions(name, total).await?;
        growth.warnings.iter().for_each(|warning| warn(warning));
        growth.apply(admin).await?;
        let partitions = count(total, "partition");
        let factor = current.replication_factor();
        Ok(("updated", format!("Updated topic {name}, which has {partitions} and replication factor {factor}.")))
    }
}

impl Alter {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut plans = BTreeMap::new();
        let mut all = Plan::default();
        for name in &self.topics {
            let plan = self.plan(admin, name).await;
            for plan in plan.iter().flatten() {
                all.changes.extend(plan.changes.iter().cloned());
                all.warnings.extend(plan.warnings.iter().cloned());
            }
            plans.insert(name.as_str(), plan);
        }
        let factor = self.replication_factor.map(usize::from);
        let topics = admin.topics(Some(&self.topics)).await?;
        for (topic, factor) in topics.iter().filter_map(|topic| Some((topic, factor?))) {
            let factors = Vec::from_iter(topic.partitions.iter().map(|partition| partition.replicas.len()));
            all.warnings.extend(admin.replica_warnings(&topic.name, &factors, factor).await);
            if self.dry_run && !plan_replication_factor(&admin.load(&[]).await?, &topic.name, factor)?.is_empty() {
                all.changes.push(format!("Give each partition of topic {} {}.", topic.name, count(factor, "replica")));
            }
        }
        if self.dry_run {
            plans.into_values().try_for_each(|plan| plan.map(drop))?;
            return args.preview(&all);
        }
        args.review(&all)?;
        for topic in topics {
            if let Some(factor) = factor.filter(|factor| topic.partitions.iter().any(|it| it.replicas.len() > *factor))
            {
                args.confirm(format!(
                    "Delete all but {} of each partition of {}?",
                    count(factor, "replica"),
                    topic.name
                ))?;
            }
        }
        args.for_each(&self.topics, async |name| {
            let [growth, plan] = plans[name].as_ref().map_err(Clone::clone)?;
            growth.apply(admin).await?;
            // Add replicas before a higher min.insync.replicas requires them.
            if let Some(factor) = factor {
                self.replicate(admin, name, factor).await?;
            }
            plan.apply(admin).await?;
            // The change has succeeded, even if this user may not describe it.
            print_min_isr_note(name, admin.min_isr_note(name).await.unwrap_or_default().as_deref());
            Ok(("updated", format!("Updated topic {name}.")))
        })
        .await
    }

    /// Plans the new partitions and the configs.
    async fn plan(&self, admin: &Admin, name: &str) -> admin::Result<[Plan; 2]> {
        let mut growth = match self.partitions {
            Some(total) => admin.plan_partitions(name, total).await?,
            None => Plan::default(),
        };
        // All partitions then get the same number of replicas.
        if self.replication_factor.is_some() {
            growth.warnings.clear();
        }
        Ok([growth, plan_configs(admin, name, &self.config, &self.delete_config).await?])
    }

    async fn replicate(&self, admin: &Admin, name: &str, factor: usize) -> admin::Result<()> {
        admin.reassign(name, &plan_replication_factor(&admin.load(&[]).await?, name, factor)?).await?;
        if self.no_wait {
            return Ok(());
        }
        wait_for_moves(admin, name, &[]).await?;
        if admin.topic(name).await?.replication_factor() < factor {
            return Err(AdminError::new(ErrorKind::Failed, "another client cancelled the reassignment"));
        }
        Ok(())
    }
}

impl Trim {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let selection = BTreeMap::from([(self.topic.clone(), self.partitions.clone())]);
        let topic = admin.topic(&self.topic).await?;
        let mut cuts = admin.locate(&selection, self.before, false).await?;
        parse::check_offset(self.before, cuts.iter().map(|cut| cut.offset))?;
        cuts.retain(|cut| cut.offset > cut.start);
        let result: Vec<_> =
            cuts.iter().map(|cut| json!({ "partition": cut.partition, "from": cut.start, "to": cut.offset })).collect();
        if cuts.is_empty() {
            return args.finish(&result, || "There are no records before that position.");
        }
        let mut table = Table::new(&["PARTITION", "START", "NEW-START", "END"]);
        cuts.iter().for_each(|cut| table.row(&[&cut.partition, &cut.start, &cut.offset, &cut.end]));
        args.note(table);
        let records = count(cuts.iter().map(|cut| cut.offset - cut.start).sum::<i64>(), "record");
        args.confirm(format!("Delete up to {records} from topic {}?", self.topic))?;
        admin.require_same_topic(&topic.name, &topic.id).await?;
        admin.delete_records(&self.topic, &cuts.iter().map(|cut| (cut.partition, cut.offset)).collect()).await?;
        args.finish(&result, || format!("Trimmed topic {}.", self.topic))
    }
}
