//! Backup, a private request. Its operations read and write credentials, so all need ALTER on the cluster.

mod holds;
mod rights;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use goatq_auth::access_keys::AccessKey;
use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::decide::backups::backup_series;
use goatq_metadata::image::AclOperation;
use goatq_net::Outcome;
use goatq_node::Node;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Versioned;
use goatq_rpc::backup::{BackupCall, BackupRequest, BackupResponse, ClusterDescription, Settled, Site, VERSION};
use goatq_rpc::mirror::{MirrorError, MirrorResponse};
use goatq_rpc::restore::{BeginRestore, Begun};

use super::RequestContext;
use super::common::outside::unless_stopped;

/// How long one request pauses compaction.
const COMPACTION_PAUSE: Duration = Duration::from_secs(20);
/// Enough for about 100,000 topics.
const MAX_JSON_BYTES: usize = 16 << 20;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let mut records = Bytes::new();
    let outcome = respond(&cx, body, &mut records).await.unwrap_or_else(|error| MirrorResponse::new::<()>(&Err(error)));
    cx.reply(&BackupResponse { outcome, records })
}

async fn respond(cx: &RequestContext, body: Bytes, records: &mut Bytes) -> Result<MirrorResponse, MirrorError> {
    cx.check_cluster(AclOperation::Alter)
        .map_err(|code| MirrorError::new(code, "Backups and restores need the Alter permission on the cluster."))?;
    // The parser's message is dropped because it may quote a credential.
    let invalid = || MirrorError::invalid("Invalid backup request. Use the goatq command of the broker's release.");
    let request = BackupRequest::from_bytes(body, VERSION).map_err(|_| invalid())?;
    if request.json.len() > MAX_JSON_BYTES {
        return Err(MirrorError::invalid(format!(
            "The request has {} bytes of metadata; the limit is {MAX_JSON_BYTES}. Restore fewer topics at a time.",
            request.json.len()
        )));
    }
    let node = &*cx.node;
    let mirrors = &cx.node.mirrors;
    let call = serde_json::from_slice(&request.json).map_err(|_| invalid())?;
    rights::check(cx, &call)?;
    Ok(match call {
        BackupCall::PauseCompaction => {
            node.partitions.pause_compaction(node.clock.monotonic() + COMPACTION_PAUSE);
            MirrorResponse::new(&Ok(node.clock.wall_ms()))
        }
        BackupCall::Hold { backup, partitions } => {
            holds::hold(node, backup, partitions.as_ref());
            MirrorResponse::new(&Ok(node.clock.wall_ms()))
        }
        BackupCall::ReadHeld(read) => {
            let held = Box::pin(holds::read(cx, read)).await?;
            MirrorResponse::new(&Ok(held.map(|held| *records = held).is_some()))
        }
        BackupCall::LastCompaction { topic_id, partition } => {
            MirrorResponse::new(&Ok(holds::replica(cx, topic_id, partition)?.last_compaction_ms()))
        }
        BackupCall::TombstoneRetention { topic_id, partition } => {
            MirrorResponse::new(&Ok(holds::replica(cx, topic_id, partition)?.tombstone_retention_since_ms()))
        }
        BackupCall::Settle { time_ms } => MirrorResponse::new(&settle(node, time_ms).await),
        BackupCall::Describe { applied_index } => {
            mirrors.wait_applied(applied_index).await?;
            cx.log_change("exported metadata for a backup", &node.image().cluster_id, "with SCRAM credentials");
            MirrorResponse::new(&Ok(describe(node, cx.connection.actor().principal)))
        }
        BackupCall::Series { applied_index } => {
            MirrorResponse::new(&mirrors.wait_applied(applied_index).await.map(|()| Some(series(node))))
        }
        BackupCall::Record(record) => MirrorResponse::new(&Ok(node.submit(record).await?)),
        BackupCall::PreviewAccess(settings) => {
            let checked = settings::require_authorizer(node, &settings);
            let changes = checked.map(|()| settings::missing(node, settings, &BTreeSet::new()).0.access_changes());
            MirrorResponse::new(&changes)
        }
        BackupCall::PreviewWarnings { settings, topics } => {
            MirrorResponse::new(&Ok(settings::missing(node, settings, &topics).1))
        }
        BackupCall::Begin(restore) => MirrorResponse::new(&Box::pin(begin(cx, &restore)).await),
        BackupCall::Append(append) => MirrorResponse::new(&mirrors.append_restored(append, &request.records).await),
        BackupCall::Finish { name, topics, settings, skips_schema_ids } => {
            let details = format!("configs={} acls={}", settings.configs.len(), settings.acls.len());
            let restored = topic_names(node, topics.iter().map(|(id, _)| id));
            let warnings = Box::pin(settings::import(cx, settings, &restored)).await?;
            cx.log_change("restored settings", &name, details);
            Box::pin(mirrors.finish_restore(&name, topics, skips_schema_ids)).await?;
            Box::pin(node.schemas.await_skipped_ids()).await;
            MirrorResponse::new(&Ok(warnings))
        }
    })
}

fn topic_names<'a>(node: &Node, ids: impl Iterator<Item = &'a Uuid>) -> BTreeSet<String> {
    let image = node.image();
    ids.filter_map(|id| image.topics.by_id(id)).map(|topic| topic.name.to_string()).collect()
}

async fn begin(cx: &RequestContext, restore: &BeginRestore) -> Result<Begun, MirrorError> {
    let mut begun = cx.node.mirrors.begin_restore(restore, cx).await?;
    if !restore.validate_only {
        cx.log_change("began restore", &restore.name, format_args!("topics={}", restore.topics.len()));
    }
    let mut flags = restore.topics.iter().filter_map(|topic| topic.configs.get("remote.storage.enable"));
    if flags.any(|flag| flag.trim().eq_ignore_ascii_case("true"))
        && unless_stopped(cx, cx.node.tiering.needs_claim()).await == Some(true)
    {
        let warning = "tiered topics stay on local disks in full, because this cluster has not claimed its object store; \
                       if no other cluster needs those objects, run `goatq cluster claim-store`";
        begun.warnings.push(warning.to_owned());
    }
    Ok(begun)
}

fn site(node: &Node, caller: &str) -> Site {
    let image = node.image();
    let operators = node.mirrors.operators(&image, caller);
    let mut first_users = node.mirrors.users.listed.clone();
    first_users.extend(operators.iter().filter_map(|it| it.strip_prefix("User:")).map(str::to_owned));
    Site {
        brokers: image.brokers.len(),
        node_users: node.mirrors.users.nodes.clone(),
        first_users,
        unusable_keys: AccessKey::unusable(&image, node.config.keyring()),
        lacks_authorizer: node.access.is_none(),
    }
}

fn describe(node: &Node, caller: &str) -> ClusterDescription {
    let image = node.image();
    let topics = node.mirrors.describe_topics();
    let described: BTreeSet<_> = topics.iter().map(|topic| topic.id).collect();
    let restoring =
        image.topics.iter().filter(|it| !described.contains(&it.id) && image.topics.mirrors().is_read_only(it.id));
    ClusterDescription {
        restoring: restoring.map(|topic| topic.name.to_string()).collect(),
        last_backups: backup_series(&image).filter_map(|(_, it)| Some((it.location, it.completed_ms?))).collect(),
        topics,
        topic_defaults: node.mirrors.topic_defaults(),
        settings: settings::export(node),
        site: site(node, caller),
    }
}

fn series(node: &Node) -> BTreeMap<Uuid, i64> {
    backup_series(&node.image()).map(|(id, series)| (id, series.announced_ms)).collect()
}

async fn settle(node: &Node, time_ms: i64) -> Result<Settled, MirrorError> {
    let pending = |reason: String| MirrorError::unavailable(format!("broker {}: {reason}", node.id));
    let behind_ms = time_ms.saturating_sub(node.clock.wall_ms());
    if behind_ms >= 0 {
        return Err(pending(format!("its clock is {behind_ms} ms behind another broker's; synchronize the clocks")));
    }
    let shards = node.txns.completed_by(time_ms).await;
    let shards = shards.map_err(|error| pending(format!("transaction markers are not written yet: {error}")))?;
    let image = node.image();
    let states = image.topics.by_name(InternalTopic::TransactionState.name());
    let shard_count = states.map_or(0, |topic| topic.partitions.len());
    Ok(Settled { shards, shard_count, applied_index: image.applied_index })
}
