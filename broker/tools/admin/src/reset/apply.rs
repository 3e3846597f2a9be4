//! Sends new offsets to a group's coordinator.
//!
//! A reset is one private request, which sets all offsets or none, and which the broker logs as a change. Kafka, a
//! cluster below [`Gate::GroupReset`] and a share group get Kafka's requests, which may fail for single partitions.

use futures_util::future::LocalBoxFuture;
use goatq_metadata::format::Gate;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_share_group_offsets::{AlterSharePartition, AlterShareTopic};
use goatq_protocol::message::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use goatq_protocol::message::{AlterShareGroupOffsetsRequest, OffsetCommitRequest};
use goatq_rpc::reset_group::{
    RemovedMember, ResetGroupRequest, ResetGroupResponse, ResetPartition, ResetTopic, VERSION,
};

use super::{OffsetChange, ResetPlan};
use crate::error::{check_all, check_partition, on_topic};
use crate::groups::GroupType;
use crate::{Admin, AdminError, ErrorKind, Result, check};

fn by_topic(changes: &[OffsetChange]) -> impl Iterator<Item = &[OffsetChange]> {
    changes.chunk_by(|a, b| a.topic == b.topic)
}

pub(crate) fn commit_request(group: &str, changes: &[OffsetChange]) -> OffsetCommitRequest {
    let partition = |change: &OffsetChange| OffsetCommitRequestPartition {
        partition_index: change.partition,
        committed_offset: change.to,
        committed_metadata: change.metadata.as_deref().map(Into::into),
        ..Default::default()
    };
    let topics = by_topic(changes).map(|changes| OffsetCommitRequestTopic {
        name: changes[0].topic.as_str().into(),
        partitions: changes.iter().map(partition).collect(),
        ..Default::default()
    });
    OffsetCommitRequest { group_id: group.into(), topics: topics.collect(), ..Default::default() }
}

fn share_request(group: &str, changes: &[OffsetChange]) -> AlterShareGroupOffsetsRequest {
    let partition =
        |change: &OffsetChange| AlterSharePartition { partition_index: change.partition, start_offset: change.to };
    let topics = by_topic(changes).map(|changes| AlterShareTopic {
        topic_name: changes[0].topic.as_str().into(),
        partitions: changes.iter().map(partition).collect(),
    });
    AlterShareGroupOffsetsRequest { group_id: group.into(), topics: topics.collect() }
}

fn reset_request(plan: &ResetPlan) -> ResetGroupRequest {
    let partition = |change: &OffsetChange| {
        let base = plan.bases.get(&change.topic).and_then(|bases| bases.get(&change.partition));
        ResetPartition { index: change.partition, offset: change.to, base: base.copied().unwrap_or(-1) }
    };
    let topics = by_topic(&plan.changes).map(|changes| ResetTopic {
        name: changes[0].topic.as_str().into(),
        id: plan.topic_ids.get(&changes[0].topic).and_then(|id| id.parse().ok()).unwrap_or_default(),
        partitions: changes.iter().map(partition).collect(),
    });
    ResetGroupRequest {
        group: plan.group.as_str().into(),
        removes_members: plan.removes_members,
        topics: topics.collect(),
    }
}

fn read_response(response: ResetGroupResponse) -> Result<Vec<RemovedMember>> {
    let Err(mut error) = check(response.error_code, response.error_message.as_deref()) else {
        return Ok(response.removed);
    };
    if matches!(error.code, Some(ErrorCode::OffsetOutOfRange | ErrorCode::InconsistentGroupProtocol)) {
        error.kind = ErrorKind::Conflict;
    }
    match response.error_topic {
        Some(topic) => Err(on_topic("Read")(error).about(format_args!("topic {topic}"))),
        None => Err(error),
    }
}

impl Admin {
    /// Returns the members that the reset has removed.
    pub fn apply_reset<'a>(&'a self, plan: &'a ResetPlan) -> LocalBoxFuture<'a, Result<Vec<RemovedMember>>> {
        Box::pin(async move {
            if plan.group_type == GroupType::Share || self.format_levels().await?.0 < Gate::GroupReset.level() {
                self.check_topic_ids(plan).await?;
                self.write_offsets(&plan.group, plan.group_type, &plan.changes).await?;
                return Ok(Vec::new());
            }
            let request = reset_request(plan);
            self.changing(|| async {
                let result = read_response(self.send(self.coordinator(&plan.group).await?, &request, VERSION).await?);
                // Otherwise the coordinator is only behind, and the next attempt may succeed.
                if result.as_ref().is_err_and(|error| error.code == Some(ErrorCode::UnknownTopicId)) {
                    self.check_topic_ids(plan).await?;
                }
                result
            })
            .await
            .map_err(|error| error.needing_on_group("Read"))
        })
    }

    async fn check_topic_ids(&self, plan: &ResetPlan) -> Result<()> {
        for topic in self.topics(Some(&Vec::from_iter(plan.topic_ids.keys().cloned()))).await? {
            if plan.topic_ids.get(&topic.name) != Some(&topic.id) {
                let message =
                    format!("topic {} was deleted and created again meanwhile; plan the reset anew", topic.name);
                return Err(AdminError::new(ErrorKind::Conflict, message));
            }
        }
        Ok(())
    }

    /// Sets the offsets of a group without members, with Kafka's requests. `changes` is sorted by topic.
    pub fn write_offsets<'a>(
        &'a self,
        group: &'a str,
        group_type: GroupType,
        changes: &'a [OffsetChange],
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.changing(|| async {
                let mut results = Vec::new();
                let coordinator = self.coordinator(group).await?;
                if group_type == GroupType::Share {
                    let response = self.send(coordinator, &share_request(group, changes), 0).await?;
                    check(response.error_code, response.error_message.as_deref())?;
                    for topic in response.responses {
                        for it in topic.partitions {
                            let message = it.error_message.as_deref();
                            results.push(check_partition(
                                &topic.topic_name,
                                it.partition_index,
                                it.error_code,
                                message,
                            ));
                        }
                    }
                } else {
                    for topic in self.send(coordinator, &commit_request(group, changes), 9).await?.topics {
                        for it in topic.partitions {
                            results.push(check_partition(&topic.name, it.partition_index, it.error_code, None));
                        }
                    }
                }
                check_all(results, "reset", "offset").map_err(on_topic("Read"))
            })
            .await
            .map_err(|error| error.needing_on_group("Read"))
        })
    }
}
