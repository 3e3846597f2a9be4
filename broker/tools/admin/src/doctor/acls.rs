//! Finds the ACLs that no client has.

use std::collections::BTreeMap;

use goatq_protocol::ErrorCode;

use super::{Finding, Severity};
use crate::acls::AclFilter;
use crate::{Admin, Result};

pub(super) const CHECK: &str = "acls";

pub(super) async fn check(admin: &Admin) -> Result<Vec<Finding>> {
    let mut acls = match admin.acls(&AclFilter::default()).await {
        Err(error) if error.code == Some(ErrorCode::SecurityDisabled) => return Ok(Vec::new()),
        acls => acls?,
    };
    acls.extend(admin.memberships().await?);
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    for (principal, why) in admin.unmatched(acls.iter().map(|acl| acl.principal.as_str()).collect()).await? {
        by_cause.entry(why).or_default().push(principal);
    }
    let findings = by_cause.into_iter().filter_map(|(why, principals)| {
        let summary = format!("ACLs neither allow nor deny anything, because {}", why.cause());
        let remedy = format!("{} `goatq acl list --principal PRINCIPAL` shows the ACLs.", why.remedy());
        Finding::new(Severity::Warning, CHECK, summary, remedy).affecting(principals.into_iter())
    });
    Ok(findings.collect())
}
