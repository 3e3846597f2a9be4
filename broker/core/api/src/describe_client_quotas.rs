//! DescribeClientQuotas (key 48, versions 0-1): lists user, client-id and IP quotas (KIP-546).

use bytestring::ByteString;
use goatq_auth::quotas::entity::{CLIENT_ID, Entity, EntityName, IP, USER};
use goatq_metadata::image::{AclOperation, ConfigKind};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, DescribedQuota, QuotaEntity, QuotaFilter, QuotaValue,
};

use super::RequestContext;
use super::common::submit::WireError;

/// A filter on one component of a quota entity.
enum ComponentFilter {
    Exactly(EntityName),
    Any,
}

pub(crate) async fn handle(cx: &RequestContext, request: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse {
    if let Err(error) = cx.check_cluster(AclOperation::DescribeConfigs) {
        return DescribeClientQuotasResponse { error_code: error.code(), ..Default::default() };
    }
    let criteria = match parse_filter(&request.components) {
        Ok(criteria) => criteria,
        Err((code, message)) => {
            let error_code = code.code();
            let error_message = Some(message);
            return DescribeClientQuotasResponse { error_code, error_message, ..Default::default() };
        }
    };
    let image = cx.node.image();
    let passes = |entity: &Entity| {
        let has = |(name, criteria): &(&str, ComponentFilter)| {
            entity.parts().any(|(part, component)| part == *name && matches(criteria, component))
        };
        criteria.iter().all(has) && (!request.strict || entity.parts().count() == criteria.len())
    };
    let quotas = image
        .configs
        .of_kind(ConfigKind::ClientQuota)
        .filter_map(|(resource, values)| Some((Entity::from_resource(resource)?, values)));
    let entries = quotas.filter(|(entity, _)| passes(entity)).map(|(entity, values)| DescribedQuota {
        entity: entity.parts().map(|(part, component)| encode_entity(part, component)).collect(),
        values: values
            .iter()
            .filter_map(|(key, value)| Some(QuotaValue { key: key.as_str().into(), value: value.parse().ok()? }))
            .collect(),
    });
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}

fn matches(criteria: &ComponentFilter, component: &EntityName) -> bool {
    match criteria {
        ComponentFilter::Exactly(criteria) => criteria == component,
        ComponentFilter::Any => true,
    }
}

fn encode_entity(part: &str, component: &EntityName) -> QuotaEntity {
    let entity_name = if let EntityName::Named(name) = component { Some(name.clone()) } else { None };
    QuotaEntity { entity_type: part.into(), entity_name }
}

/// Validates the components in Kafka's order, which decides the error code when several are invalid.
fn parse_filter(components: &[QuotaFilter]) -> Result<Vec<(&str, ComponentFilter)>, WireError> {
    let invalid = |message: &'static str| Err((ErrorCode::InvalidRequest, ByteString::from_static(message)));
    let mut filter: Vec<(&str, ComponentFilter)> = Vec::new();
    for component in components {
        let entity_type = &*component.entity_type;
        if entity_type.is_empty() || filter.iter().any(|(earlier, _)| *earlier == entity_type) {
            return invalid("The filter has an empty or repeated entity type.");
        }
        if ![USER, CLIENT_ID, IP].contains(&entity_type) {
            return Err((ErrorCode::UnsupportedVersion, "The entity type must be user, client-id or ip.".into()));
        }
        let criteria = match (component.match_type, &component.match_name) {
            (0, Some(name)) => ComponentFilter::Exactly(EntityName::Named(name.clone())),
            (1, None) => ComponentFilter::Exactly(EntityName::Default),
            (2, None) => ComponentFilter::Any,
            (0, None) => return invalid("An exact match needs a name."),
            (1 | 2, Some(_)) => return invalid("Only an exact match takes a name."),
            _ => return invalid("The match type must be 0 (exact), 1 (default) or 2 (any)."),
        };
        filter.push((entity_type, criteria));
    }
    if filter.len() > 1 && filter.iter().any(|(entity_type, _)| *entity_type == IP) {
        return invalid("A filter cannot combine ip with user or client-id.");
    }
    Ok(filter)
}
