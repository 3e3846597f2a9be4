//! Lets the mirror of a standby that is rebuilt after a drill take over what its predecessor had copied.
//!
//! A promotion leaves the copied users and ACLs to the operator, because the promoted topics need them. Once those
//! topics are gone, a mirror of the same name and source owns whatever still equals the source's.

use std::collections::BTreeSet;

use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_metadata::decide::mirrors::reversal::{Origin, promoted_mirrors};
use goatq_metadata::decide::mirrors::{SettingChange, copied_guardrails, copied_settings};
use goatq_metadata::image::{Acl, ConfigKind};
use goatq_rpc::inventory::guardrail_name;
use goatq_rpc::mirror::MirrorError;

use crate::create::note;
use crate::handover::Handover;
use crate::link::Link;
use crate::source::SourceMetadata;
use crate::{Mirrors, access_keys, acls, guardrails, standby};

impl Mirrors {
    /// Returns what a new mirror takes over, and says so in `warnings`.
    pub(crate) async fn plan_rebuild(
        &self,
        link: &Link,
        source: &SourceMetadata,
        caller: &str,
        warnings: &mut Vec<String>,
    ) -> Result<Handover, MirrorError> {
        let image = self.applied.image();
        let mirrors = image.topics.mirrors();
        let mut handover = Handover::default();
        let former = promoted_mirrors(&image)
            .find(|it| it.name == link.mirror.name && it.source_cluster_id == source.cluster_id);
        let Some(former) = former.filter(|_| link.mirror.id.is_zero()) else { return Ok(handover) };
        let own = Origin::all(&image).into_iter().filter(|(_, origin)| origin.mirror_id == former.id);
        let promoted = own.map(|(id, _)| id).filter(|id| !mirrors.is_read_only(*id));
        let in_use: Vec<_> =
            promoted.filter_map(|id| Some(&*image.topics.by_id(&id)?.name)).filter(|name| *name != SCHEMAS).collect();
        if !in_use.is_empty() {
            warnings.extend(note(
                "users and ACLs that were copied earlier do not follow the source, because promoted topics remain",
                &in_use,
                "after a drill, delete those before you create the mirror",
            ));
            return Ok(handover);
        }
        let operators = self.operators(&image, caller);
        // The survey reports ACLs that cannot be read.
        if former.acls
            && let Ok(Some(found)) = acls::read(link, source).await
        {
            let is_left = |acl: &Acl| {
                image.acls.contains(acl) && mirrors.owner_of(acl).is_none() && !operators.contains(&*acl.principal)
            };
            handover.acls.extend(found.acls.into_iter().filter(is_left));
        }
        let kinds = standby::kinds(&former);
        let owned: BTreeSet<_> = mirrors.iter().flat_map(|it| copied_settings(&image, it.id).into_keys()).collect();
        for (resource, values) in standby::read(link, source).await?.values {
            let is_operator =
                resource.kind == ConfigKind::ScramUser && operators.contains(&format!("User:{}", resource.name));
            let is_copy = kinds.contains(&resource.kind) && image.config(&resource) == Some(&values);
            if is_copy && !is_operator && !owned.contains(&resource) {
                let mark = Some(standby::digest_of(&values));
                handover.marks.push(SettingChange::new(resource, values.clone(), values, mark));
            }
        }
        if standby::kinds(&link.mirror).contains(&ConfigKind::ScramUser) {
            handover.access_keys.extend(access_keys::copied(&image, former.id).into_iter().map(str::to_owned));
        }
        if guardrails::are_copied(&former) && guardrails::are_copied(&link.mirror) {
            let rules = guardrails::read(link, source).await?.unwrap_or_default();
            let owned: BTreeSet<_> =
                mirrors.iter().flat_map(|it| copied_guardrails(&image, it.id).into_keys()).collect();
            handover.guardrails = image.guardrails();
            handover.guardrails.retain(|rule| rules.contains(rule) && !owned.contains(&rule.prefix));
        }
        let settings = handover.marks.iter().map(|mark| mark.resource.to_string());
        let settings = settings.chain(handover.guardrails.iter().map(|rule| guardrail_name(&rule.prefix)));
        let taken: Vec<_> = settings.chain(handover.acls.iter().map(acls::label)).collect();
        warnings.extend(note(
            "these copies of the promoted mirror follow the source again",
            &taken,
            "they go when the source deletes them, or when you delete the mirror",
        ));
        Ok(handover)
    }
}
