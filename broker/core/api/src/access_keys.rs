//! AccessKeys, a private request: lists, creates and revokes the keys with which clients of the SQS API sign.
//!
//! The rights are those for SCRAM credentials. Only the response to a creation has the secret.

pub(crate) mod encrypt;

use bytes::Bytes;
use goatq_auth::access_keys::AccessKey;
use goatq_metadata::decide::sqs::{SwapError, SwapSqsValue};
use goatq_metadata::image::AclOperation;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::access_keys::{
    AccessKeysRequest, AccessKeysResponse, CREATE, DescribedKey, ENCRYPT, LIST, REVOKE, VERSION,
};

use super::RequestContext;
use super::common::submit::{WireError, catch_up, error_fields, refusal, submit};

const MAX_NAME_BYTES: usize = 1_024;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match AccessKeysRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    cx.reply(&respond(&cx, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(Some(error));
        AccessKeysResponse { error_code, error_message, ..Default::default() }
    }))
}

async fn respond(cx: &RequestContext, request: AccessKeysRequest) -> Result<AccessKeysResponse, WireError> {
    let right = if request.operation == LIST { AclOperation::Describe } else { AclOperation::Alter };
    cx.check_cluster(right).map_err(refusal)?;
    let keys = match request.operation {
        LIST => AccessKey::all(&cx.node.image()).map(|(id, key)| describe(id, &key)).collect(),
        CREATE => return create(cx, &request.name, request.lifetime_ms).await,
        ENCRYPT => return Box::pin(encrypt::all(cx)).await,
        REVOKE => {
            catch_up(cx).await?;
            vec![revoke(cx, &request.name).await?]
        }
        other => return Err((ErrorCode::InvalidRequest, format!("Operation {other} is unknown.").into())),
    };
    Ok(AccessKeysResponse { keys, ..Default::default() })
}

async fn create(cx: &RequestContext, user: &str, lifetime_ms: i64) -> Result<AccessKeysResponse, WireError> {
    if !(1..=MAX_NAME_BYTES).contains(&user.len()) {
        return Err((ErrorCode::InvalidRequest, format!("A user's name has 1 to {MAX_NAME_BYTES} bytes.").into()));
    }
    let ((id, secret), created_ms) = (AccessKey::generate(cx.node.sasl.users.random()), cx.node.clock.wall_ms());
    let expires_ms = (lifetime_ms > 0).then(|| created_ms.saturating_add(lifetime_ms));
    let key = AccessKey { principal: format!("User:{user}"), secret, created_ms, expires_ms };
    let stored = key.clone().protected(&id, cx.node.config.keyring()).map_err(encrypt::wire_error)?;
    swap(cx, stored.creation(&id)).await?;
    cx.log_change("created access key", &id, format_args!("for {}", key.principal));
    Ok(AccessKeysResponse { keys: vec![describe(&id, &key)], secret: Some(key.secret.into()), ..Default::default() })
}

async fn revoke(cx: &RequestContext, id: &str) -> Result<DescribedKey, WireError> {
    let image = cx.node.image();
    // The message omits the id, which may be a secret that was pasted by mistake.
    let unknown = || (ErrorCode::ResourceNotFound, "No access key has this id.".into());
    let (key, command) = AccessKey::find(&image, id).zip(AccessKey::revocation(&image, id)).ok_or_else(unknown)?;
    swap(cx, command).await?;
    cx.log_change("revoked access key", id, format_args!("of {}", key.principal));
    Ok(describe(id, &key))
}

/// Revokes all keys of a user. The caller has checked the client's rights.
pub(crate) async fn revoke_all(cx: &RequestContext, user: &str) -> Result<(), WireError> {
    catch_up(cx).await?;
    let image = cx.node.image();
    let principal = format!("User:{user}");
    let ids: Vec<_> = AccessKey::all(&image).filter(|(_, key)| key.principal == principal).map(|(id, _)| id).collect();
    for id in ids {
        revoke(cx, id).await?;
    }
    Ok(())
}

async fn swap(cx: &RequestContext, command: SwapSqsValue) -> Result<(), WireError> {
    submit(cx, command, 0).await?.map_err(wire_error)
}

fn wire_error(error: SwapError) -> WireError {
    (ErrorCode::PolicyViolation, error.to_string().into())
}

fn describe(id: &str, key: &AccessKey) -> DescribedKey {
    let principal = key.principal.as_str().into();
    let expires_ms = key.expires_ms.unwrap_or(-1);
    DescribedKey { id: id.into(), principal, created_ms: key.created_ms, expires_ms }
}
