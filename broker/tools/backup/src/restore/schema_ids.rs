//! Refuses to restore records whose schema ids mean other schemas in this cluster.

use std::time::Duration;

use goatq_admin::consume::FetchLimits;
use goatq_admin::offsets::Position;
use goatq_admin::{Admin, AdminError, ErrorKind, Result};
use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_protocol::record::Batch;
use goatq_registry::{IdConflicts, Registry};

use super::plan::Plan;
use crate::failed;
use crate::manifest::TopicCopy;
use crate::replay::StoredLog;
use crate::repository::Repository;

const LIMITS: FetchLimits = FetchLimits { max_records: 10_000, max_bytes: 4 << 20, wait: Duration::from_secs(1) };
/// The most topics that the error names.
const MAX_NAMED: usize = 20;

/// Returns a warning if the user may not read this cluster's schemas.
pub(super) async fn check_schema_ids(
    admin: &Admin,
    repository: &Repository,
    plan: &Plan<'_>,
) -> Result<Option<String>> {
    let Some(stored) = plan.manifest.user_topics().find(|topic| topic.description.name == SCHEMAS) else {
        return Ok(None);
    };
    if plan.options.allow_schema_conflicts || plan.topics().any(|topic| topic.description.name == SCHEMAS) {
        return Ok(None);
    }
    let here = match other_registry(admin, stored).await {
        Ok(Some(here)) => here,
        Err(error) if error.kind == ErrorKind::Denied => {
            return Ok(Some(format!("the schema ids are not checked, because that needs Read on topic {SCHEMAS}")));
        }
        Err(error) if error.kind != ErrorKind::NotFound => return Err(error.about("cannot check the schema ids")),
        Ok(None) | Err(_) => return Ok(None),
    };
    let mut source = Registry::default();
    let apply =
        async |batches: Vec<Batch>, _| batches.iter().try_for_each(|batch| source.apply_batch(batch)).map_err(failed);
    if let Some(first) = stored.partitions.first() {
        StoredLog { repository, topic: stored, partition: 0 }.replay(plan.point, first.start_offset, apply).await?;
    }
    let conflicts = IdConflicts::between(&source, &here);
    if conflicts.is_empty() {
        return Ok(None);
    }
    let mut found = Vec::new();
    for topic in plan.topics() {
        let id = conflict_in(repository, topic, &conflicts).await?;
        found.extend(id.map(|id| format!("{} (id {id})", topic.description.name)));
    }
    if found.is_empty() {
        return Ok(None);
    }
    let more = if found.len() > MAX_NAMED { format!(" and {} more", found.len() - MAX_NAMED) } else { String::new() };
    found.truncate(MAX_NAMED);
    let message = format!(
        "these topics use schema ids that mean other schemas in this cluster, so their records would decode \
         wrongly: {}{more}. Restore them with {SCHEMAS} into a cluster that has no schemas, or leave them out with \
         --exclude-topics. If their consumers use another registry, pass --allow-schema-conflicts",
        found.join(", ")
    );
    Err(AdminError::new(ErrorKind::Conflict, message))
}

/// Reads this cluster's registry, unless it is the one that was backed up. That gives no id a second meaning.
async fn other_registry(admin: &Admin, stored: &TopicCopy) -> Result<Option<Registry>> {
    if admin.topic(SCHEMAS).await?.id == stored.description.id.to_string() {
        return Ok(None);
    }
    let mut registry = Registry::default();
    let mut cursor = admin.seek(SCHEMAS, &[0], Position::Start, false).await?;
    while !cursor.at_end() {
        for record in admin.fetch(&mut cursor, LIMITS).await? {
            // The brokers skip a bad record too.
            let _ = registry.apply(&record.key.unwrap_or_default(), record.value.as_deref(), record.offset, 0);
        }
    }
    Ok(Some(registry))
}

/// Returns a conflicting id that a topic's subjects have, or the first records of its first partition that has any.
async fn conflict_in(repository: &Repository, topic: &TopicCopy, conflicts: &IdConflicts) -> Result<Option<i32>> {
    if let Some(id) = conflicts.of_topic(&topic.description.name) {
        return Ok(Some(id));
    }
    for (index, copy) in (0..).zip(&topic.partitions) {
        let id = (topic.description.id, index);
        if let Some(segment) = repository.segment_at(id, copy, copy.start_offset).await? {
            let batches = repository.batches_at(id, &segment, copy.start_offset).await?;
            return Ok(batches.iter().find_map(|batch| conflicts.in_batch(batch)));
        }
    }
    Ok(None)
}
