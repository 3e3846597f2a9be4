//! librdkafka pushes its metrics (KIP-714), and the HTTP port serves them.

use std::time::{Duration, Instant};

use goatq_integration::client::{CLIENT_TIMEOUT, config};
use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest, PushTelemetryRequest};
use goatq_protocol::record::Compression;
use rdkafka::producer::{BaseProducer, Producer};

fn subscribe(node: &Node, condition: &str) {
    let values = [("metrics", "org.apache.kafka.producer.connection."), ("interval.ms", "100"), ("match", condition)];
    let set = |(name, value): (&str, &str)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let resource =
        AlterConfigsResource { resource_type: 16, resource_name: "s".into(), configs: values.map(set).into() };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    assert_eq!(send_request(node, &request, 1).unwrap().responses[0].error_code, 0);
}

#[test]
fn only_selected_clients_and_metrics_are_served() {
    let node = Node::start(&[]).unwrap();
    subscribe(&node, "client_software_name=.*rdkafka,client_id=billing.*");
    let producers = ["other", "billing \"eu\""].map(|id| {
        let producer: BaseProducer = config(&node).set("client.id", id).create().unwrap();
        producer.client().fetch_metadata(None, CLIENT_TIMEOUT).unwrap();
        producer
    });
    let (deadline, mut page) = (Instant::now() + CLIENT_TIMEOUT, String::new());
    while !page.contains(r#"kafka_client_producer_connection_creation_total{client_id="billing \"eu\"","#) {
        assert!(Instant::now() < deadline, "{page}");
        producers[1].poll(Duration::from_millis(50));
        page = node.get("/metrics/clients").unwrap();
    }
    let mut samples = page.lines().filter(|line| line.starts_with("kafka_client_"));
    assert!(samples.all(|line| line.contains("_connection_") && line.contains("billing")), "{page}");
}

#[test]
fn malformed_and_oversized_pushes_are_rejected() {
    let node = Node::start(&["telemetry.max.bytes=1000"]).unwrap();
    subscribe(&node, "");
    let mut expanding = Vec::new();
    Compression::Zstd.compress(None, &[0; 1001], &mut expanding).unwrap();
    for (codec, metrics, expected) in [
        (Compression::None, vec![0xff; 10], ErrorCode::InvalidRecord),
        (Compression::Gzip, vec![0xff; 10], ErrorCode::InvalidRecord),
        (Compression::None, vec![0; 1001], ErrorCode::TelemetryTooLarge),
        (Compression::Zstd, expanding, ErrorCode::TelemetryTooLarge),
    ] {
        let subscription = send_request(&node, &GetTelemetrySubscriptionsRequest::default(), 0).unwrap();
        let push = PushTelemetryRequest {
            client_instance_id: subscription.client_instance_id,
            subscription_id: subscription.subscription_id,
            terminating: false,
            compression_type: codec.codec().cast_signed(),
            metrics: metrics.into(),
        };
        assert_eq!(send_request(&node, &push, 0).unwrap().error_code, expected.code(), "{codec}");
    }
    assert!(node.get("/metrics/clients").unwrap().contains("pushes_total{result=\"too_large\"} 2\n"));
}

/// librdkafka prints a line when it gets its instance id together with any other subscription id.
#[test]
fn the_subscription_id_is_0_until_a_subscription_exists() {
    let node = Node::start(&[]).unwrap();
    let id = || send_request(&node, &GetTelemetrySubscriptionsRequest::default(), 0).unwrap().subscription_id;
    assert_eq!(id(), 0);
    subscribe(&node, "");
    wait_until("the id changes", || Ok((id() != 0).then_some(()))).unwrap();
}
