//! Keeps a DENY from getting lost because its principal cannot match here, as with another broker's roles.
//!
//! Copies are readable at once. So the mirror neither creates nor continues the topics of such a DENY, and is not
//! promoted, until the operator has mapped the principal to a role with members or has accepted it.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_config::schemas;
use goatq_metadata::decide::mirrors::Unmatched;
use goatq_metadata::format::Gate;
use goatq_metadata::image::{Acl, MetadataImage, PatternType, ResourceType};

use super::Mirrors;
use super::boundary::is_on_subject;
use super::create::note;
use super::link::Link;

/// ACLs that match a client on the source and none here, by their principal.
#[derive(Default)]
pub(crate) struct IdleAcls(BTreeMap<(ByteString, Unmatched), Vec<Acl>>);

/// Returns whether a DENY can make a difference on a source at this format level, where `None` is another broker.
fn applies_on_source(why: Unmatched, level: Option<i16>) -> bool {
    match level {
        // Plugins define the types of principals.
        None => true,
        // A role's members come with it.
        Some(level) => level >= Gate::Roles.level() && matches!(why, Unmatched::BelowLevel | Unmatched::NoClaim),
    }
}

fn covers(acl: &Acl, topic: &str) -> bool {
    match (acl.resource_type, acl.pattern_type) {
        _ if is_on_subject(acl) => topic == schemas::TOPIC,
        (ResourceType::Topic, PatternType::Literal) => acl.resource_name == topic || acl.resource_name == "*",
        (ResourceType::Topic, _) => topic.starts_with(&*acl.resource_name),
        _ => false,
    }
}

impl Mirrors {
    /// Finds them among ACLs whose principals are mapped already. Leaves out those that the operator has accepted.
    pub(crate) fn idle_acls<'a>(
        &self,
        link: &Link,
        source_level: Option<i16>,
        acls: impl IntoIterator<Item = &'a Acl>,
    ) -> IdleAcls {
        let image = self.applied.image();
        let has_roles = image.features.allows(Gate::Roles);
        let reads_groups = self.owners.reads_groups();
        let mut idle = IdleAcls::default();
        for acl in acls.into_iter().filter(|acl| !link.principals.accepted.contains(&*acl.principal)) {
            let has_members = |role: &str| image.acls.members(role).next().is_some();
            let why = Unmatched::of(&acl.principal, has_roles, reads_groups, has_members);
            if let Some(why) = why.filter(|why| applies_on_source(*why, source_level))
                && !acl.is_membership()
                && !is_on_other_topic(link, acl)
            {
                idle.0.entry((acl.principal.clone(), why)).or_default().push(acl.clone());
            }
        }
        idle
    }

    /// Finds them among the copied DENYs, which every broker knows.
    pub(crate) fn idle_copies(&self, link: &Link, source_level: Option<i16>, image: &MetadataImage) -> IdleAcls {
        let is_copied = |acl: &&Acl| !acl.allows && image.topics.mirrors().owner_of(acl).is_some();
        self.idle_acls(link, source_level, image.acls.iter().filter(|_| link.mirror.acls).filter(is_copied))
    }
}

fn is_on_other_topic(link: &Link, acl: &Acl) -> bool {
    let names_one = acl.pattern_type == PatternType::Literal && acl.resource_name != "*" && !is_on_subject(acl);
    acl.resource_type == ResourceType::Topic && names_one && !link.selects(&acl.resource_name)
}

impl IdleAcls {
    /// Returns why the mirror does not copy a topic.
    pub(crate) fn stops(&self, topic: &str) -> Option<String> {
        let denies = |acls: &[Acl]| acls.iter().any(|acl| !acl.allows && covers(acl, topic));
        let ((principal, why), _) = self.0.iter().find(|(_, acls)| denies(acls))?;
        Some(format!("a DENY for {principal:.200} would apply to nobody here, because {}", why.cause()))
    }

    /// Describes each principal's DENYs. With `topics`, it leaves out those that concern only other topics.
    pub(crate) fn denials(&self, topics: Option<&[&ByteString]>) -> Vec<String> {
        let counts = |acl: &&Acl| match topics {
            Some(topics) if acl.resource_type == ResourceType::Topic => topics.iter().any(|name| covers(acl, name)),
            _ => true,
        };
        let lines = self.0.iter().filter_map(|((principal, why), acls)| {
            let what = format!("DENYs for {principal:.200} would apply to nobody here, because {}", why.cause());
            let remedy = format!(
                "the mirror stops at their topics, and is not promoted. {} Or accept that with --accept-deny \
                 {principal:.200}. A running mirror takes these flags from `goatq mirror create --replace`",
                remedy(principal, *why)
            );
            note(&what, &resources(acls.iter().filter(|acl| !acl.allows).filter(counts)), &remedy)
        });
        lines.collect()
    }

    /// Describes each principal's ALLOWs.
    pub(crate) fn grants(&self) -> Vec<String> {
        let lines = self.0.iter().filter_map(|((principal, why), acls)| {
            let what = format!("ALLOWs for {principal:.200} apply to nobody here, because {}", why.cause());
            let remedy = format!("their users lose this access. {}", remedy(principal, *why));
            note(&what, &resources(acls.iter().filter(|acl| acl.allows)), &remedy)
        });
        lines.collect()
    }
}

fn remedy(principal: &str, why: Unmatched) -> String {
    let map =
        format!("Give a role its members with `goatq role add`, and pass --map-principal {principal:.200}=Role:NAME.");
    match why {
        Unmatched::UnknownType => map,
        Unmatched::NoClaim => format!("{} Or: {map}", why.remedy()),
        Unmatched::BelowLevel | Unmatched::NoMembers => why.remedy().to_owned(),
    }
}

fn resources<'a>(acls: impl Iterator<Item = &'a Acl>) -> Vec<String> {
    let resource = |acl: &Acl| {
        let mark = if acl.pattern_type == PatternType::Literal { "" } else { "*" };
        format!("{:?} {:.249}{mark}", acl.resource_type, &*acl.resource_name)
    };
    let mut resources: Vec<_> = acls.map(resource).collect();
    resources.dedup();
    resources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deny_that_the_source_can_apply_gets_lost() {
        for (why, on_kafka_and_levels_5_and_6) in [
            (Unmatched::UnknownType, [true, false, false]),
            (Unmatched::NoMembers, [true, false, false]),
            (Unmatched::NoClaim, [true, false, true]),
            (Unmatched::BelowLevel, [true, false, true]),
        ] {
            assert_eq!(
                [None, Some(5), Some(6)].map(|level| applies_on_source(why, level)),
                on_kafka_and_levels_5_and_6
            );
        }
    }
}
