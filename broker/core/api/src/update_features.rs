//! UpdateFeatures (key 57, versions 0-2).
//!
//! KIP-584, KIP-1022: the updates are applied atomically. Version 0 has an allow-downgrade flag instead of upgrade
//! types. From version 2, the response has only a top-level error.

use goatq_metadata::decide::features::{
    FeatureRefusal, FeatureUpdate, UpdateFeatures, UpdateFeaturesError, UpgradeType,
};
use goatq_metadata::feature::{ELIGIBLE_LEADER_REPLICAS_VERSION, STREAMS_VERSION};
use goatq_metadata::format::FORMAT_FEATURE;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::update_features::{
    FeatureUpdateKey, UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use super::RequestContext;
use super::common::submit::submit_authorized;

fn update(key: &FeatureUpdateKey, version: i16) -> FeatureUpdate {
    let upgrade_type = match (version, key.allow_downgrade) {
        (0, true) => UpgradeType::SafeDowngrade,
        (0, false) => UpgradeType::Upgrade,
        _ => UpgradeType::from_id(key.upgrade_type),
    };
    FeatureUpdate { name: key.feature.clone(), level: key.max_version_level, upgrade_type }
}

/// The text of a refusal; for the format level, with the remedy.
fn explain(error: &UpdateFeaturesError) -> String {
    match (&*error.feature, &error.reason) {
        (FORMAT_FEATURE, FeatureRefusal::Broker(node)) => format!(
            "Node {node} has not reported support for {FORMAT_FEATURE} {}: it runs an older release or is unreachable. \
             Upgrade and start it, or remove it from the cluster.",
            error.level
        ),
        (FORMAT_FEATURE, FeatureRefusal::Unsupported) => format!("{error} Upgrade every node first."),
        (STREAMS_VERSION, FeatureRefusal::OutOfRange { max: 0, .. }) => {
            format!("{STREAMS_VERSION} needs {FORMAT_FEATURE} 2. Raise that level; doing so enables streams groups.")
        }
        (ELIGIBLE_LEADER_REPLICAS_VERSION, FeatureRefusal::Unsupported) => {
            format!("{ELIGIBLE_LEADER_REPLICAS_VERSION} is always 1 in goatQ. Leave it out of the request.")
        }
        _ => error.to_string(),
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let updates = request.feature_updates.iter().map(|key| update(key, cx.api_version));
    let is_built_in = |update: &FeatureUpdate| update.name == ELIGIBLE_LEADER_REPLICAS_VERSION && update.level == 1;
    let updates = updates.filter(|update| !is_built_in(update)).collect();
    let command = UpdateFeatures { updates, validate_only: request.validate_only };
    let error = match submit_authorized(cx, AclOperation::Alter, command, request.timeout_ms).await {
        Ok(Ok(())) => None,
        Ok(Err(refused)) => {
            let refused = explain(&refused);
            let message =
                format!("The update failed for all features since the following feature had an error: {refused}");
            Some((ErrorCode::InvalidUpdateVersion, message.into()))
        }
        Err(error) => Some(error),
    };
    if error.is_none() && !request.validate_only {
        for key in &request.feature_updates {
            cx.log_change("updated feature", &key.feature, format_args!("level={}", key.max_version_level));
        }
    }
    let results = if error.is_none() && cx.api_version < 2 {
        let done = |key: FeatureUpdateKey| UpdatableFeatureResult { feature: key.feature, ..Default::default() };
        request.feature_updates.into_iter().map(done).collect()
    } else {
        Vec::new()
    };
    let (code, message) = error.map_or((ErrorCode::None, None), |(code, message)| (code, Some(message)));
    UpdateFeaturesResponse { throttle_time_ms: 0, error_code: code.code(), error_message: message, results }
}
