//! Restores a backup: read-only topics, their records, group offsets, and then settings as the topics become writable.

mod access;
mod as_of;
pub(crate) mod denials;
mod expiry;
mod plan;
mod retention;
mod schema_ids;

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::backlog::PARALLEL;
use goatq_admin::groups::GroupType;
use goatq_admin::reset::OffsetChange;
use goatq_admin::{Admin, AdminError, ErrorKind, Result};
use goatq_config::schemas;
use goatq_metadata::format::Gate;
use goatq_net::pipelines::WIDTH;
use goatq_protocol::Uuid;
use goatq_protocol::record::Batch;
use goatq_rpc::backup::{BackupCall, Settings};
use goatq_rpc::inventory::StateKind;
use goatq_rpc::restore::{Append, Begun};
use serde::Serialize;
use tokio::time::Instant;

use super::calls::{Leaders, backup_call, backup_call_any, require_backups};
use super::group_offsets::{committed_by, restore_group};
use super::manifest::{GroupOffsets, TopicCopy, time_text};
use super::queue_states::restore_queue;
use super::replay::StoredLog;
use super::repository::Repository;
use super::{Meter, Part, Selection};
use access::{is_side_copy, plan_access, preview_warnings};
use denials::deny_first;
use expiry::Expiries;
use plan::Plan;
use schema_ids::check_schema_ids;

pub struct RestoreOptions {
    pub selection: Selection,
    /// What to restore even into a cluster that is in use, or with only some topics.
    pub included: Vec<Part>,
    pub backup: Option<String>,
    pub at_ms: Option<i64>,
    pub rename_to: Option<String>,
    pub replication_factor: Option<i16>,
    /// Overrides for every topic.
    pub configs: BTreeMap<String, String>,
    /// Whether a restore to a time takes from the previous backup what DeleteRecords has removed since.
    pub include_deleted: bool,
    pub allow_gaps: bool,
    /// Whether retention may delete restored records at once.
    pub apply_retention: bool,
    /// Whether to restore topics whose schema ids mean other schemas in this cluster.
    pub allow_schema_conflicts: bool,
    pub dry_run: bool,
    pub parallel: usize,
    pub now_ms: i64,
}

#[derive(Debug, Serialize)]
pub struct Restored {
    pub backup: String,
    pub time: String,
    pub topics: Vec<String>,
    /// The groups whose offsets were set.
    pub groups: Vec<String>,
    /// Each user, ACL and quota that the restore adds.
    pub access: Vec<String>,
    /// The kinds of state that no backup has, unless only some topics are restored.
    pub not_restored: Vec<String>,
    pub copied_bytes: u64,
    pub warnings: Vec<String>,
}

/// A topic in the backup, with its name and id in the cluster.
struct TargetTopic<'a> {
    copy: &'a TopicCopy,
    name: String,
    id: Uuid,
}

/// The end offset of each restored partition, by its topic's new id.
type Ends = BTreeMap<(Uuid, i32), i64>;

struct Restorer<'a> {
    admin: &'a Admin,
    leaders: Leaders<'a>,
    repository: &'a Repository,
    plan: &'a Plan<'a>,
    /// By the name in the backup.
    topics: BTreeMap<&'a str, TargetTopic<'a>>,
    meter: &'a Meter,
}

/// Restores a backup, or continues the restore that had the same options.
pub async fn restore_backup(
    admin: &Admin,
    repository: &Repository,
    options: &RestoreOptions,
    meter: &Meter,
) -> Result<Restored> {
    require_backups(admin).await?;
    let started = Instant::now();
    let now_ms = || options.now_ms.saturating_add(started.elapsed().as_millis().try_into().unwrap_or(i64::MAX));
    let plan = &Box::pin(Plan::new(repository, options, admin.format_levels().await?.0)).await?;
    if !options.dry_run {
        plan.require_whole()?;
    }
    let unchecked_ids = Box::pin(check_schema_ids(admin, repository, plan)).await?;
    let mut access = plan_access(admin, plan).await?;
    let planned_ms = now_ms();
    let expiries = Expiries::of(repository, plan, &access.settings).await?;
    deny_first(admin, &access.denials, plan.request(planned_ms)).await?;
    let request = plan.request(planned_ms);
    let name = request.name.clone();
    let names = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let begun: Begun = backup_call_any(admin, &BackupCall::Begin(request)).await?;
    let mut restored = Restored {
        backup: plan.manifest.id(),
        time: time_text(plan.point.time_ms),
        topics: names,
        groups: Vec::new(),
        access: access.changes,
        not_restored: if options.selection.topics.is_empty() {
            StateKind::left_behind(StateKind::in_backup)
        } else {
            Vec::new()
        },
        copied_bytes: 0,
        warnings: begun.warnings,
    };
    restored.warnings.append(&mut access.warnings);
    restored.warnings.extend([unchecked_ids, schema_warning(admin, plan).await?].into_iter().flatten());
    if options.dry_run {
        restored.warnings.splice(..0, plan.warnings(planned_ms));
        restored.warnings.extend(expiries.extend(&mut access.settings, plan, planned_ms));
        restored.warnings.extend(preview_warnings(admin, access.settings, &restored.topics).await?);
        return Ok(restored);
    }
    let topics = plan.topics().zip(begun.topic_ids);
    let topics =
        topics.map(|(copy, id)| (&*copy.description.name, TargetTopic { copy, name: plan.target(copy).name, id }));
    let restorer = Restorer { admin, leaders: Leaders::new(admin), repository, plan, topics: topics.collect(), meter };
    let work = async {
        if !begun.is_promoted {
            restorer.leaders.preload().await?;
            let ends = restorer.restore_records().await?;
            restorer.restore_offsets(&ends, &mut restored).await?;
            restored.warnings.extend(restorer.empty_topics(&ends));
        }
        let warnings = restorer.renew_retention(planned_ms, now_ms()).await?;
        restored.warnings.splice(..0, warnings);
        restored.warnings.extend(expiries.extend(&mut access.settings, plan, now_ms()));
        restorer.finish(name.clone(), access.settings).await
    };
    let warnings = work.await.map_err(|error| {
        let remedy = format!("Run the restore again to continue, or `goatq mirror delete {name} --delete-topics`.");
        AdminError::new(error.kind, format!("{error}\n{remedy}"))
    })?;
    restored.warnings.extend(warnings);
    restored.groups.sort();
    Ok(Restored { copied_bytes: meter.bytes.get(), ..restored })
}

async fn schema_warning(admin: &Admin, plan: &Plan<'_>) -> Result<Option<String>> {
    if !plan.skips_schema_ids || plan.topics().all(|topic| topic.description.name != schemas::TOPIC) {
        return Ok(None);
    }
    let outcome = match admin.format_levels().await?.0 < Gate::MirrorReversal.level() {
        true => "new schemas get their ids, unless you run `goatq cluster upgrade` before the restore",
        false => "the registry continues with an id from the clock, so that theirs get no second meaning",
    };
    Ok(Some(format!("the restore lacks any later schemas; {outcome}")))
}

impl Restorer<'_> {
    async fn restore_records(&self) -> Result<Ends> {
        let copies = self.topics.values().flat_map(|topic| &topic.copy.partitions);
        self.meter.total.set(copies.map(|copy| copy.end_offset().abs_diff(copy.start_offset)).sum());
        let partitions = self
            .topics
            .values()
            .flat_map(|topic| (0..).take(topic.copy.partitions.len()).map(move |index| (topic, index)));
        let restores =
            stream::iter(partitions).map(async |(topic, index)| match self.restore_partition(topic, index).await {
                Ok(end) => Ok(((topic.id, index), end)),
                Err(error) => Err(error.about(format_args!("cannot restore {}-{index}", topic.name))),
            });
        restores.buffer_unordered(self.plan.options.parallel).try_collect().await
    }

    /// Returns the partition's end offset.
    async fn restore_partition(&self, topic: &TargetTopic<'_>, partition: i32) -> Result<i64> {
        let append = async |after, log_start, records: Bytes| {
            let call = BackupCall::Append(Append { topic_id: topic.id, partition, after, log_start });
            let attempt = async |leader| backup_call::<i64>(self.admin, leader, &call, records.clone()).await;
            self.leaders.call(&topic.name, partition, attempt).await
        };
        let start = topic.copy.partitions[partition as usize].start_offset;
        // The start offset may lie within the first batch, so it is not set before that.
        let mut end = append(0, 0, Bytes::new()).await?;
        let from = end.max(start);
        self.meter.advance(from.abs_diff(start), 0);
        let mut counted = from;
        let write = async |batches: Vec<Batch>, reached: i64| {
            let records = Bytes::from(batches.iter().flat_map(Batch::chunks).collect::<Vec<_>>().concat());
            self.meter.advance(reached.abs_diff(std::mem::replace(&mut counted, reached)), records.len() as u64);
            if !records.is_empty() {
                end = append(end, start, records).await?;
            }
            Ok(())
        };
        StoredLog { repository: self.repository, topic: topic.copy, partition }
            .replay(self.plan.point, from, write)
            .await?;
        append(end, start, Bytes::new()).await
    }

    async fn restore_offsets(&self, ends: &Ends, restored: &mut Restored) -> Result<()> {
        let plan = self.plan;
        let mut groups = Vec::new();
        if let Some(topic) = plan.offsets_topic() {
            for partition in (0..).take(topic.partitions.len()) {
                let log = StoredLog { repository: self.repository, topic, partition };
                let committed = committed_by(log, plan.point.time_ms).await?;
                groups.extend(self.changes(&committed, GroupType::Classic, ends, |_, topic, _, commit| {
                    let is_this_topic = [Uuid::ZERO, topic.description.id].contains(&commit.topic_id);
                    is_this_topic.then(|| (commit.offset, Some(commit.metadata.to_string())))
                }));
            }
        }
        if plan.options.selection.has(Part::Offsets) {
            groups.extend(self.changes(
                &plan.manifest.share_offsets,
                GroupType::Share,
                ends,
                |group, topic, index, _| {
                    let start = topic.partitions.get(index as usize)?.start_offset;
                    Some((plan.share_offset(group, &topic.description, index).max(start), None))
                },
            ));
        }
        let is_side_copy = is_side_copy(self.admin, plan).await?;
        // A queue would expire and dead-letter the copy's records, even without members.
        let stays =
            |(group, kind, _): &mut (String, _, _)| is_side_copy && *kind == GroupType::Share && plan.is_queue(group);
        for (group, ..) in groups.extract_if(.., stays) {
            restored.warnings.push(format!("queue {group} still has its topic, so it gets no offsets in the new one"));
        }
        let admin = &self.admin.pipelined();
        let restores = stream::iter(groups).map(async |(group, group_type, changes)| {
            let is_free = restore_group(admin, &group, group_type, &changes).await?;
            Result::<_>::Ok((group, is_free))
        });
        let (free, busy): (Vec<_>, Vec<_>) =
            restores.buffered(WIDTH).try_collect::<Vec<_>>().await?.into_iter().partition(|(_, is_free)| *is_free);
        let queues = stream::iter(&free).map(async |(group, _)| self.restore_queue(group).await);
        restored.warnings.extend(queues.buffered(PARALLEL).try_collect::<Vec<_>>().await?.into_iter().flatten());
        restored.groups.extend(free.into_iter().map(|(group, _)| group));
        for (group, _) in busy {
            if plan.options.rename_to.is_some() {
                restored.warnings.push(format!("group {group} has members, so it gets no offsets in the new topic"));
            } else {
                let message = format!("group {group} has members; stop them, or use --skip offsets");
                return Err(AdminError::new(ErrorKind::Conflict, message));
            }
        }
        Ok(())
    }

    /// Restores what a queue had finished after its start offsets. Returns a warning if the cluster cannot store that.
    async fn restore_queue(&self, group: &str) -> Result<Option<String>> {
        for topic in self.topics.values() {
            let Some(states) = self.plan.queue_states(group, &topic.copy.description) else { continue };
            if !self.admin.keeps_jobs().await? {
                return Ok(Some(format!(
                    "queue {group} runs finished jobs again, because the format level is below 3"
                )));
            }
            for (partition, state) in
                states.iter().filter(|(index, _)| (**index as usize) < topic.copy.partitions.len())
            {
                restore_queue(self.admin, &self.leaders, (group, &topic.name, *partition), state).await?;
            }
        }
        Ok(None)
    }

    /// Returns each group's offsets in the restored partitions. `convert` gives the offset and its metadata.
    fn changes<T>(
        &self,
        groups: &GroupOffsets<T>,
        group_type: GroupType,
        ends: &Ends,
        convert: impl Fn(&str, &TopicCopy, i32, &T) -> Option<(i64, Option<String>)>,
    ) -> Vec<(String, GroupType, Vec<OffsetChange>)> {
        let groups = groups.iter().map(|(group, topics)| {
            let offsets = topics.iter().flat_map(|(name, offsets)| offsets.iter().map(move |offset| (name, offset)));
            let changes = offsets.filter_map(|(name, (&partition, stored))| {
                let topic = self.topics.get(name.as_str())?;
                let (offset, metadata) = convert(group, topic.copy, partition, stored)?;
                let to = offset.min(*ends.get(&(topic.id, partition))?);
                Some(OffsetChange { topic: topic.name.clone(), partition, from: None, to, metadata })
            });
            (group.clone(), group_type, changes.collect::<Vec<_>>())
        });
        groups.filter(|(_, _, changes)| !changes.is_empty()).collect()
    }

    /// Warns of the topics whose records are all later than the restore point.
    fn empty_topics(&self, ends: &Ends) -> Vec<String> {
        let is_emptied = |topic: &&TargetTopic<'_>| {
            let mut copies = (0..).zip(&topic.copy.partitions);
            copies.clone().any(|(_, copy)| copy.end_offset() > copy.start_offset)
                && copies.all(|(index, copy)| ends.get(&(topic.id, index)) <= Some(&copy.start_offset))
        };
        let time = time_text(self.plan.point.time_ms);
        let emptied = self.topics.values().filter(is_emptied);
        emptied
            .map(|topic| format!("topic {} is empty: the backup has no record of it as of {time}", topic.name))
            .collect()
    }

    /// Raises the retention further if the records have aged during the restore. Returns the plan's warnings.
    async fn renew_retention(&self, planned_ms: i64, now_ms: i64) -> Result<Vec<String>> {
        let warnings = self.plan.warnings(now_ms);
        if warnings != self.plan.warnings(planned_ms) {
            backup_call_any::<Begun>(self.admin, &BackupCall::Begin(self.plan.request(now_ms))).await?;
        }
        Ok(warnings)
    }

    /// Sends the settings with the last request, because the ACLs may deny this user and the quotas throttle it.
    async fn finish(&self, name: String, settings: Settings) -> Result<Vec<String>> {
        let topics = self.topics.values().map(|topic| (topic.id, topic.copy.description.leader_epochs.clone()));
        let skips_schema_ids = self.plan.skips_schema_ids;
        backup_call_any(self.admin, &BackupCall::Finish { name, topics: topics.collect(), settings, skips_schema_ids })
            .await
    }
}
