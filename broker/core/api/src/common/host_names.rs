//! Refuses a config change that adds an unknown host name. The controller cannot check that, because it must not wait
//! for a name server.

use std::time::Duration;

use goatq_config::live::hosts::{PER_IP_OVERRIDES, host_names};
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;
use goatq_security::names;
use tokio::time::timeout;

use super::outside::unless_stopped;
use super::submit::WireError;
use crate::RequestContext;

/// Lets the system give up on one name server, which takes 5 seconds by default, and ask the next.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) async fn check(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<(), WireError> {
    let sets_key = |change: &&ConfigChange| change.key == PER_IP_OVERRIDES && change.operation == ConfigOperation::Set;
    let Some(change) = changes.iter().find(sets_key) else { return Ok(()) };
    if target.kind != ConfigKind::Broker {
        return Ok(());
    }
    // A name that is already there may have been retired since.
    let mut present = cx.node.config.limited_hosts();
    present.extend(host_names(cx.node.image().configs.value(target, PER_IP_OVERRIDES).unwrap_or_default()));
    for name in host_names(change.value.as_deref().unwrap_or_default()).difference(&present) {
        let lookup = timeout(LOOKUP_TIMEOUT, names::resolve(name, 0));
        let cause = match unless_stopped(cx, lookup).await {
            Some(Ok(Ok(_))) => continue,
            Some(Ok(Err(error))) => error.to_string(),
            Some(Err(_)) => format!("the name server did not answer within {LOOKUP_TIMEOUT:?}"),
            None => "the node is stopping".to_owned(),
        };
        let message = format!(
            "{PER_IP_OVERRIDES}: cannot resolve {name:.255}: {cause}. Correct the name, or give an IP address."
        );
        return Err((ErrorCode::InvalidRequest, message.into()));
    }
    Ok(())
}
