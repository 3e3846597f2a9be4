//! The figures of work queues (docs/use/queues.md).

use super::{Admin, AdminError, ErrorKind, Result, check};
use goatq_metadata::format::Gate;
pub(crate) use goatq_rpc::describe_queues::QueuePartition;
use goatq_rpc::describe_queues::{DescribeQueuesRequest, VERSION as DESCRIBE_QUEUES};

/// Returns the partitions of one or all share groups, sorted. Leaves out partitions without a leader, and groups and
/// topics that the client may not describe.
pub async fn describe(admin: &Admin, group: Option<&str>) -> Result<Vec<QueuePartition>> {
    // Kafka and older releases would close the connection.
    if admin.format_levels().await?.0 < Gate::Queues.level() {
        let message = "queues need a goatQ cluster at format level 2: run `goatq cluster upgrade`";
        return Err(AdminError::new(ErrorKind::Conflict, message));
    }
    let request = DescribeQueuesRequest { group: group.unwrap_or_default().into() };
    admin.retrying(|| ask_leaders(admin, &request)).await
}

async fn ask_leaders(admin: &Admin, request: &DescribeQueuesRequest) -> Result<Vec<QueuePartition>> {
    let requests = admin.cluster().await?.live_brokers().into_iter().map(|id| (id, request.clone())).collect();
    let mut all = Vec::new();
    for (id, response) in admin.query_each(requests, DESCRIBE_QUEUES).await {
        let response = response?;
        check(response.error_code, None)?;
        let malformed =
            |error| AdminError::new(ErrorKind::Failed, format!("broker {id} sent invalid queue figures: {error}"));
        all.extend(serde_json::from_slice::<Vec<QueuePartition>>(&response.partitions).map_err(malformed)?);
    }
    let key = |found: &QueuePartition| (found.group.clone(), found.topic.clone(), found.partition);
    all.sort_by_cached_key(key);
    // During a leader change, both brokers may report a partition.
    all.dedup_by_key(|found| key(found));
    Ok(all)
}
