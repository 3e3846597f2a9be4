//! StreamsGroupDescribe (89), versions 0-1: topology, members and tasks of streams groups (KIP-1071, KIP-1331,
//! KIP-1357).

use bytestring::ByteString;
use goatq_coordinator::group::streams::request::{StreamsRequest, StreamsResponse};
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};

use super::RequestContext;
use super::common::authorized;
use super::common::distinct::distinct;
use super::common::streams_group::{call, check_access};
use super::common::submit::{WireError, refusal};

pub(crate) async fn handle(cx: &RequestContext, request: StreamsGroupDescribeRequest) -> StreamsGroupDescribeResponse {
    let mut groups = Vec::new();
    for group_id in distinct(request.group_ids, Clone::clone) {
        groups.push(match describe(cx, &group_id, request.include_topology_description).await {
            Ok(group) => {
                let authorized_operations = authorized::on_group(cx, request.include_authorized_operations, &group_id);
                DescribedGroup { authorized_operations, ..group }
            }
            Err((code, message)) => {
                let error_message = Some(match code {
                    ErrorCode::GroupIdNotFound => format!("Group {group_id:.255} not found.").into(),
                    _ => message,
                });
                DescribedGroup { group_id, error_code: code.code(), error_message, ..DescribedGroup::default() }
            }
        });
    }
    StreamsGroupDescribeResponse { throttle_time_ms: 0, groups }
}

async fn describe(cx: &RequestContext, id: &ByteString, with_description: bool) -> Result<DescribedGroup, WireError> {
    check_access(cx, AclOperation::Describe, id)?;
    let request = StreamsRequest::Describe { group: id.clone(), with_description, image: cx.node.image() };
    let StreamsResponse::Describe(group) = call(cx, id, request).await? else {
        return Err(refusal(ErrorCode::UnknownServerError));
    };
    let denied = |code| (code, "Describing a streams group needs the Describe permission on all its topics.".into());
    topics(&group).try_for_each(|topic| cx.check_topic(AclOperation::Describe, topic)).map_err(denied)?;
    Ok(*group)
}

/// Returns every topic name that the description reveals.
fn topics(group: &DescribedGroup) -> impl Iterator<Item = &ByteString> {
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let in_topology = subtopologies.flat_map(|subtopology| {
        let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        internal.map(|topic| &topic.name).chain(&subtopology.source_topics).chain(&subtopology.repartition_sink_topics)
    });
    let nodes = group.topology_description.iter().flat_map(|description| {
        let global = description.global_stores.iter().flat_map(|store| [&store.source, &store.processor]);
        description.subtopologies.iter().flat_map(|subtopology| &subtopology.nodes).chain(global)
    });
    in_topology.chain(nodes.flat_map(|node| node.source_topics.iter().chain(&node.sink_topic)))
}
