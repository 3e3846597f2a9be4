//! Gives a mirror ACLs, users, access keys, quotas, group configs and guardrails that exist already, as if it had
//! copied them.
//!
//! Those who run the cluster are left out, because the source may have other passwords and grants for them.

use std::collections::BTreeSet;

use goatq_metadata::decide::guardrails::Guardrail;
use goatq_metadata::decide::mirrors::{MirrorChange, SettingChange};
use goatq_metadata::image::{Acl, AclOperation, MetadataImage, ROLE_PREFIX, ResourceType};
use goatq_protocol::Uuid;
use goatq_rpc::mirror::MirrorError;

use crate::{Mirrors, access_keys, acls, standby};

#[derive(Default)]
pub(crate) struct Handover {
    pub(crate) acls: Vec<Acl>,
    /// Created first, for the operator. They keep what memberships among the ACLs give outside the mirror.
    pub(crate) pinned: Vec<Acl>,
    pub(crate) marks: Vec<SettingChange>,
    pub(crate) access_keys: BTreeSet<String>,
    pub(crate) guardrails: Vec<Guardrail>,
}

impl Handover {
    pub(crate) fn is_empty(&self) -> bool {
        self.acls.is_empty() && self.marks.is_empty() && self.access_keys.is_empty() && self.guardrails.is_empty()
    }
}

impl Mirrors {
    /// Returns the principals that run this cluster: its super users, its nodes, the caller, and their roles.
    pub fn operators(&self, image: &MetadataImage, caller: &str) -> BTreeSet<String> {
        let is_broker = |acl: &&Acl| {
            acl.allows
                && acl.resource_type == ResourceType::Cluster
                && matches!(acl.operation, AclOperation::ClusterAction | AclOperation::All)
        };
        let mut all: BTreeSet<_> = image.acls.iter().filter(is_broker).map(|acl| acl.principal.to_string()).collect();
        let role_of = |membership: &Acl| format!("{ROLE_PREFIX}{}", membership.resource_name);
        let brokers: Vec<_> = image.acls.memberships().filter(|it| all.contains(&role_of(it))).collect();
        all.extend(brokers.iter().map(|membership| membership.principal.to_string()));
        all.extend(self.users.nodes.iter().map(|name| format!("User:{name}")));
        all.insert(caller.to_owned());
        let super_users = self.super_users();
        let is_needed = |it: &&Acl| all.contains(&*it.principal) && !super_users.contains(&*it.principal);
        let roles: Vec<_> = image.acls.memberships().filter(is_needed).map(role_of).collect();
        all.extend(roles.into_iter().chain(super_users));
        all
    }

    /// Includes those of single listeners.
    pub(crate) fn super_users(&self) -> BTreeSet<String> {
        let mut all: BTreeSet<_> = self.config.listener_super_users().into_values().flatten().collect();
        self.config.with_layers(|layers| {
            all.extend(layers.value("super.users").unwrap_or_default().split(';').map(|it| it.trim().to_owned()));
        });
        all
    }

    pub(crate) async fn hand_over(&self, mirror_id: Uuid, handover: Handover) -> Result<(), MirrorError> {
        self.pin_acls(&handover.pinned).await?;
        for acls in handover.acls.chunks(acls::ACLS_PER_REQUEST) {
            self.change(mirror_id, MirrorChange::TakeOverAcls(acls.to_vec())).await?;
        }
        for marks in handover.marks.chunks(standby::RESOURCES_PER_REQUEST) {
            self.change(mirror_id, MirrorChange::Settings(marks.to_vec())).await?;
        }
        if !handover.guardrails.is_empty() {
            self.change(mirror_id, MirrorChange::TakeOverGuardrails(handover.guardrails)).await?;
        }
        let image = self.applied.image();
        for id in handover.access_keys {
            self.change_key(access_keys::mark(&image, &id, Some(mirror_id))).await?;
        }
        Ok(())
    }
}
