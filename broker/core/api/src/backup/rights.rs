//! The rights that a restore needs besides ALTER on the cluster: those of creating and filling its topics by hand.

use goatq_config::queue::GroupQueue;
use goatq_metadata::image::AclOperation::{AlterConfigs, Create, Write};
use goatq_metadata::image::ConfigKind;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::backup::{BackupCall, Settings};

use crate::RequestContext;
use crate::common::submit::WireError;

const ACTION: &str = "A restore";

/// Authorizes one call, so that a revocation also stops a restore that has begun.
pub(super) fn check(cx: &RequestContext, call: &BackupCall) -> Result<(), WireError> {
    match call {
        BackupCall::Begin(restore) => restore.topics.iter().try_for_each(|topic| {
            [Create, Write].into_iter().try_for_each(|operation| cx.require_on_topic(operation, &topic.name, ACTION))
        }),
        BackupCall::Append(append) => check_write(cx, append.topic_id),
        BackupCall::Finish { topics, settings, .. } => {
            topics.iter().try_for_each(|(id, _)| check_write(cx, *id))?;
            check_settings(cx, settings)
        }
        BackupCall::PreviewAccess(settings) | BackupCall::PreviewWarnings { settings, .. } => {
            check_settings(cx, settings)
        }
        // `holds::replica` checks Read on the topic.
        BackupCall::ReadHeld(_) | BackupCall::LastCompaction { .. } | BackupCall::TombstoneRetention { .. } => Ok(()),
        BackupCall::PauseCompaction
        | BackupCall::Hold { .. }
        | BackupCall::Settle { .. }
        | BackupCall::Describe { .. }
        | BackupCall::Series { .. }
        | BackupCall::Record(_) => Ok(()),
    }
}

fn check_write(cx: &RequestContext, topic_id: Uuid) -> Result<(), WireError> {
    match cx.node.image().topics.by_id(&topic_id) {
        Some(topic) => cx.require_on_topic(Write, &topic.name, ACTION),
        // The topic may appear before the call runs.
        None if cx.authorizer().is_some() => {
            Err((ErrorCode::BrokerNotAvailable, "The broker does not know a restored topic.".into()))
        }
        None => Ok(()),
    }
}

fn check_settings(cx: &RequestContext, settings: &Settings) -> Result<(), WireError> {
    for (resource, values) in &settings.configs {
        match resource.kind {
            ConfigKind::Group => {
                cx.require_on_group(AlterConfigs, &resource.name, ACTION)?;
                if let Some(dead_letters) = GroupQueue::build(values).dead_letters {
                    cx.require_on_topic(Write, &dead_letters.topic, ACTION)?;
                }
            }
            ConfigKind::Topic => cx.require_on_topic(AlterConfigs, &resource.name, ACTION)?,
            ConfigKind::ScramUser => {}
            _ => cx.check_cluster(AlterConfigs).map_err(|code| {
                (code, "Restoring quotas and cluster-wide configs needs AlterConfigs on the cluster.".into())
            })?,
        }
    }
    Ok(())
}
