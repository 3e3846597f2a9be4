//! Who owns a copied ACL.
//!
//! The first mirror that creates an ACL owns it. Another mirror whose source has the same ACL *claims* it, in an
//! annotation, and becomes the owner when the first gives it up. An ACL without an owner is the operator's.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::RoleAcls;
use crate::decide::acls::{acl_body, acl_record};
use crate::decide::subjects::MIRROR_ACLS;
use crate::image::{Acl, MetadataImage, PatternType, ResourceType};
use crate::record::{MetadataRecord, MirrorAclRecord, MirrorRecord};

/// Returns the ACLs that a mirror owns or claims.
pub fn copied_acls(image: &MetadataImage, mirror_id: Uuid) -> BTreeSet<Acl> {
    let claims = MIRROR_ACLS.of_mirror(mirror_id).readable(image).map(|(acl, _)| acl);
    image.topics.mirrors().acls_of(mirror_id).cloned().chain(claims).collect()
}

/// Returns the topics whose ACLs a mirror must leave alone: those that it or another mirror has promoted.
pub fn promoted_topics(image: &MetadataImage, mirror_id: Uuid) -> BTreeSet<ByteString> {
    let promoted = image.topics.mirrors().topics.values().filter(|topic| {
        topic.promoted && (topic.mirror_id == mirror_id || image.topics.by_id(&topic.topic_id).is_some())
    });
    promoted.map(|topic| topic.name.clone()).collect()
}

/// Returns a literal copy of `acl` for each of the names that it applies to.
pub fn literal_acls<'a>(acl: &'a Acl, names: &'a BTreeSet<ByteString>) -> impl Iterator<Item = Acl> + 'a {
    let is_literal = acl.pattern_type == PatternType::Literal;
    let is_wildcard = is_literal && acl.resource_name == "*";
    let first = if is_wildcard { ByteString::new() } else { acl.resource_name.clone() };
    let covered = names.range(first..).take_while(move |name| {
        is_wildcard || if is_literal { **name == acl.resource_name } else { name.starts_with(&*acl.resource_name) }
    });
    covered.map(|name| Acl { resource_name: name.clone(), pattern_type: PatternType::Literal, ..acl.clone() })
}

/// Whether a mirror gives an ACL up without deleting it, because the operator or another mirror has it too.
pub fn is_shared_acl(image: &MetadataImage, mirror_id: Uuid, acl: &Acl) -> bool {
    image.topics.mirrors().owner_of(acl) != Some(mirror_id) || claimant(image, mirror_id, acl).is_some()
}

fn claims(image: &MetadataImage, mirror_id: Uuid, acl: &Acl) -> bool {
    MIRROR_ACLS.of_mirror(mirror_id).text(image, acl).is_some()
}

fn claimant(image: &MetadataImage, owner: Uuid, acl: &Acl) -> Option<Uuid> {
    image.topics.mirrors().iter().map(|mirror| mirror.id).find(|id| *id != owner && claims(image, *id, acl))
}

fn drop_claim(image: &MetadataImage, mirror_id: Uuid, acl: &Acl) -> Option<MetadataRecord> {
    claims(image, mirror_id, acl).then(|| MIRROR_ACLS.of_mirror(mirror_id).set(acl, None))
}

/// Makes a mirror the owner of an ACL, which it creates if necessary.
fn own(image: &MetadataImage, mirror_id: Uuid, acl: &Acl) -> Vec<MetadataRecord> {
    let record = MirrorAclRecord { mirror_id, acl: acl_body(acl, false) }.into();
    [record].into_iter().chain(drop_claim(image, mirror_id, acl)).collect()
}

/// Makes a mirror the owner of those ACLs that exist.
pub(super) fn take_over(image: &MetadataImage, mirror_id: Uuid, acls: &[Acl]) -> Vec<MetadataRecord> {
    acls.iter().filter(|acl| image.acls.contains(acl)).flat_map(|acl| own(image, mirror_id, acl)).collect()
}

fn give_up(image: &MetadataImage, mirror_id: Uuid, acl: &Acl) -> Vec<MetadataRecord> {
    if image.topics.mirrors().owner_of(acl) != Some(mirror_id) {
        return Vec::from_iter(drop_claim(image, mirror_id, acl));
    }
    match claimant(image, mirror_id, acl) {
        Some(next) => own(image, next, acl),
        None => vec![MirrorAclRecord { mirror_id, acl: acl_body(acl, true) }.into()],
    }
}

/// Creates (`true`) and gives up (`false`) ACLs. Skips a change that would alter the access to a promoted topic.
pub(super) fn change(image: &MetadataImage, mirror: &MirrorRecord, changes: &[(Acl, bool)]) -> Vec<MetadataRecord> {
    let promoted = promoted_topics(image, mirror.id);
    let roles = if promoted.is_empty() { RoleAcls::default() } else { RoleAcls::new(image.acls.iter()) };
    let mut records = Vec::new();
    for (acl, add) in changes {
        let mut on_topics = roles.expand(acl).into_iter().filter(|it| it.resource_type == ResourceType::Topic);
        let remains = |other: &Acl| other != acl && image.acls.contains(other);
        if !add {
            let is_replaced = |it: Acl| remains(&it) || literal_acls(&it, &promoted).all(|own| remains(&own));
            if is_shared_acl(image, mirror.id, acl) || on_topics.all(is_replaced) {
                records.extend(give_up(image, mirror.id, acl));
            }
        } else if !image.acls.contains(acl) {
            if on_topics.all(|it| literal_acls(&it, &promoted).next().is_none()) {
                records.extend(own(image, mirror.id, acl));
            }
        } else if image.topics.mirrors().owner_of(acl).is_some_and(|id| id != mirror.id) {
            records.push(MIRROR_ACLS.of_mirror(mirror.id).set(acl, Some(&String::new())));
        }
    }
    records
}

/// Ends a mirror's part in all ACLs. Those for which `keeps` is true become the operator's.
pub(super) fn release(image: &MetadataImage, mirror_id: Uuid, keeps: impl Fn(&Acl) -> bool) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for acl in copied_acls(image, mirror_id) {
        if !keeps(&acl) {
            records.extend(give_up(image, mirror_id, &acl));
        } else if let Some(claim) = drop_claim(image, mirror_id, &acl) {
            records.push(claim);
            records.extend(image.acls.contains(&acl).then(|| acl_record(&acl, false)));
        }
    }
    records
}
