//! Checks and conversions that the delegation token APIs share.

use bytestring::ByteString;
use goatq_auth::login::Login;
use goatq_auth::tokens::{TokenConfig, fingerprint};
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::decide::tokens::{AlterToken, TokenError};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_delegation_token::TokenPrincipal;

use super::submit::submit;
use crate::RequestContext;

/// Rejects anonymous clients, and clients that logged in with a token: a token must not yield further tokens.
pub(crate) fn check_login(cx: &RequestContext) -> Result<(), ErrorCode> {
    let login = &cx.connection.login;
    let is_allowed = login.principal() != Login::ANONYMOUS && !login.used_delegation_token();
    is_allowed.then_some(()).ok_or(ErrorCode::DelegationTokenRequestNotAllowed)
}

pub(crate) fn token_config(cx: &RequestContext) -> Result<&TokenConfig, ErrorCode> {
    cx.node.sasl.users.config.tokens.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Returns a requested time, or `limit_ms` if the request has none or exceeds it.
pub(crate) fn limited(requested_ms: i64, limit_ms: i64) -> i64 {
    if requested_ms > 0 { requested_ms.min(limit_ms) } else { limit_ms }
}

pub(crate) fn join(principal: &TokenPrincipal) -> ByteString {
    format!("{}:{}", principal.principal_type, principal.principal_name).into()
}

pub(crate) fn split(principal: &str) -> TokenPrincipal {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    TokenPrincipal { principal_type: kind.into(), principal_name: name.into() }
}

pub(crate) async fn submit_token<T>(
    cx: &RequestContext,
    command: impl LeaderRequest<Answer = Result<T, TokenError>>,
) -> Result<T, ErrorCode> {
    submit(cx, command, 0).await.map_err(|(code, _)| code)?.map_err(|error| match error {
        TokenError::NotFound => ErrorCode::DelegationTokenNotFound,
        TokenError::Expired => ErrorCode::DelegationTokenExpired,
        TokenError::OwnerMismatch => ErrorCode::DelegationTokenOwnerMismatch,
        TokenError::Limit => ErrorCode::PolicyViolation,
    })
}

/// Renews or expires a token. Returns the response's error code and expiry time.
pub(crate) async fn alter(cx: &RequestContext, hmac: &[u8], period_ms: i64, is_renewal: bool) -> (i16, i64) {
    if let Err(error) = check_login(cx) {
        return (error.code(), -1);
    }
    let period_ms = match token_config(cx) {
        Ok(config) if is_renewal => limited(period_ms, config.renew_period_ms),
        Ok(_) => period_ms,
        Err(error) => return (error.code(), 0),
    };
    let principal = cx.connection.login.principal().into();
    let now_ms = cx.node.clock.wall_ms();
    let command = AlterToken { fingerprint: fingerprint(hmac), principal, now_ms, period_ms, is_renewal };
    match submit_token(cx, command).await {
        Ok((token_id, expiry_ms)) => {
            let action = if is_renewal { "renewed delegation token" } else { "expired delegation token" };
            cx.log_change(action, token_id, format_args!("expires at {expiry_ms}"));
            (ErrorCode::None.code(), expiry_ms)
        }
        Err(error) => (error.code(), 0),
    }
}
