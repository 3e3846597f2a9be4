//! Keeps a mirror from copying topics whose schema ids mean other schemas in this cluster.

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_config::schemas::TOPIC;
use goatq_metadata::image::TopicImage;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::message::list_offsets::EARLIEST_TIMESTAMP;
use goatq_protocol::record::{Batch, split};
use goatq_registry::{IdConflicts, Registry};
use goatq_rpc::mirror::{MirrorError, SCHEMA_CONFLICTS_PROPERTY};

use super::Mirrors;
use super::create::note;
use super::fetcher::TOPIC_ID_VERSION;
use super::link::Link;
use super::source::{SourceMetadata, check};
use super::topics::TopicPlan;

const READ_BYTES: i32 = 1 << 20;
/// How much of a topic is searched for ids, besides its subjects.
const SAMPLE_BYTES: i32 = 16 << 10;
/// How many samples are read at once. Each has at least one whole batch.
const PARALLEL_TOPICS: usize = 16;
const PARALLEL_PARTITIONS: usize = 4;

/// A response may end within a batch.
fn whole_batches(records: &Bytes) -> Vec<Batch> {
    split(records).map_while(Result::ok).collect()
}

/// Applies batches, and returns the offset after them.
fn replay(registry: &mut Registry, batches: &[Batch]) -> Result<Option<i64>, MirrorError> {
    let unreadable = |error| MirrorError::unavailable(format!("{TOPIC} has an unreadable batch: {error}"));
    batches.iter().try_for_each(|batch| registry.apply_batch(batch)).map_err(unreadable)?;
    Ok(batches.last().map(|batch| batch.header().next_offset()))
}

/// Returns the source's batches from an offset, or else from the log start, and its high watermark.
async fn read_source(
    link: &Link,
    source: &SourceMetadata,
    (topic, partition): (&str, i32),
    offset: Option<i64>,
    max_bytes: i32,
) -> Result<(Vec<Batch>, i64), MirrorError> {
    let absent = || MirrorError::unavailable(format!("{topic}-{partition} has no leader on the source"));
    let (address, epoch) = source.leader(topic, partition).ok_or_else(absent)?;
    let fetch_offset = match offset {
        Some(offset) => offset,
        None => {
            let wanted = [(topic.into(), partition, epoch)];
            let starts = link.source.list_offsets(address, &wanted, EARLIEST_TIMESTAMP).await?;
            *starts.get(topic).and_then(|starts| starts.get(&partition)).ok_or_else(absent)?
        }
    };
    let partitions =
        vec![FetchPartition { partition, fetch_offset, partition_max_bytes: max_bytes, ..Default::default() }];
    let topic_id = source.topics.get(topic).map(|topic| topic.topic_id).unwrap_or_default();
    let topics = vec![FetchTopic { topic: topic.into(), topic_id, partitions }];
    let version = if topic_id.is_zero() { TOPIC_ID_VERSION - 1 } else { TOPIC_ID_VERSION };
    let request = FetchRequest { max_bytes, topics, ..Default::default() };
    let response = link.source.send(address, &request, version).await?;
    let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let withheld = || MirrorError::unavailable("the source withholds its records");
    let data = data.ok_or_else(withheld)?;
    check(data.error_code, format_args!("the records of {topic}"))?;
    let batches = whole_batches(&data.records.unwrap_or_default().into_bytes());
    if batches.is_empty() && fetch_offset < data.high_watermark {
        return Err(withheld());
    }
    Ok((batches, data.high_watermark))
}

async fn source_registry(link: &Link, source: &SourceMetadata) -> Result<Registry, MirrorError> {
    let mut registry = Registry::default();
    let mut offset = None;
    loop {
        let (batches, end) = read_source(link, source, (TOPIC, 0), offset, READ_BYTES).await?;
        match replay(&mut registry, &batches)? {
            Some(next) if next < end && Some(next) > offset => offset = Some(next),
            _ => return Ok(registry),
        }
    }
}

/// Returns a conflicting id that a topic's subjects have, or the first records of its first partition that has any.
async fn conflict_in(link: &Link, source: &SourceMetadata, topic: &str, conflicts: &IdConflicts) -> Option<i32> {
    if let Some(id) = conflicts.of_topic(topic) {
        return Some(id);
    }
    for partitions in source.topics.get(topic)?.partitions.chunks(PARALLEL_PARTITIONS) {
        let reads =
            partitions.iter().map(|it| read_source(link, source, (topic, it.partition_index), None, SAMPLE_BYTES));
        // The mirror reports a partition that it cannot read.
        if let Some((batches, _)) = join_all(reads).await.into_iter().flatten().find(|(batches, _)| !batches.is_empty())
        {
            return batches.iter().find_map(|batch| conflicts.in_batch(batch));
        }
    }
    None
}

impl Mirrors {
    /// Takes the new topics whose ids conflict out of the plan, and all new topics while a registry cannot be read.
    pub(crate) async fn hold_back_conflicts(&self, link: &Link, source: &SourceMetadata, plan: &mut TopicPlan) {
        let image = self.applied.image();
        let Some(local) = image.topics.by_name(TOPIC) else { return };
        let copy = image.topics.mirrors().topic(local.id);
        let follows_source =
            plan.adopt.is_some() || copy.is_some_and(|it| it.mirror_id == link.mirror.id && !it.promoted);
        let is_allowed =
            link.mirror.properties.iter().any(|it| it.key == SCHEMA_CONFLICTS_PROPERTY && it.value == "true");
        if plan.create.is_empty() || !source.topics.contains_key(TOPIC) || follows_source || is_allowed {
            return;
        }
        let conflicts = match self.id_conflicts(link, source, local).await {
            Ok(conflicts) if conflicts.is_empty() => return,
            Ok(conflicts) => conflicts,
            Err(error) if error.code == ErrorCode::TopicAuthorizationFailed.code() => {
                plan.unchecked_ids = Some(format!("the schema ids are not checked: {error}"));
                return;
            }
            Err(error) => {
                plan.create.clear();
                return plan.problems.push(format!("new topics wait until their schema ids are checked: {error}"));
            }
        };
        let mut found: Vec<(ByteString, i32)> = Vec::new();
        for topics in plan.create.chunks(PARALLEL_TOPICS) {
            let ids =
                join_all(topics.iter().map(|(topic, _)| conflict_in(link, source, &topic.name, &conflicts))).await;
            found.extend(topics.iter().zip(ids).filter_map(|((topic, _), id)| Some((topic.name.clone(), id?))));
        }
        plan.create.retain(|(topic, _)| found.iter().all(|(name, _)| *name != topic.name));
        plan.conflict = note(
            "these topics use schema ids that mean other schemas in this cluster, so their records would decode wrongly",
            &found.iter().map(|(name, id)| format!("{name} (id {id})")).collect::<Vec<_>>(),
            "mirror them with _schemas into a cluster that has no schemas, or leave them out with --exclude-topics. If \
             their consumers use another registry, pass --allow-schema-conflicts",
        );
    }

    async fn id_conflicts(
        &self,
        link: &Link,
        source: &SourceMetadata,
        local: &TopicImage,
    ) -> Result<IdConflicts, MirrorError> {
        let bounds = self.read_local(local, 0, i64::MAX).await?;
        let mut here = Registry::default();
        let mut offset = bounds.log_start_offset;
        while offset < bounds.log_end_offset {
            let batches = whole_batches(&self.read_local(local, 0, offset).await?.batches);
            let Some(next) = replay(&mut here, &batches)?.filter(|next| *next > offset) else { break };
            offset = next;
        }
        if here.is_empty() {
            return Ok(IdConflicts::default());
        }
        Ok(IdConflicts::between(&source_registry(link, source).await?, &here))
    }
}
