//! Keeps a mirror from giving a schema id a second meaning. Records of any topic may refer to `_schemas`, so a mirror
//! continues the cluster's own topic in place, and does not delete it while other topics remain.

use std::collections::BTreeMap;

use goatq_config::internal_topic::InternalTopic;
use goatq_config::schemas::TOPIC;
use goatq_metadata::image::{MetadataImage, ProducerIdRanges, TopicImage};
use goatq_metadata::record::MirrorRecord;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::record::BatchHeader;
use goatq_rpc::mirror::MirrorError;
use goatq_rpc::read_replica::{ReadReplicaRequest, ReadReplicaResponse, VERSION};

use super::Mirrors;
use super::cursor::{Cursor, Fetched, LocalLog};
use super::fetcher::TOPIC_ID_VERSION;
use super::link::Link;
use super::restore::is_restore;
use super::source::{SourceMetadata, check};

const OTHER_HISTORY: &str = "this cluster's registry has another history than the source's, so copied records would decode \
                             with the wrong schemas; if no record here needs its schemas, delete each subject with \
                             `goatq schema delete --permanent`, and then the topic";

/// Returns an id above those that any related cluster has given out, however little this one has copied: the seconds
/// since 2025. No registry takes a schema every second for long.
pub(crate) fn id_floor(now_ms: i64) -> i32 {
    const START_OF_2025: i64 = 1_735_689_600;
    // A wrong clock must not use up the ids.
    (now_ms / 1_000 - START_OF_2025).clamp(1 << 20, 1 << 30) as i32
}

/// Returns a mirror's read-only `_schemas`, if the cluster has topics that outlast the mirror.
pub(crate) fn needed_copy<'a>(image: &'a MetadataImage, mirror: &MirrorRecord) -> Option<&'a TopicImage> {
    let follows = |topic: &TopicImage| {
        image.topics.mirrors().topic(topic.id).is_some_and(|copy| copy.mirror_id == mirror.id && !copy.promoted)
    };
    let registry = image.topics.by_name(TOPIC).filter(|topic| follows(topic) && !is_restore(mirror))?;
    image
        .topics
        .all()
        .any(|topic| !follows(topic) && InternalTopic::from_name(&topic.name).is_none())
        .then_some(registry)
}

impl Mirrors {
    /// Checks that the source's `_schemas` has the last batch of this cluster's.
    pub(crate) async fn check_same_registry(
        &self,
        link: &Link,
        source: &SourceMetadata,
        local: &TopicImage,
    ) -> Result<(), MirrorError> {
        let image = self.applied.image();
        if image.topics.mirrors().is_read_only(local.id) {
            return Err(MirrorError::invalid("another mirror or a restore writes this cluster's registry"));
        }
        let end = self.read_local(local, 0, i64::MAX).await?.log_end_offset;
        let last = BatchHeader::parse(&self.read_local(local, 0, end - 1).await?.batches).ok();
        let Some(last) = last.filter(|_| local.partitions.len() == 1) else {
            return Err(MirrorError::invalid(OTHER_HISTORY));
        };
        let (address, _) =
            source.leader(TOPIC, 0).ok_or_else(|| MirrorError::unavailable("it has no leader on the source"))?;
        let partitions = vec![FetchPartition { fetch_offset: end - 1, partition_max_bytes: 1, ..Default::default() }];
        let topic_id = source.topics.get(TOPIC).map(|topic| topic.topic_id).unwrap_or_default();
        let topics = vec![FetchTopic { topic: TOPIC.into(), topic_id, partitions }];
        // In earlier versions, a goatQ source hides a batch that compaction has emptied.
        let version = if topic_id.is_zero() { TOPIC_ID_VERSION - 1 } else { TOPIC_ID_VERSION };
        let response =
            link.source.send(address, &FetchRequest { max_bytes: 1, topics, ..Default::default() }, version).await?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| MirrorError::unavailable("the source withholds its records"))?;
        if data.error_code != ErrorCode::OffsetOutOfRange.code() {
            check(data.error_code, "its records")?;
        }
        let records = data.records.unwrap_or_default().into_bytes();
        let has_offset = BatchHeader::parse(&records).is_ok_and(|found| found.base_offset < end);
        let ids = image.topics.mirrors().producer_ids().unwrap_or(ProducerIdRanges::new(image.next_producer_id));
        let log =
            LocalLog { end, last_batch: Some(last), open: BTreeMap::new(), leader_epoch: 0, epoch_has_started: true };
        let mut cursor = Cursor::new(log, ids);
        let fetched = Fetched { records, log_start: 0, last_stable: end, high_watermark: end };
        let is_same =
            has_offset && !cursor.is_verified() && cursor.on_fetched(&fetched).is_ok() && cursor.is_verified();
        if is_same { Ok(()) } else { Err(MirrorError::invalid(OTHER_HISTORY)) }
    }

    pub(crate) async fn read_local(
        &self,
        topic: &TopicImage,
        partition: i32,
        offset: i64,
    ) -> Result<ReadReplicaResponse, MirrorError> {
        let leader = topic.partition(partition).map_or(-1, |partition| partition.leader);
        let request = ReadReplicaRequest { topic_id: topic.id, partition, offset };
        let response = self.peers.send(leader, &request, VERSION).await.ok().filter(|it| it.error_code == 0);
        response
            .ok_or_else(|| MirrorError::unavailable("its leader in this cluster is down, or runs an earlier release"))
    }
}
