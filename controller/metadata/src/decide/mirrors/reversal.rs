//! What it takes to reverse a mirror.
//!
//! A promotion records the mirror's settings, and the [`Origin`] of each topic. Both outlive the mirror. The former
//! source reads them and [reclaims](Reclaimed) its topics: they become read-only, and their replicas
//! [rewind](Rewind) to the last record that the promoted cluster had copied.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{MirrorChangeError, adopt, gaps, in_new_epochs, read_only};
use crate::decide::subjects::{ORIGINS, PROMOTED, REWINDS, SCHEMA_IDS, Stored, unreadable_annotations};
use crate::image::MetadataImage;
use crate::record::{MetadataRecord, MirrorRecord, PartitionChangeRecord};

/// The property of a mirror whose reversal has not ended.
pub const UNFINISHED: &str = "goatq.reverses.unfinished";
const FLOOR: &str = "floor";
/// Keeps an origin's annotation below [`MAX_VALUE_BYTES`].
const FORKS_PER_VALUE: usize = 400;
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
/// Marks the properties that are not for the connection, and so hold no secret.
const OWN_PROPERTY_PREFIX: &str = "goatq.";

/// Where a promoted partition leaves its source's history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The first leader epoch whose records may differ from the source's.
    pub epoch: i32,
    /// The mirror had copied at least the offsets below this one.
    pub copied: i64,
}

/// Where a promoted topic came from.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Origin {
    pub mirror_id: Uuid,
    pub name: ByteString,
    pub source_topic_id: Uuid,
    pub promoted_ms: i64,
    /// Whether the source may have acknowledged records that the topic lacks.
    pub is_forced: bool,
    /// By partition.
    pub(crate) forks: Vec<Fork>,
}

impl Origin {
    pub fn of(image: &MetadataImage, topic_id: Uuid) -> Option<Self> {
        let part = |number| ORIGINS.read(image, &(topic_id, number)).unwrap_or(None);
        (0..).map_while(part).reduce(|mut whole: Self, part| {
            whole.forks.extend(part.forks);
            whole
        })
    }

    /// Returns the origins by topic id. Some of the topics may have been deleted.
    pub fn all(image: &MetadataImage) -> BTreeMap<Uuid, Self> {
        let ids: BTreeSet<_> = ORIGINS.readable(image).map(|((topic_id, _), _)| topic_id).collect();
        ids.into_iter().filter_map(|id| Some((id, Self::of(image, id)?))).collect()
    }

    pub fn fork(&self, partition: i32) -> Fork {
        usize::try_from(partition).ok().and_then(|index| self.forks.get(index)).copied().unwrap_or_default()
    }
}

/// What a broker knows about a promotion.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Circumstances {
    pub now_ms: i64,
    pub is_forced: bool,
    /// The new [`schema_id_floor`], if the registry may lack ids that are in use.
    pub schema_id_floor: Option<i32>,
    /// The copied offsets of each partition, or `None` if it has stopped following the source.
    pub copied: BTreeMap<Uuid, Vec<Option<i64>>>,
}

/// A topic that follows its promoted copy from now on.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reclaimed {
    pub topic_id: Uuid,
    pub source_topic_id: Uuid,
    /// The new end offsets of the partitions that have diverged.
    pub rewinds: BTreeMap<i32, i64>,
    /// For a compacted topic, since when it lacks the source's tombstones.
    pub behind_since_ms: Option<i64>,
}

/// Tells a replica to give up the records from `offset` on, unless its log has reached `leader_epoch`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Rewind {
    pub leader_epoch: i32,
    pub offset: i64,
}

impl Rewind {
    /// An unreadable rewind deletes no records.
    pub fn of(image: &MetadataImage, topic_id: Uuid, partition: i32) -> Option<Self> {
        REWINDS.read(image, &(topic_id, partition)).unwrap_or(None)
    }
}

/// Iterates over the mirrors that have promoted topics, the last one of each name, without their credentials.
pub fn promoted_mirrors(image: &MetadataImage) -> impl Iterator<Item = MirrorRecord> {
    PROMOTED.readable(image).map(|(_, mirror)| mirror)
}

/// Names the annotations that [`promoted_mirrors`] and [`Origin::all`] skip.
pub fn unreadable_promotions(image: &MetadataImage) -> Vec<String> {
    let is_promotion = |name: &String| name.starts_with(PROMOTED.row.name) || name.starts_with(ORIGINS.row.name);
    unreadable_annotations(image).into_iter().filter(is_promotion).collect()
}

/// Returns the id above which the schema registry must continue.
pub fn schema_id_floor(image: &MetadataImage) -> Option<i32> {
    SCHEMA_IDS.read(image, &FLOOR.into()).unwrap_or(None)
}

/// Returns whether there is a floor that [`schema_id_floor`] cannot read.
pub fn has_unreadable_id_floor(image: &MetadataImage) -> bool {
    SCHEMA_IDS.read(image, &FLOOR.into()).is_err()
}

/// Records the origins of the topics that `promotion` promotes.
pub(super) fn record_origins(
    image: &MetadataImage,
    mirror: &MirrorRecord,
    promotion: &[MetadataRecord],
    circumstances: &Circumstances,
) -> Vec<MetadataRecord> {
    let mut records = forget_obsolete(image, mirror);
    let mut settings = mirror.clone();
    settings.properties.retain(|property| property.key.starts_with(OWN_PROPERTY_PREFIX));
    // Settings that are too long are left out. That prevents a reversal, but not the promotion.
    let fits = Stored::encode(&settings).len() <= MAX_VALUE_BYTES;
    records.push(PROMOTED.set(&mirror.name.to_string(), fits.then_some(&settings)));
    records.extend(circumstances.schema_id_floor.map(|floor| SCHEMA_IDS.set(&FLOOR.into(), Some(&floor))));
    for record in promotion {
        let MetadataRecord::MirrorTopic(topic) = record else { continue };
        let copied = circumstances.copied.get(&topic.topic_id).into_iter().flatten();
        let fork =
            |(copied, &epoch): (&Option<i64>, _)| copied.map_or_else(Fork::default, |copied| Fork { epoch, copied });
        let forks: Vec<_> = copied.zip(&topic.leader_epochs).map(fork).collect();
        for (number, forks) in (0..).zip(forks.chunks(FORKS_PER_VALUE)) {
            let origin = Origin {
                mirror_id: mirror.id,
                name: topic.name.clone(),
                source_topic_id: topic.source_topic_id,
                promoted_ms: circumstances.now_ms,
                is_forced: circumstances.is_forced,
                forks: forks.to_vec(),
            };
            records.push(ORIGINS.set(&(topic.topic_id, number), Some(&origin)));
        }
    }
    records
}

/// Forgets the other mirrors of whose topics none is left.
fn forget_obsolete(image: &MetadataImage, current: &MirrorRecord) -> Vec<MetadataRecord> {
    let origins = Origin::all(image);
    let left = origins.iter().filter(|(id, _)| image.topics.any_by_id(id).is_some());
    let needed: BTreeSet<_> = left.map(|(_, origin)| origin.mirror_id).chain([current.id]).collect();
    let mut records = ORIGINS.remove_if(image, |(id, _)| {
        image.topics.any_by_id(&id).is_none() && origins.get(&id).is_none_or(|it| !needed.contains(&it.mirror_id))
    });
    let obsolete = promoted_mirrors(image).filter(|mirror| !needed.contains(&mirror.id));
    records.extend(obsolete.map(|mirror| PROMOTED.set(&mirror.name.to_string(), None)));
    records
}

fn is_unfinished(image: &MetadataImage, mirror_id: Uuid) -> bool {
    let mirror = image.topics.mirrors().mirrors.get(&mirror_id);
    mirror.is_some_and(|mirror| mirror.properties.iter().any(|property| property.key == UNFINISHED))
}

pub(super) fn reclaim(
    image: &MetadataImage,
    mirror_id: Uuid,
    topics: &[Reclaimed],
) -> Result<Vec<MetadataRecord>, MirrorChangeError> {
    let mut records = REWINDS.remove_if(image, |(id, _)| image.topics.any_by_id(&id).is_none());
    for &Reclaimed { topic_id, source_topic_id, ref rewinds, behind_since_ms } in topics {
        records.push(match read_only(image, mirror_id, topic_id) {
            // A producer wrote to it before it became read-only. Once the mirror copies, a rewind would be stale.
            Some(_) if is_unfinished(image, mirror_id) => in_new_epochs(image, mirror_id, topic_id, source_topic_id)?,
            _ => adopt(image, mirror_id, topic_id, source_topic_id)?,
        });
        let partitions = image.topics.by_id(&topic_id).into_iter().flat_map(|topic| &topic.partitions);
        for (partition_id, partition) in (0..).zip(partitions) {
            records.extend(behind_since_ms.map(|time_ms| gaps::begin(mirror_id, topic_id, partition_id, time_ms)));
            let Some(&offset) = rewinds.get(&partition_id) else { continue };
            if image.topics.remote_logs().get(topic_id, partition_id).is_some_and(|it| it.end_offset() > offset) {
                return Err(MirrorChangeError::TopicsChanged);
            }
            // As after an unclean election, no replica may bring the records back from one that still has them.
            let leader = partition.leader;
            records.push(
                PartitionChangeRecord { topic_id, partition_id, leader, unclean: true, ..Default::default() }.into(),
            );
            let rewind = Rewind { leader_epoch: partition.leader_epoch.saturating_add(1), offset };
            records.push(REWINDS.set(&(topic_id, partition_id), Some(&rewind)));
        }
    }
    Ok(records)
}
