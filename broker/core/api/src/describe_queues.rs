//! DescribeQueues, a private request: the figures of the share partitions that a broker
//! leads. Each needs DESCRIBE on its group and its topic.

use bytes::Bytes;
use goatq_auth::owners::Denial;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_net::Outcome;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::describe_queues::{DescribeQueuesRequest, DescribeQueuesResponse, VERSION as DESCRIBE_QUEUES};

use super::RequestContext;

/// Replaces a denial that names a user, who may belong to another team.
const STRANGER: &str = "a user who may use the queue lacks a right on one of its topics. Ask an administrator, whose \
                        `goatq queue describe` names the user and the right";

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    cx.reply(&match describe(&cx, body).await {
        Ok(json) => DescribeQueuesResponse { partitions: json.into(), ..Default::default() },
        Err(error) => DescribeQueuesResponse { error_code: error.code(), ..Default::default() },
    })
}

async fn describe(cx: &RequestContext, body: Bytes) -> Result<Vec<u8>, ErrorCode> {
    let only = DescribeQueuesRequest::from_bytes(body, DESCRIBE_QUEUES).map_err(|_| ErrorCode::InvalidRequest)?.group;
    if !only.is_empty() {
        cx.check_group(AclOperation::Describe, &only)?;
    }
    let is_wanted = |group: &str, topic: &str| {
        (only.is_empty() || only == group)
            && cx.is_authorized(AclOperation::Describe, ResourceType::Group, group)
            && cx.may_list_topic(topic)
    };
    let mut partitions = cx.node.shares.describe(&cx.node.partitions, is_wanted).await;
    if !cx.may_on_cluster(AclOperation::Describe) {
        let image = cx.node.image();
        for row in partitions.iter_mut().filter(|row| row.dead_letter_error.is_some()) {
            if let Err(Denial::Stranger(_)) = cx.node.shares.dead_letters.authorize(&image, &row.group, &row.topic) {
                row.dead_letter_error = Some(STRANGER.to_owned());
            }
        }
    }
    serde_json::to_vec(&partitions).map_err(|_| ErrorCode::UnknownServerError)
}
