//! DescribeActivity, a private request: a broker's recent throughput and latency, and its
//! current problems.

use goatq_auth::mechanisms::SaslConfig;
use goatq_auth::pairs::{Risk, risk};
use goatq_metadata::balance::safeguards::BrokerProfile;
use goatq_metadata::image::{AclOperation, ConfigKind, MetadataImage, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_rpc::describe_activity::{DescribeActivityResponse, NodeHealth, PasswordRisks};
use goatq_runtime::telemetry::health::Problem;
use goatq_runtime::telemetry::metrics::activity::Activity;
use serde::Serialize;

use super::RequestContext;
use super::common::access::CLUSTER;

#[derive(Serialize)]
struct Body<'a> {
    #[serde(flatten)]
    activity: &'a Activity,
    #[serde(flatten)]
    health: NodeHealth,
    profile: BrokerProfile,
}

fn password_risks(config: &SaslConfig, image: &MetadataImage) -> PasswordRisks {
    let mut risks = PasswordRisks::default();
    for (user, _) in image.configs.of_kind(ConfigKind::ScramUser) {
        let names = match risk(config, image, &user.name) {
            Some(Risk::Leftover) => &mut risks.leftover,
            Some(Risk::Unpaired) => &mut risks.unpaired,
            None => continue,
        };
        if names.len() < PasswordRisks::MAX_USERS {
            names.push(format!("{:.255}", user.name));
        }
    }
    risks
}

fn encode(cx: &RequestContext) -> Result<Vec<u8>, ErrorCode> {
    let node = &cx.node;
    let metadata_offset = node.image().applied_index;
    let mut checks = node.health.problems_by_check();
    // The stored problems follow a timer, and would still report a quorum as missing just after it has formed.
    checks.insert("quorum".to_owned(), node.controller.problems().into_iter().map(Problem::degraded).collect());
    checks.retain(|_, problems| !problems.is_empty());
    let health = NodeHealth {
        node_id: node.id,
        metadata_offset,
        checks,
        passwords: Some(password_risks(&node.sasl.users.config, &node.image())),
    };
    let mut profile = goatq_node::profile::of(node);
    if !cx.is_authorized(AclOperation::DescribeConfigs, ResourceType::Cluster, CLUSTER) {
        profile.defaults.clear();
    }
    serde_json::to_vec(&Body { activity: &node.metrics.activity.lock(), health, profile })
        .map_err(|_| ErrorCode::UnknownServerError)
}

pub(super) fn handle(cx: &RequestContext) -> DescribeActivityResponse {
    match cx.check_cluster(AclOperation::Describe).and_then(|()| encode(cx)) {
        Ok(activity) => DescribeActivityResponse { activity: activity.into(), ..Default::default() },
        Err(error) => DescribeActivityResponse { error_code: error.code(), ..Default::default() },
    }
}
