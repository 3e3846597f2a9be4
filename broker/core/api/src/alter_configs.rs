//! AlterConfigs (key 33, versions 0-2): replaces all of a resource's dynamic configs.
//!
//! KIP-133. Clients since 2.3 use IncrementalAlterConfigs instead. Broker loggers cannot be changed with this API.

use goatq_metadata::decide::configs::{AlterConfigs, ConfigChange, ConfigOperation};
use goatq_metadata::decide::owners::ConfigUpdate;
use goatq_metadata::image::{AclOperation, ConfigResource};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use super::RequestContext;
use super::common::config_resource::{BROKER_LOGGER, Resource, check_effects, check_form, outcome, resolve, store};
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

fn authorized_resource(cx: &RequestContext, resource: &AlterConfigsResource) -> Result<ConfigResource, WireError> {
    if resource.resource_type != BROKER_LOGGER
        && let Resource::Stored(resource) =
            resolve(cx, AclOperation::AlterConfigs, resource.resource_type, &resource.resource_name)?
    {
        return Ok(resource);
    }
    Err((ErrorCode::InvalidRequest, "Broker loggers can only be changed with IncrementalAlterConfigs".into()))
}

fn as_changes(resource: &AlterConfigsResource) -> Vec<ConfigChange> {
    let configs = resource.configs.iter().cloned();
    configs
        .map(|config| ConfigChange { key: config.name, operation: ConfigOperation::Set, value: config.value })
        .collect()
}

pub(crate) async fn handle(cx: &RequestContext, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut responses = Vec::new();
    let mut changes = Vec::new();
    let mut submitted = Vec::new();
    let identity = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = duplicates(request.resources.iter().map(identity));
    let mut affects_tls = false;
    let mut claims = Claims::replacing();
    for resource in request.resources {
        let configs = resource.configs.iter().map(|config| (&config.name, config.value.is_none()));
        match check_form(repeated.contains(&identity(&resource)), configs)
            .and_then(|()| authorized_resource(cx, &resource))
            .and_then(|target| claims.add(cx, &target, &as_changes(&resource)).map(|()| target))
        {
            Ok(target) => {
                match check_effects(cx, &target, &as_changes(&resource), true).await {
                    Ok(is_tls) => affects_tls |= is_tls,
                    Err(error) => {
                        responses.push(resource_response(&resource, Some(error)));
                        continue;
                    }
                }
                let configs = resource.configs.iter().map(|config| (config.name.clone(), config.value.clone()));
                changes.push((target.clone(), configs.collect()));
                submitted.push((target, resource));
            }
            Err(error) => responses.push(resource_response(&resource, Some(error))),
        }
    }
    if !changes.is_empty() {
        let command = AlterConfigs { resources: changes, validate_only: request.validate_only };
        let result = store(cx, claims, ConfigUpdate::Replace(command)).await;
        if affects_tls {
            cx.node.certificates.reload().await;
        }
        for (target, resource) in &submitted {
            let error = outcome(&result, target);
            if error.is_none() && !request.validate_only {
                cx.log_line("replaced all configs", format_args!("{:?}:{}", target.kind, target.name), "");
                for config in &resource.configs {
                    cx.log_config_change(target, ConfigOperation::Set, &config.name, config.value.as_deref());
                }
            }
            responses.push(resource_response(resource, error));
        }
    }
    AlterConfigsResponse { throttle_time_ms: 0, responses }
}
