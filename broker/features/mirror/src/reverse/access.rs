//! Marks this cluster's ACLs, users, access keys, quotas, group configs and guardrails as a reversed mirror's copies,
//! so that they follow its source.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use futures_util::future::try_join_all;
use goatq_auth::access_keys::AccessKey;
use goatq_auth::keyring::is_encrypted;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::GroupQueue;
use goatq_metadata::decide::guardrails::{ChangeGuardrails, Guardrail};
use goatq_metadata::decide::mirrors::{RoleAcls, SettingChange, literal_acls};
use goatq_metadata::image::{Acl, ConfigKind, MetadataImage, PatternType, ResourceType};
use goatq_net::pipelines::WIDTH;
use goatq_rpc::inventory::{Carried, StateKind};
use goatq_rpc::mirror::{MirrorError, PromotedMirror, Reversal};

use crate::access::AccessChange;
use crate::create::note;
use crate::handover::Handover;
use crate::link::Link;
use crate::offsets::{is_share_group, list_groups};
use crate::source::SourceMetadata;
use crate::{Mirrors, access_keys, acls, guardrails, standby};

struct Planner<'a> {
    link: &'a Link,
    image: &'a MetadataImage,
    operators: BTreeSet<String>,
    handover: Handover,
    report: &'a mut Reversal,
}

fn covers(acl: &Acl, topics: &BTreeSet<ByteString>) -> bool {
    acl.resource_type == ResourceType::Topic && literal_acls(acl, topics).next().is_some()
}

impl Planner<'_> {
    /// Returns whether something of a principal's follows the source, and reports the change that this takes.
    fn follows(&mut self, principal: Option<&str>, change: Option<AccessChange>) -> bool {
        let operator = principal.filter(|it| self.operators.contains(*it));
        match (change, operator) {
            (Some(change), Some(operator)) => {
                self.report.warnings.push(format!("left out, because {operator} runs this cluster: {change}"))
            }
            (change, _) => self.report.access_changes.extend(change.map(|change| change.to_string())),
        }
        operator.is_none()
    }

    fn add_acls(&mut self, source: &BTreeSet<Acl>) {
        let image = self.image;
        let link = self.link;
        let mirrors = image.topics.mirrors();
        let others: Vec<_> =
            mirrors.iter().filter(|it| !it.promoted && it.id != link.mirror.id).map(|it| Some(it.id)).collect();
        let carried = &self.report.kept | &self.report.copied;
        let names =
            image.topics.iter().map(|topic| &topic.name).filter(|name| InternalTopic::from_name(name).is_none());
        let staying: BTreeSet<_> = names
            .filter(|name| !carried.contains(*name) && !self.report.set_aside.contains_key(*name))
            .cloned()
            .collect();
        let stays = |acl: &Acl| {
            let is_own_group = acl.resource_type == ResourceType::Group
                && acl.pattern_type == PatternType::Literal
                && acl.resource_name != "*"
                && !link.groups.matches(&acl.resource_name);
            // A grant that also covers the source's topics must end when the source revokes it.
            is_own_group || (covers(acl, &staying) && !(acl.allows && covers(acl, &carried)))
        };
        let roles = RoleAcls::new(image.acls.iter());
        let mut pinned = BTreeSet::new();
        for acl in
            image.acls.iter().filter(|acl| acls::is_selected(link, acl) && !others.contains(&mirrors.owner_of(acl)))
        {
            let is_revoked = !source.contains(acl);
            if stays(acl) {
                let warning = || format!("an ACL that the source lacks stays for what the mirror does not copy: {acl}");
                self.report.warnings.extend(is_revoked.then(warning));
            } else if self.follows(Some(&acl.principal), is_revoked.then(|| AccessChange::acl(acl, false))) {
                self.handover.acls.push(acl.clone());
                // The source may end a membership later, and must not lift a DENY outside the mirror that way.
                pinned.extend(roles.expand(acl).into_iter().filter(|it| stays(it) && (is_revoked || !it.allows)));
            }
        }
        self.handover.pinned.extend(pinned.into_iter().filter(|acl| !image.acls.contains(acl)));
        let pins = self.handover.pinned.iter().map(|acl| AccessChange::acl(acl, true).to_string());
        self.report.access_changes.extend(pins);
        let added = source.iter().filter(|acl| !image.acls.contains(acl));
        let wider = added.clone().filter(|acl| roles.expand(acl).iter().any(|it| covers(it, &staying)));
        self.report
            .warnings
            .extend(wider.map(|acl| format!("the source's ACL also applies to topics outside the mirror: {acl}")));
        self.report.access_changes.extend(added.map(|acl| AccessChange::acl(acl, true).to_string()));
    }

    fn add_settings(&mut self, source: &standby::Wanted, source_queues: &BTreeSet<&str>) {
        let kinds = standby::kinds(&self.link.mirror);
        for (resource, local) in self.image.configs.iter() {
            let is_group = resource.kind == ConfigKind::Group;
            let queue = is_group.then(|| GroupQueue::build(local)).filter(|queue| !queue.topics.is_empty());
            let was_copied = queue.as_ref().map_or(kinds.contains(&resource.kind), |queue| self.was_copied(queue));
            if !was_copied || (is_group && !self.link.groups.matches(&resource.name)) {
                continue;
            }
            let remains = queue.is_some() && source_queues.contains(resource.name.as_str());
            let wanted = source.values.get(resource).or(remains.then_some(local)).cloned().unwrap_or_default();
            let change = standby::describe(&SettingChange::new(resource.clone(), local.clone(), wanted, None));
            let principal = (resource.kind == ConfigKind::ScramUser).then(|| format!("User:{}", resource.name));
            if self.follows(principal.as_deref(), change) {
                let mark = Some(standby::digest_of(local));
                self.handover.marks.push(SettingChange::new(resource.clone(), local.clone(), local.clone(), mark));
            }
        }
    }

    fn add_guardrails(&mut self, source: Vec<Guardrail>) -> Result<(), MirrorError> {
        self.handover.guardrails = self.image.guardrails();
        let delete = self.handover.guardrails.iter().map(|rule| rule.prefix.clone()).collect();
        let changes = guardrails::describe(self.image, &ChangeGuardrails { set: source, delete })?;
        self.report.access_changes.extend(changes.iter().map(ToString::to_string));
        Ok(())
    }

    fn was_copied(&self, queue: &GroupQueue) -> bool {
        let has_origin = |topic: &str| self.report.kept.contains(topic) || self.report.set_aside.contains_key(topic);
        queue.topics.iter().all(|topic| has_origin(topic))
            && queue.dead_letters.iter().all(|it| self.link.selects(&it.topic))
    }

    fn add_keys(&mut self, copied: &[String], source: &standby::Wanted) {
        let mut ids = BTreeSet::from_iter(copied.iter().cloned());
        let mut kept = Vec::new();
        for (id, key) in AccessKey::all(self.image).filter(|(id, _)| !source.access_keys.contains_key(*id)) {
            let change = AccessKey::revocation(self.image, id).as_ref().and_then(access_keys::describe);
            // A source that has copied any key can decrypt them.
            if copied.is_empty() || !is_encrypted(&key.secret) {
                kept.push(format!("{id} of {}", key.principal));
            } else if self.follows((!ids.contains(id)).then_some(&key.principal), change) {
                ids.insert(id.to_owned());
            }
        }
        self.report.warnings.extend(note(
            "access keys that do not follow the source",
            &kept,
            "revoke those of revoked users",
        ));
        self.handover.access_keys = ids;
    }

    /// Keeps the users and keys revoked that this cluster has deleted since the source copied them, and reports the
    /// other `additions`.
    fn add_revocations(&mut self, promoted: &PromotedMirror, mut additions: standby::SettingsPlan) {
        let users: Vec<_> = promoted.users.iter().filter(|user| self.image.config(user).is_none()).collect();
        for &user in &users {
            // A mark that does not match says that an operator has changed the user.
            self.handover.marks.push(SettingChange::new(
                user.clone(),
                BTreeMap::new(),
                BTreeMap::new(),
                Some("deleted".into()),
            ));
        }
        additions.changes.retain(|change| !users.contains(&&change.resource));
        additions.keys.retain(|change| !self.handover.access_keys.contains(&change.key));
        self.report.access_changes.extend(additions.described());
        let keys = promoted.access_keys.iter().filter(|id| AccessKey::find(self.image, id).is_none()).cloned();
        let revoked: Vec<_> = users.iter().map(ToString::to_string).chain(keys).collect();
        self.report.warnings.extend(note(
            "these stay revoked here, but the source had them",
            &revoked,
            "revoke them there too",
        ));
        let grants: Vec<_> = promoted.acls.iter().filter(|acl| acl.allows && !self.image.acls.contains(acl)).collect();
        self.report.warnings.extend(note(
            "grants that were deleted here return from the source",
            &grants,
            "delete them there",
        ));
    }
}

impl Mirrors {
    pub(super) async fn plan_handover(
        &self,
        link: &Link,
        source: &SourceMetadata,
        promoted: &PromotedMirror,
        principal: &str,
        report: &mut Reversal,
    ) -> Result<Handover, MirrorError> {
        let image = self.applied.image();
        let mut problems = Vec::new();
        let groups = list_groups(link, source, &mut problems).await;
        problems.pop().map_or(Ok(()), |problem| Err(MirrorError::unavailable(problem)))?;
        let shares: BTreeSet<_> =
            groups.iter().filter(|(_, it)| is_share_group(it)).map(|(_, it)| &*it.group_id).collect();
        let readers = self.readers(report.kept.clone()).await?.groups.into_keys().filter(|it| link.groups.matches(it));
        report.groups = groups.iter().map(|(_, group)| group.group_id.clone()).chain(readers).collect();
        // A missing permission must show before anything has changed.
        let others = Vec::from_iter(groups.iter().filter(|(_, group)| !is_share_group(group)));
        for groups in others.chunks(WIDTH) {
            try_join_all(groups.iter().map(|(address, it)| super::offsets::read_source(link, address, &it.group_id)))
                .await?;
        }

        let operators = self.operators(&image, principal);
        let mut planner = Planner { link, image: &image, operators, handover: Handover::default(), report };
        let source_acls = acls::read(link, source).await?;
        if let Some(found) = &source_acls {
            found.require_level(&image)?;
            planner.add_acls(&found.acls);
        }
        let settings = standby::read(link, source).await?;
        planner.add_settings(&settings, &shares);
        if guardrails::are_copied(&link.mirror) {
            planner.add_guardrails(guardrails::read(link, source).await?.unwrap_or_default())?;
        }
        planner.add_keys(&promoted.access_keys, &settings);
        planner.add_revocations(promoted, self.survey_settings(link, source).await?);

        let Planner { handover, report, .. } = planner;
        let is_left = |kind: &StateKind| match kind.in_mirror() {
            Carried::OnRequest => !report.copies.iter().any(|word| word == kind.name()),
            _ => *kind == StateKind::Acls && source_acls.is_none(),
        };
        let left: Vec<_> = StateKind::ALL.into_iter().filter(is_left).map(StateKind::name).collect();
        report.not_copied.extend(note(
            "what the promoted mirror did not copy",
            &left,
            "repeat any revocations and changes here",
        ));
        Ok(handover)
    }
}
