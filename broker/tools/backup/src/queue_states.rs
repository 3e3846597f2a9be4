//! The state of queues in a backup: which records after a start offset are finished, and how the others have fared.

use std::io::{Read, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::backlog::request;
use goatq_admin::{Admin, Result, Target};
use goatq_protocol::wire::Versioned;
use goatq_rpc::queue_backlog::{EXPORT, IMPORT, QueueBacklogRequest, QueueSnapshot};

use super::calls::{Leaders, maybe_stale};
use super::manifest::GroupOffsets;
use super::{Selection, failed};

/// How many states are read at once. Each may take megabytes.
const PARALLEL_EXPORTS: usize = 64;
/// The limit of a decompressed snapshot.
const MAX_BYTES: u64 = 256 << 20;

/// Returns version 0 of the snapshot, compressed with gzip and encoded as Base64.
fn encode(snapshot: &QueueSnapshot) -> Result<String> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&snapshot.to_bytes(0).map_err(failed)?).map_err(failed)?;
    Ok(BASE64.encode(encoder.finish().map_err(failed)?))
}

pub(super) fn decode(text: &str) -> Result<QueueSnapshot> {
    let compressed = BASE64.decode(text).map_err(failed)?;
    let mut bytes = Vec::new();
    GzDecoder::new(&compressed[..]).take(MAX_BYTES).read_to_end(&mut bytes).map_err(failed)?;
    QueueSnapshot::from_bytes(bytes.into(), 0).map_err(failed)
}

/// Returns the encoded state of those share partitions that are queues. It is not older than their `starts`.
pub(super) async fn queue_states(
    admin: &Admin,
    starts: &GroupOffsets<i64>,
    selection: &Selection,
) -> Result<GroupOffsets<String>> {
    let mut states = GroupOffsets::new();
    if starts.is_empty() || !admin.keeps_jobs().await? {
        return Ok(states);
    }
    let mut requests = Vec::new();
    for (group, topics) in starts {
        for (topic, partitions) in topics.iter().filter(|(topic, _)| selection.has_topic(topic)) {
            requests.extend(partitions.keys().map(|partition| request(EXPORT, group, topic, *partition)));
        }
    }
    let admin = &admin.pipelined();
    let exports = stream::iter(requests).map(async |request| {
        // The topic may have been deleted, so the caller starts over after a transient error.
        let response = admin.backlog(Target::Any, &request).await.map_err(maybe_stale)?;
        Result::<_>::Ok((request, response.snapshot.as_ref().map(encode).transpose()?))
    });
    for (request, state) in exports.buffer_unordered(PARALLEL_EXPORTS).try_collect::<Vec<_>>().await? {
        if let Some(state) = state {
            let topics = states.entry(request.group.into()).or_default();
            topics.entry(request.topic.into()).or_default().insert(request.partition, state);
        }
    }
    Ok(states)
}

/// Replaces a queue's state in a partition that is being restored.
pub(super) async fn restore_queue(
    admin: &Admin,
    leaders: &Leaders<'_>,
    (group, topic, partition): (&str, &str, i32),
    state: &str,
) -> Result<()> {
    let restore = async {
        let snapshot = Some(decode(state)?);
        let request = QueueBacklogRequest { snapshot, ..request(IMPORT, group, topic, partition) };
        leaders.call(topic, partition, async |leader| admin.backlog(leader, &request).await).await
    };
    restore.await.map(drop).map_err(|error| error.about(format_args!("cannot restore the state of queue {group}")))
}
