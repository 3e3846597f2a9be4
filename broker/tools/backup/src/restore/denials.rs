//! Gives a topic that is restored under a new name the DENY rules of its old name.

use std::collections::BTreeSet;

use goatq_admin::acls::{Acl, AclFilter, Permission, ResourceType};
use goatq_admin::{Admin, Result};
use goatq_metadata::decide::acls::escaped_denials;
use goatq_metadata::decide::mirrors::RoleAcls;
use goatq_metadata::image::{self, AclOperation};
use goatq_protocol::ErrorCode;
use goatq_rpc::backup::{BackupCall, Settings};
use goatq_rpc::restore::{BeginRestore, Begun};

use super::plan::Plan;
use crate::Part;
use crate::calls::backup_call_any;

/// Returns the rules that the new name lacks: those of this cluster, and those of the backup unless it skips ACLs.
pub(super) async fn plan_denials(admin: &Admin, plan: &Plan<'_>) -> Result<Vec<image::Acl>> {
    let Some((topic, new)) = plan.topics().next().zip(plan.options.rename_to.as_ref()) else {
        return Ok(Vec::new());
    };
    let filter = AclFilter {
        resource_type: Some(ResourceType::Topic),
        permission: Some(Permission::Deny),
        ..AclFilter::default()
    };
    let current = match admin.acls(&filter).await {
        Err(error) if error.code == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        acls => acls?.iter().map(Acl::to_stored).collect::<Result<_>>()?,
    };
    let stored = if plan.options.selection.has(Part::Acls) { &plan.manifest.settings.acls[..] } else { &[] };
    let old = &topic.description.name;
    let former = with_former_members(admin, escaped_denials(&[], stored, old, old), stored).await?;
    Ok(escaped_denials(&current, &former, old, new))
}

/// Adds a rule for each member that a denied role has only in the `stored` ACLs. To restore the membership instead
/// would also bring back the role's grants.
async fn with_former_members(
    admin: &Admin,
    mut denials: Vec<image::Acl>,
    stored: &[image::Acl],
) -> Result<Vec<image::Acl>> {
    let roles = RoleAcls::new(&denials);
    let mut denied: BTreeSet<_> =
        stored.iter().filter(|it| it.is_membership() && !roles.expand(it).is_empty()).collect();
    if !denied.is_empty() {
        for membership in stored_memberships(admin).await? {
            denied.remove(&membership);
        }
    }
    denials.extend(denied.into_iter().flat_map(|membership| roles.expand(membership)));
    Ok(denials)
}

/// Returns none from a cluster that cannot have any.
pub(crate) async fn stored_memberships(admin: &Admin) -> Result<Vec<image::Acl>> {
    match admin.memberships().await {
        Err(error) if error.code == Some(ErrorCode::SecurityDisabled) => Ok(Vec::new()),
        acls => acls?.iter().map(Acl::to_stored).collect(),
    }
}

/// Creates the rules before their topic, so that every broker has them when it gets the topic. Those against
/// writing would stop the restore, and go with the last settings.
pub(super) async fn deny_first(admin: &Admin, denials: &[image::Acl], restore: BeginRestore) -> Result<()> {
    let early = denials.iter().filter(|acl| !matches!(acl.operation, AclOperation::Create | AclOperation::Write));
    let early = early.map(Acl::from_stored).collect::<Result<Vec<_>>>()?;
    if early.is_empty() || restore.validate_only {
        return Ok(());
    }
    // The name may be invalid, or belong to another topic.
    backup_call_any::<Begun>(admin, &BackupCall::Begin(BeginRestore { validate_only: true, ..restore })).await?;
    admin.create_acls(&early).await
}

/// Adds the rules that the settings lack.
pub(super) fn add(settings: &mut Settings, denials: &[image::Acl]) {
    settings.acls.retain(|acl| !denials.contains(acl));
    settings.acls.extend_from_slice(denials);
}
