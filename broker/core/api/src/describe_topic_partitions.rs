//! DescribeTopicPartitions (key 75, version 0): paginated partition metadata, including eligible leader replicas
//! (KIP-966).

use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::{AclOperation, MetadataImage, PartitionImage, TopicImage};
use goatq_metadata::topic_name;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};

use super::RequestContext;
use super::common::authorized;
use super::common::cluster_view::offline_replicas;
use super::common::current_metadata::await_new_topics;
use super::common::partition_error::is_internal;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    if let Some(cursor) = &request.cursor {
        let is_requested =
            request.topics.is_empty() || request.topics.iter().any(|topic| topic.name == cursor.topic_name);
        if !is_requested || cursor.partition_index < 0 {
            let topics = request.topics.iter().map(|topic| failed(&topic.name, ErrorCode::InvalidRequest)).collect();
            return DescribeTopicPartitionsResponse { topics, ..Default::default() };
        }
    }
    await_new_topics(cx, request.topics.iter().map(|topic| &*topic.name)).await;
    let image = cx.node.image();
    let limit = cx.node.config.current().topics.max_request_partitions;
    let requested_limit = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut page =
        Page { cx, image: &image, remaining: requested_limit.min(limit).max(1), response: Default::default() };
    let start = request.cursor.unwrap_or(Cursor { topic_name: ByteString::new(), partition_index: 0 });
    if request.topics.is_empty() {
        let is_visible = |topic: &&Arc<TopicImage>| cx.may_list_topic(&topic.name);
        for topic in image.topics.iter_from(&start.topic_name).filter(is_visible) {
            if !page.add(&topic.name, Some(topic), start_index(&start, &topic.name)) {
                break;
            }
        }
        return page.response;
    }
    let mut names: Vec<_> = request.topics.into_iter().map(|topic| topic.name).collect();
    names.sort_unstable();
    names.dedup();
    let remaining = names.iter().filter(|name| **name >= start.topic_name);
    let (allowed, denied): (Vec<_>, Vec<_>) =
        remaining.partition(|name| cx.check_topic(AclOperation::Describe, name).is_ok());
    for name in allowed {
        if !page.add(name, image.topics.by_name(name).map(|topic| &**topic), start_index(&start, name)) {
            break;
        }
    }
    page.response.topics.extend(denied.into_iter().map(|name| failed(name, ErrorCode::TopicAuthorizationFailed)));
    page.response
}

fn failed(name: &ByteString, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.clone()),
        is_internal: is_internal(name),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

fn start_index(start: &Cursor, name: &str) -> i32 {
    if *start.topic_name == *name { start.partition_index } else { 0 }
}

struct Page<'a> {
    cx: &'a RequestContext,
    image: &'a MetadataImage,
    remaining: usize,
    response: DescribeTopicPartitionsResponse,
}

impl Page<'_> {
    /// Adds as many of the topic's partitions as fit, beginning at `start`. Returns false when the page is full.
    fn add(&mut self, name: &ByteString, topic: Option<&TopicImage>, start: i32) -> bool {
        if self.remaining == 0 {
            self.response.next_cursor = Some(Cursor { topic_name: name.clone(), partition_index: start });
            return false;
        }
        let Some(topic) = topic else {
            let valid = topic_name::check(name).is_ok();
            let missing = if valid { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::InvalidTopicException };
            self.response.topics.push(failed(name, missing));
            return true;
        };
        let indexes = (start..topic.partition_count()).take(self.remaining);
        let partitions: Vec<_> =
            indexes.filter_map(|index| Some(self.partition(index, topic.partition(index)?))).collect();
        self.remaining -= partitions.len();
        let next = start.saturating_add(i32::try_from(partitions.len()).unwrap_or(i32::MAX));
        self.response.topics.push(DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::None.code(),
            name: Some(topic.name.clone()),
            topic_id: topic.id,
            is_internal: is_internal(&topic.name),
            partitions,
            topic_authorized_operations: authorized::on_topic(self.cx, true, name),
        });
        if next < topic.partition_count() {
            self.response.next_cursor = Some(Cursor { topic_name: topic.name.clone(), partition_index: next });
            return false;
        }
        true
    }

    fn partition(&self, index: i32, partition: &PartitionImage) -> DescribeTopicPartitionsResponsePartition {
        let listener = &self.cx.connection.listener;
        let leader = self.image.brokers.get(partition.leader).filter(|broker| !broker.fenced);
        let leader = leader.filter(|broker| broker.endpoint(listener).is_some());
        DescribeTopicPartitionsResponsePartition {
            error_code: ErrorCode::None.code(),
            partition_index: index,
            leader_id: leader.map_or(-1, |broker| broker.id),
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            eligible_leader_replicas: Some(partition.elr.clone()),
            last_known_elr: Some(partition.last_known_elr.clone()),
            offline_replicas: offline_replicas(self.image, listener, partition),
        }
    }
}
