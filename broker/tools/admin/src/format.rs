//! The cluster's format level (docs/operate/upgrades.md).

use goatq_metadata::format::{BASE_FORMAT_LEVEL, FORMAT_FEATURE};
use goatq_protocol::ApiKey;
use goatq_protocol::message::update_features::FeatureUpdateKey;
use goatq_protocol::message::{ApiVersionsRequest, UpdateFeaturesRequest};

use super::{Admin, AdminError, ErrorKind, Result, TIMEOUT_MS, Target, check};

/// Kafka's number for the upgrade type "upgrade".
const UPGRADE: i8 = 1;

pub(crate) fn only_in_goatq(feature: &str) -> AdminError {
    AdminError::new(ErrorKind::Conflict, format!("{feature} need a goatQ cluster, and this one has no such feature"))
}

impl Admin {
    /// Returns the cluster's level, and the newest level of the contacted broker if that knows about levels.
    pub async fn format_levels(&self) -> Result<(i16, Option<i16>)> {
        let request = ApiVersionsRequest {
            client_software_name: "goatq".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        self.call(Target::Any, &request, 3, |response| {
            check(response.error_code, None)?;
            let supported = response.supported_features.iter().find(|feature| feature.name == FORMAT_FEATURE);
            let finalized = response.finalized_features.iter().find(|feature| feature.name == FORMAT_FEATURE);
            let current = finalized.map_or(BASE_FORMAT_LEVEL, |feature| feature.max_version_level);
            Ok((current, supported.map(|feature| feature.max_version)))
        })
        .await
    }

    /// Tells goatQ from Kafka by its format feature.
    pub async fn is_goatq(&self) -> Result<bool> {
        Ok(self.goatq_levels().await?.is_some())
    }

    /// Fails on Kafka. `feature` is a plural, such as `roles`.
    pub async fn require_goatq(&self, feature: &str) -> Result<()> {
        if self.is_goatq().await? { Ok(()) } else { Err(only_in_goatq(feature)) }
    }

    /// Like [`Self::format_levels`], but `None` on Kafka. Before 2.4, that lacks the version of ApiVersions with features.
    pub(crate) async fn goatq_levels(&self) -> Result<Option<(i16, i16)>> {
        let request = ApiVersionsRequest::default();
        let apis = self.call(Target::Any, &request, 0, |it| check(it.error_code, None).map(|()| it.api_keys)).await?;
        if !apis.iter().any(|api| api.api_key == ApiKey::ApiVersions.code() && api.max_version >= 3) {
            return Ok(None);
        }
        let (level, supported) = self.format_levels().await?;
        Ok(supported.map(|supported| (level, supported)))
    }

    pub async fn raise_format_level(&self, level: i16, validate_only: bool) -> Result<()> {
        let feature = FORMAT_FEATURE.into();
        let update =
            FeatureUpdateKey { feature, max_version_level: level, upgrade_type: UPGRADE, ..Default::default() };
        let request = UpdateFeaturesRequest { timeout_ms: TIMEOUT_MS, feature_updates: vec![update], validate_only };
        self.call(Target::Any, &request, 2, |result| check(result.error_code, result.error_message.as_deref())).await
    }
}
