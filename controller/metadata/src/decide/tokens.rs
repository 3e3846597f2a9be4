//! Delegation tokens (KIP-48): creation, renewal and expiry. The broker that takes a request supplies the time.

use std::collections::BTreeSet;

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision};
use crate::image::{ConfigKind, ConfigResource, MetadataImage};
use crate::record::{DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord};
use crate::replay::replayed;

/// Maximum tokens in a cluster.
const MAX_TOKENS: usize = 50_000;
/// Maximum tokens that one principal has requested. Creating a token needs no ACL.
const MAX_TOKENS_PER_REQUESTER: usize = 5_000;
/// Maximum total length of a token's principals.
const MAX_PRINCIPAL_BYTES: usize = 4_096;
/// Maximum tokens that one command deletes.
const MAX_REMOVALS: usize = 1_000;

/// Why the controller rejected a token request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum TokenError {
    /// No token has this HMAC.
    #[error("no such delegation token")]
    NotFound,
    /// The token has expired.
    #[error("the delegation token has expired")]
    Expired,
    /// The principal is neither the owner nor a renewer.
    #[error("the principal may not renew or expire this delegation token")]
    OwnerMismatch,
    /// The token would exceed a limit.
    #[error(
        "the limits are {MAX_TOKENS} delegation tokens, {MAX_TOKENS_PER_REQUESTER} for each requester, and \
         {MAX_PRINCIPAL_BYTES} bytes of principals in a token"
    )]
    Limit,
}

/// Stores a new token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateToken(pub DelegationTokenRecord);

impl CreateToken {
    /// Whether the token's principals exceed their limit. A broker checks this before it forwards the command.
    pub fn is_oversized(&self) -> bool {
        let principals = self.0.renewers.iter().chain([&self.0.owner, &self.0.requester]);
        principals.map(|principal| principal.len()).sum::<usize>() > MAX_PRINCIPAL_BYTES
    }
}

impl Command for CreateToken {
    type Response = Result<(), TokenError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let token = &self.0;
        let tokens = cx.image.delegation_tokens();
        if self.is_oversized()
            || tokens.len() >= MAX_TOKENS
            || tokens.values().filter(|other| other.requester == token.requester).count() >= MAX_TOKENS_PER_REQUESTER
        {
            return Decision::unchanged(Err(TokenError::Limit));
        }
        Decision { records: vec![self.0.into()], response: Ok(()) }
    }
}

/// Moves a token's expiry time, or deletes the token. Returns its id and new expiry time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AlterToken {
    /// The token's fingerprint.
    pub fingerprint: ByteString,
    /// The principal of the request.
    pub principal: ByteString,
    /// The time of the request.
    pub now_ms: i64,
    /// The time from now until expiry. A negative value deletes the token.
    pub period_ms: i64,
    /// Whether the request is RenewDelegationToken, for which Kafka checks expiry before ownership.
    pub is_renewal: bool,
}

impl Command for AlterToken {
    type Response = Result<(ByteString, i64), TokenError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let found = cx.image.delegation_tokens().values().find(|token| token.fingerprint == self.fingerprint);
        let Some(token) = found else { return Decision::unchanged(Err(TokenError::NotFound)) };
        let is_allowed = token.owner == self.principal || token.renewers.contains(&self.principal);
        if token.is_expired(self.now_ms) && (self.is_renewal || (is_allowed && self.period_ms >= 0)) {
            return Decision::unchanged(Err(TokenError::Expired));
        }
        if !is_allowed {
            return Decision::unchanged(Err(TokenError::OwnerMismatch));
        }
        let (record, expiry) = if self.period_ms < 0 {
            (removal(token), self.now_ms)
        } else {
            let expiry = token.max_timestamp_ms.min(self.now_ms.saturating_add(self.period_ms));
            (DelegationTokenRecord { expiry_timestamp_ms: expiry, ..(**token).clone() }.into(), expiry)
        };
        Decision { records: vec![record], response: Ok((token.token_id.clone(), expiry)) }
    }
}

/// Deletes up to 1,000 expired tokens and returns their number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveExpiredTokens {
    /// The current time.
    pub now_ms: i64,
}

impl Command for RemoveExpiredTokens {
    type Response = usize;

    fn decide(self, cx: &mut Context<'_>) -> Decision<usize> {
        let expired = cx.image.delegation_tokens().values().filter(|token| token.is_expired(self.now_ms));
        let records: Vec<_> = expired.take(MAX_REMOVALS).map(|token| removal(token)).collect();
        Decision { response: records.len(), records }
    }
}

/// Deletes the tokens of each user that loses its last SCRAM credential. A requester has the token's secret too.
pub(super) fn on_config_changes(before: &MetadataImage, changes: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let user = |record: &MetadataRecord| match record {
        MetadataRecord::Config(record) if record.resource_type == ConfigKind::ScramUser.id() => {
            Some(ConfigResource { kind: ConfigKind::ScramUser, name: record.resource_name.to_string() })
        }
        _ => None,
    };
    let users = Vec::from_iter(changes.iter().filter_map(user));
    if users.is_empty() {
        return Vec::new();
    }
    let Some(after) = replayed(before, changes) else { return Vec::new() };
    let deleted = users.iter().filter(|user| before.config(user).is_some() && after.config(user).is_none());
    let principals: BTreeSet<_> = deleted.map(|user| format!("User:{}", user.name)).collect();
    let tokens = before.delegation_tokens().values();
    let revoked = tokens.filter(|token| principals.contains(&*token.owner) || principals.contains(&*token.requester));
    revoked.map(|token| removal(token)).collect()
}

fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into()
}
