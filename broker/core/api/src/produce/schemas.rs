//! Applies the schema registry's rules to produced batches.

use goatq_config::schemas::TOPIC;
use goatq_node::schemas::ValidationError;
use goatq_partition::validate::{AppendTime, QuickCheck, single_batch};
use goatq_partition::{AppendError, AppendPermit, Appended, ClientAppend, Partition};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Records;

use super::super::RequestContext;
use super::append::{append, count_failure};
use super::response::Failure;

impl From<ValidationError> for Failure {
    fn from(error: ValidationError) -> Self {
        let code = match error {
            ValidationError::Refused(refusal) => return AppendError::Refused(refusal).into(),
            // Every producer retries this code, in order.
            ValidationError::Unavailable(_) => ErrorCode::NotEnoughReplicas,
            ValidationError::Owned => ErrorCode::PolicyViolation,
        };
        Self { message: Some(error.to_string().into()), ..code.into() }
    }
}

/// Keeps a second registry from writing `_schemas`.
pub(super) fn admit_producer(cx: &RequestContext, partition: &Partition) -> Result<(), ValidationError> {
    if partition.topic() == TOPIC { cx.node.schemas.admit_producer(partition.topic_id()) } else { Ok(()) }
}

/// The first stage. Returns `None` if the records must pass [`validate`] first.
pub(super) fn append_inline(
    cx: &RequestContext,
    permit: &AppendPermit,
    records: Option<Records>,
    options: ClientAppend,
    time: AppendTime,
) -> Option<Result<Appended, AppendError>> {
    let Some(validation) = permit.schema_validation() else {
        return Some(append(permit, records, options, time, None));
    };
    let checked = |check: QuickCheck<'_>| append(permit, records, options, time, Some(check));
    // The partition returns this error before it reads the records, and the second stage would append them unchecked.
    let is_decided = |result: &Result<_, _>| !matches!(result, Err(AppendError::NotInTransaction { .. }));
    cx.node.schemas.with_quick_check(permit.topic(), validation, checked).filter(is_decided)
}

/// The second stage, which may wait for the registry and decodes payloads on another thread.
pub(super) async fn validate(
    cx: &RequestContext,
    partition: &Partition,
    records: Option<&Records>,
) -> Result<(), Failure> {
    let Some(validation) = partition.schema_validation() else { return Ok(()) };
    let refused = |refusal| {
        let error = AppendError::Refused(refusal);
        count_failure(partition.counts(), &error, records.map_or(0, Records::len));
        Failure::from(error)
    };
    if !partition.is_leader() {
        return Err(AppendError::NotLeader.into());
    }
    let batch = single_batch(records.cloned(), cx.api_version).map_err(refused)?;
    match Box::pin(cx.node.schemas.validate((&*cx.connection).into(), cx.holder(), partition, validation, batch)).await
    {
        Err(ValidationError::Refused(refusal)) => Err(refused(refusal)),
        other => Ok(other?),
    }
}
