//! DescribeClientQuotas (key 48, versions 0-1): lists user and client-id quotas (KIP-546).

use bytestring::ByteString;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, DescribedQuota, QuotaEntity, QuotaFilter, QuotaValue,
};

use super::RequestContext;
use super::submit::WireError;
use crate::quotas::entity::{CLIENT_ID, Entity, USER, Who};

/// Entity type of connection quotas. A filter can name it, but matches nothing: such quotas cannot be set.
const IP: &str = "ip";

/// A filter on one component of a quota entity.
enum Wanted {
    Exactly(Who),
    Any,
}

pub(crate) async fn handle(cx: &RequestContext, request: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse {
    if let Err(error) = cx.check_cluster(AclOperation::DescribeConfigs) {
        return DescribeClientQuotasResponse { error_code: error.code(), ..Default::default() };
    }
    let wanted = match parse_filter(&request.components) {
        Ok(wanted) => wanted,
        Err((code, message)) => {
            let (error_code, error_message) = (code.code(), Some(message));
            return DescribeClientQuotasResponse { error_code, error_message, ..Default::default() };
        }
    };
    let image = cx.node.image();
    let passes = |entity: &Entity| {
        let has =
            |(name, wanted): &(&str, Wanted)| entity.parts().any(|(part, who)| part == *name && matches(wanted, who));
        wanted.iter().all(has) && (!request.strict || entity.parts().count() == wanted.len())
    };
    let quotas = image.configs.iter().filter_map(|(resource, values)| Some((Entity::of(resource)?, values)));
    let entries = quotas.filter(|(entity, _)| passes(entity)).map(|(entity, values)| DescribedQuota {
        entity: entity.parts().map(|(part, who)| told(part, who)).collect(),
        values: values
            .iter()
            .filter_map(|(key, value)| Some(QuotaValue { key: key.as_str().into(), value: value.parse().ok()? }))
            .collect(),
    });
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}

fn matches(wanted: &Wanted, who: &Who) -> bool {
    match wanted {
        Wanted::Exactly(wanted) => wanted == who,
        Wanted::Any => true,
    }
}

fn told(part: &str, who: &Who) -> QuotaEntity {
    let entity_name = if let Who::Named(name) = who { Some(name.clone()) } else { None };
    QuotaEntity { entity_type: part.into(), entity_name }
}

/// Validates the components in Kafka's order, which decides the error code when several are invalid.
fn parse_filter(components: &[QuotaFilter]) -> Result<Vec<(&str, Wanted)>, WireError> {
    let invalid = |why: &'static str| Err((ErrorCode::InvalidRequest, ByteString::from_static(why)));
    let mut filter: Vec<(&str, Wanted)> = Vec::new();
    for component in components {
        let entity_type = &*component.entity_type;
        if entity_type.is_empty() || filter.iter().any(|(earlier, _)| *earlier == entity_type) {
            return invalid("The filter has an empty or repeated entity type.");
        }
        if ![USER, CLIENT_ID, IP].contains(&entity_type) {
            return Err((ErrorCode::UnsupportedVersion, "The entity type must be user, client-id or ip.".into()));
        }
        let wanted = match (component.match_type, &component.match_name) {
            (0, Some(name)) => Wanted::Exactly(Who::Named(name.clone())),
            (1, None) => Wanted::Exactly(Who::Default),
            (2, None) => Wanted::Any,
            (0, None) => return invalid("An exact match needs a name."),
            (1 | 2, Some(_)) => return invalid("Only an exact match takes a name."),
            _ => return invalid("The match type must be 0 (exact), 1 (default) or 2 (any)."),
        };
        filter.push((entity_type, wanted));
    }
    if filter.len() > 1 && filter.iter().any(|(entity_type, _)| *entity_type == IP) {
        return invalid("A filter cannot combine ip with user or client-id.");
    }
    Ok(filter)
}
