//! Mirror, a private request: the operations on mirrors.
//!
//! Status needs DESCRIBE on the cluster, changes need ALTER, and calls between brokers need CLUSTER_ACTION. A
//! standby needs the rights of reading what it copies: ALTER for credentials, and otherwise DESCRIBE_CONFIGS.

mod rights;

use bytes::Bytes;
use goatq_metadata::decide::mirrors::CreateMirror;
use goatq_metadata::image::{AclOperation, ConfigKind};
use goatq_mirror::safety::add_differences;
use goatq_mirror::standby;
use goatq_net::Outcome;
use goatq_protocol::wire::Versioned;
use goatq_rpc::mirror::{
    Diverged, Exported, MirrorCall, MirrorError, MirrorRequest, MirrorResponse, Removal, Remove, Reversal,
    UNKNOWN_CALL, VERSION,
};

use super::RequestContext;
use super::common::outside::unless_stopped;

const MAX_REQUEST_BYTES: usize = 4 << 20;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let response = unless_stopped(&cx, Box::pin(respond(&cx, body))).await;
    let response = response.unwrap_or_else(|| Err(MirrorError::unavailable("the broker is stopping; try again")));
    cx.reply(&response.unwrap_or_else(|error| MirrorResponse::new::<()>(&Err(error))))
}

async fn respond(cx: &RequestContext, body: Bytes) -> Result<MirrorResponse, MirrorError> {
    let request =
        MirrorRequest::from_bytes(body, VERSION).ok().filter(|request| request.json.len() <= MAX_REQUEST_BYTES);
    // The parser's message is dropped because it may quote a credential.
    let call = request.and_then(|request| serde_json::from_slice(&request.json).ok());
    let call = call.ok_or_else(|| MirrorError::invalid(UNKNOWN_CALL))?;
    let operation = needed_right(&call);
    cx.check_cluster(operation)
        .map_err(|code| MirrorError::new(code, format!("This needs the {operation:?} permission on the cluster.")))?;
    rights::check(cx, &call).await?;
    let mirrors = &cx.node.mirrors;
    Ok(match call {
        MirrorCall::Create(command) => {
            let mut survey = mirrors.create(command.clone(), cx.connection.actor().principal, cx).await?;
            add_differences(&mut survey, &super::describe_configs::own_values(cx));
            if !command.validate_only {
                cx.log_change("created mirror", &command.mirror.name, format_args!("source={}", command.mirror.source));
                rights::set_owner(cx, &command.mirror.name).await?;
            }
            MirrorResponse::new(&Ok(survey))
        }
        MirrorCall::Reverse(command) => MirrorResponse::new(&reverse(cx, command).await),
        MirrorCall::Promoted { name } => MirrorResponse::new(&mirrors.describe_promoted(&name)),
        MirrorCall::ResetOffsets { mirror_id, applied_index, ends } => {
            MirrorResponse::new(&mirrors.reset_own_offsets(mirror_id, applied_index, &ends).await)
        }
        MirrorCall::Status { name } => {
            name.as_deref().map(|name| mirrors.find(name)).transpose()?;
            MirrorResponse::new(&Ok(mirrors.status(name.as_deref()).await))
        }
        MirrorCall::Promote(options) => {
            let promotion = mirrors.promote(&options).await?;
            if promotion.promoted {
                cx.log_change(
                    "promoted mirror",
                    &options.name,
                    format_args!("topics={} force={}", promotion.topics, options.force),
                );
                promotion.gaps.iter().for_each(|gap| cx.log_change("accepted gap", &options.name, gap));
                Box::pin(cx.node.schemas.await_skipped_ids()).await;
            }
            MirrorResponse::new(&Ok(promotion))
        }
        MirrorCall::Remove(options) => MirrorResponse::new(&remove(cx, &options).await),
        MirrorCall::Export { kinds, known } => MirrorResponse::new(&export(cx, &kinds, &known)),
        MirrorCall::Guardrails => MirrorResponse::new(&Ok(cx.node.image().guardrails())),
        MirrorCall::AcceptGaps { name, topics } => {
            let accepted = mirrors.accept_gaps(&name, topics.as_deref()).await?;
            accepted.iter().for_each(|gap| cx.log_change("accepted gap", &name, gap));
            MirrorResponse::new(&Ok(accepted))
        }
        MirrorCall::Readers { topics } => MirrorResponse::new(&mirrors.own_readers(&topics).await),
        MirrorCall::Report { mirror_id, applied_index } => {
            MirrorResponse::new(&mirrors.wait_applied(applied_index).await.map(|()| mirrors.report(mirror_id)))
        }
        MirrorCall::CopyOffsets { mirror_id, applied_index, ends } => {
            MirrorResponse::new(&mirrors.copy_final_offsets(mirror_id, applied_index, ends).await)
        }
    })
}

fn needed_right(call: &MirrorCall) -> AclOperation {
    match call {
        MirrorCall::Status { .. }
        | MirrorCall::Export { .. }
        | MirrorCall::Guardrails
        | MirrorCall::Promoted { .. } => AclOperation::Describe,
        MirrorCall::Create(_)
        | MirrorCall::Reverse(_)
        | MirrorCall::Promote(_)
        | MirrorCall::Remove(_)
        | MirrorCall::AcceptGaps { .. } => AclOperation::Alter,
        MirrorCall::Report { .. }
        | MirrorCall::CopyOffsets { .. }
        | MirrorCall::ResetOffsets { .. }
        | MirrorCall::Readers { .. } => AclOperation::ClusterAction,
    }
}

async fn reverse(cx: &RequestContext, command: CreateMirror) -> Result<Reversal, MirrorError> {
    let name = command.mirror.name.clone();
    let is_dry_run = command.validate_only;
    let authorize = |plan: &Reversal| {
        rights::check_reversal(cx, plan)?;
        // Logged before the changes, because a repeated attempt no longer sees what an interrupted one has done.
        if !is_dry_run {
            log_reversal(cx, &name, plan);
        }
        Ok(())
    };
    let principal = cx.connection.actor().principal.to_string();
    let reversal = cx.node.mirrors.reverse(command, &principal, &authorize).await?;
    if !is_dry_run {
        rights::set_owner(cx, &name).await?;
    }
    Ok(reversal)
}

fn log_reversal(cx: &RequestContext, name: &str, plan: &Reversal) {
    cx.log_change("began to reverse mirror", name, format_args!("source={}", plan.source_cluster_id));
    plan.set_aside.iter().for_each(|(topic, reason)| cx.log_change("set aside topic", topic, reason));
    for Diverged { topic, partition, first_offset, last_offset } in &plan.diverged {
        cx.log_change(
            "set aside records",
            topic,
            format_args!("partition={partition} offsets={first_offset}-{last_offset}"),
        );
    }
}

async fn remove(cx: &RequestContext, options: &Remove) -> Result<Removal, MirrorError> {
    if options.topics && !cx.node.config.current().topics.delete_enable {
        return Err(MirrorError::invalid("Topics cannot be deleted while delete.topic.enable is false."));
    }
    let (removal, changes) = cx.node.mirrors.remove(options).await?;
    if !options.dry_run {
        cx.log_change("deleted mirror", &options.name, format_args!("delete_topics={}", options.topics));
        changes.iter().for_each(|change| cx.log_change(change.action, &change.resource, &change.details));
        rights::forget_owner(cx).await;
    }
    Ok(removal)
}

fn export(cx: &RequestContext, kinds: &[ConfigKind], known: &str) -> Result<Exported, MirrorError> {
    let denied = |code, what: &str| MirrorError::new(code, format!("Copying {what}."));
    let image = cx.node.image();
    let has_users = kinds.contains(&ConfigKind::ScramUser);
    if has_users {
        cx.check_cluster(AclOperation::Alter).map_err(|code| denied(code, "users needs Alter on the cluster"))?;
    }
    if kinds.contains(&ConfigKind::ClientQuota) {
        cx.check_cluster(AclOperation::DescribeConfigs)
            .map_err(|code| denied(code, "quotas needs DescribeConfigs on the cluster"))?;
    }
    if kinds.contains(&ConfigKind::Group) {
        // To a standby, a hidden group would look like a deleted one.
        for (group, _) in image.configs.of_kind(ConfigKind::Group) {
            cx.check_group(AclOperation::DescribeConfigs, &group.name)
                .map_err(|code| denied(code, "group configs needs DescribeConfigs on all groups"))?;
        }
    }
    let exported = standby::export(&image, &cx.node.mirrors.users, kinds, known);
    if has_users && exported.configs.is_some() {
        cx.log_change("exported settings for a mirror", &image.cluster_id, "with SCRAM credentials");
    }
    Ok(exported)
}
