//! ApiVersions (key 18, versions 0-5): reports the supported API versions and the cluster's features.
//!
//! KIP-511 (client software names, response to unknown versions), KIP-584 (features), KIP-1242 (detecting a client that
//! reached the wrong cluster or node). The version list is derived entirely from the API table.

use goatq_metadata::feature::{ELIGIBLE_LEADER_REPLICAS_VERSION, FeatureRange, METADATA_VERSION, SupportedFeatures};
use goatq_protocol::message::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use goatq_protocol::{ApiKey, ErrorCode};
use goatq_runtime::telemetry::clients::ClientSoftware;

use super::{RequestContext, table};

/// Builds the version 0 response to an unsupported request version. It lists only the versions of ApiVersions itself.
pub(super) fn unsupported() -> ApiVersionsResponse {
    let own = table::all().iter().filter(|api| api.key == ApiKey::ApiVersions).map(version).collect();
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: own,
        ..ApiVersionsResponse::default()
    }
}

fn version(api: &table::Api) -> ApiVersion {
    let versions = api.advertised();
    ApiVersion { api_key: api.key.code(), min_version: versions.min, max_version: versions.max }
}

pub(crate) async fn handle(cx: &RequestContext, request: ApiVersionsRequest) -> ApiVersionsResponse {
    match check(cx, &request) {
        ErrorCode::None => {}
        error => return ApiVersionsResponse { error_code: error.code(), ..ApiVersionsResponse::default() },
    }
    if !request.client_software_name.is_empty() {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        cx.connection
            .extensions
            .keep(|| ClientSoftware { name: format!("{name:.255}"), version: format!("{version:.255}") });
    }
    let image = cx.node.image();
    let on_controller = cx.is_controller_listener();
    // Before version 4, clients cannot handle a feature whose minimum version is 0 (KAFKA-17011).
    let lowest = if cx.api_version < 4 { 1 } else { 0 };
    let supported = SupportedFeatures::current();
    // Kafka's tools print UNKNOWN for a metadata version newer than their own, so omit the levels that are not in use.
    let max = |name: &str, range: FeatureRange| match name {
        METADATA_VERSION => range.initial.max(image.features.level(name)),
        _ => range.max,
    };
    let supported_features = supported
        .iter()
        .filter(|(_, range)| range.min >= lowest)
        .map(|(name, range)| SupportedFeatureKey {
            name: name.clone(),
            min_version: range.min,
            max_version: max(name, range),
        })
        // Eligible leader replicas are always on, so the metadata has no level for them.
        .chain([SupportedFeatureKey { name: ELIGIBLE_LEADER_REPLICAS_VERSION.into(), min_version: 1, max_version: 1 }])
        .collect();
    let finalized_features = image
        .features
        .iter()
        .map(|(name, level)| (name.clone(), level))
        .chain([(ELIGIBLE_LEADER_REPLICAS_VERSION.into(), 1)])
        .map(|(name, level)| FinalizedFeatureKey { name, max_version_level: level, min_version_level: level })
        .collect();
    ApiVersionsResponse {
        api_keys: table::all().iter().filter(|api| !on_controller || api.is_on_controllers()).map(version).collect(),
        supported_features,
        finalized_features_epoch: image.applied_index,
        finalized_features,
        ..ApiVersionsResponse::default()
    }
}

fn check(cx: &RequestContext, request: &ApiVersionsRequest) -> ErrorCode {
    if cx.api_version >= 3
        && !(is_valid_name(&request.client_software_name) && is_valid_name(&request.client_software_version))
    {
        return ErrorCode::InvalidRequest;
    }
    if cx.api_version < 5 {
        return ErrorCode::None;
    }
    match &request.cluster_id {
        None if request.node_id != -1 => ErrorCode::InvalidRequest,
        None => ErrorCode::None,
        Some(id) if *id == cx.node.image().cluster_id && request.node_id == cx.node.id() => ErrorCode::None,
        Some(_) => ErrorCode::RebootstrapRequired,
    }
}

/// Accepts letters, digits, dots and dashes. The first and last characters must be alphanumeric.
fn is_valid_name(name: &str) -> bool {
    let inside = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    let at_edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    name.chars().all(inside) && at_edge(name.chars().next()) && at_edge(name.chars().next_back())
}

#[cfg(test)]
mod tests {
    use super::is_valid_name;

    #[test]
    fn validates_client_software_names() {
        for good in ["a", "apache-kafka-java", "4.3.1", "0"] {
            assert!(is_valid_name(good), "{good}");
        }
        for bad in ["", "-a", "a.", ".", "a b", "a_b", "é", "a\n"] {
            assert!(!is_valid_name(bad), "{bad}");
        }
    }
}
