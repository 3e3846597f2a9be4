//! CreateDelegationToken (key 38, versions 1-3; KIP-48, KIP-373): creates a token for the client or another user.
//!
//! Unlike Kafka, the broker limits the number of tokens (`POLICY_VIOLATION`) and requires the owner to be a `User`.

use goatq_auth::tokens::fingerprint;
use goatq_metadata::decide::tokens::CreateToken;
use goatq_metadata::entropy::Entropy;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_metadata::record::DelegationTokenRecord;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, TokenPrincipal,
};

use super::RequestContext;
use super::common::tokens::{check_login, join, limited, split, submit_token, token_config};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = split(cx.connection.login.principal());
    let principal_type = request.owner_principal_type.clone().unwrap_or_default();
    let named = request.owner_principal_name.clone().filter(|name| !name.is_empty());
    let owner =
        named.map_or_else(|| requester.clone(), |principal_name| TokenPrincipal { principal_type, principal_name });
    // Kafka's broker reports errors with the timestamp -1, and its controller with 0.
    let response = match validate(cx, &request, &owner, &requester) {
        Ok(()) => create(cx, &request, &owner).await.unwrap_or_else(|error| error_response(error, 0)),
        Err(error) => error_response(error, -1),
    };
    CreateDelegationTokenResponse {
        principal_type: owner.principal_type,
        principal_name: owner.principal_name,
        token_requester_principal_type: requester.principal_type,
        token_requester_principal_name: requester.principal_name,
        ..response
    }
}

fn validate(
    cx: &RequestContext,
    request: &CreateDelegationTokenRequest,
    owner: &TokenPrincipal,
    requester: &TokenPrincipal,
) -> Result<(), ErrorCode> {
    check_login(cx)?;
    if owner != requester && !cx.authorize(AclOperation::CreateTokens, ResourceType::User, &join(owner)) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    let are_users = request.renewers.iter().chain([owner]).all(|principal| principal.principal_type == "User");
    are_users.then_some(()).ok_or(ErrorCode::InvalidPrincipalType)
}

async fn create(
    cx: &RequestContext,
    request: &CreateDelegationTokenRequest,
    owner: &TokenPrincipal,
) -> Result<CreateDelegationTokenResponse, ErrorCode> {
    let config = token_config(cx)?;
    let now_ms = cx.node.clock.wall_ms();
    let token_id = Entropy::from_seed(cx.node.sasl.users.random()).uuid().to_string();
    let hmac = config.hmac(&token_id);
    let max_timestamp_ms = now_ms.saturating_add(limited(request.max_lifetime_ms, config.max_lifetime_ms));
    let token = DelegationTokenRecord {
        token_id: token_id.into(),
        fingerprint: fingerprint(&hmac),
        owner: join(owner),
        requester: cx.connection.login.principal().into(),
        renewers: request.renewers.iter().map(join).collect(),
        issue_timestamp_ms: now_ms,
        expiry_timestamp_ms: max_timestamp_ms.min(now_ms.saturating_add(config.renew_period_ms)),
        max_timestamp_ms,
        groups: cx.groups_to_store(),
    };
    let command = CreateToken(token.clone());
    if command.is_oversized() {
        return Err(ErrorCode::PolicyViolation);
    }
    submit_token(cx, command).await?;
    cx.log_change("created delegation token", &token.token_id, format_args!("for {}", token.owner));
    Ok(CreateDelegationTokenResponse {
        issue_timestamp_ms: now_ms,
        expiry_timestamp_ms: token.expiry_timestamp_ms,
        max_timestamp_ms,
        token_id: token.token_id,
        hmac,
        ..Default::default()
    })
}

fn error_response(error: ErrorCode, timestamp_ms: i64) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: error.code(),
        issue_timestamp_ms: timestamp_ms,
        expiry_timestamp_ms: timestamp_ms,
        max_timestamp_ms: timestamp_ms,
        ..Default::default()
    }
}
