//! ListConfigResources (key 74, versions 0-1).
//!
//! KIP-1000 (version 0: client metrics subscriptions only), KIP-1142 (version 1: resources of any type).

use std::collections::BTreeSet;

use goatq_metadata::image::{AclOperation, ConfigKind, MetadataImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use super::RequestContext;
use super::common::config_resource::BROKER_LOGGER;

/// Returns every supported resource type. An empty request selects all of them.
fn all_types() -> [i8; 5] {
    [
        ConfigKind::Topic.id(),
        ConfigKind::Broker.id(),
        BROKER_LOGGER,
        ConfigKind::ClientMetrics.id(),
        ConfigKind::Group.id(),
    ]
}

fn resources(image: &MetadataImage, kind: i8) -> Vec<ConfigResource> {
    let resource = |name: &str| ConfigResource { resource_name: name.into(), resource_type: kind };
    match ConfigKind::from_id(kind) {
        Some(ConfigKind::Topic) => image.topics.iter().map(|topic| resource(&topic.name)).collect(),
        // Every broker has a config and loggers, even with no overrides.
        Some(ConfigKind::Broker) | None => {
            image.brokers.iter().map(|broker| resource(&broker.id.to_string())).collect()
        }
        Some(requested) => {
            let set = image.configs.of_kind(requested);
            set.map(|(found, _)| resource(&found.name)).collect()
        }
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: ListConfigResourcesRequest) -> ListConfigResourcesResponse {
    if let Err(error) = cx.check_cluster(AclOperation::DescribeConfigs) {
        return ListConfigResourcesResponse { error_code: error.code(), ..Default::default() };
    }
    let image = cx.node.image();
    let requested: BTreeSet<i8> = match cx.api_version {
        0 => [ConfigKind::ClientMetrics.id()].into(),
        _ if request.resource_types.is_empty() => all_types().into(),
        _ => request.resource_types.into_iter().collect(),
    };
    if !requested.iter().all(|kind| all_types().contains(kind)) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return ListConfigResourcesResponse { error_code, ..Default::default() };
    }
    let config_resources = requested.into_iter().flat_map(|kind| resources(&image, kind)).collect();
    ListConfigResourcesResponse { throttle_time_ms: 0, error_code: ErrorCode::None.code(), config_resources }
}
