//! DescribeDelegationToken (key 41, versions 1-3; KIP-48, KIP-373): lists tokens with their HMACs.
//!
//! A client sees the tokens that it owns, requested or may renew. For others it needs `Describe` on the token or
//! `DescribeTokens` on the owner.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_auth::tokens::TokenConfig;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_metadata::record::DelegationTokenRecord;
use goatq_protocol::message::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
};

use super::RequestContext;
use super::common::tokens::{check_login, join, split, token_config};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let config = match check_login(cx).and(token_config(cx)) {
        Ok(config) => config,
        Err(error) => return DescribeDelegationTokenResponse { error_code: error.code(), ..Default::default() },
    };
    let owners: Option<BTreeSet<_>> = request.owners.map(|owners| owners.iter().map(join).collect());
    let image = cx.node.image();
    let tokens = image.delegation_tokens().values().filter(|token| {
        owners.as_ref().is_none_or(|owners| principals(token).any(|principal| owners.contains(principal)))
            && (principals(token).any(|principal| principal == cx.connection.login.principal())
                || cx.is_authorized(AclOperation::Describe, ResourceType::DelegationToken, &token.token_id)
                || cx.is_authorized(AclOperation::DescribeTokens, ResourceType::User, &token.owner))
    });
    let tokens = tokens.map(|token| describe(token, config)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

fn principals(token: &DelegationTokenRecord) -> impl Iterator<Item = &ByteString> {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers)
}

fn describe(token: &DelegationTokenRecord, config: &TokenConfig) -> DescribedDelegationToken {
    let owner = split(&token.owner);
    let requester = split(&token.requester);
    DescribedDelegationToken {
        principal_type: owner.principal_type,
        principal_name: owner.principal_name,
        token_requester_principal_type: requester.principal_type,
        token_requester_principal_name: requester.principal_name,
        issue_timestamp: token.issue_timestamp_ms,
        expiry_timestamp: token.expiry_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        token_id: token.token_id.clone(),
        hmac: config.hmac(&token.token_id),
        renewers: token.renewers.iter().map(|renewer| split(renewer)).collect(),
    }
}
