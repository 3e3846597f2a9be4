//! The delegation token APIs: owners, renewers, ACLs and expiry.

use anyhow::Result;
use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_delegation_token::TokenPrincipal;
use goatq_protocol::message::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

use crate::{ADMIN, Client, Operation, Permission, Sequence};

const HOUR_MS: i64 = 3_600_000;

pub(super) fn run(s: &Sequence) -> Result<()> {
    let owner = s.user(&[])?;
    let on_owner = |operation| Permission::user(&s.user_name(owner), operation);
    let permissions = [
        on_owner(Operation::CreateTokens),
        on_owner(Operation::DescribeTokens),
        Permission::tokens(Operation::Describe),
    ];
    let users = [owner, s.user_missing_one(&permissions)?, s.user(&[s.pick(&permissions)])?];
    let principal = || TokenPrincipal {
        principal_type: s.mostly("User", &["Group", ""]).into(),
        principal_name: s.user_name(s.pick(&users)),
    };
    let mut hmacs = vec![Bytes::from("unknown"), expired_token(s, owner)?];
    for (client, other) in [(owner, users[1]), (users[1], owner), (users[2], owner)] {
        let (owner_principal_type, owner_principal_name) = (Some("User".into()), Some(s.user_name(other)));
        let request = CreateDelegationTokenRequest { owner_principal_type, owner_principal_name, ..Default::default() };
        hmacs.push(s.send(client, 3, &request)?.hmac);
    }
    for _ in 0..80 {
        let (client, hmac) = (s.mostly(s.pick(&users), &[ADMIN]), s.pick(&hmacs));
        match s.range(0..5) {
            0 => {
                let request = CreateDelegationTokenRequest {
                    owner_principal_type: Some("User".into()),
                    owner_principal_name: s.pick(&[None, Some("".into()), Some(s.user_name(owner))]),
                    renewers: s.several(0..3, principal),
                    max_lifetime_ms: s.pick(&[-1, 0, HOUR_MS, i64::MAX]),
                };
                hmacs.push(s.send(s.pick(&users), s.version::<CreateDelegationTokenRequest>(), &request)?.hmac);
            }
            1 => s.check(client, &RenewDelegationTokenRequest { hmac, renew_period_ms: s.pick(&[-1, 0, i64::MAX]) })?,
            2 => {
                let expiry_time_period_ms = s.pick(&[-1, HOUR_MS, i64::MAX]);
                s.check(client, &ExpireDelegationTokenRequest { hmac, expiry_time_period_ms })?;
            }
            _ => {
                let owners = s.chance(50).then(|| s.several(0..3, principal));
                s.check(client, &DescribeDelegationTokenRequest { owners })?;
            }
        }
    }
    Ok(())
}

fn expired_token(s: &Sequence, owner: Client) -> Result<Bytes> {
    let hmac = s.send(owner, 3, &CreateDelegationTokenRequest { max_lifetime_ms: 1, ..Default::default() })?.hmac;
    let renewal = s.request(ADMIN, 2, &RenewDelegationTokenRequest { hmac: hmac.clone(), renew_period_ms: -1 });
    renewal.wait_until(|response| response.error_code == ErrorCode::DelegationTokenExpired.code())?;
    Ok(hmac)
}
