//! Client quotas.

use std::collections::BTreeMap;

use goatq_protocol::message::alter_client_quotas::{QuotaChange, QuotaChanges};
use goatq_protocol::message::describe_client_quotas::{DescribedQuota, QuotaEntity};
use goatq_protocol::message::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use serde::Serialize;

use super::{Admin, Result, Target, check, single};

/// Maps `user`, `client-id` or `ip` to a name, or to `None` for the default.
pub type Entity = BTreeMap<String, Option<String>>;

#[derive(Debug, Clone, Serialize)]
pub struct Quota {
    pub entity: Entity,
    pub values: BTreeMap<String, f64>,
}

impl Quota {
    fn new(quota: &DescribedQuota) -> Self {
        let part = |part: &QuotaEntity| (part.entity_type.to_string(), part.entity_name.as_deref().map(str::to_owned));
        let values = quota.values.iter().map(|value| (value.key.to_string(), value.value));
        Self { entity: quota.entity.iter().map(part).collect(), values: values.collect() }
    }
}

fn alteration(entity: &Entity, changes: &BTreeMap<String, Option<f64>>) -> QuotaChanges {
    let entity = entity.iter().map(|(entity_type, name)| QuotaEntity {
        entity_type: entity_type.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
    });
    let ops = changes.iter().map(|(key, value)| QuotaChange {
        key: key.as_str().into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    });
    QuotaChanges { entity: entity.collect(), ops: ops.collect() }
}

impl Admin {
    pub async fn quotas(&self) -> Result<Vec<Quota>> {
        self.call(Target::Any, &DescribeClientQuotasRequest::default(), 1, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let mut quotas: Vec<_> = response.entries.iter().flatten().map(Quota::new).collect();
            quotas.sort_by(|a, b| a.entity.cmp(&b.entity));
            Ok(quotas)
        })
        .await
    }

    /// Sets the quotas that have a value and removes the others.
    pub async fn alter_quota(&self, entity: &Entity, changes: &BTreeMap<String, Option<f64>>) -> Result<()> {
        let request = AlterClientQuotasRequest { entries: vec![alteration(entity, changes)], validate_only: false };
        self.call(Target::Any, &request, 1, |response| {
            let result = single(response.entries)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
    }
}
