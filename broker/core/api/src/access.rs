//! Access, a private request: tells a client its own rights, explains a decision, and previews changes.
//!
//! A client needs no right to ask about itself, and learns nothing about others that way.

mod check;
mod impact;

use bytes::Bytes;
use goatq_auth::quotas::entity::{Entity, EntityName, parse_ip};
use goatq_metadata::image::AclOperation;
use goatq_metadata::topic_name::is_hidden;
use goatq_net::Outcome;
use goatq_protocol::message::describe_log_dirs::DescribableLogDirTopic;
use goatq_protocol::wire::Versioned;
use goatq_rpc::access::{AccessCall, AccessRequest, AccessResponse, Own, OwnQuota, VERSION};
use goatq_rpc::mirror::{MirrorError, MirrorResponse};

use super::common::submit::WireError;
use super::{RequestContext, alter_user_scram_credentials, describe_log_dirs, undelete};

/// Has room for the most ACLs that one request may change.
const MAX_REQUEST_BYTES: usize = 4 << 20;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let outcome = respond(&cx, body).await.unwrap_or_else(|error| MirrorResponse::new::<()>(&Err(error)));
    cx.reply(&AccessResponse { outcome })
}

async fn respond(cx: &RequestContext, body: Bytes) -> Result<MirrorResponse, MirrorError> {
    if body.len() > MAX_REQUEST_BYTES {
        return Err(MirrorError::invalid(format!("The request has more than {MAX_REQUEST_BYTES} bytes.")));
    }
    let request = AccessRequest::from_bytes(body, VERSION).ok();
    let call = request.and_then(|request| serde_json::from_slice(&request.json).ok());
    let unknown = || MirrorError::invalid("Invalid access request. Use the goatq command of the broker's release.");
    Ok(match call.ok_or_else(unknown)? {
        AccessCall::Own => MirrorResponse::new(&Ok(own(cx))),
        AccessCall::Sizes { topic } => MirrorResponse::new(&Ok(sizes(cx, topic).await)),
        AccessCall::Check(question) => MirrorResponse::new(&check::check(cx, question)),
        AccessCall::Impact { added, removed } => {
            require_describe(cx, "A preview")?;
            let node = cx.node.clone();
            let connection = cx.connection.clone();
            let work = move || impact::describe(&node, &connection, added, &removed);
            MirrorResponse::new(&Ok(cx.node.offload.run(work).await))
        }
        AccessCall::Undelete { topic_id, name } => verdict(undelete::check(cx, topic_id, &name).map(drop)),
        AccessCall::UserDeletion { user } => {
            require_describe(cx, "A preview")?;
            verdict(alter_user_scram_credentials::check_deletion(cx, &user))
        }
    })
}

fn verdict(result: Result<(), WireError>) -> MirrorResponse {
    MirrorResponse::new(&result.map_err(|(code, message)| MirrorError::new(code, message)))
}

fn require_describe(cx: &RequestContext, action: &str) -> Result<(), MirrorError> {
    let denied = |code| MirrorError::new(code, format!("{action} needs Describe on the cluster."));
    cx.check_cluster(AclOperation::Describe).map_err(denied)
}

fn own(cx: &RequestContext) -> Own {
    let client = cx.connection.principal_context();
    let access = cx.node.access.as_ref();
    let (roles, acls) = access.map(|access| access.roles_and_acls(&client)).unwrap_or_default();
    Own {
        principal: client.principal.to_owned(),
        groups: client.groups.principals().iter().map(ToString::to_string).collect(),
        roles,
        acls,
        has_authorizer: access.is_some(),
        is_super_user: access.is_some() && cx.authorizer().is_none(),
        reads_groups: access.is_some_and(|access| access.reads_groups()),
        quotas: own_quotas(cx),
    }
}

/// Returns the quotas of the client's user and address, and the defaults. Another client id may be another team's.
fn own_quotas(cx: &RequestContext) -> Vec<OwnQuota> {
    let client = cx.connection.principal_context();
    let is_own = |entity: &Entity| match entity {
        Entity { user: Some(EntityName::Named(name)), .. } => client.principal.strip_prefix("User:") == Some(name),
        Entity { client_id: Some(EntityName::Named(id)), .. } => cx.client_id.as_deref() == Some(id),
        Entity { ip: Some(EntityName::Named(ip)), .. } => parse_ip(ip) == Some(client.address),
        _ => true,
    };
    let part = |(kind, name): (&str, &EntityName)| match name {
        EntityName::Named(name) => (kind.to_owned(), Some(name.to_string())),
        EntityName::Default => (kind.to_owned(), None),
    };
    let image = cx.node.image();
    let quotas = image.configs.iter().filter_map(|(resource, values)| Some((Entity::from_resource(resource)?, values)));
    let own = quotas.filter(|(entity, _)| is_own(entity)).map(|(entity, values)| OwnQuota {
        entity: entity.parts().map(part).collect(),
        values: values.iter().filter_map(|(key, value)| Some((key.clone(), value.parse().ok()?))).collect(),
    });
    own.collect()
}

async fn sizes(cx: &RequestContext, only: Option<String>) -> Vec<(String, i32, i64)> {
    let image = cx.node.image();
    let selection = only.map(|name| {
        let count = image.topics.by_name(&name).map_or(0, |topic| topic.partition_count());
        vec![DescribableLogDirTopic { topic: name.into(), partitions: (0..count).collect() }]
    });
    let topics = describe_log_dirs::describe_all(cx, selection).await.into_iter().flat_map(|dir| dir.topics);
    let mut sizes = Vec::new();
    let may_list = |name: &str| {
        if !is_hidden(name) {
            return cx.may_list_topic(name);
        }
        let deletion = image.topics.any_by_name(name).and_then(|topic| image.topics.deletions().get(topic.id));
        deletion.is_some_and(|deletion| cx.may_list_topic(deletion.name()))
    };
    for topic in topics.filter(|topic| may_list(&topic.name)) {
        sizes.extend(topic.partitions.iter().map(|it| (topic.name.to_string(), it.partition_index, it.partition_size)));
    }
    sizes
}
