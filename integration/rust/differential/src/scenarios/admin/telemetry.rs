//! Client telemetry (KIP-714). Without a plugin Kafka does not advertise the APIs, but it serves them.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{
    DescribeConfigsRequest, GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest, PushTelemetryRequest,
};
use parking_lot::Mutex;

use crate::{ADMIN, Sequence};

const CLIENT_METRICS: i8 = 16;
const MAX_BYTES: usize = 1 << 20;

/// Any change of a subscription makes Kafka forget the state of all clients, so these sequences run one at a time.
static EXCLUSIVE: Mutex<()> = Mutex::new(());

pub(super) fn run(s: &Sequence) -> Result<()> {
    let _exclusive = EXCLUSIVE.lock();
    let instances = s.several(8..9, || s.uuid());
    for (name, selected) in [("a", &instances[..5]), ("b", &instances[3..7])] {
        let ids: Vec<_> = selected.iter().map(Uuid::to_string).collect();
        let other = s.pick(&["client_id=diff.*", "client_id=diff", r" client_source_address = 127\..*"]);
        let metrics = s.pick(&["*", "org.apache.kafka.producer., app.", "app.", ""]);
        let values = [&*format!("client_instance_id={},{other}", ids.join("|")), metrics, s.pick(&["90000", "200000"])];
        configure(s, name, values.map(|value| Some(value.into())))?;
    }
    let outcome = instances.iter().try_for_each(|instance| client(s, *instance));
    s.check(ADMIN, &GetTelemetrySubscriptionsRequest::default())?;
    ["a", "b"].iter().try_for_each(|name| configure(s, name, Default::default()))?;
    outcome
}

/// Sets or deletes the configs of a subscription, then describes and lists it.
fn configure(s: &Sequence, name: &str, values: [Option<ByteString>; 3]) -> Result<()> {
    let configs = ["match", "metrics", "interval.ms"].into_iter().zip(values).map(|(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: value.is_none().into(),
        value,
    });
    let resource_type = CLIENT_METRICS;
    let resource = AlterConfigsResource { resource_type, resource_name: s.name(name), configs: configs.collect() };
    s.check(ADMIN, &IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })?;
    let resource = DescribeConfigsResource { resource_type, resource_name: s.name(name), configuration_keys: None };
    let include_synonyms = s.chance(50);
    s.check(ADMIN, &DescribeConfigsRequest { resources: vec![resource], include_synonyms, ..Default::default() })?;
    s.check(ADMIN, &ListConfigResourcesRequest { resource_types: vec![resource_type] })
}

fn client(s: &Sequence, client_instance_id: Uuid) -> Result<()> {
    let (client, get) = (s.connect(ADMIN), GetTelemetrySubscriptionsRequest { client_instance_id });
    let subscription_id = s.send(client, 0, &get)?.subscription_id;
    for _ in 0..3 {
        let push = PushTelemetryRequest {
            client_instance_id: s.mostly(client_instance_id, &[Uuid::ZERO, Uuid::METADATA_TOPIC]),
            subscription_id: s.mostly(subscription_id, &[0]),
            terminating: s.chance(30),
            compression_type: s.mostly(s.range(0..5), &[5, -1]),
            metrics: vec![0; s.mostly(0, &[MAX_BYTES + 1])].into(),
        };
        s.check(client, &push)?;
        if push.terminating {
            return s.check(client, &push);
        }
        if s.send(client, 0, &get)?.error_code == 0 {
            break;
        }
    }
    Ok(())
}
