//! goatQ's own requests for mirrors; see [`crate::mirror::wire`].
//!
//! Status needs DESCRIBE on the cluster, changes need ALTER, and calls between brokers need CLUSTER_ACTION.

use bytes::Bytes;
use goatq_controller::image::AclOperation;
use goatq_protocol::wire::Versioned;

use super::RequestContext;
use crate::mirror::wire::{MirrorCall, MirrorError, MirrorRequest, MirrorResponse, VERSION};
use crate::net::Outcome;

const MAX_REQUEST_BYTES: usize = 4 << 20;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let response = respond(&cx, body).await.unwrap_or_else(|error| MirrorResponse::new::<()>(&Err(error)));
    cx.reply(&response)
}

async fn respond(cx: &RequestContext, body: Bytes) -> Result<MirrorResponse, MirrorError> {
    let request =
        MirrorRequest::from_bytes(body, VERSION).ok().filter(|request| request.json.len() <= MAX_REQUEST_BYTES);
    // The parser's message is dropped because it may quote a credential.
    let call = request.and_then(|request| serde_json::from_slice(&request.json).ok());
    let call = call.ok_or_else(|| {
        MirrorError::invalid("Invalid mirror request. Use the goatq command of the broker's release.")
    })?;
    let operation = match call {
        MirrorCall::Status { .. } => AclOperation::Describe,
        MirrorCall::Create(_) | MirrorCall::Promote(_) | MirrorCall::Delete { .. } => AclOperation::Alter,
        MirrorCall::Report { .. } | MirrorCall::CopyOffsets { .. } => AclOperation::ClusterAction,
    };
    cx.check_cluster(operation)
        .map_err(|code| MirrorError::new(code, format!("This needs the {operation:?} permission on the cluster.")))?;
    let mirrors = &cx.node.mirrors;
    Ok(match call {
        MirrorCall::Create(command) => {
            let survey = Box::pin(mirrors.create(command.clone())).await?;
            if !command.validate_only {
                cx.log_change("created mirror", &command.mirror.name, format_args!("source={}", command.mirror.source));
            }
            MirrorResponse::new(&Ok(survey))
        }
        MirrorCall::Status { name } => {
            name.as_deref().map(|name| mirrors.find(name)).transpose()?;
            MirrorResponse::new(&Ok(mirrors.status(name.as_deref()).await))
        }
        MirrorCall::Promote(options) => {
            let promotion = Box::pin(mirrors.promote(&options)).await?;
            if promotion.promoted {
                cx.log_change(
                    "promoted mirror",
                    &options.name,
                    format_args!("topics={} force={}", promotion.topics, options.force),
                );
            }
            MirrorResponse::new(&Ok(promotion))
        }
        MirrorCall::Delete { name, topics } => {
            if topics && !cx.node.config.current().topics.delete_enable {
                return Err(MirrorError::invalid("Topics cannot be deleted while delete.topic.enable is false."));
            }
            mirrors.delete(&name, topics).await?;
            cx.log_change("deleted mirror", &name, format_args!("delete_topics={topics}"));
            MirrorResponse::new(&Ok(()))
        }
        MirrorCall::Report { mirror_id, applied_index } => {
            MirrorResponse::new(&mirrors.wait_applied(applied_index).await.map(|()| mirrors.report(mirror_id)))
        }
        MirrorCall::CopyOffsets { mirror_id, applied_index, ends } => {
            MirrorResponse::new(&Box::pin(mirrors.copy_final_offsets(mirror_id, applied_index, ends)).await)
        }
    })
}
