//! Whether this broker serves the newer group protocols.

use goatq_metadata::feature::GROUP_VERSION;
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;

const KEY: &str = "group.coordinator.rebalance.protocols";

/// Checks that the broker's config lists a protocol.
pub(crate) fn check_listed(cx: &RequestContext, protocol: &str) -> Result<(), WireError> {
    if cx.node.config.with_layers(|layers| layers.list(KEY).any(|listed| listed == protocol)) {
        return Ok(());
    }
    let message = format!("The broker's {KEY} lacks {protocol}. Add it, or set group.protocol=classic.");
    Err((ErrorCode::UnsupportedVersion, message.into()))
}

/// Checks that the cluster and this broker have enabled the consumer protocol.
pub(crate) fn check_consumer(cx: &RequestContext) -> Result<(), WireError> {
    if cx.node.image().features.level(GROUP_VERSION) < 1 {
        let message = "group.version is 0; raise it with kafka-features.sh to enable the consumer protocol";
        return Err((ErrorCode::UnsupportedVersion, message.into()));
    }
    check_listed(cx, "consumer")
}
