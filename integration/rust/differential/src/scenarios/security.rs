//! ACLs, quotas, SCRAM credentials and SASL.

mod acls;
mod credentials;
mod quotas;
mod sasl;
mod tokens;

use anyhow::Result;
use goatq_protocol::wire::Request;

use super::Scenario;
use crate::{ADMIN, Client, Operation, Permission, Sequence};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("security/acls", acls::run),
    ("security/credentials", credentials::run),
    ("security/quotas", quotas::run),
    ("security/sasl", sasl::run),
    ("security/tokens", tokens::run),
];

/// Returns the super user, a user who lacks one cluster permission, and a user who has only one.
fn clients(s: &Sequence) -> Result<[Client; 3]> {
    use Operation::{Alter, AlterConfigs, Describe, DescribeConfigs};
    let permissions = [Alter, AlterConfigs, Describe, DescribeConfigs].map(Permission::cluster);
    Ok([ADMIN, s.user_missing_one(&permissions)?, s.user(&[s.pick(&permissions)])?])
}

/// Sends a deletion to both servers without comparing, since they may have diverged.
fn clean_up<R: Request>(s: &Sequence, request: &R) -> Result<()> {
    s.connections(ADMIN)?.iter_mut().try_for_each(|connection| connection.call(R::VERSIONS.max, request).map(drop))
}
