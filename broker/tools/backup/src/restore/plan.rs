//! Chooses the backup and the topics of a restore, and finds what the operator should know beforehand.

use std::collections::{BTreeMap, BTreeSet};

use goatq_admin::{AdminError, ErrorKind, Result};
use goatq_config::queue::{DEAD_LETTER_TOPIC, TopicQueue, kept_letters};
use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_config::table::is_site_key;
use goatq_metadata::format::Gate;
use goatq_metadata::image::ConfigResource;
use goatq_rpc::restore::{BeginRestore, TopicDescription};

use super::RestoreOptions;
use super::as_of::AsOf;
use super::retention::Retention;
use crate::cut::RestorePoint;
use crate::manifest::{Manifest, TopicCopy, holds_offsets, id_at, time_text};
use crate::repository::{Repository, if_intact};
use crate::{Part, failed, not_found};

/// The most gaps that an error names.
const MAX_NAMED_GAPS: usize = 20;

pub(super) struct Plan<'a> {
    pub(super) options: &'a RestoreOptions,
    pub(super) manifest: Manifest,
    /// The last backup before the restore point, if the point is before `manifest`'s time.
    previous: Option<Manifest>,
    pub(super) point: RestorePoint,
    /// Whether a backup may know schema ids that the restored registry lacks.
    pub(super) skips_schema_ids: bool,
    /// What the cluster may have had at the restore point, and the restore lacks.
    gaps: Vec<String>,
    /// Of each restored topic.
    retention: Vec<Retention>,
    notes: Vec<String>,
    /// The cluster's format level.
    level: i16,
}

impl<'a> Plan<'a> {
    pub(super) async fn new(repository: &Repository, options: &'a RestoreOptions, level: i16) -> Result<Self> {
        // The first backup after the time has lost the least to retention and compaction.
        let first_after = options.at_ms.and_then(|at_ms| repository.backups.range(id_at(at_ms)..).next());
        let id = options.backup.as_ref().or(first_after.map(|(id, _)| id)).map_or(repository.newest()?, String::as_str);
        let manifest = repository.manifest(id, options.parallel).await?;
        let time_ms = options.at_ms.unwrap_or(manifest.time_ms);
        if time_ms > manifest.time_ms {
            let end = time_text(manifest.time_ms);
            let at = time_text(time_ms);
            return Err(not_found(format!("backup {id} ends at {end}, before {at}; create a backup, or omit --at")));
        }
        let previous = match repository.backups.range(..=id_at(time_ms)).next_back() {
            Some((id, _)) if time_ms < manifest.time_ms => if_intact(repository.manifest(id, options.parallel).await)?,
            _ => None,
        };
        if let Some(pattern) = options.selection.unmatched(manifest.user_topics().map(|topic| &*topic.description.name))
        {
            return Err(not_found(format!(
                "no topic in backup {id} matches {pattern}; find another with `goatq backup list --topic`, and pass it \
                 as --backup"
            )));
        }
        let point = RestorePoint { time_ms, filters_records: options.at_ms.is_some() };
        let (gaps, retention, notes) = Default::default();
        let is_earlier = options.at_ms.is_some() || id != repository.newest()?;
        let skips_schema_ids = is_earlier && options.rename_to.is_none() && options.selection.has_topic(SCHEMAS);
        let mut plan = Self { options, manifest, previous, point, skips_schema_ids, gaps, retention, notes, level };
        let count = plan.topics().count();
        if options.rename_to.is_some() && count != 1 {
            return Err(AdminError::new(ErrorKind::Invalid, format!("--rename-to needs one topic, but {count} match")));
        }
        if options.backup.is_none() && options.at_ms.is_none() {
            plan.check_newest(repository).await?;
        } else if time_ms < plan.manifest.time_ms {
            Box::pin(plan.go_back(repository)).await?;
        }
        let mut retention = Vec::new();
        for topic in plan.topics() {
            retention
                .push(Retention::of(repository, (&plan.manifest, topic), plan.target(topic), options.parallel).await?);
        }
        let idle = options.selection.idle_exclusions(plan.manifest.topics.iter().map(|topic| &*topic.description.name));
        plan.notes.extend(idle);
        plan.notes.extend((count == 0).then(|| format!("backup {id} has no topic to restore")));
        Ok(Self { retention, ..plan })
    }

    /// Returns the selected topics that the backup lacks.
    fn absent<'b>(&self, topics: impl Iterator<Item = &'b TopicDescription>) -> Vec<&'b str> {
        let ids: BTreeSet<_> = self.manifest.topics.iter().map(|topic| topic.description.id).collect();
        let selected = topics.filter(|topic| !holds_offsets(topic) && self.options.selection.has_topic(&topic.name));
        selected.filter(|topic| !ids.contains(&topic.id)).map(|topic| topic.name.as_str()).collect()
    }

    /// Fails if the newest backup is of a cluster that had lost topics, which the operator may not know.
    async fn check_newest(&mut self, repository: &Repository) -> Result<()> {
        let newest = self.manifest.id();
        for id in repository.protected().await?.iter().rev().filter(|id| **id != newest) {
            let loss = repository.describe_loss(id).await?;
            let topics = if_intact(async { repository.topics_of(&repository.head(id).await?).await }.await)?;
            if let Some(name) = self.absent(topics.iter().flatten()).first() {
                let message = format!("{loss}. The newest backup, {newest}, lacks its topic {name}");
                return Err(AdminError::new(ErrorKind::Conflict, format!("{message}; choose one with --backup")));
            }
            self.notes.push(loss);
        }
        if self.manifest.user_topics().next().is_none() {
            for id in repository.backups.keys().rev() {
                if repository.topics_of(&repository.head(id).await?).await?.iter().any(|topic| !holds_offsets(topic)) {
                    let message = format!("the newest backup, {newest}, has no topics, but backup {id} has");
                    return Err(AdminError::new(ErrorKind::Conflict, format!("{message}; choose one with --backup")));
                }
            }
        }
        Ok(())
    }

    /// Adds what the previous backup has of the restore point, and finds the gaps.
    async fn go_back(&mut self, repository: &Repository) -> Result<()> {
        let previous = self.previous.as_ref();
        let time_ms = self.point.time_ms;
        let mut gaps = Vec::new();
        let between = previous.map_or_else(|| id_at(time_ms), Manifest::id)..self.manifest.id();
        let lost = repository.protected().await?.into_iter().find(|id| between.contains(id));
        if let Some(id) = lost.as_ref().filter(|_| previous.is_none_or(|previous| previous.time_ms != time_ms)) {
            gaps.push(repository.describe_loss(id).await?);
        }
        if let Some(previous) = previous {
            let id = previous.id();
            let absent = self.absent(previous.topics.iter().map(|topic| &topic.description));
            gaps.extend(
                absent.iter().map(|name| format!("topic {name} was deleted before this backup; backup {id} has it")),
            );
        }
        let options = self.options;
        let has_lost = lost.is_some();
        let mut topics = Vec::new();
        let as_of = AsOf { repository, options, time_ms, backup: &self.manifest, previous, has_lost };
        for topic in self.topics().chain(self.offsets_topic()) {
            topics.push(as_of.adjust(topic, &mut gaps).await?);
        }
        (self.manifest.topics, self.gaps) = (topics, gaps);
        Ok(())
    }

    /// Fails if the restore would not be whole, unless the operator accepts that.
    pub(super) fn require_whole(&self) -> Result<()> {
        if self.gaps.is_empty() || self.options.allow_gaps {
            return Ok(());
        }
        let (named, more) = self.gaps.split_at(self.gaps.len().min(MAX_NAMED_GAPS));
        let more = if more.is_empty() { String::new() } else { format!("\nand {} more; see --dry-run", more.len()) };
        Err(failed(format!(
            "a restore as of {} would not be whole; to restore the rest, use --allow-gaps:\n{}{more}",
            time_text(self.point.time_ms),
            named.join("\n")
        )))
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicCopy> {
        self.manifest.user_topics().filter(|topic| self.options.selection.has_topic(&topic.description.name))
    }

    pub(super) fn offsets_topic(&self) -> Option<&TopicCopy> {
        let topic = self.manifest.topics.iter().find(|topic| holds_offsets(&topic.description));
        topic.filter(|_| self.options.selection.has(Part::Offsets))
    }

    /// Returns a topic with the name and configs that the operator has chosen.
    pub(super) fn target(&self, topic: &TopicCopy) -> TopicDescription {
        let mut target = topic.description.clone();
        target.name = self.options.rename_to.clone().unwrap_or(target.name);
        // Backups of release 0.4 have `preferred.leader.rack`.
        target.configs.retain(|key, _| !is_site_key(key));
        // Another policy would let retention delete the schemas.
        let chosen = self.options.configs.clone().into_iter();
        target.configs.extend(chosen.filter(|(key, _)| target.name != SCHEMAS || key != "cleanup.policy"));
        // A backup from an earlier format level does not tell a dead-letter topic from an SQS queue that takes letters.
        let is_kept_here = self.level >= Gate::KeptDeadLetters.level()
            && kept_letters::is_enabled(&target.configs)
            && (target.keeps_letters || TopicQueue::build(&target.configs).is_none());
        if target.keeps_letters && !is_kept_here {
            kept_letters::add_limits(&mut target.configs);
        }
        target.keeps_letters = is_kept_here;
        target
    }

    /// Returns whether a share group had a dead-letter topic or another setting of a queue.
    pub(super) fn is_queue(&self, group: &str) -> bool {
        let configs = self.manifest.settings.configs.iter().filter(|(it, _)| *it == ConfigResource::group(group));
        configs.flat_map(|(_, values)| values.keys()).any(|key| key == DEAD_LETTER_TOPIC || key.starts_with("queue."))
    }

    /// Returns the newest backup of a topic whose share groups are not ahead of the restore point.
    fn before_point(&self, topic: &TopicDescription) -> Option<&Manifest> {
        if self.point.time_ms == self.manifest.time_ms {
            return Some(&self.manifest);
        }
        self.previous.as_ref().filter(|old| old.topics.iter().any(|old| old.description.id == topic.id))
    }

    /// Returns a start offset that a share group had reached by the restore point.
    pub(super) fn share_offset(&self, group: &str, topic: &TopicDescription, partition: i32) -> i64 {
        let found = || self.before_point(topic)?.share_offsets.get(group)?.get(&topic.name)?.get(&partition);
        found().copied().unwrap_or(0)
    }

    /// Returns the states of a queue that go with those offsets, by partition.
    pub(super) fn queue_states(&self, group: &str, topic: &TopicDescription) -> Option<&BTreeMap<i32, String>> {
        self.before_point(topic)?.queue_states.get(group)?.get(&topic.name)
    }

    /// Returns the backup's cluster-wide configs, if the restore covers configs.
    fn cluster_configs(&self) -> Option<BTreeMap<String, String>> {
        let selection = &self.options.selection;
        let is_asked = selection.topics.is_empty() || self.options.included.contains(&Part::Configs);
        if !is_asked || !selection.has(Part::Configs) {
            return None;
        }
        let found = self.manifest.settings.configs.iter().find(|(it, _)| *it == ConfigResource::all_brokers());
        Some(found.map(|(_, values)| values.clone()).unwrap_or_default())
    }

    /// Returns the request that creates the topics, with the retention that they need at `now_ms`.
    pub(super) fn request(&self, now_ms: i64) -> BeginRestore {
        let mut topics: Vec<_> = self.topics().map(|topic| self.target(topic)).collect();
        let at = self.options.at_ms.map(|at_ms| format!(" at {}", time_text(at_ms))).unwrap_or_default();
        let deleted = if self.options.include_deleted { " with deleted records" } else { "" };
        let source = format!("backup {}{at}{deleted}", self.manifest.id());
        let replication_factor = self.options.replication_factor;
        let identity = serde_json::json!([source, topics, replication_factor]).to_string();
        for (topic, retention) in topics.iter_mut().zip(&self.retention) {
            topic.configs.extend(retention.raised(self.options, now_ms));
        }
        BeginRestore {
            name: format!("restore-{:08x}", crc32c::crc32c(identity.as_bytes())),
            source,
            topics,
            topic_defaults: self.manifest.topic_defaults.clone(),
            cluster_configs: self.cluster_configs(),
            replication_factor,
            validate_only: self.options.dry_run,
        }
    }

    pub(super) fn warnings(&self, now_ms: i64) -> Vec<String> {
        let mut warnings = [&self.notes[..], &self.gaps].concat();
        if !self.gaps.is_empty() && !self.options.allow_gaps {
            warnings.push("because of these gaps, the restore fails without --allow-gaps".to_owned());
        }
        warnings.extend(self.retention.iter().flat_map(|topic| topic.warnings(self.options, now_ms)));
        warnings
    }
}
