//! Creating and deleting ACLs.

use std::{cmp::Ordering, collections::BTreeSet};

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision, MAX_CONFIGS_PER_REQUEST};
use crate::{
    image::{Acl, AclOperation, AclsImage, PatternType, ResourceType},
    record::{AclRecord, MetadataRecord},
};

/// Most matches in one DeleteAcls response. An ACL counts once for each filter that matches it.
const MAX_MATCHES: usize = 10 * MAX_CONFIGS_PER_REQUEST;

/// Creates ACLs. Existing ones are left unchanged, but no longer belong to the mirror that copied them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CreateAcls {
    /// The ACLs to create.
    pub acls: Vec<Acl>,
}

/// Deletes every ACL that matches any of the filters.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct DeleteAcls {
    /// The filters.
    pub filters: Vec<AclFilter>,
}

/// The request exceeds the limit on changes, so none was made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("A request may change at most {MAX_CONFIGS_PER_REQUEST} ACLs.")]
pub struct TooManyAcls;

/// Selects ACLs. A `None` field matches any value, except that only the type `Role` selects memberships.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFilter {
    /// The resource type.
    pub resource_type: Option<ResourceType>,
    /// Name of the resource.
    pub resource_name: Option<ByteString>,
    /// How the resource name is matched.
    pub pattern: NamePattern,
    /// The principal.
    pub principal: Option<ByteString>,
    /// The client address.
    pub host: Option<ByteString>,
    /// The operation.
    pub operation: Option<AclOperation>,
    /// The permission type: `true` for ALLOW, `false` for DENY.
    pub allows: Option<bool>,
}

/// How the name of an [`AclFilter`] is compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamePattern {
    /// Compares it with ACLs of any pattern type.
    #[default]
    Any,
    /// Matches all literal, wildcard and prefixed ACLs that apply to a resource with that name.
    Match,
    /// Compares it only with ACLs of this pattern type.
    Only(PatternType),
}

impl AclFilter {
    /// Iterates over the matching ACLs. A filter with a resource type and an exact name reads no other resource's.
    pub fn find<'a>(&self, acls: &'a AclsImage) -> impl Iterator<Item = &'a Acl> {
        let name = self.resource_name.as_ref().filter(|_| self.pattern != NamePattern::Match);
        let locate = move |acl: &Acl| match (self.resource_type, name) {
            (Some(kind), Some(name)) => (acl.resource_type, &acl.resource_name).cmp(&(kind, name)),
            (Some(kind), None) => acl.resource_type.cmp(&kind),
            (None, _) => Ordering::Equal,
        };
        acls.map().equal_range(locate).map(|(acl, ())| acl).filter(|acl| self.matches(acl))
    }

    /// Whether the filter matches `acl`.
    pub(crate) fn matches(&self, acl: &Acl) -> bool {
        fn field_matches<T: PartialEq>(expected: &Option<T>, actual: &T) -> bool {
            expected.as_ref().is_none_or(|expected| expected == actual)
        }
        let name = match (self.pattern, &self.resource_name) {
            (NamePattern::Match, Some(name)) => applies_to(acl, name),
            (NamePattern::Only(pattern), _) if pattern != acl.pattern_type => false,
            (_, name) => field_matches(name, &acl.resource_name),
        };
        name && self.resource_type.map_or(!acl.is_membership(), |kind| kind == acl.resource_type)
            && field_matches(&self.principal, &acl.principal)
            && field_matches(&self.host, &acl.host)
            && field_matches(&self.operation, &acl.operation)
            && field_matches(&self.allows, &acl.allows)
    }
}

/// Whether `acl` applies to a resource with this name.
pub fn applies_to(acl: &Acl, name: &str) -> bool {
    match acl.pattern_type {
        PatternType::Literal => *acl.resource_name == *name || &*acl.resource_name == "*",
        PatternType::Prefixed => name.starts_with(&*acl.resource_name),
    }
}

/// Returns the DENY rules that a topic needs under its `new` name, so that it escapes none of its `old` name. The
/// `current` ACLs are in force, and the `former` ones come from a backup.
pub fn escaped_denials(current: &[Acl], former: &[Acl], old: &str, new: &str) -> Vec<Acl> {
    let denies =
        |acl: &Acl, name: &str| !acl.allows && acl.resource_type == ResourceType::Topic && applies_to(acl, name);
    let for_new = |acl: &Acl| Acl { resource_name: new.into(), pattern_type: PatternType::Literal, ..acl.clone() };
    let mut escaped: BTreeSet<Acl> = current.iter().chain(former).filter(|acl| denies(acl, old)).map(for_new).collect();
    for acl in current.iter().filter(|acl| denies(acl, new)) {
        escaped.remove(&for_new(acl));
    }
    escaped.into_iter().collect()
}

impl Command for CreateAcls {
    type Response = Result<(), TooManyAcls>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let is_new = |acl: &Acl| !cx.image.acls.contains(acl) || cx.image.topics.mirrors().owner_of(acl).is_some();
        let new: BTreeSet<Acl> = self.acls.into_iter().filter(is_new).collect();
        if new.len() > MAX_CONFIGS_PER_REQUEST {
            return Decision::unchanged(Err(TooManyAcls));
        }
        Decision { records: new.iter().map(|acl| acl_record(acl, false)).collect(), response: Ok(()) }
    }
}

impl Command for DeleteAcls {
    /// The ACLs that each filter matched.
    type Response = Result<Vec<Vec<Acl>>, TooManyAcls>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let mut found = Vec::new();
        let mut matches = 0;
        for filter in &self.filters {
            let matched: Vec<Acl> = filter.find(&cx.image.acls).cloned().collect();
            matches += matched.len();
            if matches > MAX_MATCHES {
                return Decision::unchanged(Err(TooManyAcls));
            }
            found.push(matched);
        }
        let deleted: BTreeSet<&Acl> = found.iter().flatten().collect();
        if deleted.len() > MAX_CONFIGS_PER_REQUEST {
            return Decision::unchanged(Err(TooManyAcls));
        }
        Decision { records: deleted.into_iter().map(|acl| acl_record(acl, true)).collect(), response: Ok(found) }
    }
}

/// Ends the memberships of a deleted user. It stays in the roles that have a DENY, because another mechanism may still
/// log in the same principal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EndMemberships {
    /// The user, as `User:NAME`.
    pub member: String,
}

impl Command for EndMemberships {
    /// The memberships that have ended.
    type Response = Vec<Acl>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Vec<Acl>> {
        let acls = &cx.image.acls;
        let denying: BTreeSet<&str> = acls.iter().filter(|acl| !acl.allows).filter_map(Acl::role).collect();
        let ends = |acl: &&Acl| acl.principal == self.member && !denying.contains(&*acl.resource_name);
        let ended: Vec<Acl> = acls.memberships().filter(ends).cloned().collect();
        Decision { records: ended.iter().map(|acl| acl_record(acl, true)).collect(), response: ended }
    }
}

pub(crate) fn acl_record(acl: &Acl, removed: bool) -> MetadataRecord {
    acl_body(acl, removed).into()
}

pub(crate) fn acl_body(acl: &Acl, removed: bool) -> AclRecord {
    AclRecord {
        resource_type: acl.resource_type.id(),
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type.id(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.id(),
        allows: acl.allows,
        removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::{MetadataDelta, MetadataImage, records};
    use crate::replay::replay;

    #[test]
    fn filters_match_as_in_kafka() {
        let acl = |name: &str, pattern_type| Acl {
            resource_type: ResourceType::Topic,
            resource_name: name.into(),
            pattern_type,
            principal: "User:ada".into(),
            host: "*".into(),
            operation: AclOperation::Read,
            allows: true,
        };
        let acls = [
            acl("*", PatternType::Literal),
            acl("goats", PatternType::Literal),
            acl("go", PatternType::Prefixed),
            acl("sheep", PatternType::Literal),
        ];
        let mut image = AclsImage::default();
        acls.iter().for_each(|acl| image.add(acl.clone()));
        let found = |pattern, name: Option<&str>| {
            let filter = AclFilter { pattern, resource_name: name.map(Into::into), ..AclFilter::default() };
            let typed = AclFilter { resource_type: Some(ResourceType::Topic), ..filter.clone() };
            assert!(typed.find(&image).eq(image.iter().filter(|acl| filter.matches(acl))));
            acls.iter().filter(|acl| filter.matches(acl)).map(|acl| &*acl.resource_name).collect::<Vec<_>>()
        };
        assert_eq!(found(NamePattern::Any, None), ["*", "goats", "go", "sheep"]);
        assert_eq!(found(NamePattern::Any, Some("go")), ["go"]);
        assert_eq!(found(NamePattern::Match, Some("goats")), ["*", "goats", "go"]);
        assert_eq!(found(NamePattern::Only(PatternType::Literal), Some("go")), [""; 0]);
        assert_eq!(found(NamePattern::Only(PatternType::Prefixed), None), ["go"]);
        let denied = AclFilter { allows: Some(false), ..AclFilter::default() };
        assert!(!denied.matches(&acls[0]));
    }

    #[test]
    fn a_new_name_gets_the_denials_that_it_would_escape() {
        let deny = |name: &str, pattern_type| Acl {
            resource_type: ResourceType::Topic,
            resource_name: name.into(),
            pattern_type,
            principal: "User:eve".into(),
            host: "*".into(),
            operation: AclOperation::Read,
            allows: false,
        };
        let copy = deny("pay-2", PatternType::Literal);
        // The rule, and whether the new name needs a copy if the rule is in force, and if only a backup has it.
        let cases = [
            (deny("pay-1", PatternType::Literal), true, true),
            (deny("pay-1", PatternType::Prefixed), true, true),
            (deny("pay", PatternType::Prefixed), false, true),
            (deny("*", PatternType::Literal), false, true),
            (deny("pay", PatternType::Literal), false, false),
            (Acl { allows: true, ..deny("pay-1", PatternType::Literal) }, false, false),
            (Acl { resource_type: ResourceType::Group, ..deny("pay-1", PatternType::Literal) }, false, false),
        ];
        for (acl, if_current, if_former) in cases {
            let rules = [acl];
            let expected = |is_needed: bool| Vec::from_iter(is_needed.then(|| copy.clone()));
            assert_eq!(escaped_denials(&rules, &[], "pay-1", "pay-2"), expected(if_current), "{rules:?}");
            assert_eq!(escaped_denials(&[], &rules, "pay-1", "pay-2"), expected(if_former), "{rules:?}");
        }
    }

    #[test]
    fn acl_survives_snapshots_until_removed() {
        let acl = Acl {
            resource_type: ResourceType::Cluster,
            resource_name: "kafka-cluster".into(),
            pattern_type: PatternType::Literal,
            principal: "User:ada".into(),
            host: "10.0.0.1".into(),
            operation: AclOperation::Alter,
            allows: false,
        };
        let mut image = MetadataImage::default();
        replay(&mut image, &acl_record(&acl, false)).unwrap();
        assert!(image.acls.contains(&acl));
        let mut copy = MetadataImage::default();
        records(&image).for_each(|record| replay(&mut copy, &record).unwrap());
        assert!(image.same_content(&copy));
        replay(&mut copy, &acl_record(&acl, true)).unwrap();
        assert_eq!(copy.acls.iter().count(), 0);
        assert!(MetadataDelta::between(&image, &copy).acls);
    }
}
