//! Group offsets in a backup. Those of share groups are a snapshot. The others come from a replay of
//! `__consumer_offsets`, so that an offset is restored exactly if its transaction is.

use std::collections::BTreeMap;

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::future::try_join_all;
use goatq_admin::groups::{GroupListing, GroupType};
use goatq_admin::reset::OffsetChange;
use goatq_admin::{Admin, ErrorKind, Result, Target};
use goatq_net::pipelines::WIDTH;
use goatq_protocol::message::internal::{OffsetCommitKey, OffsetCommitValue, decode_versioned, split_version};
use goatq_protocol::record::control::end_txn_marker;
use goatq_protocol::record::{Batch, Limits, memory_limit};
use goatq_protocol::wire::Versioned;

use super::calls::maybe_stale;
use super::cut::RestorePoint;
use super::failed;
use super::manifest::GroupOffsets;
use super::replay::StoredLog;

/// Offsets per commit. With 4 KiB of metadata each, they fit into one batch.
const OFFSETS_PER_COMMIT: usize = 200;
/// The other key versions hold the state of groups.
const OFFSET_KEY_VERSIONS: [i16; 2] = [0, 1];

/// By group, topic and partition: the log offset of the last record, and its value.
type Commits = BTreeMap<(ByteString, ByteString, i32), (i64, Option<OffsetCommitValue>)>;

/// The offsets in one partition of `__consumer_offsets`.
#[derive(Default)]
struct Shard {
    committed: Commits,
    /// By producer id.
    pending: BTreeMap<i64, Commits>,
}

impl Shard {
    fn replay(&mut self, batch: &Batch) -> Result<()> {
        let header = batch.header();
        if header.is_control() {
            let mut ended = self.pending.remove(&header.producer_id).unwrap_or_default();
            if end_txn_marker(batch).map_err(failed)?.is_some_and(|marker| marker.committed) {
                ended.retain(|key, (at, _)| self.committed.get(key).is_none_or(|(other, _)| other < at));
                self.committed.extend(ended);
            }
            return Ok(());
        }
        let commits = match header.is_transactional() {
            true => self.pending.entry(header.producer_id).or_default(),
            false => &mut self.committed,
        };
        for record in batch.views(Limits::default(), memory_limit(batch.size())) {
            let record = record.map_err(failed)?;
            // The coordinator skips unreadable records too.
            if let Some((OffsetCommitKey { group, topic, partition }, value)) = decode(record.key, record.value) {
                commits.insert((group, topic, partition), (record.offset, value));
            }
        }
        Ok(())
    }
}

/// Decodes an offset commit or its tombstone. The copies keep no batch in memory.
fn decode(key: Option<Bytes>, value: Option<Bytes>) -> Option<(OffsetCommitKey, Option<OffsetCommitValue>)> {
    let (version, key) = split_version(Bytes::copy_from_slice(&key?)).ok()?;
    let key = OFFSET_KEY_VERSIONS.contains(&version).then(|| OffsetCommitKey::from_bytes(key, version).ok())??;
    let value = value.map(|value| decode_versioned(Bytes::copy_from_slice(&value))).transpose().ok()?;
    Some((key, value.map(|(_, value)| value)))
}

/// Returns the offsets that were committed to a partition of `__consumer_offsets` by `time_ms`.
pub(super) async fn committed_by(log: StoredLog<'_>, time_ms: i64) -> Result<GroupOffsets<OffsetCommitValue>> {
    let mut shard = Shard::default();
    let point = RestorePoint { time_ms, filters_records: true };
    log.replay(point, 0, async |batches, _| batches.iter().try_for_each(|batch| shard.replay(batch))).await?;
    let mut groups = GroupOffsets::new();
    for ((group, topic, partition), (_, value)) in shard.committed {
        let partitions = groups.entry(group.into()).or_default().entry(topic.into()).or_default();
        partitions.extend(value.map(|value| (partition, value)));
    }
    Ok(groups)
}

/// Returns the start offsets of all share groups.
pub(super) async fn share_offsets(admin: &Admin) -> Result<GroupOffsets<i64>> {
    offsets_of(admin, |group_type| group_type == GroupType::Share).await
}

/// Returns the offsets of all groups of the wanted types.
pub(super) async fn offsets_of(admin: &Admin, is_wanted: fn(GroupType) -> bool) -> Result<GroupOffsets<i64>> {
    let admin = &admin.pipelined();
    let read = async |group: &GroupListing| {
        admin.committed(Target::Broker(group.coordinator), group.group_type, vec![group.name.as_str().into()]).await
    };
    let attempt = || async {
        let mut groups = GroupOffsets::new();
        let mut listed = admin.all_groups().await?;
        listed.retain(|group| is_wanted(group.group_type));
        for listed in listed.chunks(WIDTH) {
            for (name, offsets) in try_join_all(listed.iter().map(&read)).await?.into_iter().flatten() {
                let offsets = offsets.map_err(|error| maybe_stale(error).about(format_args!("group {name}")))?;
                let topics = groups.entry(name).or_default();
                for offset in offsets {
                    let start = offset.committed.map(|start| (offset.partition, start));
                    topics.entry(offset.topic).or_default().extend(start);
                }
            }
        }
        Ok(groups)
    };
    admin.retrying(attempt).await
}

/// Sets a group's offsets. Returns false if the group has members.
pub(super) async fn restore_group(
    admin: &Admin,
    group: &str,
    group_type: GroupType,
    changes: &[OffsetChange],
) -> Result<bool> {
    for changes in changes.chunks(OFFSETS_PER_COMMIT) {
        match admin.write_offsets(group, group_type, changes).await {
            Err(error) if error.kind == ErrorKind::Conflict => return Ok(false),
            result => result.map_err(|error| error.about(format_args!("group {group}")))?,
        }
    }
    Ok(true)
}
