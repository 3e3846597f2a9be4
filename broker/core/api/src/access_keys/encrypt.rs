//! Encrypts secrets on their way into the metadata, and all that it holds already; see [`goatq_auth::keyring`].

use bytestring::ByteString;
use goatq_auth::access_keys::{AccessKey, RECEIPT_CONTEXT};
use goatq_auth::keyring::KeyringError;
use goatq_config::validator::is_password;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::decide::mirrors::CreateMirror;
use goatq_metadata::decide::owners::ConfigUpdate;
use goatq_metadata::decide::sqs::{SqsSubject, SwapSqsValue};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;
use goatq_rpc::access_keys::AccessKeysResponse;
use goatq_rpc::mirror::is_secret;

use super::swap;
use crate::RequestContext;
use crate::common::owners::Claims;
use crate::common::submit::{WireError, catch_up};

pub(super) fn wire_error(error: impl ToString) -> WireError {
    (ErrorCode::InvalidConfig, error.to_string().into())
}

/// Encrypts the passwords that an update sets.
pub(crate) fn passwords(cx: &RequestContext, update: &mut ConfigUpdate) -> Result<(), WireError> {
    let protect = |resource: &ConfigResource, name: &str, value: &mut Option<ByteString>| {
        if let Some(value) = value.as_mut().filter(|_| resource.kind == ConfigKind::Broker && is_password(name)) {
            *value = cx.node.config.keyring().protect(name, value).map_err(wire_error)?.into();
        }
        Ok(())
    };
    match update {
        ConfigUpdate::Replace(command) => command.resources.iter_mut().try_for_each(|(resource, values)| {
            values.iter_mut().try_for_each(|(name, value)| protect(resource, name, value))
        }),
        ConfigUpdate::Change(command) => command.resources.iter_mut().try_for_each(|(resource, changes)| {
            changes.iter_mut().try_for_each(|change| protect(resource, &change.key, &mut change.value))
        }),
    }
}

/// Stores every secret again, under the first key.
pub(super) async fn all(cx: &RequestContext) -> Result<AccessKeysResponse, WireError> {
    catch_up(cx).await?;
    let image = cx.node.image();
    let keyring = cx.node.config.keyring();
    keyring.require().map_err(wire_error)?;
    let mut response = AccessKeysResponse::default();
    let mut record = |what: String, result: Result<(), WireError>| match result {
        Ok(()) => response.encrypted.push(what.into()),
        Err((_, reason)) => response.failures.push(format!("{what}: {reason}").into()),
    };
    for (id, key) in AccessKey::all(&image).collect::<Vec<_>>() {
        let expected = SqsSubject::AccessKeys.get(&image, id).map(str::to_owned);
        let result = match key.protected(id, keyring) {
            Ok(key) => swap(cx, SwapSqsValue { expected, ..key.creation(id) }).await,
            Err(error) => Err(wire_error(error)),
        };
        record(format!("access key {id}"), result);
    }
    let subject = SqsSubject::ReceiptKey;
    for (key, stored) in subject.all(&image).collect::<Vec<_>>() {
        let (what, value) = match keyring.protect(RECEIPT_CONTEXT, stored) {
            // No other command replaces this secret.
            Err(KeyringError::MissingKey) => ("a new key for receipt handles, because the old one is lost", None),
            protected => ("the key for receipt handles", Some(protected.map_err(wire_error)?)),
        };
        let command = SwapSqsValue { subject, key: key.to_owned(), expected: Some(stored.to_owned()), value };
        record(what.to_owned(), swap(cx, command).await);
    }
    // These have no expected value, so each is read right before it is written.
    for name in image.topics.mirrors().iter().map(|mirror| &mirror.name).collect::<Vec<_>>() {
        let current = cx.node.mirrors.find(name).unwrap_or_default();
        if current.properties.iter().any(|property| is_secret(&property.key)) {
            let command = CreateMirror { mirror: (*current).clone(), replace: true, validate_only: false };
            record(format!("mirror {name}"), cx.node.mirrors.store(command).await.map_err(wire_error));
        }
    }
    for (resource, values) in image.configs.of_kind(ConfigKind::Broker).collect::<Vec<_>>() {
        if values.keys().any(|name| is_password(name)) {
            record(format!("the passwords of {resource}"), rewrite_passwords(cx, resource).await);
        }
    }
    let details = format!("encrypted={} failed={}", response.encrypted.len(), response.failures.len());
    cx.log_change("encrypted secrets", &image.cluster_id, details);
    Ok(response)
}

async fn rewrite_passwords(cx: &RequestContext, resource: &ConfigResource) -> Result<(), WireError> {
    let mut values = cx.node.image().config(resource).cloned().unwrap_or_default();
    values.retain(|name, _| is_password(name));
    let set = |(key, value): (String, String)| ConfigChange {
        key: key.into(),
        operation: ConfigOperation::Set,
        value: Some(value.into()),
    };
    let resources = vec![(resource.clone(), values.into_iter().map(set).collect())];
    let update = ConfigUpdate::Change(IncrementalAlterConfigs { resources, validate_only: false });
    Claims::default().submit(cx, update).await?.resources.into_iter().try_for_each(|(_, it)| it.map_err(wire_error))
}
