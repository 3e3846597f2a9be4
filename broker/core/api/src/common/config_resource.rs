//! Config resources, which the APIs identify by type and name.

use bytestring::ByteString;
use goatq_metadata::decide::configs::{AlterConfigError, AlterConfigsResponse, ConfigChange};
use goatq_metadata::decide::owners::ConfigUpdate;
use goatq_metadata::image::{AclOperation, ConfigKind, ConfigResource};
use goatq_metadata::topic_name;
use goatq_protocol::ErrorCode;

use super::distinct::duplicates;
use super::owners::Claims;
use super::submit::{WireError, refusal};
use super::{cordons, queue_topic, schemas_topic, tls_update};
use crate::RequestContext;

/// Resource type of broker loggers, which are not stored in the cluster metadata.
pub(crate) const BROKER_LOGGER: i8 = 8;

/// The resource a request refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Resource {
    /// A resource whose config is stored in the cluster metadata.
    Stored(ConfigResource),
    /// The loggers of this node.
    Loggers,
}

fn invalid(message: impl Into<ByteString>) -> WireError {
    (ErrorCode::InvalidRequest, message.into())
}

/// Parses a resource, checking that the name is valid for the type.
fn parse(kind: i8, name: &str, node_id: i32) -> Result<Resource, WireError> {
    if kind == BROKER_LOGGER {
        return match name.parse::<i32>() {
            Ok(id) if id == node_id => Ok(Resource::Loggers),
            Ok(id) => Err(invalid(format!("Unexpected broker id, expected {node_id} but received {id}"))),
            Err(_) if name.is_empty() => Err(invalid("Broker id must not be empty")),
            Err(_) => Err(invalid(format!("Node id must be an integer, but it is: {name}"))),
        };
    }
    let known = ConfigKind::from_id(kind).filter(|kind| kind.is_public());
    let kind = known.ok_or_else(|| unknown_type(kind))?;
    if kind == ConfigKind::Topic && !name.is_empty() {
        let checked = topic_name::check(name);
        checked.map_err(|error| (ErrorCode::InvalidTopicException, error.to_string().into()))?;
    }
    Ok(Resource::Stored(ConfigResource { kind, name: name.to_owned() }))
}

/// Authorizes `operation` on a resource, then validates its name.
///
/// # Errors
/// The principal lacks the permission, or the type or name is invalid.
pub(crate) fn resolve(
    cx: &RequestContext,
    operation: AclOperation,
    kind: i8,
    name: &str,
) -> Result<Resource, WireError> {
    let allowed = match ConfigKind::from_id(kind).filter(|kind| kind.is_public()) {
        Some(ConfigKind::Topic) => cx.check_topic(operation, name),
        Some(ConfigKind::Group) => cx.check_group(operation, name),
        None if kind != BROKER_LOGGER => return Err(unknown_type(kind)),
        _ => cx.check_cluster(operation),
    };
    allowed.map_err(refusal)?;
    parse(kind, name, cx.node.id())
}

fn unknown_type(kind: i8) -> WireError {
    invalid(format!("Unknown resource type {kind}"))
}

/// Checks the form of one resource's alteration, which Kafka does before authorization. `configs` yields each key and
/// whether it lacks a required value.
///
/// # Errors
/// The request repeats the resource or a key, or a value is missing.
pub(crate) fn check_form<'a>(
    is_repeated: bool,
    mut configs: impl Iterator<Item = (&'a ByteString, bool)> + Clone,
) -> Result<(), WireError> {
    let error = if is_repeated {
        AlterConfigError::DuplicateResource
    } else if let Some(key) = duplicates(configs.clone().map(|(key, _)| key)).pop_first() {
        AlterConfigError::DuplicateKey(key.clone())
    } else if let Some((key, _)) = configs.find(|(_, lacks_value)| *lacks_value) {
        AlterConfigError::NullValue(key.clone())
    } else {
        return Ok(());
    };
    Err(invalid(error.to_string()))
}

/// Runs the checks that need this broker's state. Returns whether the changes affect its TLS.
pub(crate) async fn check_effects(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
    replaces: bool,
) -> Result<bool, WireError> {
    check_audit_topic(cx, target, changes, replaces)?;
    cordons::check(cx, target, changes)?;
    queue_topic::check(cx, target, changes, replaces)?;
    super::host_names::check(cx, target, changes).await?;
    schemas_topic::check(cx, target, changes, replaces).await?;
    super::tiering_off::check(cx, target, changes, replaces).await?;
    tls_update::check(cx, target, changes, replaces).await
}

fn check_audit_topic(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
    replaces: bool,
) -> Result<(), WireError> {
    if target.kind != ConfigKind::Topic || target.name != topic_name::AUDIT_TOPIC {
        return Ok(());
    }
    let checked = match replaces {
        true => {
            Err("This topic holds the audit trail. Change single configs, with IncrementalAlterConfigs.".to_owned())
        }
        false => changes.iter().try_for_each(|change| cx.node.config.check_audit_change(change)),
    };
    checked.map_err(|message| (ErrorCode::PolicyViolation, message.into()))
}

/// Stores config changes, and waits until changed cordons are in effect.
pub(crate) async fn store(
    cx: &RequestContext,
    claims: Claims,
    update: ConfigUpdate,
) -> Result<AlterConfigsResponse, WireError> {
    let response = claims.submit(cx, update).await?;
    cx.keep_config_changes(&response.changed);
    if response.resources.iter().any(|(resource, result)| resource.kind == ConfigKind::Broker && result.is_ok()) {
        cordons::report(cx).await?;
    }
    Ok(response)
}

/// Maps a rejected config change to its error code and message.
fn alter_error(kind: ConfigKind, error: &AlterConfigError) -> WireError {
    let code = match error {
        AlterConfigError::UnknownTopic(_) => ErrorCode::UnknownTopicOrPartition,
        AlterConfigError::UnknownBroker(_) => ErrorCode::BrokerIdNotRegistered,
        AlterConfigError::NotAList { .. } => ErrorCode::InvalidConfig,
        // Kafka returns INVALID_CONFIG for topics and groups, but INVALID_REQUEST for other resources.
        AlterConfigError::Config(_) if matches!(kind, ConfigKind::Topic | ConfigKind::Group) => {
            ErrorCode::InvalidConfig
        }
        AlterConfigError::TooMany | AlterConfigError::Guardrail(_) => ErrorCode::PolicyViolation,
        AlterConfigError::NotANode(_)
        | AlterConfigError::NoName(_)
        | AlterConfigError::DuplicateResource
        | AlterConfigError::DuplicateKey(_)
        | AlterConfigError::NullValue(_)
        | AlterConfigError::Config(_) => ErrorCode::InvalidRequest,
    };
    (code, error.to_string().into())
}

/// Returns the error, if any, for one resource in a request.
pub(crate) fn outcome(decided: &Result<AlterConfigsResponse, WireError>, target: &ConfigResource) -> Option<WireError> {
    match decided {
        Ok(response) => {
            let (_, outcome) = response.resources.iter().find(|(decided, _)| decided == target)?;
            outcome.as_ref().err().map(|error| alter_error(target.kind, error))
        }
        Err(error) => Some(error.clone()),
    }
}
