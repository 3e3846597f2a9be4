//! Chooses the backup and the topics of a restore, and finds what the operator should know beforehand.

use goatq_protocol::record::NO_TIMESTAMP;

use super::RestoreOptions;
use crate::admin::backup::cut::RestorePoint;
use crate::admin::backup::manifest::{Manifest, TopicCopy, holds_offsets, id_at, time_text};
use crate::admin::backup::repository::{Repository, if_intact};
use crate::admin::backup::{Part, not_found};
use crate::admin::{AdminError, ErrorKind, Result};
use crate::mirror::restore::{BeginRestore, TopicDescription};

pub(super) struct Plan<'a> {
    pub(super) options: &'a RestoreOptions,
    pub(super) manifest: Manifest,
    /// The last backup before the restore point, if the point is before `manifest`'s time.
    previous: Option<Manifest>,
    pub(super) point: RestorePoint,
}

impl<'a> Plan<'a> {
    pub(super) async fn new(repository: &Repository, options: &'a RestoreOptions) -> Result<Self> {
        // The first backup after the time has lost the least to retention and compaction.
        let first_after = options.at_ms.and_then(|at_ms| repository.backups.range(id_at(at_ms)..).next());
        let id = options.backup.as_ref().or(first_after.map(|(id, _)| id)).map_or(repository.newest()?, String::as_str);
        let manifest = repository.manifest(id).await?;
        let time_ms = options.at_ms.unwrap_or(manifest.time_ms);
        if time_ms > manifest.time_ms {
            let (end, at) = (time_text(manifest.time_ms), time_text(time_ms));
            return Err(not_found(format!("backup {id} ends at {end}, before {at}; create a backup, or omit --at")));
        }
        let previous = match repository.backups.range(..=id_at(time_ms)).next_back() {
            Some((id, _)) if time_ms < manifest.time_ms => if_intact(repository.manifest(id).await)?,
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
        let plan = Self { options, manifest, previous, point };
        let count = plan.topics().count();
        if options.rename_to.is_some() && count != 1 {
            return Err(AdminError::new(ErrorKind::Invalid, format!("--rename-to needs one topic, but {count} match")));
        }
        Ok(plan)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicCopy> {
        self.manifest.user_topics().filter(|topic| self.options.selection.has_topic(&topic.description.name))
    }

    pub(super) fn offsets_topic(&self) -> Option<&TopicCopy> {
        let topic = self.manifest.topics.iter().find(|topic| holds_offsets(&topic.description));
        topic.filter(|_| self.options.selection.has(Part::Offsets))
    }

    /// Returns a topic as it is restored.
    pub(super) fn target(&self, topic: &TopicCopy) -> TopicDescription {
        let mut target = topic.description.clone();
        target.name = self.options.rename_to.clone().unwrap_or(target.name);
        target.configs.extend(self.options.configs.clone());
        target
    }

    /// Returns a start offset that a share group had reached by the restore point, given the one in the backup.
    pub(super) fn share_offset(&self, group: &str, topic: &TopicDescription, partition: i32, backed_up: i64) -> i64 {
        if self.point.time_ms == self.manifest.time_ms {
            return backed_up;
        }
        let previous = self.previous.as_ref().filter(|old| old.topics.iter().any(|old| old.description.id == topic.id));
        previous.and_then(|old| old.share_offsets.get(group)?.get(&topic.name)?.get(&partition).copied()).unwrap_or(0)
    }

    pub(super) fn request(&self) -> BeginRestore {
        let topics: Vec<_> = self.topics().map(|topic| self.target(topic)).collect();
        let at = self.options.at_ms.map(|at_ms| format!(" at {}", time_text(at_ms))).unwrap_or_default();
        let source = format!("backup {}{at}", self.manifest.id());
        let replication_factor = self.options.replication_factor;
        let identity = serde_json::json!([source, topics, replication_factor]).to_string();
        BeginRestore {
            name: format!("restore-{:08x}", crc32c::crc32c(identity.as_bytes())),
            source,
            topics,
            topic_defaults: self.manifest.topic_defaults.clone(),
            replication_factor,
            validate_only: self.options.dry_run,
        }
    }

    pub(super) fn warnings(&self, now_ms: i64) -> Vec<String> {
        let (mut warnings, time_ms) = (Vec::new(), self.point.time_ms);
        for topic in self.topics() {
            let target = self.target(topic);
            let name = &target.name;
            if topic.is_compacted_after(time_ms) {
                warnings.push(format!(
                    "topic {name} is compacted: keys written again after that time may be missing or older"
                ));
            }
            let retention_ms: i64 = self.manifest.config(&target, "retention.ms").parse().unwrap_or(-1);
            let expires = retention_ms >= 0 && self.manifest.config(&target, "cleanup.policy").contains("delete");
            let expired = NO_TIMESTAMP + 1..now_ms.saturating_sub(retention_ms);
            if expires && topic.segments().any(|(_, segment)| expired.contains(&segment.summary.max_timestamp)) {
                warnings.push(format!(
                    "topic {name} has records older than its retention.ms; to keep them, use --config retention.ms=-1"
                ));
            }
        }
        if self.offsets_topic().is_some_and(|topic| topic.is_compacted_after(time_ms)) {
            warnings.push("group offsets are compacted: those of that time may be missing or older".to_owned());
        }
        if let Some(previous) = &self.previous {
            for TopicDescription { name, id, .. } in previous.user_topics().map(|topic| &topic.description) {
                if self.options.selection.has_topic(name)
                    && self.manifest.topics.iter().all(|new| new.description.id != *id)
                {
                    warnings
                        .push(format!("topic {name} was deleted before this backup; backup {} has it", previous.id()));
                }
            }
        }
        warnings
    }
}
