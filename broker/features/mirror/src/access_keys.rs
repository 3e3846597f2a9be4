//! Copies the source's encrypted access keys, along with its users.
//!
//! A *mark* names the mirror that has copied a key. It lets the mirror revoke the key when the source does, and keeps
//! it from copying a key again that an operator has revoked in this cluster.

use std::collections::{BTreeMap, BTreeSet};

use goatq_auth::access_keys::AccessKey;
use goatq_auth::keyring::KeyringError;
use goatq_metadata::decide::mirrors::copied_settings;
use goatq_metadata::decide::mirrors::reversal::promoted_mirrors;
use goatq_metadata::decide::sqs::{SqsSubject, SwapError, SwapSqsValue};
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};
use goatq_protocol::Uuid;
use goatq_rpc::mirror::MirrorError;

use super::Mirrors;
use super::access::AccessChange;
use super::boundary::Boundary;
use super::standby::SettingsPlan;

fn marks(image: &MetadataImage) -> impl Iterator<Item = (&str, Uuid)> {
    SqsSubject::CopiedKeys.all(image).filter_map(|(id, mirror)| Some((id, mirror.parse().ok()?)))
}

/// Returns the ids of the keys that a mirror has copied.
pub(crate) fn copied(image: &MetadataImage, mirror_id: Uuid) -> BTreeSet<&str> {
    marks(image).filter(|(_, mirror)| *mirror == mirror_id).map(|(id, _)| id).collect()
}

pub(crate) fn mark(image: &MetadataImage, id: &str, mirror_id: Option<Uuid>) -> SwapSqsValue {
    let subject = SqsSubject::CopiedKeys;
    let expected = subject.get(image, id).map(str::to_owned);
    SwapSqsValue { subject, key: id.to_owned(), expected, value: mirror_id.map(|id| id.to_string()) }
}

/// Returns `None` for the change of a mark.
pub(crate) fn describe(change: &SwapSqsValue) -> Option<AccessChange> {
    let key = AccessKey::parse(change.value.as_ref().or(change.expected.as_ref())?)?;
    let action = if change.value.is_some() { "created access key" } else { "revoked access key" };
    Some(AccessChange { action, resource: change.key.clone(), details: key.principal })
}

fn user_of(key: &AccessKey) -> ConfigResource {
    let name = key.principal.strip_prefix("User:").unwrap_or(&key.principal);
    ConfigResource { kind: ConfigKind::ScramUser, name: name.to_owned() }
}

impl Mirrors {
    /// Adds the changes to keys to a plan that has the changes to users.
    pub(crate) fn plan_keys(
        &self,
        image: &MetadataImage,
        mirror_id: Uuid,
        boundary: &Boundary,
        source: &BTreeMap<String, String>,
        plan: &mut SettingsPlan,
    ) {
        let mut note =
            |id: &str, reason: &str| plan.notes.push(format!("access key {id} does not follow the source: {reason}"));
        let mut ended = copied(image, mirror_id);
        let deletions = plan.changes.iter().filter(|change| !change.before.is_empty() && change.after.is_empty());
        let deleted_users: BTreeSet<_> = deletions.map(|change| &change.resource).collect();
        let running: BTreeSet<_> = image.topics.mirrors().iter().filter(|it| !it.promoted).map(|it| it.id).collect();
        let known: BTreeSet<_> = promoted_mirrors(image).map(|it| it.id).chain(running.iter().copied()).collect();
        let marks: BTreeMap<_, _> = marks(image).collect();
        for (id, stored) in source {
            let exists = AccessKey::find(image, id).is_some();
            ended.remove(id.as_str());
            if marks.get(id.as_str()).is_some_and(|mirror| running.contains(mirror)) {
                if !exists {
                    note(id, "an operator has revoked it in this cluster");
                }
                continue;
            }
            match AccessKey::import(id, stored, self.config.keyring()) {
                Ok(key) if self.is_super_user(&key.principal) => {
                    note(id, "it would act for a super user of this cluster")
                }
                Ok(key) if is_revoked(image, mirror_id, &user_of(&key)) => {
                    note(id, "an operator has deleted its user in this cluster")
                }
                Ok(key) => {
                    plan.keys.extend((!exists).then(|| key.creation(id)));
                    plan.keys.push(mark(image, id, Some(mirror_id)));
                }
                Err(error) => plan.defects.push(format!("access key {id} does not follow the source: {error}")),
            }
        }
        for (id, key) in AccessKey::all(image).filter(|(id, _)| !source.contains_key(*id)) {
            let user = user_of(&key);
            if !ended.contains(id) && !deleted_users.contains(&user) {
                continue;
            }
            if let Some(reason) = self.reason_to_keep(boundary, &user, true) {
                ended.remove(id);
                note(id, reason);
            } else {
                plan.keys.extend(AccessKey::revocation(image, id));
            }
        }
        let unusable =
            AccessKey::unusable(image, self.config.keyring()).into_iter().filter(|id| source.contains_key(id));
        plan.defects
            .extend(unusable.map(|id| format!("access key {id} does not work here: {}", KeyringError::MissingKey)));
        let obsolete = marks.iter().filter(|(id, mirror)| !known.contains(*mirror) && !source.contains_key(**id));
        plan.keys.extend(obsolete.map(|(id, _)| *id).chain(ended).map(|id| mark(image, id, None)));
    }

    /// Returns false if another broker has changed the value meanwhile.
    pub(crate) async fn change_key(&self, change: SwapSqsValue) -> Result<bool, MirrorError> {
        match self.controller.submit(change).await? {
            Err(SwapError::Changed) => Ok(false),
            result => result.map(|()| true).map_err(|error| MirrorError::invalid(format!("access keys: {error}"))),
        }
    }
}

fn is_revoked(image: &MetadataImage, mirror_id: Uuid, user: &ConfigResource) -> bool {
    image.config(user).is_none() && copied_settings(image, mirror_id).contains_key(user)
}
