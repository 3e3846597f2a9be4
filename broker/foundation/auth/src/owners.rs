//! Authorizes the records that a broker copies after a request has ended: dead letters and mirrored records.
//!
//! The user who set up the copying is its owner, and needs the rights that copying by hand would need. The current ACLs
//! decide, so a revocation stops the copying. docs/reference/permissions.md has the rules.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::decide::owners::{DEAD_LETTER_OWNERS, MIRROR_OWNERS};
use goatq_metadata::image::AclOperation::{self, Alter, AlterConfigs, Create, Read, Write};
use goatq_metadata::image::MetadataImage;
use goatq_metadata::image::ResourceType::{self, Cluster, Group, Topic};
use goatq_metadata::record::MirrorRecord;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::audit::{Actor, AuditLog};
use super::authorizer::{Authorizer, CLUSTER, PrincipalContext, Verdict};
use super::groups::Groups;

/// A user, with the connection that it used. The metadata stores it as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct Owner {
    principal: String,
    peer: SocketAddr,
    listener: String,
    /// The groups of its bearer token. Only their DENY rules count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<ByteString>,
}

impl Owner {
    pub fn encode(Actor { principal, peer, listener }: Actor<'_>, groups: Vec<ByteString>) -> String {
        serde_json::json!(Self { principal: principal.to_owned(), peer, listener: listener.to_owned(), groups })
            .to_string()
    }

    fn context(&self) -> PrincipalContext<'_> {
        let groups = Groups::new(&self.groups, true);
        PrincipalContext { principal: &self.principal, groups, address: self.peer.ip().to_canonical() }
    }

    fn find(image: &MetadataImage, subject: &str, key: &str) -> Result<Option<Self>, Denial> {
        const UNREADABLE: &str = "its owner cannot be read. Set the dead-letter topic again, or for a mirror run \
                                  `goatq mirror create --replace`";
        image.annotations().read(subject, key).map_err(|_| Denial::Owner(UNREADABLE.to_owned()))
    }

    /// Names the annotations that hold no valid owner.
    pub fn unreadable(image: &MetadataImage) -> Vec<String> {
        [DEAD_LETTER_OWNERS, MIRROR_OWNERS].map(|subject| image.annotations().unreadable::<Self>(subject)).concat()
    }
}

/// A missing right: one sentence for the cause, and one for the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("{0}")]
    Owner(String),
    /// It names a user who may belong to another team.
    #[error("{0}")]
    Stranger(String),
}

/// The way that a group's dead letters take.
#[derive(Debug, Clone, Copy)]
pub struct DeadLetterRoute<'a> {
    pub group: &'a str,
    pub source: &'a str,
    pub target: &'a str,
    /// Whether the letters hold the records.
    pub copies: bool,
    /// Whether the broker would create the target.
    pub creates: bool,
}

impl DeadLetterRoute<'_> {
    fn rights(&self) -> impl Iterator<Item = (AclOperation, &str)> {
        [(Read, self.source), (Write, self.target)].into_iter().chain(self.creates.then_some((Create, self.target)))
    }
}

/// The verdicts on dead letters for one metadata image, by group and source topic. At most one for each queue.
#[derive(Default)]
struct Verdicts {
    applied_index: i64,
    by_queue: BTreeMap<(String, String), Result<(), Denial>>,
}

/// Checks the rights of owners.
pub struct Owners {
    /// `None` allows everything.
    authorizer: Option<Arc<Authorizer>>,
    /// `None` for ACLs that are only supposed.
    audit: Option<Arc<AuditLog>>,
    verdicts: Mutex<Verdicts>,
}

impl Owners {
    pub fn new(authorizer: Option<Arc<Authorizer>>, audit: Arc<AuditLog>) -> Self {
        Self { authorizer, audit: Some(audit), verdicts: Mutex::default() }
    }

    /// Returns whether a listener takes groups from bearer tokens.
    pub fn reads_groups(&self) -> bool {
        self.authorizer.as_ref().is_some_and(|authorizer| authorizer.reads_groups())
    }

    /// For a preview. It logs no denial.
    pub fn supposing(authorizer: Authorizer) -> Self {
        Self { authorizer: Some(Arc::new(authorizer)), audit: None, verdicts: Mutex::default() }
    }

    /// Checks that a mirror may create or write a topic. A mirror without an owner may.
    pub fn check_mirror(&self, image: &MetadataImage, mirror: &MirrorRecord, topic: &str) -> Result<(), Denial> {
        let Some(acls) = &self.authorizer else { return Ok(()) };
        let Some(owner) = Owner::find(image, MIRROR_OWNERS, &mirror.id.to_string())? else { return Ok(()) };
        let creation = image.topics.by_name(topic).is_none().then_some(Create);
        let Some(operation) =
            creation.into_iter().chain([Write]).find(|it| !self.owner_may(acls, &owner, *it, (Topic, topic)))
        else {
            return Ok(());
        };
        Err(Denial::Owner(format!(
            "{}, who created the mirror, lacks {operation:?} on topic {topic}. Grant it, or run `goatq mirror create \
             --replace` as a user who has it",
            owner.principal
        )))
    }

    /// Checks that a mirror may set up a queue.
    pub fn check_mirrored_queue(
        &self,
        image: &MetadataImage,
        mirror: &MirrorRecord,
        group: &str,
    ) -> Result<(), Denial> {
        let Some(acls) = &self.authorizer else { return Ok(()) };
        let Some(owner) = Owner::find(image, MIRROR_OWNERS, &mirror.id.to_string())? else { return Ok(()) };
        if self.owner_may(acls, &owner, AlterConfigs, (Group, group)) {
            return Ok(());
        }
        Err(Denial::Owner(format!(
            "{}, who created the mirror, lacks AlterConfigs on the group. Grant it, or run `goatq mirror create \
             --replace` as a user who has it",
            owner.principal
        )))
    }

    /// Checks that dead letters may take a route, which must be the one that `image` gives the group.
    pub fn check_dead_letters(&self, image: &MetadataImage, route: DeadLetterRoute<'_>) -> Result<(), Denial> {
        let Some(acls) = &self.authorizer else { return Ok(()) };
        let mut verdicts = self.verdicts.lock();
        if verdicts.applied_index != image.applied_index {
            *verdicts = Verdicts { applied_index: image.applied_index, ..Verdicts::default() };
        }
        let judge = || {
            match Owner::find(image, DEAD_LETTER_OWNERS, route.group)? {
                Some(owner) => self.check_owner(acls, &owner, route),
                None => check_possible_owners(acls, route),
            }?;
            if route.copies { check_readers(acls, route) } else { Ok(()) }
        };
        verdicts.by_queue.entry((route.group.to_owned(), route.source.to_owned())).or_insert_with(judge).clone()
    }

    /// Whether guardrails bind the topic that a broker creates for a group's dead letters.
    pub fn is_bound_by_guardrails(&self, image: &MetadataImage, group: &str) -> bool {
        let Some(acls) = &self.authorizer else { return false };
        let Ok(Some(owner)) = Owner::find(image, DEAD_LETTER_OWNERS, group) else { return true };
        !acls.is_super_user(&owner.principal, &owner.listener)
            && !acls.allows(&owner.context(), Alter, Cluster, CLUSTER)
    }

    fn check_owner(&self, acls: &Authorizer, owner: &Owner, route: DeadLetterRoute<'_>) -> Result<(), Denial> {
        match route.rights().find(|(operation, topic)| !self.owner_may(acls, owner, *operation, (Topic, topic))) {
            None => Ok(()),
            Some((operation, topic)) => Err(Denial::Owner(format!(
                "{}, who set the dead-letter topic, lacks {operation:?} on topic {topic}. Grant it, or set the \
                 dead-letter topic again as a user who has it",
                owner.principal
            ))),
        }
    }

    /// Writes a denial to the audit log.
    fn owner_may(
        &self,
        acls: &Authorizer,
        owner: &Owner,
        operation: AclOperation,
        (kind, name): (ResourceType, &str),
    ) -> bool {
        let Owner { principal, peer, listener, .. } = owner;
        let user = &owner.context();
        let is_allowed = acls.is_super_user(principal, listener)
            || if kind == Topic {
                acls.allows_on_topic(user, operation, name)
            } else {
                acls.allows(user, operation, kind, name)
            };
        if !is_allowed && let Some(audit) = &self.audit {
            let actor = Actor { principal, peer: *peer, listener };
            audit.denied(actor, format_args!("{operation:?}"), format_args!("{kind:?}:{name}"));
        }
        is_allowed
    }
}

/// Without a stored owner, any user who may configure the group can have set the route.
fn check_possible_owners(acls: &Authorizer, route: DeadLetterRoute<'_>) -> Result<(), Denial> {
    let DeadLetterRoute { group, source, target, .. } = route;
    for (operation, topic) in route.rights() {
        let lacks = |user: &PrincipalContext<'_>| {
            acls.allows(user, AlterConfigs, Group, group) && !acls.allows_on_topic(user, operation, topic)
        };
        if let Some(user) = acls.find_user(&[(Group, group), (Topic, source), (Topic, target)], lacks) {
            return Err(Denial::Stranger(format!(
                "{user} may alter the group's configs, but lacks {operation:?} on topic {topic}. Grant it, or set the \
                 dead-letter topic again, which records who set it"
            )));
        }
    }
    Ok(())
}

/// A user who can make records fail, and can read their dead letters, can read the source that way.
fn check_readers(acls: &Authorizer, route: DeadLetterRoute<'_>) -> Result<(), Denial> {
    let DeadLetterRoute { group, source, target, .. } = route;
    let on_source = Cell::new(Verdict::NoAcl);
    let gains = |user: &PrincipalContext<'_>| {
        let controls = [(Read, Group, group), (AlterConfigs, Group, group), (AlterConfigs, Topic, source)];
        let gains = acls.allows(user, Read, Topic, target)
            && !acls.allows(user, Read, Topic, source)
            && controls.into_iter().any(|(operation, kind, name)| acls.allows(user, operation, kind, name));
        if gains {
            on_source.set(acls.explain(user, Read, Topic, source));
        }
        gains
    };
    let Some(user) = acls.find_user(&[(Group, group), (Topic, source), (Topic, target)], gains) else { return Ok(()) };
    let remedy = match on_source.into_inner() {
        Verdict::Acl(deny) => format!("That is by a DENY for {}, so deny it Read on {target} too", deny.principal),
        _ => format!("Grant it, or revoke Read on {target}"),
    };
    Err(Denial::Stranger(format!(
        "{user} may join or configure the queue and read {target}, but lacks Read on topic {source}. {remedy}"
    )))
}
