//! IncrementalAlterConfigs (key 44, versions 0-1): changes individual configs of a resource.
//!
//! KIP-339, and KIP-412 for this node's loggers. Logger levels do not survive a restart.

use bytestring::ByteString;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::decide::owners::ConfigUpdate;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use goatq_runtime::telemetry::loggers::{LoggerError, Loggers};

use super::RequestContext;
use super::common::config_resource::{Resource, check_effects, check_form, outcome, resolve, store};
use super::common::distinct::duplicates;
use super::common::owners::Claims;
use super::common::submit::WireError;

fn resource_response(resource: &AlterConfigsResource, error: Option<WireError>) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.as_ref().map_or(ErrorCode::None, |(code, _)| *code).code(),
        error_message: error.map(|(_, message)| message),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }
}

fn changes(resource: &AlterConfigsResource) -> Result<Vec<ConfigChange>, WireError> {
    let change = |config: &AlterableConfig| {
        let operation = ConfigOperation::from_id(config.config_operation).ok_or_else(|| {
            let message = format!("Unknown operation type {} for {}", config.config_operation, config.name);
            (ErrorCode::InvalidRequest, ByteString::from(message))
        })?;
        Ok(ConfigChange { key: config.name.clone(), operation, value: config.value.clone() })
    };
    resource.configs.iter().map(change).collect()
}

fn change_loggers(cx: &RequestContext, changes: &[ConfigChange], validate_only: bool) -> Result<(), WireError> {
    let invalid = |message: String| (ErrorCode::InvalidRequest, ByteString::from(message));
    let mut levels = Vec::with_capacity(changes.len());
    for change in changes {
        let level = match change.operation {
            ConfigOperation::Set => Some(change.value.as_deref().unwrap_or_default()),
            ConfigOperation::Delete => None,
            ConfigOperation::Append | ConfigOperation::Subtract => {
                let operation = if change.operation == ConfigOperation::Append { "APPEND" } else { "SUBTRACT" };
                return Err(invalid(format!("{operation} operation is not allowed for the BROKER_LOGGER resource")));
            }
        };
        // As in Kafka, the first invalid change decides the error.
        Loggers::check(&[(&change.key, level)]).map_err(logger_error)?;
        levels.push((&*change.key, level));
    }
    if !validate_only {
        cx.node.loggers.change(&levels).map_err(logger_error)?;
        for (logger, level) in &levels {
            cx.log_change("altered log level", logger, level.unwrap_or("default"));
        }
    }
    Ok(())
}

fn logger_error(error: LoggerError) -> WireError {
    let code = match error {
        LoggerError::Root => ErrorCode::InvalidRequest,
        LoggerError::Unknown(_) | LoggerError::Level(..) => ErrorCode::InvalidConfig,
    };
    (code, error.to_string().into())
}

pub(crate) async fn handle(
    cx: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let mut responses = Vec::new();
    let mut updates = Vec::new();
    let mut submitted = Vec::new();
    let identity = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = duplicates(request.resources.iter().map(identity));
    let mut affects_tls = false;
    let mut claims = Claims::default();
    for resource in request.resources {
        let configs = resource.configs.iter().map(|config| {
            let deletes = ConfigOperation::from_id(config.config_operation) == Some(ConfigOperation::Delete);
            (&config.name, config.value.is_none() && !deletes)
        });
        let parsed = check_form(repeated.contains(&identity(&resource)), configs)
            .and_then(|()| resolve(cx, AclOperation::AlterConfigs, resource.resource_type, &resource.resource_name))
            .and_then(|target| Ok((target, changes(&resource)?)))
            .and_then(|(target, changes)| {
                if let Resource::Stored(target) = &target {
                    claims.add(cx, target, &changes)?;
                }
                Ok((target, changes))
            });
        match parsed {
            Ok((Resource::Stored(target), changes)) => match check_effects(cx, &target, &changes, false).await {
                Ok(is_tls) => {
                    affects_tls |= is_tls;
                    updates.push((target.clone(), changes));
                    submitted.push((target, resource));
                }
                Err(error) => responses.push(resource_response(&resource, Some(error))),
            },
            Ok((Resource::Loggers, changes)) => {
                let changed = change_loggers(cx, &changes, request.validate_only);
                responses.push(resource_response(&resource, changed.err()));
            }
            Err(error) => responses.push(resource_response(&resource, Some(error))),
        }
    }
    if !updates.is_empty() {
        let command = IncrementalAlterConfigs { resources: updates, validate_only: request.validate_only };
        let result = store(cx, claims, ConfigUpdate::Change(command)).await;
        if affects_tls {
            cx.node.certificates.reload().await;
        }
        for (target, resource) in &submitted {
            let error = outcome(&result, target);
            if error.is_none() && !request.validate_only {
                for change in changes(resource).iter().flatten() {
                    cx.log_config_change(target, change.operation, &change.key, change.value.as_deref());
                }
            }
            responses.push(resource_response(resource, error));
        }
    }
    IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses }
}
