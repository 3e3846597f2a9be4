//! AlterClientQuotas (key 49, versions 0-1): sets user, client-id and IP quotas (KIP-546, KIP-612).
//!
//! An `ip` entity must be an address. Kafka also accepts a host name.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_auth::quotas::entity::{Entity, EntityName, parse_ip};
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlteredQuota, QuotaChange, QuotaChanges,
};
use goatq_protocol::message::describe_client_quotas::QuotaEntity;

use super::RequestContext;
use super::common::config_resource::outcome;
use super::common::submit::{WireError, refusal, submit};

/// Largest fraction that Kafka ignores in a quota that must be a whole number.
const ROUNDING_ERROR: f64 = 1e-6;

pub(crate) async fn handle(cx: &RequestContext, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    if let Err(code) = cx.check_cluster(AclOperation::AlterConfigs) {
        let entries = request.entries.into_iter().map(|entry| result(entry, Some(refusal(code))));
        return AlterClientQuotasResponse { throttle_time_ms: 0, entries: entries.collect() };
    }
    let entities: Vec<_> = request.entries.iter().map(|entry| entity(&entry.entity)).collect();
    let requested = entities.iter().zip(&request.entries);
    let requested = requested.filter_map(|(entity, entry)| Some((entity.as_ref().ok()?.resource(), changes(entry))));
    let command = IncrementalAlterConfigs { resources: requested.collect(), validate_only: request.validate_only };
    let submitted = submit(cx, command, 0).await;
    if let Ok(response) = &submitted {
        cx.keep_config_changes(&response.changed);
    }
    // An entity that the request repeats gets one result.
    let mut seen = BTreeSet::new();
    let entries = entities.into_iter().zip(request.entries).filter(|(_, entry)| {
        let parts = entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone()));
        seen.insert(parts.collect::<BTreeSet<_>>())
    });
    let entries = entries.map(|(entity, entry)| {
        let error = entity.map_or_else(Some, |entity| outcome(&submitted, &entity.resource()));
        if error.is_none() && !request.validate_only {
            log_quota_changes(cx, &entry);
        }
        result(entry, error)
    });
    AlterClientQuotasResponse { throttle_time_ms: 0, entries: entries.collect() }
}

fn log_quota_changes(cx: &RequestContext, entry: &QuotaChanges) {
    let describe =
        |part: &QuotaEntity| format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("<default>"));
    let resource = entry.entity.iter().map(describe).collect::<Vec<_>>().join(",");
    for op in &entry.ops {
        if op.remove {
            cx.log_line("removed client quota", &resource, &op.key);
        } else {
            cx.log_line("set client quota", &resource, format_args!("{}={}", op.key, op.value));
        }
    }
}

fn result(entry: QuotaChanges, error: Option<WireError>) -> AlteredQuota {
    AlteredQuota {
        error_code: error.as_ref().map_or(ErrorCode::None, |(code, _)| *code).code(),
        error_message: error.map(|(_, message)| message),
        entity: entry.entity,
    }
}

fn changes(entry: &QuotaChanges) -> Vec<ConfigChange> {
    let change = |op: &QuotaChange| ConfigChange {
        key: op.key.clone(),
        operation: if op.remove { ConfigOperation::Delete } else { ConfigOperation::Set },
        value: Some(
            if op.value >= 1.0 && op.value.fract() <= ROUNDING_ERROR { op.value.trunc() } else { op.value }
                .to_string()
                .into(),
        ),
    };
    entry.ops.iter().map(change).collect()
}

fn entity(parts: &[QuotaEntity]) -> Result<Entity, WireError> {
    let invalid = |message: String| (ErrorCode::InvalidRequest, ByteString::from(message));
    let mut entity = Entity::default();
    for QuotaEntity { entity_type, entity_name } in parts {
        let part = entity.part(entity_type);
        let part = part.ok_or_else(|| {
            invalid(format!("Unsupported entity type {entity_type:.100}: use user, client-id or ip."))
        })?;
        if part.is_some() || entity_name.as_ref().is_some_and(|name| name.is_empty()) {
            return Err(invalid(format!("Quota entity type {entity_type} is duplicated or has an empty name.")));
        }
        *part = Some(entity_name.clone().map_or(EntityName::Default, EntityName::Named));
    }
    if entity == Entity::default() {
        return Err(invalid("The quota entity is empty; specify a user, a client-id or an ip.".to_owned()));
    }
    match &entity.ip {
        Some(_) if parts.len() > 1 => Err(invalid("An ip cannot be combined with a user or client-id.".to_owned())),
        Some(EntityName::Named(name)) if parse_ip(name).is_none() => {
            Err(invalid(format!("{name:.100} is not an IP address.")))
        }
        _ => Ok(entity),
    }
}
