//! Changes the configs of the load topic, some of which remove records, and finally restores them.

use goatq_protocol::message::IncrementalAlterConfigsRequest;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use rand::seq::IndexedRandom;

use super::Ledger;
use goatq_traffic::{LOAD, creator, random_sleep};

pub(crate) const RETENTION: &str = "retention.ms";

/// Configs to set, or to delete if they have no value.
pub(super) type Change = &'static [(&'static str, Option<&'static str>)];

const RESET: Change = &[(RETENTION, None), ("min.insync.replicas", None)];
const CHANGES: &[Change] = &[
    RESET,
    RESET,
    &[(RETENTION, Some("3000"))],
    &[("segment.ms", Some("100"))],
    &[("segment.ms", Some("900"))],
    &[("min.insync.replicas", Some("3"))],
];
const TIERING_CHANGES: &[Change] = &[
    &[("remote.log.copy.disable", Some("true")), ("local.retention.bytes", None)],
    &[("remote.log.copy.disable", None), ("local.retention.bytes", Some("0"))],
    &[("remote.log.copy.disable", None), ("local.retention.bytes", Some("300"))],
];

pub(crate) async fn run(ledger: &Ledger, is_tiered: bool) {
    let mut client = ledger.client(2).await;
    let changes = [CHANGES, if is_tiered { TIERING_CHANGES } else { &[] }].concat();
    while let Some(change) = changes.choose(&mut client.rng).filter(|_| !ledger.shared.draining()) {
        let node = client.random_node();
        let response = client.request(node, &request(LOAD, change), 1).await.ok();
        let code = response.and_then(|response| Some(response.responses.first()?.error_code));
        ledger.note(format_args!("alter {change:?}: {code:?}"));
        random_sleep(&mut client.rng, 1_500).await;
    }
    creator::retry_until(&mut client, &request(LOAD, RESET), 1, |_, response| {
        response.is_some_and(|response| response.responses.iter().all(|resource| resource.error_code == 0))
    })
    .await;
}

pub(super) fn request(topic: &str, change: Change) -> IncrementalAlterConfigsRequest {
    let configs = change.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: i8::from(value.is_none()),
        value: value.map(Into::into),
    });
    let resource = AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs: configs.collect() };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}
