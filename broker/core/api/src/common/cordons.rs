//! Changes of `cordoned.log.dirs` (KIP-1066). Only a broker knows its paths; its heartbeats tell the controller their
//! ids.

use goatq_config::check::list_items;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;

const KEY: &str = "cordoned.log.dirs";

/// Refuses to cordon a path that this broker does not have, or that a controller cannot check.
pub(crate) fn check(cx: &RequestContext, target: &ConfigResource, changes: &[ConfigChange]) -> Result<(), WireError> {
    let adds = |change: &ConfigChange| matches!(change.operation, ConfigOperation::Set | ConfigOperation::Append);
    let added = changes.iter().find(|change| change.key == KEY && adds(change));
    let mut paths = list_items(added.and_then(|change| change.value.as_deref()).unwrap_or_default());
    if *target != ConfigResource::broker(cx.node.id()) {
        let is_on_controller = target.kind == ConfigKind::Broker && cx.is_controller_listener();
        return if is_on_controller { check_no_new_path(&cx.node.image(), target, paths) } else { Ok(()) };
    }
    let Some(unknown) = paths.find(|path| !cx.node.directories.can_cordon(path)) else { return Ok(()) };
    let message = format!("{KEY} has {unknown:.255}, which is not in log.dirs of {target}. Name one of those, or *.");
    Err((ErrorCode::InvalidRequest, message.into()))
}

/// A controller can still lift cordons, which a broker that is down may need.
fn check_no_new_path<'a>(
    image: &MetadataImage,
    target: &ConfigResource,
    mut paths: impl Iterator<Item = &'a str>,
) -> Result<(), WireError> {
    let current = image.configs.value(target, KEY).unwrap_or_default();
    let is_new = |path: &&str| *path != "*" && list_items(current).all(|known| known != *path);
    let Some(path) = paths.find(is_new) else { return Ok(()) };
    let message =
        format!("{KEY} adds {path:.255}, and a controller cannot check a broker's paths. Use --bootstrap-server.");
    Err((ErrorCode::InvalidConfig, message.into()))
}

/// Waits until the controller places replicas by this broker's current cordons.
pub(crate) async fn report(cx: &RequestContext) -> Result<(), WireError> {
    let node = &cx.node;
    let is_reported = |image: &MetadataImage| {
        image.brokers.get(node.id()).is_none_or(|broker| broker.cordoned_dirs == node.directories.cordoned())
    };
    // A standalone node sends no heartbeats. It applies its cordons when it opens a log.
    if node.config.current().quorum.is_standalone(node.id()) || is_reported(&node.image()) {
        return Ok(());
    }
    node.controller.want_heartbeat();
    let mut images = node.applied.watch();
    let timeout = node.config.current().network.controller_timeout;
    match tokio::time::timeout(timeout, images.wait_for(|image| is_reported(image))).await {
        Ok(Ok(_)) => Ok(()),
        _ => {
            let message = format!("The change is stored, but the controller has not confirmed {KEY} yet. Retry.");
            Err((ErrorCode::RequestTimedOut, message.into()))
        }
    }
}
