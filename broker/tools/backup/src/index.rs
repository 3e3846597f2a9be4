//! The objects into which format level 3 divides a manifest, so that a backup writes only what has changed.
//!
//! A root names a catalog and up to 256 shards. A shard holds the copies of some partitions. A copy lists its newest
//! segments itself, and the earlier ones in a tree of pages. All but the root are immutable, and backups share them.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use goatq_admin::Result;
use goatq_objects::{Key, ObjectError};
use goatq_protocol::{PartitionId, Uuid};
use goatq_rpc::backup::Settings;
use goatq_rpc::restore::TopicDescription;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::manifest::{GroupOffsets, PartitionCopy};
use super::repository::Repository;
use super::{failed, new_id};

/// The limit of an index object, compressed or not.
const MAX_BYTES: u64 = 256 << 20;
/// This many consecutive partitions of a topic are in the same shard, so that a small cluster has few.
const ADJACENT_PARTITIONS: i32 = 32;
const SUFFIX: &str = ".index";

/// A backup or a checkpoint. A checkpoint has no catalog and only the partitions that have gained segments, in any shard.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Root {
    pub(super) time_ms: i64,
    pub(super) full: bool,
    /// Stays the same in all backups of a location.
    pub(super) series: Uuid,
    /// The time of the newest backup of the series that the cluster has recorded.
    pub(super) announced_ms: Option<i64>,
    /// The only backup from which this one has inherited objects. `None` if it may have some of any other.
    pub(super) parent: Option<String>,
    pub(super) catalog: Uuid,
    pub(super) shards: BTreeMap<u8, Uuid>,
    pub(super) share_offsets: GroupOffsets<i64>,
    /// See [`super::queue_states`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) queue_states: GroupOffsets<String>,
    pub(super) partitions: u64,
    pub(super) segments: u64,
    pub(super) bytes: u64,
    /// The shard at which the next backup continues to check that objects exist.
    pub(super) next_check: u8,
}

/// The metadata of a backup, which seldom changes.
#[derive(Serialize, Deserialize)]
pub(super) struct Catalog {
    pub(super) topics: Vec<TopicDescription>,
    pub(super) topic_defaults: BTreeMap<String, String>,
    pub(super) settings: Settings,
}

/// The content of a shard.
pub(super) type Copies = Vec<(PartitionId, PartitionCopy)>;

pub(super) fn shard_of((topic_id, partition): PartitionId) -> u8 {
    crc32c::crc32c_append(crc32c::crc32c(&topic_id.0), &(partition / ADJACENT_PARTITIONS).to_be_bytes()) as u8
}

/// Returns the id in the key of an index object, or `None` for any other key.
pub(super) fn index_id(key: &Key) -> Option<Uuid> {
    key.filename()?.strip_suffix(SUFFIX)?.parse().ok()
}

pub(super) fn index_key(folder: Key, id: Uuid) -> Key {
    folder.join(format!("{id}{SUFFIX}"))
}

impl Repository {
    /// Returns the folder of the catalogs and shards. Pages are beside their segments.
    pub(super) fn index_folder(&self) -> Key {
        self.layout.folder("index")
    }

    /// Writes an object as gzipped JSON, and returns its id.
    pub(super) async fn put_index(&self, folder: Key, content: &impl Serialize) -> Result<Uuid> {
        let id = new_id()?;
        let json = serde_json::to_vec(content).map_err(failed)?;
        if json.len() as u64 > MAX_BYTES {
            let bytes = json.len();
            return Err(failed(format!("an index has {bytes} bytes; the limit is {MAX_BYTES}. Select fewer topics")));
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let compressed = encoder.write_all(&json).and_then(|()| encoder.finish()).map_err(failed)?;
        self.bucket.put(&index_key(folder, id), compressed.into()).await?;
        Ok(id)
    }

    pub(super) async fn get_index<T: DeserializeOwned>(&self, folder: Key, id: Uuid) -> Result<T, ObjectError> {
        let key = index_key(folder, id);
        let mut json = Vec::new();
        let compressed = self.bucket.get(&key, MAX_BYTES).await?;
        // The decoder verifies the checksum.
        let read = GzDecoder::new(&compressed[..]).take(MAX_BYTES + 1).read_to_end(&mut json);
        read.map_err(|error| ObjectError::corrupt(&key, error))?;
        serde_json::from_slice(&json).map_err(|error| ObjectError::corrupt(&key, error))
    }

    pub(super) async fn catalog(&self, root: &Root) -> Result<Catalog, ObjectError> {
        self.get_index(self.index_folder(), root.catalog).await
    }

    /// Reads a shard of the backup or checkpoint of that time.
    pub(super) async fn shard(&self, id: Uuid, time_ms: i64) -> Result<Copies, ObjectError> {
        let mut copies: Copies = self.get_index(self.index_folder(), id).await?;
        copies.iter_mut().filter(|(_, copy)| copy.updated_ms == 0).for_each(|(_, copy)| copy.updated_ms = time_ms);
        Ok(copies)
    }
}

/// Leaves out the backup's own time, so that an idle partition is the same in every backup.
pub(super) fn undated(mut copy: PartitionCopy, time_ms: i64) -> PartitionCopy {
    if copy.updated_ms == time_ms {
        copy.updated_ms = 0;
    }
    copy
}
