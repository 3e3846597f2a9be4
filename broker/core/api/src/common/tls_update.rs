//! Validates dynamic TLS settings on the node that they are for, because only that node can read the files.

use goatq_config::check::list_items;
use goatq_config::layers::Dynamic;
use goatq_config::overrides::definition;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;

fn is_tls_key(name: &str) -> bool {
    definition(name).is_some_and(|key| key.name.starts_with("ssl."))
}

/// Checks that the listeners would work after `changes`, which replace all dynamic configs if `replaces_all` is set.
/// Returns whether TLS settings are affected.
pub(crate) async fn check(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
    replaces_all: bool,
) -> Result<bool, WireError> {
    let invalid = |message: String| (ErrorCode::InvalidRequest, message.into());
    let Some(id) = target.name.parse::<i32>().ok().filter(|_| target.kind == ConfigKind::Broker) else {
        return Ok(false);
    };
    let changes: Vec<_> = changes.iter().filter(|change| is_tls_key(&change.key)).collect();
    if id != cx.node.id() {
        return match changes.iter().all(|change| change.operation == ConfigOperation::Delete) {
            true => Ok(false),
            false => Err(invalid(format!("Send TLS settings for node {id} to that node, which validates them."))),
        };
    }
    let mut dynamic = Dynamic::clone(&cx.node.config.dynamic());
    let removed = dynamic.broker.extract_if(.., |name, _| replaces_all && is_tls_key(name)).count();
    if changes.is_empty() && removed == 0 {
        return Ok(false);
    }
    let mut changed = Dynamic::default();
    for ConfigChange { key, operation, value } in changes {
        let inherited = || cx.node.config.with_layers(|layers| layers.inherited(key).map(str::to_owned));
        let current = dynamic.broker.remove(&**key).or_else(inherited).unwrap_or_default();
        let given = value.as_deref().unwrap_or_default();
        let value = match operation {
            ConfigOperation::Delete => continue,
            ConfigOperation::Set => given.to_owned(),
            ConfigOperation::Append => format!("{current},{given}"),
            ConfigOperation::Subtract => {
                Vec::from_iter(list_items(&current).filter(|item| list_items(given).all(|gone| gone != *item)))
                    .join(",")
            }
        };
        changed.broker.insert(key.to_string(), value);
    }
    cx.node.certificates.check_update(dynamic, changed).await.map(|()| true).map_err(invalid)
}
